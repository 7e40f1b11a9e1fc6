/* The options: their sources and the order of these, the command line as a whole, and --help. */
#include "options_fixture.h"

#include "kv/options/variables.h"

/* -- sources */

FIXTURE_TEST(options_parse_gives_every_option_its_default)
{
    struct fixture *f = *state;
    assert_accepted(f, NOTHING, nullptr);
    const struct options *o = &f->o;
    assert_int_equal(o->port, 8080);
    assert_string_equal(o->bind, "127.0.0.1");
    assert_string_equal(o->name, "");
    assert_string_equal(o->cluster, "simple-kv");
    assert_int_equal(o->peer_count, 0);
    assert_string_equal(o->advertise.host, "");
    assert_string_equal(o->data_dir, "");
    assert_int_equal(o->fsync, STORAGE_SYNC_ALWAYS);
    assert_int_equal(o->segment_bytes, 64 * MIB);
    assert_int_equal(o->snapshot_bytes, 64 * MIB);
    assert_false(o->snapshot_rule_is_given);
    assert_int_equal(o->snapshot_percent, 150);
    assert_false(o->salvage);
    assert_int_equal(o->min_acks, 0);
    assert_int_equal(o->ack_timeout_ms, 1000);
    assert_int_equal(o->max_clock_drift_ms, 5000);
    assert_int_equal(o->tombstone_memory_bytes, OPTIONS_NO_NUMBER);
    assert_int_equal(o->forget_after_ms, 7 * UINT64_C(24) * 3600 * 1000);
    assert_int_equal(o->max_memory_bytes, 0);
    assert_int_equal(o->max_value_bytes, 16 * MIB);
    assert_int_equal(o->max_clients, 10000);
    assert_int_equal(o->replication_backlog_bytes, OPTIONS_NO_NUMBER);
    assert_int_equal(o->keys_limit, OPTIONS_NO_NUMBER);
    assert_int_equal(o->max_reply_bytes, OPTIONS_NO_NUMBER);
    assert_int_equal(o->max_query_bytes, 1024 * MIB);
    assert_int_equal(o->max_arguments, INT32_MAX);
    assert_int_equal(o->rmw, OPTIONS_RMW_SAFE);
    assert_int_equal(o->max_output_bytes, MIB);
    assert_int_equal(o->max_output_total_bytes, 256 * MIB);
    assert_int_equal(o->output_timeout_ms, 60000);
    assert_int_equal(o->shutdown_timeout_ms, 5000);
    assert_int_equal(o->log_level, LOG_LEVEL_INFO);
    assert_int_equal(o->log_format, LOG_FORMAT_TEXT);
    assert_false(o->healthcheck || o->show_version || o->show_help);
}

FIXTURE_TEST(options_parse_takes_flags_in_both_forms)
{
    struct fixture *f = *state;
    assert_accepted(f, ARGUMENTS("--port", "0", "--name=node1", "--log-format=json"), nullptr);
    assert_int_equal(f->o.port, 0);
    assert_string_equal(f->o.name, "node1");
    assert_int_equal(f->o.log_format, LOG_FORMAT_JSON);
}

FIXTURE_TEST(options_parse_takes_switches)
{
    struct fixture *f = *state;
    assert_accepted(f, ARGUMENTS("--healthcheck"), nullptr);
    assert_true(f->o.healthcheck && !f->o.show_version && !f->o.show_help);
    assert_accepted(f, ARGUMENTS("--version", "--help"), nullptr);
    assert_true(!f->o.healthcheck && f->o.show_version && f->o.show_help);
}

