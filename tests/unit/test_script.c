/* Lua scripts: what they write, how long ones pause, and what happens when memory runs out. The
 * replies are compared with those of Redis in tests/cluster/commands/test_scripts.py. */
#include "client.h"

#include "kv/script/scripts.h"

/* The clock of a test: each look at it takes a quarter of a second. */
static uint64_t slow_clock(void *owner)
{
    return *(uint64_t *)owner += 250000;
}

static void addresses(void *, const struct session *, char *theirs, char *ours, size_t size)
{
    snprintf(theirs, size, "client");
    snprintf(ours, size, "node");
}

static struct clients *clients_of(struct pair *p)
{
    return &p->nodes[0].node->clients;
}

static struct pair *start_with_clock(void **state, uint64_t *us)
{
    struct pair *p = *state;
    p->nodes[0].config.script_timeout_ms = 5000;
    pair_start(p, 0);
    clients_of(p)->host =
        (struct node_host){.owner = us, .monotonic_us = slow_clock, .addresses = addresses};
    return p;
}

/* Sends an array of words, which may contain spaces. */
static void send_words(struct pair *p, struct session *s, const char *const *words, size_t count)
{
    struct buffer array;
    buffer_init(&array, &p->allocator.allocator);
    buffer_printf(&array, "*%zu\r\n", count);
    for (size_t i = 0; i < count; i++)
        buffer_printf(&array, "$%zu\r\n%s\r\n", strlen(words[i]), words[i]);
    session_read(s, pair_now(p, 0), buffer_bytes(&array));
    buffer_close(&array);
}

static const char *eval(struct pair *p, const char *script)
{
    const char *words[] = {"EVAL", script, "1", "key", "argument"};
    send_words(p, &p->nodes[0].session, words, 5);
    return pair_replies(p, 0);
}

CLIENT_TEST(a_script_that_fails_keeps_what_it_has_written)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_string_equal(
        eval(p, "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('GET', 'key')"),
        "$8\r\nargument\r");
    assert_non_null(
        strstr(eval(p, "redis.call('SET', 'key', '2') error('x')"), "user_script:1: x"));
    assert_resp(p, "GET key", "$1\r\n2");
}

CLIENT_TEST(a_script_changes_nothing_for_the_next_one)
{
    static const char *const changes[] = {"x = 1",
                                          "string.format = nil",
                                          "rawset(_G, 'x', 1)",
                                          "table.insert(math, 1)",
                                          "getmetatable('').__index = nil",
                                          "setmetatable(_G, nil)",
                                          "KEYS = nil"};
    struct pair *p = *state;
    pair_start(p, 0);
    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++)
        assert_non_null(strstr(eval(p, changes[i]), "readonly table"));
    assert_string_equal(eval(p, "cjson.encode_max_depth(1) collectgarbage('stop') return 1"),
                        ":1\r");
    assert_string_equal(eval(p, "return cjson.encode({{{}}})"), "$6\r\n[[{}]]\r");
}

CLIENT_TEST(a_long_script_pauses_and_others_get_busy)
{
    uint64_t us = 0;
    struct pair *p = start_with_clock(state, &us);
    struct session other;
    const char *get[] = {"GET", "key"}, *ping[] = {"PING"}, *kill[] = {"SCRIPT", "KILL"};
    session_init(&other, clients_of(p));
    assert_string_equal(eval(p, "while true do end"), "");
    assert_true(node_is_busy(p->nodes[0].node));
    send_words(p, &other, get, 2);
    assert_true(clients_are_welcome(clients_of(p)));
    while (clients_are_welcome(clients_of(p))) { /* until the timeout, it waits */
        assert_true(us < 8000000);
        session_resume(&other, pair_now(p, 0));
        assert_int_equal(buffer_size(session_output(&other)), 0);
        node_turn(p->nodes[0].node, pair_now(p, 0));
    }
    send_words(p, &other, ping, 1);
    send_words(p, &other, kill, 2);
    buffer_append(session_output(&other), bytes_of("", 1));
    const char *replies = (const char *)buffer_bytes(session_output(&other)).data;
    assert_int_equal(strncmp(replies, "-BUSY ", 6), 0);
    assert_non_null(strstr(replies, "\r\n-BUSY "));
    assert_non_null(strstr(replies, "\r\n+OK\r\n"));
    node_turn(p->nodes[0].node, pair_now(p, 0));
    assert_non_null(strstr(client_finish(p, 0), "-ERR Script killed by user"));
    assert_false(node_is_busy(p->nodes[0].node));
    session_close(&other);
}

/* The client cannot learn the result, but half of the writes would be wrong. */
CLIENT_TEST(a_script_that_has_written_completes_without_its_client)
{
    uint64_t us = 0;
    struct pair *p = start_with_clock(state, &us);
    struct session other;
    const char *words[] = {
        "EVAL", "for i = 1, 200 do redis.call('SET', 'key', i) end redis.call('SET', 'end', 1)",
        "0"};
    session_init(&other, clients_of(p));
    send_words(p, &other, words, 3);
    assert_non_null(clients_of(p)->script_session);
    session_close(&other);
    while (clients_of(p)->script_session != nullptr)
        node_turn(p->nodes[0].node, pair_now(p, 0));
    assert_resp(p, "GET end", "$1\r\n1");
}

