/* Commands on keys, one and all. */
#include "client.h"

/* The command and `count` keys from k0 on, each followed by `value` if that is not NULL. */
static const char *send_many(struct pair *p, const char *command, int count, const char *value)
{
    static char words[4096];
    size_t size = (size_t)snprintf(words, sizeof words, "%s", command);
    for (int i = 0; i < count; i++)
        size += (size_t)snprintf(words + size, sizeof words - size,
                                 value != nullptr ? " k%d %s" : " k%d", i, value);
    return client_send(p, words);
}

/* They look ahead, some keys at a time. */
CLIENT_TEST(commands_of_many_keys_treat_each_of_them)
{
    struct pair *p = *state;
    pair_start(p, 0);
    for (int count = 1; count <= 3 * (int)STORE_PREFETCH_MAX + 2; count++) {
        char number[16], reply[16];
        snprintf(number, sizeof number, ":%d", count);
        snprintf(reply, sizeof reply, "*%d\r\n$1\r\nw", count);
        assert_string_equal(send_many(p, "MSETNX", count, "v"), ":1");
        assert_string_equal(send_many(p, "EXISTS", count, nullptr), number);
        assert_string_equal(send_many(p, "MSETNX", count + 1, "v"), ":0");
        assert_string_equal(send_many(p, "MSET", count, "w"), "+OK");
        assert_string_equal(send_many(p, "TOUCH", count + 1, nullptr), number);
        const char *values = send_many(p, "MGET", count, nullptr);
        assert_memory_equal(values, reply, strlen(reply));
        assert_null(strstr(values, "$-1"));
        assert_string_equal(send_many(p, count % 2 ? "DEL" : "UNLINK", count + 1, nullptr), number);
        assert_int_equal(store_live_count(p->nodes[0].node->replica.store), 0);
    }
}

/* --- all keys ------------------------------------------------------------------------------ */

CLIENT_TEST(keys_refuses_a_store_over_the_limit)
{
    struct pair *p = *state;
    p->nodes[0].config.keys_limit = 2;
    pair_start(p, 0);
    pair_command(p, 0, "SET a 1\nSET b 1");
    assert_int_equal(strtol(pair_command(p, 0, "KEYS *"), nullptr, 10), 2);
    pair_command(p, 0, "SET c 1");
    assert_true(client_is_refused(p, "KEYS *", "at most 2 (--keys-limit); there are 3; use SCAN"));
    assert_answer(p, "COUNT", "3");
}

/* A prefix, such as the name of an application and its version, can take most of a key. */
CLIENT_TEST(keys_scan_and_config_take_long_globs)
{
    struct pair *p = *state;
    char prefix[1001] = "", line[1100];
    pair_start(p, 0);
    memset(prefix, 'p', 1000);
    snprintf(line, sizeof line, "SET %s:1 v", prefix);
    assert_resp(p, line, "+OK");
    snprintf(line, sizeof line, "KEYS %s:*", prefix);
    assert_non_null(strstr(client_send(p, line), "*1\r\n$1002\r\n"));
    snprintf(line, sizeof line, "SCAN 0 MATCH %s:?", prefix);
    assert_non_null(strstr(client_send(p, line), "*1\r\n$1002\r\n"));
    memset(prefix, '*', 1000);
    snprintf(line, sizeof line, "CONFIG GET %sclients", prefix);
    assert_non_null(strstr(client_send(p, line), "maxclients"));
    snprintf(line, sizeof line, "COMMAND LIST FILTERBY PATTERN %sGETKEY", prefix);
    assert_resp(p, line, "*0");
    snprintf(line, sizeof line, "COMMAND LIST FILTERBY PATTERN %sTSET", prefix);
    assert_resp(p, line, "*1\r\n$6\r\ngetset");
}

CLIENT_TEST(randomkey_draws_every_key_alike)
{
    unit_skip_in_valgrind();
    struct pair *p = *state;
    char line[32];
    uint32_t drawn[10] = {};
    pair_start(p, 0);
    assert_answer(p, "RANDOMKEY", "NOT_FOUND");
    for (int i = 0; i < 10; i++) {
        snprintf(line, sizeof line, "SET %d v", i);
        pair_command(p, 0, line);
    }
    pair_command(p, 0, "SET gone v\nDEL gone\nPSETEX over 1 v");
    p->now.wall_ms += 1;
    random_init(&p->nodes[0].node->replica.random, unit_seed(__func__));
    for (int i = 0; i < 1000; i++) {
        const char *key = pair_command(p, 0, "RANDOMKEY");
        assert_true(key[0] >= '0' && key[0] <= '9' && key[1] == 0);
        drawn[key[0] - '0']++;
    }
    /* 100 each, with a deviation of 9.5: these bounds are over five of them away. */
    for (int i = 0; i < 10; i++)
        assert_in_range(drawn[i], 50, 160);
}