FIXTURE_TEST(options_parse_takes_every_option_from_the_environment)
{
    struct fixture *f = *state;
    static const char *const ENV[] = {"KV_PORT=1",
                                      "KV_BIND=::",
                                      "KV_NAME=n",
                                      "KV_PEERS=a:1",
                                      "KV_ADVERTISE=b:2",
                                      "KV_CLUSTER=c",
                                      "KV_DATA_DIR=/d",
                                      "KV_FSYNC=no",
                                      "KV_SEGMENT_SIZE=64KiB",
                                      "KV_SNAPSHOT_SIZE=65KiB",
                                      "KV_SNAPSHOT_PERCENT=300",
                                      "KV_MIN_ACKS=3",
                                      "KV_ACK_TIMEOUT=4",
                                      "KV_MAX_CLOCK_DRIFT=13",
                                      "KV_TOMBSTONE_MEMORY=14KiB",
                                      "KV_FORGET_AFTER=15d",
                                      "KV_MAX_MEMORY=5MiB",
                                      "KV_MAX_VALUE=6",
                                      "KV_MAX_CLIENTS=7",
                                      "KV_REPLICATION_BACKLOG=8MiB",
                                      "KV_KEYS_LIMIT=9",
                                      "KV_MAX_OUTPUT=10KiB",
                                      "KV_MAX_OUTPUT_TOTAL=10MiB",
                                      "KV_OUTPUT_TIMEOUT=11",
                                      "KV_SHUTDOWN_TIMEOUT=12",
                                      "KV_LOG_LEVEL=debug",
                                      "KV_LOG_FORMAT=json",
                                      nullptr};
    assert_accepted(f, NOTHING, ENV);
    const struct options *o = &f->o;
    assert_int_equal(o->port, 1);
    assert_string_equal(o->bind, "::");
    assert_string_equal(o->name, "n");
    assert_string_equal(o->peers[0].host, "a");
    assert_string_equal(o->advertise.host, "b");
    assert_int_equal(o->advertise.port, 2);
    assert_string_equal(o->cluster, "c");
    assert_string_equal(o->data_dir, "/d");
    assert_int_equal(o->fsync, STORAGE_SYNC_NO);
    assert_int_equal(o->segment_bytes, 64 * KIB);
    assert_int_equal(o->snapshot_bytes, 65 * KIB);
    assert_true(o->snapshot_rule_is_given);
    assert_int_equal(o->snapshot_percent, 300);
    assert_int_equal(o->min_acks, 3);
    assert_int_equal(o->ack_timeout_ms, 4);
    assert_int_equal(o->max_clock_drift_ms, 13);
    assert_int_equal(o->tombstone_memory_bytes, 14 * KIB);
    assert_int_equal(o->forget_after_ms, 15 * UINT64_C(24) * 3600 * 1000);
    assert_int_equal(o->max_memory_bytes, 5 * MIB);
    assert_int_equal(o->max_value_bytes, 6);
    assert_int_equal(o->max_clients, 7);
    assert_int_equal(o->replication_backlog_bytes, 8 * MIB);
    assert_int_equal(o->keys_limit, 9);
    assert_int_equal(o->max_output_bytes, 10 * KIB);
    assert_int_equal(o->max_output_total_bytes, 10 * MIB);
    assert_int_equal(o->output_timeout_ms, 11);
    assert_int_equal(o->shutdown_timeout_ms, 12);
    assert_int_equal(o->log_level, LOG_LEVEL_DEBUG);
    assert_int_equal(o->log_format, LOG_FORMAT_JSON);
}

FIXTURE_TEST(options_parse_ignores_variables_that_are_not_its_own)
{
    struct fixture *f = *state;
    assert_accepted(f, NOTHING,
                    ARGUMENTS("KV_NODES=a b", "KV_HELP=1", "KV_HEALTHCHECK=1", "KV_SERVICE_PORT=x",
                              "PORT=1", "KV_PORT=tcp://10.0.0.1:80",
                              "KV_HTTP_PORT=tcp://10.0.0.2:80", "KV_PORT_8080_TCP=tcp://10.0.0.1",
                              "KV_PORT"));
    assert_int_equal(f->o.http_port, 0);
    assert_int_equal(f->o.port, 8080);
    assert_false(f->o.show_help || f->o.healthcheck);
}

