/* The settings of Redis, on the command line and in a redis.conf. */
#include "options_fixture.h"

#include "kv/options/secrets.h"

#define IMAGE ARGUMENTS("KV_BIND=0.0.0.0", "KV_LEADER_PORT=auto", "KV_DATA_DIR=/data")

static void accept_conf(struct fixture *f, const char *text)
{
    assert_accepted(f, ARGUMENTS(write_file(f, text)), nullptr);
}

FIXTURE_TEST(redis_command_line_is_translated)
{
    struct fixture *f = *state;
    assert_accepted(
        f,
        ARGUMENTS("redis-server", "--requirepass", "--x", "--save", "60", "1", "--maxmemory 256mb"),
        nullptr);
    assert_string_equal(f->o.client_password, "--x");
    assert_int_equal(f->o.max_memory_bytes, 256 * MIB);
    assert_int_equal(f->o.port, 6379);
    assert_string_equal(f->o.data_dir, ".");
    assert_string_equal(f->o.bind, "127.0.0.1");
}

FIXTURE_TEST(redis_settings_leave_our_options_their_meaning)
{
    struct fixture *f = *state;
    assert_accepted(f, ARGUMENTS("--maxmemory=1m", "--port", "0", "--shutdown-timeout", "10"),
                    nullptr);
    assert_int_equal(f->o.max_memory_bytes, 1000000);
    assert_int_equal(f->o.port, 0);
    assert_int_equal(f->o.shutdown_timeout_ms, 10);
    assert_string_equal(f->o.data_dir, "");
    assert_string_equal(f->o.notes, "");
    assert_accepted(
        f, ARGUMENTS("redis-server", "--data-dir", "/a", "--dir", "/b", "--shutdown-timeout", "10"),
        nullptr);
    assert_string_equal(f->o.data_dir, "/a");
    assert_non_null(strstr(f->o.notes, "--data-dir overrides it"));
    assert_int_equal(f->o.shutdown_timeout_ms, 10000);
    assert_refused(f, ARGUMENTS("--config", write_file(f, "maxmemory = 1mb\n")), nullptr,
                   "is not an option", "max-memory");
}

FIXTURE_TEST(redis_units_work_in_our_options)
{
    struct fixture *f = *state;
    assert_accepted(f, ARGUMENTS("--max-memory", "2gb"), ARGUMENTS("KV_MAX_VALUE=1M"));
    assert_int_equal(f->o.max_memory_bytes, UINT64_C(2) << 30);
    assert_int_equal(f->o.max_value_bytes, 1000000);
}

FIXTURE_TEST(redis_save_rules_add_up_and_have_the_default_of_redis)
{
    struct fixture *f = *state;
    accept_conf(f, "save 1 2\nsave \"\"\nsave 900 1\nsave 60 5\n");
    assert_string_equal(f->o.save_rules, "900 1 60 5");
    assert_accepted(f, ARGUMENTS(f->path, "--save", "7", "8"), nullptr);
    assert_string_equal(f->o.save_rules, "7 8");
    assert_accepted(f, ARGUMENTS("--requirepass", "x"), IMAGE);
    assert_string_equal(f->o.save_rules, "3600 1 300 100 60 10000");
    assert_accepted(f, ARGUMENTS("--maxmemory", "1gb", "--data-dir", "/a"), nullptr);
    assert_false(f->o.writes_dump);
}

FIXTURE_TEST(redis_port_is_the_leader_port_of_the_image)
{
    struct fixture *f = *state;
    assert_accepted(f, ARGUMENTS("redis-server", "--appendonly", "yes"), IMAGE);
    assert_true(f->o.port == 8080 && f->o.leader_port == 6379);
    assert_string_equal(f->o.data_dir, "/data");
    assert_accepted(f, ARGUMENTS(write_file(f, "port 6379\ndir /b\n"), "--port", "7000"), IMAGE);
    assert_true(f->o.port == 8080 && f->o.leader_port == 7000);
    assert_string_equal(f->o.data_dir, "/b");
    assert_accepted(f, ARGUMENTS("--save", "", "--appendonly", "no", "--appendfsync", "no"), IMAGE);
    assert_string_equal(f->o.data_dir, "");
}