CLIENT_TEST(randomkey_draws_every_key_of_a_partition_alike)
{
    struct pair *p = *state;
    char line[32];
    int names[4] = {}, count = 1;
    uint32_t drawn[4] = {};
    pair_start(p, 0);
    pair_command(p, 0, "SET 0 v");
    for (int i = 1; count < 4; i++) {
        snprintf(line, sizeof line, "%d", i);
        if (store_partition(bytes_text(line)) != store_partition(bytes_text("0")))
            continue;
        names[count++] = i;
        snprintf(line, sizeof line, "SET %d v", i);
        pair_command(p, 0, line);
    }
    random_init(&p->nodes[0].node->replica.random, unit_seed(__func__));
    for (int i = 0; i < 1000; i++) {
        int key = atoi(pair_command(p, 0, "RANDOMKEY"));
        for (int j = 0; j < 4; j++)
            drawn[j] += names[j] == key;
    }
    /* 250 each, with a deviation of 13.7: these bounds are over five of them away. */
    for (int j = 0; j < 4; j++)
        assert_in_range(drawn[j], 175, 325);
}

/* --- OBJECT and MEMORY --------------------------------------------------------------------- */

CLIENT_TEST(object_tells_of_a_value)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_resp(p, "OBJECT ENCODING k", "$-1");
    assert_resp(p, "MSET k 12 l 012 m 123456789012345678901234567890123456789012345", "+OK");
    assert_resp(p, "OBJECT encoding k", "$3\r\nint");
    assert_resp(p, "OBJECT ENCODING l", "$6\r\nembstr");
    assert_resp(p, "OBJECT ENCODING m", "$3\r\nraw");
    assert_resp(p, "SET m 12345678901234567890123456789012345678901234", "+OK");
    assert_resp(p, "OBJECT ENCODING m", "$6\r\nembstr");
    assert_resp(p, "OBJECT REFCOUNT k", ":1");
    p->now.wall_ms += 3000;
    assert_resp(p, "OBJECT IDLETIME k", ":3");
    assert_non_null(strstr(client_send(p, "OBJECT FREQ k"), "-ERR An LFU maxmemory policy is not"));
    assert_resp(p, "OBJECT FREQ missing", "$-1");
    assert_resp(p, "OBJECT FOO k", "-ERR unknown subcommand 'FOO'. Try OBJECT HELP.");
    assert_resp(p, "OBJECT ENCODING",
                "-ERR wrong number of arguments for 'object|encoding' command");
    assert_int_equal(strncmp(client_send(p, "OBJECT HELP"), "*15\r\n+OBJECT <sub", 16), 0);
}

CLIENT_TEST(object_idletime_counts_from_the_last_read_or_write)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_resp(p, "SET k v", "+OK");
    p->now.wall_ms += 5000;
    assert_resp(p, "OBJECT IDLETIME k", ":5");
    assert_resp(p, "GET k", "$1\r\nv");
    assert_resp(p, "OBJECT IDLETIME k", ":0");
    p->now.wall_ms += UINT64_C(400) * 24 * 3600 * 1000;
    assert_resp(p, "EXISTS k", ":1");
    assert_resp(p, "OBJECT IDLETIME k", ":34560000");
    assert_resp(p, "SET k w", "+OK"); /* in the same entry */
    p->now.wall_ms += 2000;
    assert_resp(p, "OBJECT IDLETIME k", ":2");
    p->now.wall_ms -= 10000;
    assert_resp(p, "OBJECT IDLETIME k", ":0");
}

CLIENT_TEST(memory_usage_adds_up_to_what_the_store_takes)
{
    unit_skip_in_valgrind();
    struct pair *p = *state;
    char line[80];
    uint64_t sum = 0;
    pair_start(p, 0);
    assert_resp(p, "MEMORY USAGE missing", "$-1");
    assert_resp(p, "MEMORY USAGE k SAMPLES", "-ERR syntax error");
    assert_resp(p, "MEMORY USAGE k SAMPLES x", "-ERR value is not an integer or out of range");
    assert_resp(p, "MEMORY USAGE k SAMPLES -1", "-ERR syntax error");
    for (int i = 0; i < 20000; i++) {
        snprintf(line, sizeof line, "SET key%d %0*d", i, i % 50 + 1, i);
        client_send(p, line);
    }
    for (int i = 0; i < 20000; i++) {
        snprintf(line, sizeof line, "MEMORY USAGE key%d", i);
        sum += strtoull(client_send(p, line) + 1, nullptr, 10);
    }
    /* Each key's share of its table is rounded down. */
    uint64_t memory = store_memory_bytes(p->nodes[0].node->replica.store);
    assert_in_range(sum, memory - 20000, memory);
}