FIXTURE_TEST(options_parse_refuses_an_address_with_a_protocol)
{
    struct fixture *f = *state;
    assert_refused(f, NOTHING, ARGUMENTS("KV_ADVERTISE=tcp://10.0.0.1:80"), "KV_ADVERTISE",
                   "expected host:port");
    assert_refused(f, NOTHING, ARGUMENTS("KV_PORT=http://10.0.0.1:80"), "KV_PORT",
                   "expected a whole number");
}

FIXTURE_TEST(options_parse_accepts_variables_that_name_no_option)
{
    struct fixture *f = *state;
    assert_accepted(f, NOTHING, ARGUMENTS("KV_MIN_ACK=1", "KV_FSYNCH=always", "KV_DATA_URL=d"));
    /* Those of kv-cli.sh. */
    assert_accepted(f, NOTHING,
                    ARGUMENTS("KV_NODES=x", "KV_USER=x", "KV_CA=x", "KV_CERT=x", "KV_TIMEOUT=5",
                              "KV_RUN_DIR=x", "KV_BINARY=x", "KV_METRICS_PASSWORD_FILE=x"));
}

FIXTURE_TEST(options_parse_refuses_a_misspelt_variable_for_data_or_passwords_that_are_not_set)
{
    struct fixture *f = *state;
    static const char *const CASES[][2] = {
        {"KV_DATADIR=d", "KV_DATADIR: did you mean KV_DATA_DIR?"},
        {"kv_data-dir=d", "KV_DATA_DIR?"},
        {"KV_DATA_DRI=d", "KV_DATA_DIR?"},
        {"KV_DATADIRS=d", "KV_DATA_DIR?"},
        {"KV_DATADRI=d", "KV_DATA_DIR?"},
        {"KV_USERFILE=f", "KV_USERS_FILE?"},
        {"KV_BACKUPDIR=d", "KV_BACKUP_DIR?"},
        {"KV_USER_FILE=f", "KV_USERS_FILE?"},
        {"KV_TLS_CRT=f", "KV_TLS_CERT?"},
        {"KV_TLSCA=f", "KV_TLS_CA?"},
        {"KV_CONFG=f", "KV_CONFIG?"},
        {"KV_PASSWORDFILE=f", "KV_PASSWORD_FILE"}};
    for (size_t i = 0; i < COUNT_OF(CASES); i++)
        assert_refused(f, NOTHING, ARGUMENTS((char *)CASES[i][0]), "variable", CASES[i][1]);
    assert_refused(f, ARGUMENTS("--data-dir=d"), ARGUMENTS("KV_FSYNCH=always"), "KV_FSYNCH",
                   "KV_FSYNC?");
    assert_accepted(f, ARGUMENTS("--data-dir=d", "--fsync=no"),
                    ARGUMENTS("KV_DATADIR=e", "KV_FSYNCH=always"));
    assert_accepted(f, ARGUMENTS("--healthcheck"), ARGUMENTS("KV_DATADIR=d"));
    assert_accepted(f, NOTHING, ARGUMENTS("KV_DATADIR=", "KV_TLS_PORT=6380"));
    assert_accepted(f, NOTHING,
                    ARGUMENTS("KV_DATA=d", "KV_DATA_ID=1", "KV_USER_ROLE=r", "KV_CONFIG_FILE=f"));
    /* Kubernetes and the links of Docker set these for services named kv and kv-data. */
    assert_accepted(f, NOTHING,
                    ARGUMENTS("KV_PORT=tcp://10.0.0.1:80", "KV_SERVICE_HOST=10.0.0.1",
                              "KV_DATA_PORT=tcp://10.0.0.1:80", "KV_DATA_NAME=/app/kv-data",
                              "KV_ENV_KV_DATA_DIR=/data", "KV_DATA_PORT_80_TCP_ADDR=10.0.0.1"));
}