#define REDIS_IMAGE "KV_BIND=0.0.0.0", "KV_LEADER_PORT=auto", "SIMPLE_KV_REDIS_IMAGE=yes"

FIXTURE_TEST(redis_image_needs_no_password_only_on_the_one_port_of_a_single_node)
{
    struct fixture *f = *state;
    assert_accepted(f, ARGUMENTS("redis-server"), ARGUMENTS(REDIS_IMAGE));
    assert_true(f->o.needs_no_password && f->o.leader_port == 6379 && !f->o.leader_port_is_auto);
    assert_accepted(f, ARGUMENTS("redis-server", "--port", "8080"), ARGUMENTS(REDIS_IMAGE));
    assert_true(f->o.needs_no_password && f->o.leader_port == 0 && f->o.port == 8080);
    assert_accepted(f, ARGUMENTS("redis-server", "--protected-mode", "yes"),
                    ARGUMENTS(REDIS_IMAGE));
    assert_false(f->o.needs_no_password);
    assert_accepted(f, ARGUMENTS("redis-server"), ARGUMENTS(REDIS_IMAGE, "KV_HTTP_PORT=8090"));
    assert_false(f->o.needs_no_password);
    assert_accepted(f, ARGUMENTS("redis-server"), ARGUMENTS(REDIS_IMAGE, "KV_PORT=8080"));
    assert_false(f->o.needs_no_password || f->o.has_one_port);
    assert_accepted(f, ARGUMENTS("redis-server", "--peers", "b:8080"), ARGUMENTS(REDIS_IMAGE));
    assert_false(f->o.needs_no_password || f->o.has_one_port);
    assert_accepted(f, ARGUMENTS("redis-server"), IMAGE);
    assert_false(f->o.needs_no_password || f->o.has_one_port);
}

FIXTURE_TEST(redis_settings_that_are_lacking_are_named_together)
{
    struct fixture *f = *state;
    assert_refused(f, ARGUMENTS("--loadmodule", "a.so", "--rdma-port", "1", "--maxmemory", "c"),
                   nullptr, "--loadmodule", "--rdma-port");
    assert_non_null(strstr(f->error, "--maxmemory"));
}

FIXTURE_TEST(redis_conf_is_read_as_editors_save_it)
{
    struct fixture *f = *state;
    accept_conf(
        f, "\xef\xbb\xbf# it's a comment\r\n\r\n  MaxMemory\t1GB \r\nbind * -::*\r"
           "requirepass \"a \\\"#\\x41\"\ndir '/my data'\nappendfsync ALWAYS\nloglevel warning\n"
           "hz 10\nhz 20\nsave \"\"\nsave 60 1\nmaxmemory-policy Allkeys-LRU");
    assert_int_equal(f->o.max_memory_bytes, 1024 * MIB);
    assert_string_equal(f->o.bind, "0.0.0.0");
    assert_string_equal(f->o.client_password, "a \"#A");
    assert_string_equal(f->o.data_dir, "/my data");
    assert_int_equal(f->o.fsync, STORAGE_SYNC_ALWAYS);
    assert_int_equal(f->o.log_level, LOG_LEVEL_WARN);
    assert_string_equal(f->o.max_memory_policy, "allkeys-lru");
    const char *note = strstr(f->o.notes, "hz has no effect");
    assert_true(note != nullptr && strstr(note + 1, "hz has no effect") == nullptr);
}

