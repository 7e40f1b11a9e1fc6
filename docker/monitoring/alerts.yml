# Alerts for clusters of simple-kv.
#
# severity: critical   clients of a node get errors now, or cannot reach it
#           warning    most can wait until the morning, but act at once on SimpleKvClustersMerged,
#                      SimpleKvWrongPort and SimpleKvBothPorts: data may already be wrong
# runbook:             the page and section of this repository that say what to do
#
# `for` is longer than what a healthy cluster needs to recover by itself, also while its nodes are
# restarted one after the other. alerts-test.yml checks this.

groups:
  - name: simple-kv
    rules:
      # A restart takes seconds, and a reboot of the machine about a minute.
      - alert: SimpleKvNodeDown
        expr: up{job=~"simple-kv.*"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: docs/guide/runbook.md#a-node-does-not-answer

      # A node that starts is not ready until it has read its data and caught up. Five minutes are
      # enough for tens of GiB. Disks and clocks have their own alerts.
      - alert: SimpleKvNodeNotReady
        expr: simplekv_ready == 0 unless simplekv_disk_writable == 0 unless simplekv_clock_disagrees == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} runs, but refuses clients"
          runbook: docs/guide/runbook.md#a-node-is-not-ready

      # The node tries again every second, so a disk that is full for a moment raises no alert.
      - alert: SimpleKvDiskRefusesWrites
        expr: simplekv_disk_writable == 0 unless on (job, instance) simplekv_problem{id="disk-hangs"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk and refuses writes"
          runbook: docs/guide/runbook.md#a-nodes-disk-is-full

      # The node has already waited five times --leader-timeout.
      - alert: SimpleKvDiskHangs
        expr: max without (id, level) (simplekv_problem{id="disk-hangs"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs, so it refuses writes"
          runbook: docs/guide/runbook.md#a-nodes-disk-hangs

      # NTP may correct a clock within the first minute after a reboot.
      - alert: SimpleKvClockWrong
        expr: simplekv_clock_disagrees == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong, so it refuses writes"
          runbook: docs/guide/runbook.md#the-clock-of-a-node-was-wrong

      # With --min-acks, each write needs peers. A restart of one of them takes seconds.
      - alert: SimpleKvTooFewPeers
        expr: simplekv_peers_linked < simplekv_min_acks and simplekv_ready == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Writes to {{ $labels.instance }} fail, because too few peers are linked for --min-acks"
          runbook: docs/guide/runbook.md#writes-fail-with-noreplicas

      # An election takes seconds. Only nodes with a leader port have this metric. Nodes that are not
      # ready have their own alerts.
      - alert: SimpleKvNoLeader
        expr: simplekv_leader_port_ready == 0 and simplekv_ready == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no leader, so its leader port refuses clients"
          runbook: docs/guide/runbook.md#there-is-no-leader

      - alert: SimpleKvMemoryFull
        expr: increase(simplekv_memory_refusals_total[5m]) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} refuses writes, because they would exceed --max-memory; --cache-keys can name keys to evict"
          runbook: docs/guide/runbook.md#the-memory-is-almost-full

      - alert: SimpleKvTooManyClients
        expr: simplekv_clients >= simplekv_clients_limit
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} refuses new clients, because there are too many"
          runbook: docs/guide/runbook.md#there-are-too-many-clients

      - alert: SimpleKvCertificateExpired
        expr: simplekv_certificate_expiry_timestamp_seconds <= time()
        labels:
          severity: critical
        annotations:
          summary: "The certificate of {{ $labels.instance }} has expired"
          runbook: docs/guide/runbook.md#a-certificate-expires

      # Only the wrong clock differs from those of all peers. At 5 s, nodes refuse each other.
      - alert: SimpleKvClockDrifts
        expr: min by (job, instance) (abs(simplekv_peer_clock_offset_seconds)) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} differs by {{ $value | humanizeDuration }}"
          runbook: docs/guide/runbook.md#the-clock-of-a-node-was-wrong

      # Nodes connect again within 5 s. Nodes that are down and clocks that are wrong have their own
      # alerts.
      - alert: SimpleKvPeerLost
        expr: simplekv_peer_up == 0 unless on (job) up == 0 unless on (job) simplekv_clock_disagrees == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is not linked to {{ $labels.peer }}"
          runbook: docs/guide/runbook.md#two-nodes-are-not-linked

      # A node that is down has its own alert.
      - alert: SimpleKvNoSpareVoter
        expr: simplekv_voters_may_fail == 0 and simplekv_voters >= 3 and simplekv_is_leader == 1 unless on (job) up == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "If one more voter fails, the leader port of {{ $labels.job }} stops"
          runbook: docs/guide/runbook.md#no-more-voters-may-fail

      # A sick machine is often slow only on and off, and several nodes report it.
      - alert: SimpleKvNodeSlow
        expr: max by (job, member, cause) (avg_over_time(simplekv_member_slow[3m])) > 0.3
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.member }} is slow; likely cause: {{ $labels.cause }}"
          runbook: docs/guide/runbook.md#a-node-is-slow

      # Only the leader reports this, and a new one needs some seconds. It leaves out nodes that are down.
      - alert: SimpleKvGatewayBlocked
        expr: max by (job, member, gateway) (max_over_time(simplekv_leader_port_blocked_gateways[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The gateway at {{ $labels.gateway }} cannot reach {{ $labels.member }}"
          runbook: docs/guide/runbook.md#a-gateway-cannot-reach-a-node

      # Strangers and revoked machines cannot raise this on a cluster that serves gateways. Only the
      # leader reports both numbers, and a new one needs some seconds.
      - alert: SimpleKvGatewayRefused
        expr: >-
          max by (job) (max_over_time(simplekv_leader_port_refused_gateways[2m])) > 0
          unless max by (job) (max_over_time(simplekv_leader_port_gateways[2m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} refuses the login of a gateway, and no gateway is connected"
          runbook: docs/guide/runbook.md#a-gateway-is-refused

      # The node stays linked to the peers that it knows.
      - alert: SimpleKvLookUpFails
        expr: simplekv_look_ups_failing > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot look up its peers"
          runbook: docs/guide/runbook.md#a-node-cannot-look-up-its-peers

      # A peer that was away needs some time to catch up.
      - alert: SimpleKvPeerLags
        expr: simplekv_peer_lag_seconds > 10 and simplekv_peer_up == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} is {{ $value | humanizeDuration }} behind {{ $labels.instance }}"
          runbook: docs/guide/runbook.md#a-node-lags-behind

      # This never happens in a healthy cluster, so there is nothing to wait for.
      - alert: SimpleKvDataDiffered
        expr: increase(simplekv_divergence_repaired_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has repaired data that differed for no known reason"
          runbook: docs/guide/runbook.md#data-differed-and-was-repaired

      # Each item may be a job that ran twice, so there is nothing to wait for.
      - alert: SimpleKvWrongPort
        expr: increase(simplekv_wrong_port_uses_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} and another node took the same item from a queue, or a group missed an entry of a stream; the clients need the leader port"
          runbook: docs/guide/runbook.md#two-nodes-took-the-same-item

      # The next three show harm that is already done, so there is nothing to wait for.
      - alert: SimpleKvBothPorts
        expr: increase(simplekv_both_ports_writes_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has seen clients write one key through both ports; a lock or a number may be given twice"
          runbook: docs/guide/runbook.md#clients-write-a-key-through-both-ports

      - alert: SimpleKvClustersMerged
        expr: simplekv_clusters_merged == 1
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has merged with a cluster that began separately; writes may be undone"
          runbook: docs/guide/runbook.md#two-clusters-have-merged

      - alert: SimpleKvOldDisk
        expr: simplekv_started_from_old_disk == 1
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has started without writes that it had synced"
          runbook: docs/guide/runbook.md#a-node-has-started-from-an-old-disk

      - alert: SimpleKvCertificateLacksHost
        expr: simplekv_certificate_lacks_host == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.instance }} does not name its host"
          runbook: docs/guide/runbook.md#a-certificate-lacks-a-host

      # The next three leave time for a rolling restart that changes the option.
      - alert: SimpleKvSettingsDiffer
        expr: simplekv_setting_differs == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} differs from {{ $labels.peers }} in {{ $labels.setting }}"
          runbook: docs/guide/runbook.md#the-settings-differ

      - alert: SimpleKvPoliciesDiffer
        expr: simplekv_eviction_policy_differs == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} and a peer have different eviction policies"
          runbook: docs/guide/runbook.md#the-eviction-policies-differ

      - alert: SimpleKvNoBootstrapExpect
        expr: simplekv_bootstrap_expect_missing == 1
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} lacks --bootstrap-expect, so empty nodes could begin a new cluster"
          runbook: docs/guide/runbook.md#empty-nodes-could-begin-a-new-cluster

      # A short peak does no harm: writes are refused only at 100 %. A cache is meant to be full.
      - alert: SimpleKvMemoryAlmostFull
        expr: >-
          simplekv_memory_bytes / (simplekv_memory_limit_bytes > 0) > 0.9
          unless (simplekv_memory_evictable == 1 or simplekv_memory_noncache_bytes > 0)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of --max-memory"
          runbook: docs/guide/runbook.md#the-memory-is-almost-full

      # With --cache-keys, a full node is healthy. Only the keys that it never evicts count.
      - alert: SimpleKvCacheCrowded
        expr: simplekv_memory_noncache_bytes / (simplekv_memory_effective_limit_bytes > 0) > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Keys outside the cache take {{ $value | humanizePercentage }} of the memory of {{ $labels.instance }}"
          runbook: docs/guide/runbook.md#the-memory-is-almost-full

      - alert: SimpleKvCacheUnmatched
        expr: >-
          simplekv_memory_noncache_bytes / (simplekv_memory_effective_limit_bytes > 0) > 0.9
          and simplekv_memory_cache_bytes == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is almost full, and --cache-keys matches no key that it could evict"
          runbook: docs/guide/runbook.md#the-memory-is-almost-full

      # A backup that fails is tried again every minute, for half an interval. A node that has made
      # no backup yet (0) counts from its start. An empty node makes none.
      - alert: SimpleKvBackupOld
        expr: >-
          time() - (simplekv_backup_last_timestamp_seconds > 0 or process_start_time_seconds)
          > 1.5 * simplekv_backup_interval_seconds and simplekv_keys > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has made no backup for {{ $value | humanizeDuration }}"
          runbook: docs/guide/runbook.md#a-backup-is-missing

      # Without any copy (0), a node counts from its start. A new, empty node has no files to copy.
      - alert: SimpleKvOffsiteOld
        expr: >-
          time() - (simplekv_offsite_last_timestamp_seconds > 0 or process_start_time_seconds) > 600
          and simplekv_offsite_last_timestamp_seconds and simplekv_keys > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has no off-site copy of the last {{ $value | humanizeDuration }}"
          runbook: docs/guide/runbook.md#off-site-copies-have-stopped

      # The node sets this only for lack of space, and not while it is young or idle.
      - alert: SimpleKvHistoryShort
        expr: simplekv_history_short == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has room for less than half of its --history"
          runbook: docs/guide/runbook.md#the-history-is-too-short

      # Tools renew certificates 30 days before they expire. After 16 days without success, ask why.
      - alert: SimpleKvCertificateExpires
        expr: 0 < simplekv_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook: docs/guide/runbook.md#a-certificate-expires

      # Somebody may still be writing it.
      - alert: SimpleKvFileInvalid
        expr: simplekv_credentials_valid == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot use a changed file, and would not start with it"
          runbook: docs/guide/runbook.md#a-changed-file-cannot-be-used

      # The maps differ for a moment whenever the file is replaced.
      - alert: SimpleKvShardMapsDiffer
        expr: simplekv_shards_nodes_disagreeing > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} and other nodes have different maps of the shards"
          runbook: docs/guide/sharding.md#check-the-map

      # Each problem of `simple-kv status` that has no rule above. The lists name those that have one.
      - alert: SimpleKvProblem
        expr: >-
          simplekv_problem{level="critical",
          id!~"disk|clock|script|alone|stopping|no-leader|stuck|few-acks|memory-full|clients-full",
          id!~"disk-hangs|certificate-expired|shard-port|shard-map"} == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has the problem {{ $labels.id }}; simple-kv status describes it"
          runbook: docs/guide/runbook.md#other-warnings

      - alert: SimpleKvProblem
        expr: >-
          simplekv_problem{level="warning",
          id!~"joining|election|no-expect|two-logs|old-image|both-ports|wrong-port|repaired|look-ups",
          id!~"policies|settings-differ|users-differ|unreached|gateway-refused|stays-late|rests|overload",
          id!~"cache-crowded|cache-unmatched",
          id!~"memory-low|backup-old|offsite-old|history-short|certificate-old|certificate-host|file"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has the problem {{ $labels.id }}; simple-kv status describes it"
          runbook: docs/guide/runbook.md#other-warnings