FIXTURE_TEST(options_parse_ignores_mistakes_in_the_variables_of_new_options)
{
    struct fixture *f = *state;
    assert_accepted(f, NOTHING,
                    ARGUMENTS("KV_DATABASE=x", "KV_SCRIPT_TIMEOUTS=1", "kv_databases=2"));
    assert_accepted(f, NOTHING, ARGUMENTS("KV_DATABASES=users,orders", "KV_SCRIPT_TIMEOUT=7s"));
    assert_true(f->o.databases == 16 && f->o.script_timeout_ms == 7000);
    assert_non_null(strstr(f->o.ignored, "KV_DATABASES has no effect"));
    assert_accepted(f, NOTHING, ARGUMENTS("KV_DISCOVER_KEY=k", "KV_DISCOVER_CERT=c"));
    assert_true(f->o.discover_key[0] == 0 && f->o.discover_cert[0] == 0);
    assert_non_null(strstr(f->o.ignored, "KV_DISCOVER_KEY has no effect"));
    assert_accepted(f, ARGUMENTS("--discover=etcds://e:1/kv"),
                    ARGUMENTS("KV_DISCOVER_KEY=k", "KV_DISCOVER_CERT=c"));
    assert_true(f->o.discover_key[0] == 'k' && f->o.ignored[0] == 0);
    assert_refused(f, ARGUMENTS("--databases=x"), nullptr, "--databases", "from 1 to 256");
}

FIXTURE_TEST(options_parse_refuses_a_password_in_a_variable)
{
    struct fixture *f = *state;
    static const char *const NAMES[] = {
        "KV_PASSWORD",    "KV_PASS",           "KV_SECRET",     "KV_AUTH",
        "KV_REQUIREPASS", "KV_REDIS_PASSWORD", "KV_ROOT_PWD",   "KV_DISCOVER_PASSWD",
        "KV_PSSWORD",     "KV_PSSWRD",         "KV_PW",         "KV_REDIS_PW",
        "KV_TOKEN",       "KV_SECRT",          "KV_CREDENTIALS"};
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        char variable[64], none[64];
        snprintf(variable, sizeof variable, "%s=0123456789abcdef", NAMES[i]);
        snprintf(none, sizeof none, "%s=", NAMES[i]);
        assert_refused(f, NOTHING, ARGUMENTS(variable), NAMES[i],
                       "KV_PASSWORD_FILE or --password-file");
        assert_null(strstr(f->error, "0123456789abcdef"));
        assert_accepted(f, NOTHING, ARGUMENTS(none));
        assert_accepted(f, ARGUMENTS("--export"), ARGUMENTS(variable));
    }
}

