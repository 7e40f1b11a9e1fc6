/* The options: the configuration file. */
#include "options_fixture.h"

FIXTURE_TEST(options_parse_reads_a_file_with_comments_and_a_section)
{
    struct fixture *f = *state;
    const char *path = write_file(f, "\xef\xbb\xbf# a comment\r\n; another = one\r\n\r\n"
                                     "port=1\r\n[simple-kv]\r\n  ack-timeout =  5s ; so long\r\n"
                                     "name: node1\r\ncluster = a;b");
    assert_accepted(f, ARGUMENTS("--config", path), nullptr);
    assert_int_equal(f->o.port, 1);
    assert_int_equal(f->o.ack_timeout_ms, 5000);
    assert_string_equal(f->o.name, "node1");
    assert_string_equal(f->o.cluster, "a;b");
}

FIXTURE_TEST(options_parse_ignores_case_only_in_option_names_and_fixed_words)
{
    struct fixture *f = *state;
    const char *path =
        write_file(f, "[Simple-KV]\nNAME = \"Shop\"\nData-Dir = /Srv\ncluster = 'Eu'\n"
                      "log-level = WARN\nmax-memory-policy = AllKeys-LRU\n"
                      "ack-timeout = 1H\nmax-memory = 1GIB\ncache-keys = DB1,DB2*\n"
                      "keys-limit = NONE\nleader-port = Auto\npassword-file = NONE");
    assert_accepted(f, ARGUMENTS("--config", path), nullptr);
    assert_string_equal(f->o.name, "Shop");
    assert_string_equal(f->o.data_dir, "/Srv");
    assert_string_equal(f->o.cluster, "Eu");
    assert_int_equal(f->o.log_level, LOG_LEVEL_WARN);
    assert_string_equal(f->o.max_memory_policy, "allkeys-lru");
    assert_int_equal(f->o.ack_timeout_ms, 3600000);
    assert_string_equal(f->o.cache_keys, "db1,DB2*");
    assert_true(f->o.keys_limit == OPTIONS_NO_NUMBER && f->o.leader_port_is_auto);
    assert_false(options_are_open(&f->o)); /* it may be a file */
}

/* Each line is read in the same way in a file and in a variable. */
FIXTURE_TEST(options_parse_reads_a_value_without_what_is_around_it)
{
    struct fixture *f = *state;
    static const char *const CASES[][2] = {
        {"/srv/kv   # fast disk", "/srv/kv"},
        {"/srv/kv #", "/srv/kv"},
        {"  /srv/my kv\t\r", "/srv/my kv"},
        {"\"/srv/kv\"", "/srv/kv"},
        {"'/srv/my kv #1' # fast disk", "/srv/my kv #1"},
        {"'\"kv\"'", "\"kv\""},
        {"/srv/kv#1", "/srv/kv#1"},
        {"/srv/\"kv\"", "/srv/\"kv\""},
        {"/srv/o'kv", "/srv/o'kv"},
        {"", ""},
        {"''", ""},
    };
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        char line[100], variable[100];
        snprintf(line, sizeof line, "data-dir = %s\n", CASES[i][0]);
        snprintf(variable, sizeof variable, "KV_DATA_DIR=%s", CASES[i][0]);
        assert_accepted(f, ARGUMENTS("--config", write_file(f, line)), nullptr);
        assert_string_equal(f->o.data_dir, CASES[i][1]);
        assert_accepted(f, NOTHING, ARGUMENTS(variable));
        assert_string_equal(f->o.data_dir, CASES[i][1]);
    }
    assert_accepted(f, NOTHING,
                    ARGUMENTS("KV_PORT=\"1\"\r", "KV_NAME=#1\r", "KV_PEERS='a:1, b:2' # c"));
    assert_int_equal(f->o.port, 1);
    assert_string_equal(f->o.name, "#1");
    assert_int_equal(f->o.peer_count, 2);
}

