/* The table of translations. It has the names of Redis 6.2 to 8.10 and Valkey 9. Those that CONFIG knows have their
 * rows in data/settings_table.h. */
#include "redis_table.h"

#include <ctype.h>
#include <strings.h>

#define REDIS_STAR_NAME_BYTES_MAX 100u

#define BECOMES(kind_, id, values_)                                                                \
    .kind = REDIS_##kind_, .option = OPTION_##id##_ID, .values = (values_)
/* The same for a number of which less does no harm. */
#define AT_MOST(kind_, id, values_)                                                                \
    .kind = REDIS_##kind_, .option = OPTION_##id##_ID, .values = (values_), .may_be_lower = true
#define KEPT(slot_, values_) .kind = REDIS_KEPT, .slot = REDIS_SLOT_##slot_, .values = (values_)
#define SPECIAL(kind_)       .kind = REDIS_##kind_
#define INTO(kind_, field)   .kind = REDIS_##kind_, .offset = OPTION_AT(field)
#define LACKING(names_, harmless, instead)                                                         \
    {                                                                                              \
        .names = (names_), .kind = REDIS_LACKING, .values = (harmless), .text = (instead)          \
    }
#define NO_EFFECT(why, names_)                                                                     \
    {                                                                                              \
        .names = (names_), .kind = REDIS_NO_EFFECT, .text = (why)                                  \
    }
/* The same, but any other value than those that Redis comes with is a problem: somebody relies on it. */
#define MISSED(why, names_, usual)                                                                 \
    {                                                                                              \
        .names = (names_), .kind = REDIS_NO_EFFECT, .values = (usual), .text = (why)               \
    }

#define CONF_DIRECT                                .kind = REDIS_TUNED
#define CONF_TRANSLATED(how)                       how
#define CONF_ROW(id, name, kind, place, conf, ...) {name, .setting = SETTING_##id, CONF_##conf},
#define CONF_FIXED_ROW(name, conf, ...)            {name, conf},

static const struct redis_setting REDIS_SETTINGS[SETTING_IDS] = {SETTINGS(CONF_ROW)};