TEST(variables_check_names_variables_without_effect)
{
    static const char *const CASES[][2] = {
        {"KV_MAX_MEMROY=1GiB", "KV_MAX_MEMROY has no effect: did you mean KV_MAX_MEMORY?"},
        {"KV_MIN_ACK=1", "KV_MIN_ACK has no effect: did you mean KV_MIN_ACKS?"},
        {"KV_data-dir=d", "KV_data-dir has no effect: did you mean KV_DATA_DIR?"},
        {"KV_TLS_CERT_FILE=f", "KV_TLS_CERT_FILE has no effect: did you mean KV_TLS_CERT?"},
        {"KV_TLS_CA_PATH=f", "KV_TLS_CA_PATH has no effect: did you mean KV_TLS_CA?"},
        {"KV_SALVAGE=1", "KV_SALVAGE has no effect: --salvage works only on the command line"},
        {"KV_REST_API_TOKEN=1", "KV_REST_API_TOKEN has no effect: there is no such option"},
        {"KV_KEYWORD=1", "KV_KEYWORD has no effect: there is no such option"},
        {"KV_SECURE=1", "KV_SECURE has no effect: there is no such option"},
        {"KV_FROBNICATION=1", "KV_FROBNICATION has no effect: there is no such option"},
    };
    /* Options, and variables of kv-cli.sh, docker-compose.yml and Kubernetes. */
    static const char *const FINE[] = {"KV_PORT=1",
                                       "KV_PASSWORD_FILE=f",
                                       "KV_PUBLISH=127.0.0.1",
                                       "KV_USER=bob",
                                       "KV_RUN_DIR=d",
                                       "KV_METRICS_PASSWORD_FILE=f",
                                       "KV_SERVICE_HOST=10.0.0.1",
                                       "KV_AUTH_SERVICE_PORT_HTTP=80",
                                       "KV_PORT=tcp://10.0.0.1:80",
                                       "KV_PORT_80_TCP_ADDR=10.0.0.1",
                                       "KV_AUTH_PORT=tcp://10.0.0.1:80",
                                       "KV_FROBNICATION=",
                                       "KVM_PASSWORD=x",
                                       "PATH=/bin",
                                       "KV_"};
    char text[VARIABLES_TEXT_BYTES];
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        assert_int_equal(variables_check(CASES[i][0], text), VARIABLES_IGNORED);
        assert_string_equal(strstr(text, "KV_"), CASES[i][1]);
    }
    for (size_t i = 0; i < COUNT_OF(FINE); i++) {
        if (variables_check(FINE[i], text) != VARIABLES_FINE)
            fail_msg("%s", text);
    }
}

FIXTURE_TEST(options_parse_takes_an_empty_variable_as_not_set)
{
    struct fixture *f = *state;
    assert_accepted(f, NOTHING, ARGUMENTS("KV_PORT=", "KV_PEERS=", "KV_CONFIG=", "KV_NAME="));
    assert_int_equal(f->o.port, 8080);
}

FIXTURE_TEST(options_parse_prefers_flag_to_environment_to_file_to_default)
{
    struct fixture *f = *state;
    const char *path = write_file(f, "port = 1\nname = file\ncluster = file\n");
    assert_accepted(f, ARGUMENTS("--config", path, "--port=3"),
                    ARGUMENTS("KV_PORT=2", "KV_NAME=environment"));
    assert_int_equal(f->o.port, 3);
    assert_string_equal(f->o.name, "environment");
    assert_string_equal(f->o.cluster, "file");
    assert_string_equal(f->o.bind, "127.0.0.1");
}

/* As in --password-file "$FILE", if the variable is not set: the node would be open. */
FIXTURE_TEST(options_parse_refuses_an_empty_path_of_a_file_that_protects_the_node)
{
    struct fixture *f = *state;
    static const char *const names[] = {"password-file", "users-file", "tls-cert", "tls-key",
                                        "tls-ca"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        char line[32], flag[32];
        snprintf(line, sizeof line, "%s =\n", names[i]);
        snprintf(flag, sizeof flag, "--%s=", names[i]);
        assert_refused(f, ARGUMENTS(flag), NOTHING, names[i], "expected a path of 1 to 255 bytes");
        assert_refused(f, ARGUMENTS("--config", write_file(f, line)), NOTHING, names[i],
                       "expected a path of 1 to 255 bytes");
    }
}

FIXTURE_TEST(options_parse_replaces_the_peers_of_a_lower_source)
{
    struct fixture *f = *state;
    assert_accepted(f, ARGUMENTS("--peers", "c:3"), ARGUMENTS("KV_PEERS=a:1,b:2"));
    assert_int_equal(f->o.peer_count, 1);
    assert_string_equal(f->o.peers[0].host, "c");
    assert_accepted(f, ARGUMENTS("--peers", ""), ARGUMENTS("KV_PEERS=a:1,b:2"));
    assert_int_equal(f->o.peer_count, 0);
}

FIXTURE_TEST(options_parse_answers_help_whatever_else_is_wrong)
{
    struct fixture *f = *state;
    assert_accepted(f, ARGUMENTS("--port", "x", "--help", "--config", "/no/such/file"),
                    ARGUMENTS("KV_PORT=x"));
    assert_true(f->o.show_help);
}