FIXTURE_TEST(options_parse_refuses_a_value_that_can_be_read_in_two_ways)
{
    struct fixture *f = *state;
    static const char *const CASES[][2] = {
        {"data-dir = /srv/kv #1", "expected a blank after the # of a comment, or quotes"},
        {"data-dir = # none", "expected a blank after the # of a comment, or quotes"},
        {"data-dir = \"/srv/kv", "expected a closing quote"},
        {"data-dir = \"/srv/a ;b\"", "expected a closing quote"},
        {"data-dir = \"/srv\"/kv", "expected only a comment after the closing quote"},
        {"data-dir = \"/srv\"# kv", "expected only a comment after the closing quote"},
        {"data-dir = /srv/kv\xc2\xa0", "without control characters and non-breaking spaces"},
        {"data-dir = /srv/kv\"", "expected straight quotes at both ends"},
        {"backup-dir = /srv/kv' # fast disk", "expected straight quotes at both ends"},
        {"data-dir = \xe2\x80\x9c/srv/kv\xe2\x80\x9d", "expected straight quotes at both ends"},
        {"name = \"node1", "expected a closing quote"},
    };
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        const char *path = write_file(f, CASES[i][0]);
        assert_refused(f, ARGUMENTS("--config", path), nullptr, ":1)", CASES[i][1]);
    }
    assert_refused(f, ARGUMENTS("--data-dir=/srv/kv\r"), nullptr, "--data-dir \"/srv/kv\\r\"",
                   "without control characters");
}

/* The data of a node may already be where only the whole text leads. */
FIXTURE_TEST(options_parse_refuses_a_path_if_the_whole_text_exists)
{
    struct fixture *f = *state;
    char whole[100], variable[120];
    snprintf(whole, sizeof whole, "%s # fast disk", write_file(f, ""));
    snprintf(variable, sizeof variable, "KV_DATA_DIR=%s", whole);
    assert_accepted(f, NOTHING, ARGUMENTS(variable));
    assert_string_equal(f->o.data_dir, f->path);
    assert_int_equal(rename(f->path, whole), 0);
    assert_refused(f, NOTHING, ARGUMENTS(variable), "environment variable KV_DATA_DIR",
                   "there is a file of this whole name");
    snprintf(variable, sizeof variable, "KV_DATA_DIR='%s'", whole);
    assert_accepted(f, NOTHING, ARGUMENTS(variable));
    assert_string_equal(f->o.data_dir, whole);
    assert_int_equal(unlink(whole), 0);
}

FIXTURE_TEST(options_parse_takes_the_line_ends_of_every_system)
{
    struct fixture *f = *state;
    static const char *const ENDS[] = {"\n", "\r\n", "\r"};
    for (size_t i = 0; i < COUNT_OF(ENDS); i++) {
        char text[100], place[100];
        snprintf(text, sizeof text, "# a comment%sport = 1%sdata-dir = /d%s%sname = x y", ENDS[i],
                 ENDS[i], ENDS[i], ENDS[i]);
        snprintf(place, sizeof place, "%s:5", write_file(f, text));
        assert_refused(f, ARGUMENTS("--config", f->path), nullptr, "--name \"x y\"", place);
        assert_int_equal(f->o.port, 1);
        assert_string_equal(f->o.data_dir, "/d");
    }
}

FIXTURE_TEST(options_parse_takes_a_byte_order_mark_before_a_section)
{
    struct fixture *f = *state;
    assert_accepted(f, ARGUMENTS("--config", write_file(f, "\xef\xbb\xbf[simple-kv]\nport = 1\n")),
                    nullptr);
    assert_int_equal(f->o.port, 1);
}