FIXTURE_TEST(redis_numbers_above_our_limits_are_lowered_if_that_does_no_harm)
{
    struct fixture *f = *state;
    accept_conf(f, "io-threads 32\nmaxclients 4000000\nproto-max-bulk-len 2gb\n"
                   "lua-time-limit 999999999\nshutdown-timeout 99999\n");
    assert_int_equal(f->o.io_threads, OPTIONS_IO_THREADS_MAX);
    assert_int_equal(f->o.max_clients, 1000000);
    assert_int_equal(f->o.max_value_bytes, 512 * MIB);
    assert_true(f->o.script_timeout_ms == 86400000 && f->o.shutdown_timeout_ms == 86400000);
    assert_non_null(strstr(f->o.notes, "uses 15, the maximum of --io-threads"));
    accept_conf(f, "databases 1025");
    assert_true(f->o.databases == 256 && strstr(f->o.ignored, "databases above 256") != nullptr);
    assert_refused(f, ARGUMENTS(write_file(f, "io-threads -1")), nullptr, "io-threads", "0 to 15");
}

FIXTURE_TEST(redis_bind_gives_peers_the_address_that_other_machines_reach)
{
    struct fixture *f = *state;
    accept_conf(f, "bind 10.0.0.9 10.0.0.8\nbind ::1 127.0.0.1 10.0.0.1 localhost\n");
    assert_string_equal(f->o.bind, "10.0.0.1");
    assert_int_equal(f->o.more_bind_count, 2);
    assert_true(f->o.more_binds[0].is_optional && !f->o.more_binds[1].is_optional);
    assert_string_equal(f->o.more_binds[1].address, "127.0.0.1");
    accept_conf(f, "bind 127.0.0.1 0.0.0.0 redis\n");
    assert_true(strcmp(f->o.bind, "0.0.0.0") == 0 && f->o.more_bind_count == 0);
}

FIXTURE_TEST(redis_bind_opens_an_optional_address_only_with_a_password)
{
    struct fixture *f = *state;
    accept_conf(f, "bind -10.0.0.1 127.0.0.1 -::1\n");
    assert_true(options_bind_only_loopback(&f->o) && f->o.more_bind_count == 1);
    assert_accepted(f, ARGUMENTS(f->path, "--requirepass", "x"), nullptr);
    assert_string_equal(f->o.bind, "127.0.0.1");
    assert_false(options_bind_only_loopback(&f->o));
}

FIXTURE_TEST(redis_unixsocket_can_replace_tcp)
{
    struct fixture *f = *state;
    char path[OPTIONS_SOCKET_BYTES + 1] = "";
    assert_accepted(
        f, ARGUMENTS(write_file(f, "port 0\nunixsocket s\nunixsocketperm 770\ndir /d\n")), IMAGE);
    assert_string_equal(f->o.unix_socket, "/d/s");
    assert_true(f->o.unix_socket_mode == 0770 && f->o.is_socket_only && f->o.leader_port == 0);
    assert_refused(f, ARGUMENTS(f->path, "--peers", "a:1"), nullptr, "turns TCP off", "--peers");
    memset(path, 'x', OPTIONS_SOCKET_BYTES);
    assert_refused(f, ARGUMENTS("--unixsocket", path), nullptr, "--unixsocket",
                   "at most 107 bytes");
}

FIXTURE_TEST(redis_tls_needs_its_port)
{
    struct fixture *f = *state;
    accept_conf(f, "tls-cert-file c\ntls-key-file k\n");
    assert_string_equal(f->o.tls_cert, "");
    accept_conf(
        f,
        "port 0\ntls-port 6380\ntls-cert-file c\ntls-key-file /k\ntls-ca-cert-file /a\ndir /d\n");
    assert_int_equal(f->o.port, 6380);
    assert_string_equal(f->o.tls_cert, "/d/c");
    assert_string_equal(f->o.tls_ca, "/a");
    accept_conf(f, "tls-port 6380\ntls-cert-file c\ntls-key-file k\ntls-ca-cert-file "
                   "a\ntls-auth-clients no\n");
    assert_string_equal(f->o.tls_ca, "");
}

