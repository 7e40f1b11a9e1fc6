# Test cases for alerts.yml:
#
#   promtool test rules docker/monitoring/alerts-test.yml
#
# `interval` is the time between two values of `values`.

rule_files:
  - alerts.yml

tests:
  - name: nothing fires while the nodes are restarted one after the other
    interval: 15s
    input_series:
      - series: up{job="simple-kv", instance="node1"}
        values: 1x19 0 0 1x200
      - series: up{job="simple-kv", instance="node2"}
        values: 1x24 0 0 1x200
      - series: up{job="simple-kv", instance="node3"}
        values: 1x29 0 0 1x200
      - series: simplekv_ready{job="simple-kv", instance="node1"}
        values: 1x19 stale stale 0 0 0 1x200
      - series: simplekv_ready{job="simple-kv", instance="node2"}
        values: 1x24 stale stale 0 0 0 1x200
      - series: simplekv_ready{job="simple-kv", instance="node3"}
        values: 1x29 stale stale 0 0 0 1x200
      - series: simplekv_leader_port_ready{job="simple-kv", instance="node2"}
        values: 1x19 0 1x3 stale stale 0 0 0 0 1x200
      - series: simplekv_peer_up{job="simple-kv", instance="node1", peer="node2"}
        values: 1x19 stale stale 0 1 1 0 0 0 0 1x200
      - series: simplekv_peer_up{job="simple-kv", instance="node3", peer="node1"}
        values: 1x19 0 0 0 0 1x6 stale stale 0 1x200
      - series: simplekv_peer_lag_seconds{job="simple-kv", instance="node3", peer="node1"}
        values: 0+0x19 15 30 45 60 0+0x6 stale stale 0+0x200
      - series: simplekv_divergence_repaired_total{job="simple-kv", instance="node1"}
        values: 0+0x19 stale stale 0+0x200
      - series: simplekv_wrong_port_uses_total{job="simple-kv", instance="node1"}
        values: 7+0x19 stale stale 0+0x200
      - series: simplekv_backup_interval_seconds{job="simple-kv", instance="node1"}
        values: 3600x19 stale stale 3600x200
      - series: simplekv_backup_last_timestamp_seconds{job="simple-kv", instance="node1"}
        values: 0+0x19 stale stale 0+0x4 540x200
      - series: process_start_time_seconds{job="simple-kv", instance="node1"}
        values: 0+0x19 stale stale 300x200
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[50m])
        eval_time: 50m

  - name: a node is down
    interval: 1m
    input_series:
      - series: up{job="simple-kv", instance="node1"}
        values: 1x30
      - series: up{job="simple-kv", instance="node2"}
        values: 1x9 0+0x20
      - series: simplekv_peer_up{job="simple-kv", instance="node1", peer="node2"}
        values: 1x9 0+0x20
    alert_rule_test:
      - alertname: SimpleKvNodeDown
        eval_time: 11m
      - alertname: SimpleKvNodeDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical, job: simple-kv, instance: node2}
            exp_annotations:
              summary: node2 does not answer
              runbook: docs/guide/runbook.md#a-node-does-not-answer
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="SimpleKvNodeDown", alertstate="firing", severity="critical", job="simple-kv", instance="node2"}'
            value: 1

  - name: two nodes lose each other
    interval: 1m
    input_series:
      - series: up{job="simple-kv", instance="node1"}
        values: 1x30
      - series: simplekv_peer_up{job="simple-kv", instance="node1", peer="node2"}
        values: 1x9 0+0x20
      - series: simplekv_peer_lag_seconds{job="simple-kv", instance="node1", peer="node2"}
        values: 0+0x9 0+60x20
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 14m
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples: &peer_lost
          - labels: 'ALERTS{alertname="SimpleKvPeerLost", alertstate="firing", severity="warning", job="simple-kv", instance="node1", peer="node2"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples: *peer_lost

  - name: a node refuses clients
    interval: 1m
    input_series:
      - series: simplekv_ready{job="simple-kv", instance="node1"}
        values: 0+0x30
      - series: simplekv_disk_writable{job="simple-kv", instance="node1"}
        values: 1x30
      - series: simplekv_clock_disagrees{job="simple-kv", instance="node1"}
        values: 0+0x30
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="SimpleKvNodeNotReady", alertstate="firing", severity="critical", job="simple-kv", instance="node1"}'
            value: 1

  - name: a disk and a clock that refuse writes have only their own alerts
    interval: 1m
    input_series:
      - series: simplekv_ready{job="simple-kv", instance="node1"}
        values: 0+0x30
      - series: simplekv_ready{job="simple-kv", instance="node2"}
        values: 0+0x30
      - series: simplekv_disk_writable{job="simple-kv", instance="node1"}
        values: 0+0x30
      - series: simplekv_clock_disagrees{job="simple-kv", instance="node2"}
        values: 1x30
      - series: simplekv_peer_up{job="simple-kv", instance="node1", peer="node2"}
        values: 0+0x30
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 0m
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples: &no_writes
          - labels: 'ALERTS{alertname="SimpleKvDiskRefusesWrites", alertstate="firing", severity="critical", job="simple-kv", instance="node1"}'
            value: 1
          - labels: 'ALERTS{alertname="SimpleKvClockWrong", alertstate="firing", severity="critical", job="simple-kv", instance="node2"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples: *no_writes

  - name: a disk that hangs is not taken for a full one
    interval: 1m
    input_series:
      - series: simplekv_ready{job="simple-kv", instance="node1"}
        values: 0+0x30
      - series: simplekv_disk_writable{job="simple-kv", instance="node1"}
        values: 0+0x30
      - series: simplekv_problem{job="simple-kv", instance="node1", id="disk-hangs", level="critical"}
        values: 1x30
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 0m
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples: &hangs
          - labels: 'ALERTS{alertname="SimpleKvDiskHangs", alertstate="firing", severity="critical", job="simple-kv", instance="node1"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples: *hangs

  - name: only the node whose clock drifts is named
    interval: 1m
    input_series:
      - series: simplekv_peer_clock_offset_seconds{job="simple-kv", instance="node1", peer="node2"}
        values: 0.01x30
      - series: simplekv_peer_clock_offset_seconds{job="simple-kv", instance="node1", peer="node3"}
        values: -1.5x30
      - series: simplekv_peer_clock_offset_seconds{job="simple-kv", instance="node3", peer="node1"}
        values: 1.5x30
      - series: simplekv_peer_clock_offset_seconds{job="simple-kv", instance="node3", peer="node2"}
        values: 1.51x30
    alert_rule_test:
      - alertname: SimpleKvClockDrifts
        eval_time: 9m
      - alertname: SimpleKvClockDrifts
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, instance: node3}
            exp_annotations:
              summary: The clock of node3 differs by 1.5s
              runbook: docs/guide/runbook.md#the-clock-of-a-node-was-wrong

  - name: a peer lags behind
    interval: 1m
    input_series:
      - series: simplekv_peer_up{job="simple-kv", instance="node1", peer="node2"}
        values: 1x30
      - series: simplekv_peer_lag_seconds{job="simple-kv", instance="node1", peer="node2"}
        values: 90x30
    alert_rule_test:
      - alertname: SimpleKvPeerLags
        eval_time: 4m
      - alertname: SimpleKvPeerLags
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, instance: node1, peer: node2}
            exp_annotations:
              summary: node2 is 1m 30s behind node1
              runbook: docs/guide/runbook.md#a-node-lags-behind

  - name: data differed, and the alert ends an hour later
    interval: 1m
    input_series:
      - series: simplekv_divergence_repaired_total{job="simple-kv", instance="node1"}
        values: 0+0x9 3x100
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 9m
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="SimpleKvDataDiffered", alertstate="firing", severity="warning", job="simple-kv", instance="node1"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 71m

  - name: two nodes took the same item, and the alert ends ten minutes later
    interval: 1m
    input_series:
      - series: simplekv_wrong_port_uses_total{job="simple-kv", instance="node1"}
        values: 0+0x9 1x100
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 9m
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="SimpleKvWrongPort", alertstate="firing", severity="warning", job="simple-kv", instance="node1"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 21m

  - name: the limits of the leader port; harm fires at once, and a setting after half an hour
    interval: 1m
    input_series:
      - series: simplekv_both_ports_writes_total{job="simple-kv", instance="node1"}
        values: 0+0x9 1x100
      - series: simplekv_clusters_merged{job="simple-kv", instance="node1"}
        values: 0+0x9 1x100
      - series: simplekv_started_from_old_disk{job="simple-kv", instance="node1"}
        values: 0+0x9 1x100
      - series: simplekv_eviction_policy_differs{job="simple-kv", instance="node1"}
        values: 0+0x9 1x100
      - series: simplekv_bootstrap_expect_missing{job="simple-kv", instance="node1"}
        values: 0+0x9 1x100
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 9m
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="SimpleKvBothPorts", alertstate="firing", severity="warning", job="simple-kv", instance="node1"}'
            value: 1
          - labels: 'ALERTS{alertname="SimpleKvClustersMerged", alertstate="firing", severity="warning", job="simple-kv", instance="node1"}'
            value: 1
          - labels: 'ALERTS{alertname="SimpleKvOldDisk", alertstate="firing", severity="warning", job="simple-kv", instance="node1"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - labels: 'ALERTS{alertname="SimpleKvClustersMerged", alertstate="firing", severity="warning", job="simple-kv", instance="node1"}'
            value: 1
          - labels: 'ALERTS{alertname="SimpleKvOldDisk", alertstate="firing", severity="warning", job="simple-kv", instance="node1"}'
            value: 1
          - labels: 'ALERTS{alertname="SimpleKvPoliciesDiffer", alertstate="firing", severity="warning", job="simple-kv", instance="node1"}'
            value: 1
          - labels: 'ALERTS{alertname="SimpleKvNoBootstrapExpect", alertstate="firing", severity="warning", job="simple-kv", instance="node1"}'
            value: 1

  - name: node1 has another setting, and a certificate that lacks its host
    interval: 1m
    input_series:
      - series: simplekv_setting_differs{job="simple-kv", instance="node1", setting="fsync", peers="node2"}
        values: 1x40
      - series: simplekv_setting_differs{job="simple-kv", instance="other"}
        values: 0x40
      - series: simplekv_certificate_lacks_host{job="simple-kv", instance="node1"}
        values: 1x40
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 29m
        exp_samples:
          - labels: 'ALERTS{alertname="SimpleKvCertificateLacksHost", alertstate="firing", severity="warning", job="simple-kv", instance="node1"}'
            value: 1
    alert_rule_test:
      - alertname: SimpleKvSettingsDiffer
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, instance: node1, setting: fsync, peers: node2}
            exp_annotations:
              summary: node1 differs from node2 in fsync
              runbook: docs/guide/runbook.md#the-settings-differ

  - name: the memory is almost full; node2 has no limit
    interval: 1m
    input_series:
      - series: simplekv_memory_bytes{job="simple-kv", instance="node1"}
        values: 950x30
      - series: simplekv_memory_limit_bytes{job="simple-kv", instance="node1"}
        values: 1000x30
      - series: simplekv_memory_bytes{job="simple-kv", instance="node2"}
        values: 950x30
      - series: simplekv_memory_limit_bytes{job="simple-kv", instance="node2"}
        values: 0+0x30
      - series: simplekv_memory_evictable{job="simple-kv", instance="node1"}
        values: 0+0x30
      - series: simplekv_memory_noncache_bytes{job="simple-kv", instance="node1"}
        values: 0+0x30
      - series: simplekv_memory_bytes{job="simple-kv", instance="cache"}
        values: 1000x30
      - series: simplekv_memory_limit_bytes{job="simple-kv", instance="cache"}
        values: 1000x30
      - series: simplekv_memory_evictable{job="simple-kv", instance="cache"}
        values: 1x30
    alert_rule_test:
      - alertname: SimpleKvMemoryAlmostFull
        eval_time: 4m
      - alertname: SimpleKvMemoryAlmostFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, instance: node1}
            exp_annotations:
              summary: node1 uses 95% of --max-memory
              runbook: docs/guide/runbook.md#the-memory-is-almost-full

  - name: with cache-keys, only the other keys count; one node has not counted them yet
    interval: 1m
    input_series:
      - series: simplekv_memory_bytes{job="simple-kv", instance="healthy"}
        values: 1000+0x30
      - series: simplekv_memory_limit_bytes{job="simple-kv", instance="healthy"}
        values: 1000+0x30
      - series: simplekv_memory_effective_limit_bytes{job="simple-kv", instance="healthy"}
        values: 1000+0x30
      - series: simplekv_memory_cache_bytes{job="simple-kv", instance="healthy"}
        values: 200+0x30
      - series: simplekv_memory_noncache_bytes{job="simple-kv", instance="healthy"}
        values: 800+0x30
      - series: simplekv_memory_evictable{job="simple-kv", instance="healthy"}
        values: 1+0x30
      - series: simplekv_memory_bytes{job="simple-kv", instance="counting"}
        values: 1000+0x30
      - series: simplekv_memory_limit_bytes{job="simple-kv", instance="counting"}
        values: 1000+0x30
      - series: simplekv_memory_effective_limit_bytes{job="simple-kv", instance="counting"}
        values: 1000+0x30
      - series: simplekv_memory_cache_bytes{job="simple-kv", instance="counting"}
        values: 0+0x30
      - series: simplekv_memory_noncache_bytes{job="simple-kv", instance="counting"}
        values: 0+0x30
      - series: simplekv_memory_evictable{job="simple-kv", instance="counting"}
        values: 1+0x30
      - series: simplekv_memory_bytes{job="simple-kv", instance="crowded"}
        values: 1000+0x30
      - series: simplekv_memory_limit_bytes{job="simple-kv", instance="crowded"}
        values: 1000+0x30
      - series: simplekv_memory_effective_limit_bytes{job="simple-kv", instance="crowded"}
        values: 1000+0x30
      - series: simplekv_memory_cache_bytes{job="simple-kv", instance="crowded"}
        values: 50+0x30
      - series: simplekv_memory_noncache_bytes{job="simple-kv", instance="crowded"}
        values: 950+0x30
      - series: simplekv_memory_evictable{job="simple-kv", instance="crowded"}
        values: 1+0x30
      - series: simplekv_memory_bytes{job="simple-kv", instance="unmatched"}
        values: 1000+0x30
      - series: simplekv_memory_limit_bytes{job="simple-kv", instance="unmatched"}
        values: 1000+0x30
      - series: simplekv_memory_effective_limit_bytes{job="simple-kv", instance="unmatched"}
        values: 1000+0x30
      - series: simplekv_memory_cache_bytes{job="simple-kv", instance="unmatched"}
        values: 0+0x30
      - series: simplekv_memory_noncache_bytes{job="simple-kv", instance="unmatched"}
        values: 1000+0x30
      - series: simplekv_memory_evictable{job="simple-kv", instance="unmatched"}
        values: 0+0x30
    alert_rule_test:
      - alertname: SimpleKvMemoryAlmostFull
        eval_time: 10m
      - alertname: SimpleKvCacheCrowded
        eval_time: 4m
      - alertname: SimpleKvCacheCrowded
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, instance: crowded}
            exp_annotations:
              summary: Keys outside the cache take 95% of the memory of crowded
              runbook: docs/guide/runbook.md#the-memory-is-almost-full
          - exp_labels: {severity: warning, job: simple-kv, instance: unmatched}
            exp_annotations:
              summary: Keys outside the cache take 100% of the memory of unmatched
              runbook: docs/guide/runbook.md#the-memory-is-almost-full
      - alertname: SimpleKvCacheUnmatched
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, instance: unmatched}
            exp_annotations:
              summary: unmatched is almost full, and --cache-keys matches no key that it could evict
              runbook: docs/guide/runbook.md#the-memory-is-almost-full

  - name: backups fail, on node2 since its start; node3 is empty
    interval: 1m
    input_series:
      - series: simplekv_keys{job="simple-kv", instance="node1"}
        values: 1x200
      - series: simplekv_keys{job="simple-kv", instance="node2"}
        values: 1x200
      - series: simplekv_keys{job="simple-kv", instance="node3"}
        values: 0+0x200
      - series: simplekv_backup_interval_seconds{job="simple-kv", instance="node3"}
        values: 3600x200
      - series: process_start_time_seconds{job="simple-kv", instance="node3"}
        values: 1200x200
      - series: simplekv_backup_interval_seconds{job="simple-kv", instance="node1"}
        values: 3600x200
      - series: simplekv_backup_last_timestamp_seconds{job="simple-kv", instance="node1"}
        values: 600x200
      - series: simplekv_backup_interval_seconds{job="simple-kv", instance="node2"}
        values: 3600x200
      - series: simplekv_backup_last_timestamp_seconds{job="simple-kv", instance="node2"}
        values: 0+0x200
      - series: process_start_time_seconds{job="simple-kv", instance="node2"}
        values: 1200x200
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 110m
      - expr: ALERTS{alertstate="firing"}
        eval_time: 111m
        exp_samples:
          - labels: 'ALERTS{alertname="SimpleKvBackupOld", alertstate="firing", severity="warning", job="simple-kv", instance="node1"}'
            value: 1
    alert_rule_test:
      - alertname: SimpleKvBackupOld
        eval_time: 2h1m
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, instance: node1}
            exp_annotations:
              summary: node1 has made no backup for 1h 51m 0s
              runbook: docs/guide/runbook.md#a-backup-is-missing
          - exp_labels: {severity: warning, job: simple-kv, instance: node2}
            exp_annotations:
              summary: node2 has made no backup for 1h 41m 0s
              runbook: docs/guide/runbook.md#a-backup-is-missing

  - name: off-site copies stop on node1, and never work on node2; node3 is empty, node4 copies, node5 has none
    interval: 1m
    input_series:
      - series: simplekv_keys{job="simple-kv", instance="node1"}
        values: 1+0x60
      - series: process_start_time_seconds{job="simple-kv", instance="node1"}
        values: 300x60
      - series: simplekv_offsite_last_timestamp_seconds{job="simple-kv", instance="node1"}
        values: 600x60
      - series: simplekv_keys{job="simple-kv", instance="node2"}
        values: 1+0x60
      - series: process_start_time_seconds{job="simple-kv", instance="node2"}
        values: 300x60
      - series: simplekv_offsite_last_timestamp_seconds{job="simple-kv", instance="node2"}
        values: 0+0x60
      - series: simplekv_keys{job="simple-kv", instance="node3"}
        values: 0+0x60
      - series: process_start_time_seconds{job="simple-kv", instance="node3"}
        values: 300x60
      - series: simplekv_offsite_last_timestamp_seconds{job="simple-kv", instance="node3"}
        values: 0+0x60
      - series: simplekv_keys{job="simple-kv", instance="node4"}
        values: 1+0x60
      - series: process_start_time_seconds{job="simple-kv", instance="node4"}
        values: 300x60
      - series: simplekv_offsite_last_timestamp_seconds{job="simple-kv", instance="node4"}
        values: 0+60x60
      - series: simplekv_keys{job="simple-kv", instance="node5"}
        values: 1+0x60
      - series: process_start_time_seconds{job="simple-kv", instance="node5"}
        values: 300x60
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
      - expr: ALERTS{alertname="SimpleKvBackupOld"}
        eval_time: 60m
    alert_rule_test:
      - alertname: SimpleKvOffsiteOld
        eval_time: 26m
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, instance: node1}
            exp_annotations:
              summary: node1 has no off-site copy of the last 16m 0s
              runbook: docs/guide/runbook.md#off-site-copies-have-stopped
          - exp_labels: {severity: warning, job: simple-kv, instance: node2}
            exp_annotations:
              summary: node2 has no off-site copy of the last 21m 0s
              runbook: docs/guide/runbook.md#off-site-copies-have-stopped

  - name: the history of node1 lacks space for good, and that of node2 for five minutes
    interval: 1m
    input_series:
      - series: simplekv_history_short{job="simple-kv", instance="node1"}
        values: 0+0x9 1+0x30
      - series: simplekv_history_short{job="simple-kv", instance="node2"}
        values: 0+0x14 1+0x4 0+0x20
    alert_rule_test:
      - alertname: SimpleKvHistoryShort
        eval_time: 19m
      - alertname: SimpleKvHistoryShort
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, instance: node1}
            exp_annotations:
              summary: node1 has room for less than half of its --history
              runbook: docs/guide/runbook.md#the-history-is-too-short

  - name: the certificate of node1 expires in 14 days, that of node2 later
    interval: 1m
    input_series:
      - series: simplekv_certificate_expiry_timestamp_seconds{job="simple-kv", instance="node1"}
        values: 1209600x30
      - series: simplekv_certificate_expiry_timestamp_seconds{job="simple-kv", instance="node2"}
        values: 1296000x30
    alert_rule_test:
      - alertname: SimpleKvCertificateExpires
        eval_time: 10m
      - alertname: SimpleKvCertificateExpires
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, instance: node1}
            exp_annotations:
              summary: The certificate of node1 expires in 13d 23h 49m 0s
              runbook: docs/guide/runbook.md#a-certificate-expires

  - name: writes to node1 need two peers, and one is gone
    interval: 1m
    input_series:
      - series: simplekv_ready{job="simple-kv", instance="node1"}
        values: 1x30
      - series: simplekv_min_acks{job="simple-kv", instance="node1"}
        values: 2x30
      - series: simplekv_peers_linked{job="simple-kv", instance="node1"}
        values: 2x9 1x20
    alert_rule_test:
      - alertname: SimpleKvTooFewPeers
        eval_time: 10m
      - alertname: SimpleKvTooFewPeers
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: simple-kv, instance: node1}
            exp_annotations:
              summary: Writes to node1 fail, because too few peers are linked for --min-acks
              runbook: docs/guide/runbook.md#writes-fail-with-noreplicas

  - name: node1 refuses writes because of its memory, and node2 has done so long ago
    interval: 1m
    input_series:
      - series: simplekv_memory_refusals_total{job="simple-kv", instance="node1"}
        values: 0x9 1+1x20
      - series: simplekv_memory_refusals_total{job="simple-kv", instance="node2"}
        values: 7x30
    alert_rule_test:
      - alertname: SimpleKvMemoryFull
        eval_time: 10m
      - alertname: SimpleKvMemoryFull
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: simple-kv, instance: node1}
            exp_annotations:
              summary: node1 refuses writes, because they would exceed --max-memory; --cache-keys can name keys to evict
              runbook: docs/guide/runbook.md#the-memory-is-almost-full

  - name: node1 refuses clients, and node2 has room for one more
    interval: 1m
    input_series:
      - series: simplekv_clients{job="simple-kv", instance="node1"}
        values: 99x9 100x20
      - series: simplekv_clients{job="simple-kv", instance="node2"}
        values: 99x30
      - series: simplekv_clients_limit{job="simple-kv", instance="node1"}
        values: 100x30
      - series: simplekv_clients_limit{job="simple-kv", instance="node2"}
        values: 100x30
    alert_rule_test:
      - alertname: SimpleKvTooManyClients
        eval_time: 10m
      - alertname: SimpleKvTooManyClients
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: simple-kv, instance: node1}
            exp_annotations:
              summary: node1 refuses new clients, because there are too many
              runbook: docs/guide/runbook.md#there-are-too-many-clients

  - name: node1 cannot look up its peers, and somebody has broken a file of node2
    interval: 1m
    input_series:
      - series: simplekv_look_ups_failing{job="simple-kv", instance="node1"}
        values: 0x9 1x20
      - series: simplekv_credentials_valid{job="simple-kv", instance="node2"}
        values: 1x9 0x20
    alert_rule_test:
      - alertname: SimpleKvLookUpFails
        eval_time: 14m
      - alertname: SimpleKvFileInvalid
        eval_time: 14m
      - alertname: SimpleKvLookUpFails
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, instance: node1}
            exp_annotations:
              summary: node1 cannot look up its peers
              runbook: docs/guide/runbook.md#a-node-cannot-look-up-its-peers
      - alertname: SimpleKvFileInvalid
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, instance: node2}
            exp_annotations:
              summary: node2 cannot use a changed file, and would not start with it
              runbook: docs/guide/runbook.md#a-changed-file-cannot-be-used

  - name: a certificate expires after 10 minutes
    interval: 1m
    input_series:
      - series: simplekv_certificate_expiry_timestamp_seconds{job="simple-kv", instance="node1"}
        values: 600x30
    alert_rule_test:
      - alertname: SimpleKvCertificateExpired
        eval_time: 9m
      - alertname: SimpleKvCertificateExpires
        eval_time: 10m
      - alertname: SimpleKvCertificateExpired
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: simple-kv, instance: node1}
            exp_annotations:
              summary: The certificate of node1 has expired
              runbook: docs/guide/runbook.md#a-certificate-expires

  - name: node1 loses its leader, node2 has no leader port, and node3 is starting
    interval: 1m
    input_series:
      - series: simplekv_leader_port_ready{job="simple-kv", instance="node1"}
        values: 1x9 0x20
      - series: simplekv_leader_port_ready{job="simple-kv", instance="node3"}
        values: 0x30
      - series: simplekv_ready{job="simple-kv", instance="node1"}
        values: 1x30
      - series: simplekv_ready{job="simple-kv", instance="node2"}
        values: 1x30
      - series: simplekv_ready{job="simple-kv", instance="node3"}
        values: 0x30
    alert_rule_test:
      - alertname: SimpleKvNoLeader
        eval_time: 10m
      - alertname: SimpleKvNoLeader
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: simple-kv, instance: node1}
            exp_annotations:
              summary: node1 has no leader, so its leader port refuses clients
              runbook: docs/guide/runbook.md#there-is-no-leader

  - name: another node has not got the new map of the shards
    interval: 1m
    input_series:
      - series: simplekv_shards_nodes_disagreeing{job="simple-kv", instance="node1"}
        values: 0x9 1x20
    alert_rule_test:
      - alertname: SimpleKvShardMapsDiffer
        eval_time: 14m
      - alertname: SimpleKvShardMapsDiffer
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical, job: simple-kv, instance: node1}
            exp_annotations:
              summary: node1 and other nodes have different maps of the shards
              runbook: docs/guide/sharding.md#check-the-map

  - name: no voter may fail; but one cluster has only two, and another has a node that is down
    interval: 1m
    input_series:
      - series: simplekv_voters_may_fail{job="simple-kv", instance="node1"}
        values: 0x30
      - series: simplekv_voters{job="simple-kv", instance="node1"}
        values: 3x30
      - series: simplekv_is_leader{job="simple-kv", instance="node1"}
        values: 1x30
      - series: simplekv_voters_may_fail{job="simple-kv-pair", instance="node1"}
        values: 0x30
      - series: simplekv_voters{job="simple-kv-pair", instance="node1"}
        values: 2x30
      - series: simplekv_is_leader{job="simple-kv-pair", instance="node1"}
        values: 1x30
      - series: simplekv_voters_may_fail{job="simple-kv-down", instance="node1"}
        values: 0x30
      - series: simplekv_voters{job="simple-kv-down", instance="node1"}
        values: 3x30
      - series: simplekv_is_leader{job="simple-kv-down", instance="node1"}
        values: 1x30
      - series: up{job="simple-kv-down", instance="node2"}
        values: 0x30
    alert_rule_test:
      - eval_time: 14m
        alertname: SimpleKvNoSpareVoter
      - eval_time: 16m
        alertname: SimpleKvNoSpareVoter
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, instance: node1}
            exp_annotations:
              summary: If one more voter fails, the leader port of simple-kv stops
              runbook: docs/guide/runbook.md#no-more-voters-may-fail

  - name: two nodes report one that is late on and off; another is late for only two minutes
    interval: 1m
    input_series:
      - series: simplekv_member_slow{job="simple-kv", instance="node1", member="node2", cause="disk"}
        values: 0x4 1 1 0 1 1 0 1 1 0 1 0x10
      - series: simplekv_member_slow{job="simple-kv", instance="node2", member="node2", cause="disk"}
        values: 0x4 1 1 0 1 1 0 1 1 0 1 0x10
      - series: simplekv_member_slow{job="simple-kv", instance="node1", member="node3", cause="cpu"}
        values: 0x8 1 1 0x14
    alert_rule_test:
      - eval_time: 9m
        alertname: SimpleKvNodeSlow
      - eval_time: 12m
        alertname: SimpleKvNodeSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, member: node2, cause: disk}
            exp_annotations:
              summary: "node2 is slow; likely cause: disk"
              runbook: docs/guide/runbook.md#a-node-is-slow
      - eval_time: 20m
        alertname: SimpleKvNodeSlow

  - name: the only gateway is refused, across a failover; other clusters serve one, or refuse briefly
    interval: 1m
    input_series:
      - series: simplekv_leader_port_refused_gateways{job="simple-kv", instance="node1"}
        values: 1x2 0x12
      - series: simplekv_leader_port_refused_gateways{job="simple-kv", instance="node2"}
        values: 0x3 1x10
      - series: simplekv_leader_port_gateways{job="simple-kv", instance="node2"}
        values: 0x9 1x4
      - series: simplekv_leader_port_refused_gateways{job="simple-kv-serving", instance="a"}
        values: 1x14
      - series: simplekv_leader_port_gateways{job="simple-kv-serving", instance="a"}
        values: 3x14
      - series: simplekv_leader_port_gateways{job="simple-kv-serving", instance="b"}
        values: 0x14
      - series: simplekv_leader_port_refused_gateways{job="simple-kv-brief", instance="c"}
        values: 0 1 1 0x11
    alert_rule_test:
      - eval_time: 4m
        alertname: SimpleKvGatewayRefused
      - eval_time: 6m
        alertname: SimpleKvGatewayRefused
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv}
            exp_annotations:
              summary: simple-kv refuses the login of a gateway, and no gateway is connected
              runbook: docs/guide/runbook.md#a-gateway-is-refused
      - eval_time: 11m
        alertname: SimpleKvGatewayRefused

  - name: a gateway cannot reach a node, across a failover; it misses another only briefly
    interval: 1m
    input_series:
      - series: simplekv_leader_port_blocked_gateways{job="simple-kv", instance="node1", member="node3", gateway="10.0.0.9"}
        values: 1x3 stale
      - series: simplekv_leader_port_blocked_gateways{job="simple-kv", instance="node2", member="node3", gateway="10.0.0.9"}
        values: _x5 1x4 stale
      - series: simplekv_leader_port_blocked_gateways{job="simple-kv", instance="node1", member="node2", gateway="10.0.0.9"}
        values: _ 1 1 stale
    alert_rule_test:
      - eval_time: 4m
        alertname: SimpleKvGatewayBlocked
      - eval_time: 6m
        alertname: SimpleKvGatewayBlocked
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, member: node3, gateway: 10.0.0.9}
            exp_annotations:
              summary: The gateway at 10.0.0.9 cannot reach node3
              runbook: docs/guide/runbook.md#a-gateway-cannot-reach-a-node
      - eval_time: 12m
        alertname: SimpleKvGatewayBlocked

  - name: only lasting problems without a rule of their own raise the general alert
    interval: 1m
    input_series:
      - series: simplekv_problem{job="simple-kv", instance="node1", id="paused", level="warning"}
        values: 1x9
      - series: simplekv_problem{job="simple-kv", instance="node1", id="memory-full", level="critical"}
        values: 1x9
      - series: simplekv_problem{job="simple-kv", instance="node2", id="few-replicas", level="critical"}
        values: 1x9
      - series: simplekv_problem{job="simple-kv", instance="node2", id="backup-old", level="warning"}
        values: 1x9
      - series: simplekv_problem{job="simple-kv", instance="node3", id="paused", level="warning"}
        values: 1x2 stale
      - series: simplekv_problem{job="simple-kv", instance="node3"}
        values: _x3 0x6
    alert_rule_test:
      - eval_time: 1m
        alertname: SimpleKvProblem
      - eval_time: 6m
        alertname: SimpleKvProblem
        exp_alerts:
          - exp_labels: {severity: warning, job: simple-kv, instance: node1, id: paused, level: warning}
            exp_annotations:
              summary: node1 has the problem paused; simple-kv status describes it
              runbook: docs/guide/runbook.md#other-warnings
          - exp_labels: {severity: critical, job: simple-kv, instance: node2, id: few-replicas, level: critical}
            exp_annotations:
              summary: node2 has the problem few-replicas; simple-kv status describes it
              runbook: docs/guide/runbook.md#other-warnings