static const struct redis_setting REDIS_TABLE[] = {
    FIXED_SETTINGS(CONF_FIXED_ROW)

    /* CONFIG GET does not show the others, except as features that the node lacks. */
    {"io-threads", AT_MOST(SAME, IO_THREADS, "1=0")},
    {"shutdown-timeout", AT_MOST(SECONDS, SHUTDOWN_TIMEOUT, nullptr)},
    {"log-format", BECOMES(SAME, LOG_FORMAT, "legacy=text|logfmt=text")},

    {"unixsocket", KEPT(SOCKET, nullptr)},
    {"unixsocketperm", KEPT(SOCKET_MODE, nullptr)},
    {"protected-mode", KEPT(PROTECTED, "yes|no")},
    {"cluster-announce-ip", KEPT(ANNOUNCE_IP, nullptr)},
    {"cluster-announce-hostname", KEPT(ANNOUNCE_HOSTNAME, nullptr)},
    {"cluster-announce-port", KEPT(ANNOUNCE_PORT, nullptr)},
    {"cluster-announce-tls-port", KEPT(ANNOUNCE_TLS_PORT, nullptr)},
    {"cluster-announce-client-ipv4", KEPT(CLIENT_IPV4, nullptr)},
    {"cluster-announce-client-ipv6", KEPT(CLIENT_IPV6, nullptr)},
    {"cluster-announce-client-port", KEPT(CLIENT_PORT, nullptr)},
    {"cluster-announce-client-tls-port", KEPT(CLIENT_TLS_PORT, nullptr)},
    {"cluster-preferred-endpoint-type", KEPT(ENDPOINT_TYPE, "ip|hostname|unknown-endpoint")},
    {"appenddirname", KEPT(APPEND_DIR, nullptr)},
    {"appendfilename", KEPT(APPEND_NAME, nullptr)},
    {"tls-port", KEPT(TLS_PORT, nullptr)},
    {"tls-cert-file", KEPT(TLS_CERT, nullptr)},
    {"tls-key-file", KEPT(TLS_KEY, nullptr)},
    {"tls-ca-cert-file", KEPT(TLS_CA, nullptr)},
    {"tls-ca-cert-dir", KEPT(TLS_CA_DIR, nullptr)},
    {"tls-auth-clients", KEPT(TLS_CLIENTS, "yes|no|optional")},
    {"maxmemory-clients", KEPT(CLIENTS_MEMORY, nullptr)},
    {"daemonize", KEPT(DAEMONIZE, "yes|no")},
    {"logfile", KEPT(LOG_FILE, nullptr)},
    {"pidfile", KEPT(PID_FILE, nullptr)},

    {"tls-ciphers", INTO(TEXT, tls.ciphers)},
    {"tls-ciphersuites", INTO(TEXT, tls.suites)},
    {"tls-key-file-pass", INTO(TEXT, tls.passphrase), .is_secret = true},
    {"shutdown-on-sigint", INTO(AT_SIGNAL, at_sigint)},
    {"shutdown-on-sigterm", INTO(AT_SIGNAL, at_sigterm)},

    {"bind", SPECIAL(BIND)},
    {"user", SPECIAL(USER)},
    {"rename-command", SPECIAL(RENAME), .is_secret = true},
    {"tls-protocols", SPECIAL(PROTOCOLS)},
    {"include", SPECIAL(INCLUDE)},

    LACKING("replicaof slaveof", "no one",
            "every node takes writes; join nodes with --peers, and "
            "copy the data of a Redis as docs/guide/from-redis.md shows"),
    LACKING("sentinel", nullptr,
            "the nodes choose a leader and answer SENTINEL; see --leader-port"),
    LACKING("loadmodule", nullptr,
            "there are no modules; remove it if no application uses this one"),
    LACKING("rdma-port", "0", "clients connect with TCP; see --bind and --port"),
    LACKING("tls-auth-clients-user", "off", "clients log in with a password; see --acl-file"),
    LACKING("preload-file", "",
            "put the dump or the append-only files into dir, as docs/guide/from-redis.md shows"),
    LACKING("lua-enable-deprecated-api lua-enable-insecure-api", "no",
            "scripts cannot call getfenv, setfenv or newproxy; remove it if none does"),

    NO_EFFECT("the node notices by itself that systemd waits for it", "supervised"),
    NO_EFFECT("the node has its own log",
              "syslog-ident syslog-facility log-timestamp-format always-show-logo "
              "hide-user-data-from-log crash-log-enabled crash-memcheck-enabled "
              "ignore-warnings "
              "debug-context enable-debug-assert use-exit-on-panic watchdog-period"),
    MISSED("the log goes to standard error, or to the logfile", "syslog-enabled", "no"),
    MISSED("the socket gets the group of the node", "unixsocketgroup", ""),
    MISSED("the node loads a file that is cut off, and logs a warning", "aof-load-truncated",
           "yes"),
    MISSED("use --leader-priority", "replica-priority slave-priority", "100"),
    MISSED("SORT and scripts compare bytes", "locale-collate", "|c|posix"),
    MISSED("set the score in the service or the container", "oom-score-adj", "no"),
    NO_EFFECT("the node has its own journal and snapshots",
              "stop-writes-on-bgsave-error rdbchecksum rdb-del-sync-files "
              "rdb-save-incremental-fsync rdb-version-check sanitize-dump-payload "
              "no-appendfsync-on-rewrite auto-aof-rewrite-percentage auto-aof-rewrite-min-size "
              "aof-load-corrupt-tail-max-size aof-use-rdb-preamble "
              "aof-timestamp-enabled aof-rewrite-incremental-fsync aof-disable-auto-gc "
              "rdb-key-save-delay key-load-delay loading-process-events-interval-bytes "
              "bgsave-default-method forkless-infrastructure-enabled forkless-policy"),
    {"masterauth primaryauth tls-client-key-file-pass", .kind = REDIS_NO_EFFECT,
     .text = "nodes log in to each other with --password-file", .is_secret = true},
    NO_EFFECT("nodes replicate with --peers",
              "masteruser primaryuser repl-backlog-size repl-backlog-ttl "
              "repl-disable-tcp-nodelay repl-diskless-load repl-diskless-sync "
              "repl-diskless-sync-delay repl-diskless-sync-max-replicas repl-mptcp "
              "repl-ping-replica-period repl-ping-slave-period repl-timeout replica-announce-ip "
              "replica-announce-port replica-announced replica-full-sync-buffer-limit "
              "replica-ignore-disk-write-errors replica-ignore-maxmemory replica-lazy-flush "
              "replica-read-only replica-serve-stale-data slave-announce-ip "
              "slave-announce-port slave-ignore-maxmemory slave-lazy-flush "
              "slave-read-only slave-serve-stale-data "
              "dual-channel-replication-enabled propagation-error-behavior lua-replicate-commands "
              "bind-source-addr availability-zone import-mode "
              "repl-rdb-channel repl-compression repl-compression-*"),
    NO_EFFECT("--password-file encrypts the links of nodes",
              "tls-replication tls-cluster tls-client-cert-file tls-client-key-file "
              "tls-expected-peer-name"),
    NO_EFFECT("the file of --shards describes the shards",
              "cluster-allow-pubsubshard-when-down cluster-allow-reads-when-down "
              "cluster-allow-replica-migration cluster-announce-bus-port "
              "cluster-announce-human-nodename cluster-blacklist-ttl "
              "cluster-compatibility-sample-ratio cluster-config-file cluster-config-save-behavior "
              "cluster-databases cluster-link-sendbuf-limit cluster-manual-failover-timeout "
              "cluster-migration-barrier cluster-node-timeout cluster-port "
              "cluster-replica-no-failover "
              "cluster-replica-validity-factor cluster-require-full-coverage "
              "cluster-slave-no-failover cluster-slave-validity-factor "
              "cluster-slot-migration-handoff-max-lag-bytes cluster-slot-migration-log-max-len "
              "cluster-slot-migration-write-pause-timeout cluster-slot-stats-enabled "
              "slot-migration-max-failover-repl-bytes "
              "cluster-slot-migration-max-archived-tasks "
              "cluster-slot-migration-sync-buffer-drain-timeout cluster-ping-interval "
              "cluster-message-gossip-perc"),
    NO_EFFECT(
        "the node has its own data structures",
        "hash-max-listpack-entries hash-max-listpack-value hash-max-ziplist-entries "
        "hash-max-ziplist-value list-compress-depth list-max-listpack-size "
        "list-max-ziplist-size list-max-ziplist-entries list-max-ziplist-value "
        "set-max-intset-entries set-max-listpack-entries set-max-listpack-value "
        "zset-max-listpack-entries zset-max-listpack-value zset-max-ziplist-entries "
        "zset-max-ziplist-value hll-sparse-max-bytes stream-node-max-bytes "
        "stream-node-max-entries array-slice-size array-sparse-kmax array-sparse-kmin "
        "activerehashing hash-seed "
        "hash-min-template-entries hash-max-template-entries hash-rdb-load-min-template-entries "
        "hash-rdb-load-max-template-entries hash-rdb-load-template-disassembly-threshold"),
    NO_EFFECT("the node manages memory in its own way",
              "maxmemory-samples maxmemory-eviction-tenacity lfu-decay-time lfu-log-factor "
              "active-expire-effort lazyfree-lazy-eviction lazyfree-lazy-expire "
              "lazyfree-lazy-server-del lazyfree-lazy-user-del lazyfree-lazy-user-flush "
              "activedefrag active-defrag-cycle-max active-defrag-cycle-min active-defrag-cycle-us "
              "active-defrag-ignore-bytes active-defrag-max-scan-fields "
              "active-defrag-threshold-lower active-defrag-threshold-upper jemalloc-bg-thread "
              "disable-thp oom-score-adj-values "
              "lazyexpire-nested-arbitrary-keys"),
    NO_EFFECT("it tunes the process of Redis",
              "hz dynamic-hz tcp-backlog mptcp socket-mark-id io-threads-do-reads "
              "lookahead prefetch-batch-max-size max-new-connections-per-cycle "
              "max-new-tls-connections-per-cycle set-proc-title proc-title-template server-cpulist "
              "server_cpulist bio-cpulist bio_cpulist aof-rewrite-cpulist aof_rewrite_cpulist "
              "bgsave-cpulist bgsave_cpulist tls-session-caching tls-session-cache-size "
              "tls-session-cache-timeout tls-prefer-server-ciphers tls-dh-params-file "
              "tls-auto-reload-interval "
              "events-per-io-thread io-threads-always-active min-io-threads-avoid-copy-reply "
              "min-string-size-avoid-copy-reply min-string-size-avoid-copy-reply-threaded"),
    NO_EFFECT("it is for a feature that simple-kv lacks",
              "rdma-bind rdma-completion-vector rdma-rx-size "
              "enable-debug-command enable-module-command "
              "enable-protected-configs extended-redis-compatibility "
              "latency-tracking latency-tracking-info-percentiles "
              "key-memory-histograms slowlog-entry-max-argc slowlog-entry-max-string-len "
              "commandlog-execution-slower-than commandlog-large-reply-max-len "
              "commandlog-large-request-max-len commandlog-reply-larger-than "
              "commandlog-request-larger-than commandlog-slow-execution-max-len "
              "stream-idmp-duration stream-idmp-maxsize vset-force-single-threaded-execution "
              "backupdirname backup-sealed-ttl"),
    {"search-oss-global-password ts-global-password", .kind = REDIS_NO_EFFECT,
     .text = "there are no modules", .is_secret = true},
    NO_EFFECT("it tunes a module, and simple-kv has none",
              "search-* ts-* bf-* cf-* search.* json.* bf.*"),
};