CLIENT_TEST(a_paused_script_ends_with_the_node)
{
    uint64_t us = 0;
    struct pair *p = start_with_clock(state, &us);
    assert_string_equal(eval(p, "redis.call('SET', 'key', 1) while true do end"), "");
    assert_non_null(clients_of(p)->script_session);
}

CLIENT_TEST(a_script_within_exec_ends_at_the_timeout)
{
    uint64_t us = 0;
    struct pair *p = start_with_clock(state, &us);
    assert_resp(p, "MULTI", "+OK");
    assert_string_equal(eval(p, "while true do end"), "+QUEUED\r");
    assert_non_null(strstr(client_send(p, "EXEC"), "-ERR Script ended: within MULTI"));
}

CLIENT_TEST(a_script_within_exec_that_has_written_goes_on_after_the_timeout)
{
    uint64_t us = 0;
    struct pair *p = start_with_clock(state, &us);
    assert_resp(p, "MULTI", "+OK");
    eval(p, "redis.call('SET', 'a', 1) for i = 1, 1e6 do end return redis.call('SET', 'b', 1)");
    assert_resp(p, "EXEC", "*1\r\n+OK");
}

CLIENT_TEST(too_much_memory_ends_a_script)
{
    struct pair *p = *state;
    unit_skip_in_valgrind(); /* it fills 64 MB several times, which takes minutes there */
    p->nodes[0].config.max_value_bytes = 1 << 10;
    pair_start(p, 0);
    static const char *const greedy[] = {
        "local s = 'x' while true do s = s .. s end",
        "local t = ('x'):rep(500) for i = 1, 60 do t = {t, t} end return cjson.encode(t)",
        "local t = ('x'):rep(500) for i = 1, 12 do t = {t, t, t, t} end return cmsgpack.pack(t)"};
    for (size_t i = 0; i < sizeof greedy / sizeof greedy[0]; i++)
        assert_non_null(strstr(eval(p, greedy[i]), "not enough memory"));
    assert_non_null(
        strstr(eval(p, "local t = {} for i = 1, 60 do t = {t, t} end return t"), "too "));
    assert_string_equal(eval(p, "return 1"), ":1\r");
}

CLIENT_TEST(a_script_that_needs_many_collections_pauses_after_few_instructions)
{
    uint64_t us = 0;
    unit_skip_in_valgrind();
    ((struct pair *)*state)->nodes[0].config.max_value_bytes = 1 << 10;
    struct pair *p = start_with_clock(state, &us);
    assert_string_equal(eval(p, "local mib, kept = ('x'):rep(2^20), {} "
                                "for i = 1, 100 do kept[i % 50] = mib .. i end"),
                        "");
    assert_non_null(clients_of(p)->script_session);
}

CLIENT_TEST(a_script_uses_freed_memory_again_and_the_node_keeps_little)
{
    struct pair *p = *state;
    pair_start(p, 0);
    eval(p, "return 1");
    [[maybe_unused]] const uint64_t calls = p->allocator.calls;
    const uint64_t bytes = p->allocator.live_bytes;
    eval(p, "for i = 1, 20000 do local t = {} end");
#ifndef __SANITIZE_ADDRESS__ /* see SPARES_BYTES_MAX */
    assert_in_range(p->allocator.calls - calls, 0, 5000);
#endif
    eval(p, "local t = {} for i = 1, 50000 do t[i] = {} end t = nil collectgarbage()");
    assert_in_range(p->allocator.live_bytes, 0, bytes + (3 << 19));
}

/* Whichever allocation fails, there is a reply or the connection ends, and nothing leaks. */
CLIENT_TEST(every_allocation_may_fail)
{
    struct pair *p = *state;
    pair_start(p, 0);
    const char *script =
        "redis.call('SET', KEYS[1], cjson.encode({a = ARGV})) cjson.encode_max_depth(9) "
        "return {redis.call('GET', 'key'), cmsgpack.pack({1, 'x'}), {ok = 'y'}}";
    bool failed = true;
    for (uint64_t n = 1; failed; n += 1 + n / 50) {
        const char *flush[] = {"SCRIPT", "FLUSH"}, *words[] = {"EVAL", script, "1", "key", "a"};
        struct session s;
        session_init(&s, clients_of(p));
        send_words(p, &s, flush, 2);
        buffer_close(session_output(&s));
        failing_allocator_arm(&p->allocator, n + 8); /* after those of send_words itself */
        send_words(p, &s, words, 5);
        failed = failing_allocator_disarm(&p->allocator);
        assert_true(session_finished(&s) || buffer_size(session_output(&s)) > 0);
        session_close(&s);
    }
    assert_string_equal(eval(p, "return 1"), ":1\r");
}