FIXTURE_TEST(options_parse_reads_peers_over_several_lines)
{
    struct fixture *f = *state;
    const char *path = write_file(f, "peers = a:1, ; the first\n\tb:2 , c:3,\n\n # no peer\n"
                                     "    d:4 ; the last\n  port = 1\n");
    assert_accepted(f, ARGUMENTS("--config", path), nullptr);
    assert_int_equal(f->o.peer_count, 4);
    assert_string_equal(f->o.peers[3].host, "d");
    assert_int_equal(f->o.peers[3].port, 4);
    assert_int_equal(f->o.port, 1);
}

FIXTURE_TEST(options_parse_finds_the_file_by_flag_before_environment)
{
    struct fixture *f = *state;
    char variable[128];
    snprintf(variable, sizeof variable, "KV_CONFIG=%s", write_file(f, "port = 1\n"));
    assert_accepted(f, NOTHING, ARGUMENTS(variable));
    assert_int_equal(f->o.port, 1);
    assert_accepted(f, ARGUMENTS("--config", f->path), ARGUMENTS("KV_CONFIG=/no/such/file"));
    assert_int_equal(f->o.port, 1);
}

FIXTURE_TEST(options_parse_names_the_line_of_a_bad_setting)
{
    struct fixture *f = *state;
    static const struct {
        const char *text;
        int line;
        const char *named;
    } CASES[] = {
        {"port = x", 1, "--port \"x\""},
        {"\n# c\nport = 65536\n", 3, "--port \"65536\""},
        {"port = 80#1", 1, "80#1"},
        {"prot = 80\n", 1, "\"prot\" = \"80\" is not an option here: did you mean port?"},
        {"port = 1\n\nfrobnicate = 7\nport = x\n", 3, "frobnicate"},
        {"help = 1\n", 1, "help"},
        {"healthcheck = 1\n", 1, "healthcheck"},
        {"config = other.ini\n", 1, "config"},
        {"port = 1\nwhatever\n", 2, "\"whatever\": expected option = value"},
        {"  whatever\n", 1, "whatever"},
        {"[simple-kv\nport = 1\n", 1, "[simple-kv"},
        {"port = 1\n[other]\nport = 2\n", 3, "\"other\": expected the section [simple-kv]"},
        {"peers = a:1,\n  b\n", 2, "wrong from \"b\" on"},
        {"port = 1\n  2\n", 2, "expected no indent"},
        {"port = 1\n[simple-kv]\n  whatever\n", 3, "whatever"},
        {"requirepass tiger\n", 1, "\"requirepass\": expected option = value"},
        {"requirepass = tiger\n", 1, "\"requirepass\" = \"...\" is not an option here"},
        {"= 1\n", 1, "is not an option here"},
    };
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        char place[128];
        const char *path = write_file(f, CASES[i].text);
        snprintf(place, sizeof place, "%s:%d", path, CASES[i].line);
        assert_refused(f, ARGUMENTS("--config", path), nullptr, place, CASES[i].named);
    }
}

FIXTURE_TEST(options_parse_refuses_a_file_with_an_endless_line)
{
    struct fixture *f = *state;
    char text[400] = "port = 1\npeers = ";
    memset(text + strlen(text), 'a', sizeof text - strlen(text) - 1);
    text[sizeof text - 1] = '\0';
    assert_refused(f, ARGUMENTS("--config", write_file(f, text)), nullptr, ":2:", "a shorter line");
}

FIXTURE_TEST(options_parse_refuses_a_file_with_nul_bytes)
{
    struct fixture *f = *state;
    const char *path = write_bytes(f, "po\0rt = 1\n", 10);
    assert_refused(f, ARGUMENTS("--config", path), nullptr, ":1:", "NUL");
}

FIXTURE_TEST(options_parse_refuses_a_file_that_cannot_be_read)
{
    struct fixture *f = *state;
    assert_refused(f, ARGUMENTS("--config", "/no/such/file"), nullptr, "--config \"/no/such/file\"",
                   "No such file");
    assert_refused(f, NOTHING, ARGUMENTS("KV_CONFIG=/tmp"),
                   "\"/tmp\" (environment variable KV_CONFIG)", "directory");
}