/* The name goes into the log, so a star stands only for the characters that settings have. */
static bool redis_name_matches(const char *listed, size_t bytes, const char *name,
                               size_t name_bytes)
{
    if (listed[bytes - 1] != '*')
        return bytes == name_bytes && strncasecmp(listed, name, bytes) == 0;
    if (name_bytes < bytes || name_bytes > REDIS_STAR_NAME_BYTES_MAX ||
        strncasecmp(listed, name, bytes - 1) != 0)
        return false;
    for (size_t i = bytes - 1; i < name_bytes; i++) {
        if (!isalnum((unsigned char)name[i]) && name[i] != '-' && name[i] != '_')
            return false;
    }
    return true;
}

const struct redis_setting *redis_table_find(const char *name, size_t name_bytes)
{
    const enum setting_id id = setting_find(bytes_of(name, name_bytes));
    if (id != SETTING_IDS)
        return &REDIS_SETTINGS[id];
    for (size_t i = 0; i < sizeof REDIS_TABLE / sizeof REDIS_TABLE[0]; i++) {
        for (const char *at = REDIS_TABLE[i].names; *at != '\0'; at += *at == ' ') {
            const size_t bytes = strcspn(at, " ");
            if (redis_name_matches(at, bytes, name, name_bytes))
                return &REDIS_TABLE[i];
            at += bytes;
        }
    }
    return nullptr;
}

const char *options_advice(const char *name, size_t name_bytes)
{
    const struct redis_setting *s = redis_table_find(name, name_bytes);
    if (s == nullptr)
        return nullptr;
    if (s->kind == REDIS_KEPT && s->slot == REDIS_SLOT_APPENDONLY)
        return "a node journals every write if it was started with --data-dir, and none otherwise";
    return s->text != nullptr
               ? s->text
               : "set it in the redis.conf or on the command line, and restart the node";
}