FIXTURE_TEST(options_parse_takes_the_last_of_repeated_flags)
{
    struct fixture *f = *state;
    assert_accepted(f, ARGUMENTS("--port=1", "--peers=a:1,b:2", "--port=2", "--peers=c:3"),
                    nullptr);
    assert_int_equal(f->o.port, 2);
    assert_int_equal(f->o.peer_count, 1);
    assert_string_equal(f->o.peers[0].host, "c");
}

/* -- the command line as a whole */

FIXTURE_TEST(options_parse_suggests_the_option_that_was_meant)
{
    struct fixture *f = *state;
    static const char *const CASES[][2] = {
        {"--prot", "--port"},
        {"--por", "--port"},
        {"--ack_timeout", "--ack-timeout"},
        {"--PORT", "--port"},
        {"-port", "--port"},
        {"--max-mem", "--max-memory"},
        {"--peer", "--peers"},
        {"--replication", "--replication-backlog"},
        {"--help-me", "--help"},
        {"--max-clientss", "--max-clients"},
    };
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        char suggestion[64], joined[64];
        snprintf(suggestion, sizeof suggestion, "did you mean %s?", CASES[i][1]);
        assert_refused(f, ARGUMENTS(CASES[i][0], "1"), nullptr, CASES[i][0], suggestion);
        snprintf(joined, sizeof joined, "%s=1", CASES[i][0]);
        assert_refused(f, ARGUMENTS(joined), nullptr, CASES[i][0], suggestion);
    }
}

FIXTURE_TEST(options_parse_names_an_option_like_no_other)
{
    struct fixture *f = *state;
    static const char *const CASES[] = {"--frobnicate", "--zookeeper", "-x", "-", "--", "--=1"};
    for (size_t i = 0; i < COUNT_OF(CASES); i++)
        assert_refused(f, ARGUMENTS(CASES[i]), nullptr, "unknown option",
                       "--help lists the options");
}

FIXTURE_TEST(options_parse_refuses_arguments_that_are_no_options)
{
    struct fixture *f = *state;
    assert_refused(f, ARGUMENTS("stray"), nullptr, "\"stray\" is not an option", "--port 8080");
    assert_refused(f, ARGUMENTS("--port=1", "2"), nullptr, "\"2\" is not an option", "--port 8080");
    assert_refused(f, ARGUMENTS(""), nullptr, "\"\" is not an option", "--port 8080");
}

FIXTURE_TEST(options_parse_names_an_option_without_its_value)
{
    struct fixture *f = *state;
    assert_refused(f, ARGUMENTS("--port"), nullptr, "--port has no value", "from 0 to 65535");
    assert_refused(f, ARGUMENTS("--name", "--port", "1"), nullptr, "--name has no value",
                   "printable");
    assert_refused(f, ARGUMENTS("--config"), nullptr, "--config has no value", "INI file");
}

FIXTURE_TEST(options_parse_refuses_a_value_for_a_switch)
{
    struct fixture *f = *state;
    assert_refused(f, ARGUMENTS("--healthcheck=1"), nullptr, "--healthcheck \"1\"", "no value");
    assert_refused(f, ARGUMENTS("--help="), nullptr, "--help \"\"", "no value");
}

FIXTURE_TEST(options_parse_accepts_values_longer_than_the_memory)
{
    struct fixture *f = *state;
    assert_accepted(f, ARGUMENTS("--max-value=2MiB"), ARGUMENTS("KV_MAX_MEMORY=1MiB"));
}