#define TLS_FILES "tls-cert-file c\ntls-key-file k\ntls-auth-clients no\n"

FIXTURE_TEST(redis_port_stays_plain_beside_the_tls_port)
{
    struct fixture *f = *state;
    accept_conf(f, "port 6379\ntls-port 6380\n" TLS_FILES);
    assert_true(f->o.port == 6379 && f->o.plain_port == 6379 && f->o.tls_port == 6380);
    assert_accepted(f, ARGUMENTS(f->path), IMAGE);
    assert_true(f->o.leader_port == 6379 && f->o.plain_port == 6379 && f->o.tls_port == 6380);
    assert_accepted(f, ARGUMENTS(f->path, "--leader-port", "6379", "--port", "8080"), nullptr);
    assert_true(f->o.port == 8080 && f->o.plain_port == 6379 && f->o.tls_port == 6380);
}

FIXTURE_TEST(redis_port_of_the_nodes_is_never_plain)
{
    struct fixture *f = *state;
    accept_conf(f, "port 0\ntls-port 6379\n" TLS_FILES);
    assert_true(f->o.port == 6379 && f->o.plain_port == 0 && f->o.tls_port == 0);
    assert_accepted(f, ARGUMENTS(f->path, "--leader-port", "6379", "--port", "8080"), nullptr);
    assert_true(f->o.port == 8080 && f->o.plain_port == 0 && f->o.tls_port == 0);
    assert_accepted(f, ARGUMENTS(f->path, "--leader-port", "7000", "--port", "8080"), nullptr);
    assert_true(f->o.plain_port == 0 && f->o.tls_port == 6379);
}

FIXTURE_TEST(redis_limits_of_replies_are_translated)
{
    struct fixture *f = *state;
    accept_conf(f, "client-output-buffer-limit normal 0 0 0 replica 1gb 0 0\n"
                   "client-output-buffer-limit \"pubsub 512mb 8mb 60\"\n");
    const struct unread_limit *limit = &f->o.subscriber_limit;
    assert_true(limit->hard_bytes == 512 * MIB && limit->soft_bytes == 8 * MIB &&
                limit->soft_s == 60);
    assert_int_equal(f->o.max_output_total_bytes, 1024 * MIB);
    assert_string_equal(f->o.ignored, "");
    assert_accepted(f, ARGUMENTS(f->path, "--maxmemory-clients", "10%", "--maxmemory", "1g"),
                    nullptr);
    assert_int_equal(f->o.max_output_total_bytes, 100000000);
    accept_conf(f, "client-output-buffer-limit normal 1mb 0 0\n");
    assert_non_null(strstr(f->o.ignored, "--max-output"));
}

FIXTURE_TEST(redis_secrets_are_hidden_and_other_arguments_stay)
{
    char words[][40] = {"simple-kv", "--requirepass",
                        "--ab",      "--masterauth=ab",
                        "--port",    "1",
                        "--user",    "a",
                        ">b",        "--requirepass ab",
                        "--fetch",   "redis://a:@b@host"};
    const char *const shown[] = {"simple-kv", "--requirepass",
                                 "****",      "--masterauth=**",
                                 "--port",    "1",
                                 "--user",    "*",
                                 "**",        "--requirepass **",
                                 "--fetch",   "redis://****@host"};
    char *argv[COUNT_OF(words) + 1] = {nullptr};
    for (size_t i = 0; i < COUNT_OF(words); i++)
        argv[i] = words[i];
    char **copy = secrets_hide((int)COUNT_OF(words), argv);
    for (size_t i = 0; i < COUNT_OF(words); i++)
        assert_string_equal(argv[i], shown[i]);
    assert_string_equal(copy[2], "--ab");
    assert_null(copy[COUNT_OF(words)]);
    free((void *)copy);
}