/* The image sets KV_LEADER_PORT=auto, and its users may have set any other port. */
FIXTURE_TEST(options_parse_gives_an_automatic_leader_port_only_beside_the_default_port)
{
    struct fixture *f = *state;
    assert_accepted(f, ARGUMENTS("--port=8080"), ARGUMENTS("KV_LEADER_PORT=auto"));
    assert_int_equal(f->o.leader_port, 6379);
    assert_true(f->o.leader_port_is_auto);
    const char *others[] = {"--port=6379", "--port=6380", "--http-port=6379"};
    for (size_t i = 0; i < 3; i++) {
        assert_accepted(f, ARGUMENTS(others[i]), ARGUMENTS("KV_LEADER_PORT=auto"));
        assert_int_equal(f->o.leader_port, 0);
        assert_string_equal(f->o.ignored, "");
    }
    assert_accepted(f, ARGUMENTS("--port=1", "--leader-port=2"), ARGUMENTS("KV_LEADER_PORT=auto"));
    assert_int_equal(f->o.leader_port, 2);
    assert_false(f->o.leader_port_is_auto);
}

FIXTURE_TEST(options_parse_refuses_one_number_for_both_ports_but_only_warns_of_the_variable)
{
    struct fixture *f = *state;
    assert_refused(f, ARGUMENTS("--leader-port=8080"), nullptr, "--leader-port", "another port");
    assert_accepted(f, ARGUMENTS("--port=6379"), ARGUMENTS("KV_LEADER_PORT=6379"));
    assert_int_equal(f->o.leader_port, 0);
    assert_non_null(strstr(f->o.ignored, "KV_LEADER_PORT has no effect"));
}

/* What the node registers in etcd must lead to it. */
FIXTURE_TEST(options_parse_refuses_to_register_an_unknown_address)
{
    struct fixture *f = *state;
    const char *url = "--discover=etcd://etcd1:2379/kv", *tls = "--discover=etcds://[::1]:2379/a/b";
    assert_accepted(f, ARGUMENTS(url), nullptr);
    assert_string_equal(f->o.discover, "etcd://etcd1:2379/kv");
    assert_refused(f, ARGUMENTS(url, "--bind=0.0.0.0"), nullptr, "--advertise",
                   "--bind \"0.0.0.0\"");
    assert_refused(f, ARGUMENTS(url, "--bind=::"), nullptr, "--advertise", "--bind \"::\"");
    assert_accepted(f, ARGUMENTS(url, "--bind=::", "--advertise=node1:8080"), nullptr);
    assert_refused(f, ARGUMENTS("--discover-login=f"), nullptr, "--discover-login",
                   "--discover etcd");
    assert_refused(f, ARGUMENTS("--discover-ca=f"), nullptr, "--discover-ca", "--discover etcd");
    assert_refused(f, ARGUMENTS(url, "--discover-ca=f"), nullptr, "--discover-ca", "etcds://");
    assert_accepted(f, ARGUMENTS(tls, "--discover-ca=f", "--discover-login=g"), nullptr);
    assert_accepted(f, ARGUMENTS(tls, "--discover-cert=f", "--discover-key=g"), nullptr);
    assert_refused(f, ARGUMENTS(tls, "--discover-cert=f"), nullptr, "--discover-cert without",
                   "--discover-key: expected both");
    assert_refused(f, ARGUMENTS("--discover-key=f"), nullptr, "--discover-key", "--discover etcd");
    assert_refused(f, ARGUMENTS(url, "--discover-cert=f"), nullptr, "--discover-cert", "etcds://");
}

FIXTURE_TEST(options_parse_refuses_a_healthcheck_of_any_free_port)
{
    struct fixture *f = *state;
    assert_refused(f, ARGUMENTS("--healthcheck", "--port=0"), nullptr, "--healthcheck",
                   "--port \"0\"");
}