FIXTURE_TEST(redis_protected_mode_never_removes_a_password)
{
    struct fixture *f = *state;
    accept_conf(f, "protected-mode no\n");
    assert_true(options_are_open(&f->o));
    assert_accepted(f, ARGUMENTS(f->path, "--requirepass", "x"), nullptr);
    assert_false(options_are_open(&f->o));
    assert_accepted(f, ARGUMENTS(f->path), ARGUMENTS("KV_PASSWORD_FILE=/p"));
    assert_false(options_are_open(&f->o));
}

FIXTURE_TEST(redis_settings_that_we_lack_stop_the_start)
{
    static const char *const CASES[][2] = {
        {"replicaof primary 6379", "--peers"},
        {"rename-command FLUSHALL tiger tiger", "its new name"},
        {"rename-command FLUSHALL", "such as FLUSHALL \"\""},
        {"user", "a user name"},
        {"tls-protocols TLSv1.1", "TLSv1.2"},
        {"tls-protocols TLSv1.3 SSLv3", "TLSv1.2"},
        {"tls-port 65536\nport 2", "1 to 65535"},
        {"client-output-buffer-limit pubsub 1mb 0", "two sizes and seconds"},
        {"client-output-buffer-limit others 0 0 0", "normal, replica or pubsub"},
        {"maxmemory-clients 101%", "such as 1gb"},
        {"shutdown-on-sigterm later", "nosave"},
        {"daemonize true", "yes|no"},
        {"tls-port 1", "tls-cert-file"},
        {"tls-port 1\ntls-cert-file c\ntls-key-file k", "tls-auth-clients no"},
        {"port 0", "1 to 65535"},
        {"bind 10.0.0.1 redis", "numeric address"},
        {"unixsocketperm 778\nunixsocket /s", "such as 770"},
        {"dbfilename dev/null\ndir /", "rename it to dump.rdb"},
        {"maxmemory 1.5gb", "such as 256mb"},
        {"maxmemory 99999999999999999gb", "such as 256mb"},
        {"maxmemory-policy lru", "volatile-ttl"},
        {"appendonly true", "yes|no"},
        {"save 60", "60 1"},
        {"requirepass tiger # mine", "its own line"},
        {"requirepass \"tiger", "closing quote"},
        {"requirepass\xc2\xa0tiger", "ordinary blank"},
        {"requirepas tiger", "unknown name"},
        {"port = 8080", "--config"},
        {"peers a:1", "as --peers"}};
    struct fixture *f = *state;
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        assert_refused(f, ARGUMENTS(write_file(f, CASES[i][0])), nullptr, ":1)", CASES[i][1]);
        assert_null(strstr(f->error, "tiger"));
    }
    accept_conf(f, "replicaof no one\ncluster-enabled no\nuser default on nopass ~* &* +@all\n");
    assert_refused(f, ARGUMENTS("--requirepass"), nullptr, "--requirepass", "one value");
    assert_refused(f, ARGUMENTS("/nowhere/redis.conf"), nullptr, "No such file", "redis.conf");
}

FIXTURE_TEST(redis_protected_mode_no_does_not_let_peers_past_an_acl)
{
    struct fixture *f = *state;
    accept_conf(f, "protected-mode no\nuser default on nopass ~* +@all\nuser bob on\n");
    assert_true(options_are_open(&f->o));
    accept_conf(f, "protected-mode no\nuser default off\n");
    assert_true(!options_are_open(&f->o) && f->o.is_unprotected);
    accept_conf(f, "aclfile users.acl\nprotected-mode no\ndir /srv\n");
    assert_true(!options_are_open(&f->o) && f->o.is_unprotected);
    assert_string_equal(f->o.acl_file, "/srv/users.acl");
}

FIXTURE_TEST(redis_conf_must_not_include_itself)
{
    struct fixture *f = *state;
    FILE *file = fopen(write_file(f, ""), "w");
    assert_non_null(file);
    fprintf(file, "include %s*\n", f->path);
    fclose(file);
    assert_refused(f, ARGUMENTS(f->path), nullptr, "include", "each other");
}