/* Options of a disk that there is not: each is named, with where it was set. */
FIXTURE_TEST(options_parse_refuses_options_of_the_disk_without_a_data_dir)
{
    struct fixture *f = *state;
    static const char *const CASES[][2] = {{"--fsync", "always"},
                                           {"--segment-size", "1MiB"},
                                           {"--snapshot-size", "1MiB"},
                                           {"--snapshot-percent", "100"}};
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        char start[64];
        snprintf(start, sizeof start, "%s (command line) without --data-dir", CASES[i][0]);
        assert_refused(f, ARGUMENTS(CASES[i][0], CASES[i][1]), nullptr, start,
                       "expected a directory for --data-dir");
        assert_accepted(f, ARGUMENTS(CASES[i][0], CASES[i][1], "--data-dir=d"), nullptr);
        assert_accepted(f, ARGUMENTS(CASES[i][0], CASES[i][1], "--healthcheck"), nullptr);
    }
    assert_refused(f, ARGUMENTS("--data-dir="), ARGUMENTS("KV_DATA_DIR=/data", "KV_FSYNC=no"),
                   "--fsync (environment variable KV_FSYNC)", "--data-dir");
    assert_accepted(f, ARGUMENTS("--healthcheck"), ARGUMENTS("KV_FSYNC=no"));
    assert_refused(f, ARGUMENTS("--salvage"), nullptr, "--salvage", "--data-dir");
    assert_accepted(f, ARGUMENTS("--salvage", "--data-dir=d"), nullptr);
    assert_true(f->o.salvage);
}

FIXTURE_TEST(options_parse_takes_an_empty_data_dir_for_none)
{
    struct fixture *f = *state;
    assert_accepted(f, ARGUMENTS("--data-dir="), ARGUMENTS("KV_DATA_DIR=/data"));
    assert_string_equal(f->o.data_dir, "");
}

/* -- help */

FIXTURE_TEST(options_print_help_shows_each_option_with_its_default)
{
    static const char *const WORDS[] = {
        "--port N ",
        "[8080]",
        "--bind ADDRESS",
        "[127.0.0.1]",
        "--name NAME",
        "host name:port",
        "--peers HOST:PORT,",
        "--advertise HOST:PORT",
        "--cluster NAME",
        "[simple-kv]",
        "--data-dir PATH",
        "--fsync always|everysec|no",
        "[always]",
        "--segment-size SIZE",
        "--snapshot-size SIZE",
        "--snapshot-percent N",
        "[150]",
        "--salvage ",
        "--min-acks N",
        "[0]",
        "--ack-timeout TIME",
        "[1000ms]",
        "--max-clock-drift TIME",
        "[5000ms]",
        "--tombstone-memory SIZE",
        "--forget-after TIME",
        "[7d]",
        "--max-memory SIZE",
        "--max-value SIZE",
        "[16MiB]",
        "--max-query SIZE",
        "[1GiB]",
        "--max-reply SIZE",
        "[auto]",
        "--max-arguments N",
        "[2147483647]",
        "--rmw safe|local|reject",
        "[safe]",
        "--max-clients N",
        "[10000]",
        "--replication-backlog SIZE",
        "[64MiB]",
        "--keys-limit N",
        "[none]",
        "--max-output SIZE",
        "[1MiB]",
        "--max-output-total SIZE",
        "[256MiB]",
        "--output-timeout TIME",
        "[60s]",
        "--shutdown-timeout TIME",
        "[5s]",
        "--log-level debug|info|warn|error",
        "[info]",
        "--log-format text|json",
        "[text]",
        "--config FILE",
        "--version ",
        "--help ",
        "KV_ACK_TIMEOUT",
        "[simple-kv]",
    };
    char *text = nullptr;
    size_t bytes = 0;
    FILE *out = open_memstream(&text, &bytes);
    assert_non_null(out);
    options_print_help(out);
    assert_int_equal(fclose(out), 0);
    for (size_t i = 0; i < COUNT_OF(WORDS); i++) {
        if (strstr(text, WORDS[i]) == nullptr)
            fail_msg("no \"%s\" in the help", WORDS[i]);
    }
    for (const char *line = text; *line != '\0'; line += strcspn(line, "\n") + 1)
        assert_true(strcspn(line, "\n") <= 102); /* 100 columns, and a character of 3 bytes */
    free(text);
}
