/* The RESTORE of a live move writes only what differs, and still makes the key equal on all nodes. */
#include "client.h"

#include <stdarg.h>
#include <stdio.h>

/* A hash or set of up to 512 is written whole, to keep its order. */
#define ELEMENTS 600u

static struct pair *start_filling(void **state)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 1000);
    const char *reply = pair_command(p, 0, "TRANSFER FILL run old");
    for (int i = 0; i < 400 && reply[0] == '\0'; i++) {
        pair_run(p, PAIR_STEP_MS);
        session_resume(&p->nodes[0].session, pair_now(p, 0));
        reply = pair_replies(p, 0);
    }
    assert_non_null(strstr(reply, "OK"));
    return p;
}

[[gnu::format(printf, 2, 3)]] static void change(struct pair *p, const char *format, ...)
{
    char words[100];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(words, sizeof words, format, arguments);
    va_end(arguments);
    client_send(p, words);
}

/* Appends the reply of DUMP, which is also a word of a request. */
static void add_dump(struct pair *p, struct buffer *to, const char *key)
{
    char request[40];
    snprintf(request, sizeof request, "*2\r\n$4\r\nDUMP\r\n$%zu\r\n%s\r\n", strlen(key), key);
    session_read(&p->nodes[0].session, pair_now(p, 0), bytes_text(request));
    pair_replies(p, 0);
    assert_int_equal(buffer_bytes(&p->reply).data[0], '$');
    buffer_append(to, bytes_of(buffer_bytes(&p->reply).data, buffer_size(&p->reply) - 2));
    buffer_append_text(to, "\r\n");
}

/* Restores the key "from" as "to". Returns the bytes that the node has written. */
static uint64_t copy_key(struct pair *p, const char *expiry, uint64_t failing_allocation)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer request, result;
    buffer_init(&request, &allocator);
    buffer_init(&result, &allocator);
    buffer_printf(&request, "*6\r\n$7\r\nRESTORE\r\n$2\r\nto\r\n$%zu\r\n%s\r\n", strlen(expiry),
                  expiry);
    buffer_append(&result, buffer_bytes(&request));
    add_dump(p, &request, "from");
    buffer_append_text(&request, "$7\r\nREPLACE\r\n$6\r\nABSTTL\r\n");
    uint64_t before = p->nodes[0].node->replica.written_bytes;
    failing_allocator_arm(&p->allocator, failing_allocation);
    session_read(&p->nodes[0].session, pair_now(p, 0), buffer_bytes(&request));
    bool has_failed = failing_allocator_disarm(&p->allocator);
    if (strcmp(pair_replies(p, 0), "+OK\r") == 0) {
        add_dump(p, &result, "to");
        assert_memory_equal(result.data, request.data, buffer_size(&result));
    } else {
        assert_true(has_failed);
    }
    buffer_close(&request);
    buffer_close(&result);
    return p->nodes[0].node->replica.written_bytes - before;
}

/* Each takes two numbers. The first of each type adds an element. */
static const char *const CHANGES[][10] = {
    {"LPUSH from %u.%u", "RPUSH from %u %u", "LREM from %.0u1 %u", "LSET from %u %u",
     "LINSERT from BEFORE %u %u"},
    {"HSET from %u %u", "HDEL from %u %u", "HINCRBY from %u %u"},
    {"SADD from %u %u", "SREM from %u %u"},
    {"ZADD from %u %u", "ZREM from %u %u", "ZINCRBY from %u %u"},
    {"XADD from * %u %u", "XTRIM from MAXLEN 5%u%u", "XGROUP CREATE from g%u %u",
     "XREADGROUP GROUP g%u c%u COUNT 2 STREAMS from >", "XGROUP DELCONSUMER from g%u c%u",
     "XAUTOCLAIM from g%u c%u 0 0 COUNT 1"}};
#define TYPES (sizeof CHANGES / sizeof *CHANGES)

#pragma GCC diagnostic ignored "-Wformat-nonliteral"

static void fill(struct pair *p, size_t type, uint32_t different)
{
    change(p, "DEL from");
    for (uint32_t i = 0; i < ELEMENTS; i++)
        change(p, CHANGES[type][0], i % different, i % different);
}

static void change_at_random(struct pair *p, size_t type, struct random *random, uint32_t bound)
{
    static const char *const REMOVALS[] = {"LPOP from 3", "RPOP from 3", "XGROUP DESTROY from g1"};
    size_t count = 0;
    while (CHANGES[type][count] != nullptr)
        count++;
    for (uint64_t left = random_below(random, 12); left > 0; left--)
        change(p, CHANGES[type][random_below(random, count)], (unsigned)random_below(random, bound),
               (unsigned)random_below(random, bound));
    client_send(p, REMOVALS[random_below(random, 3)]);
    change(p, CHANGES[type][0], 1u, 1u);
}

PAIR_TEST(2, difference_makes_any_changed_collection_equal_on_all_nodes)
{
    static const uint32_t DIFFERENT[] = {1, 3, 20, ELEMENTS};
    struct pair *p = start_filling(state);
    struct random random;
    random_init(&random, unit_seed("difference"));
    for (size_t i = 0; i < 4 * TYPES; i++) {
        fill(p, i / 4, DIFFERENT[i % 4]);
        for (int round = 0; round < 20; round++) {
            bool expires = round / 5 % 2 == 1;
            copy_key(p, expires ? "4102444800000" : "0", 0);
            assert_resp(p, "PEXPIRETIME to", expires ? ":4102444800000" : ":-1");
            change_at_random(p, i / 4, &random, DIFFERENT[i % 4] + 1);
        }
        pair_settle(p);
        assert_true(pair_is_equal(p));
    }
}

PAIR_TEST(2, difference_writes_little_of_a_collection_that_has_changed_little)
{
    struct pair *p = start_filling(state);
    for (size_t type = 0; type < TYPES; type++) {
        fill(p, type, ELEMENTS);
        uint64_t whole = copy_key(p, "0", 0);
        assert_int_equal(copy_key(p, "0", 0), 0);
        change(p, CHANGES[type][0], ELEMENTS, ELEMENTS);
        change(p, CHANGES[type][1], 9u, 9u);
        change(p, "LREM from 1 70.70");
        assert_in_range(copy_key(p, "0", 0), 1, whole / 10);
    }
}

PAIR_TEST(1, difference_follows_the_deadlines_of_fields)
{
    struct pair *p = start_filling(state);
    fill(p, 1, ELEMENTS);
    copy_key(p, "0", 0);
    assert_resp(p, "HPEXPIREAT from 4102444800000 FIELDS 1 7", "*1\r\n:1");
    copy_key(p, "0", 0);
    assert_resp(p, "HPERSIST from FIELDS 1 7", "*1\r\n:1");
    copy_key(p, "0", 0);
}

PAIR_TEST(1, difference_says_ok_only_for_an_equal_key_if_memory_runs_out)
{
    struct pair *p = start_filling(state);
    for (size_t type = 0; type < TYPES; type++) {
        fill(p, type, ELEMENTS);
        for (unsigned failing = 1; failing < 30; failing++) {
            copy_key(p, "0", 0);
            change(p, CHANGES[type][0], ELEMENTS + failing, ELEMENTS + failing);
            change(p, CHANGES[type][1], failing, failing);
            copy_key(p, "0", failing);
        }
    }
}

/* Otherwise the older delete would take the elements that stay. */
PAIR_TEST(2, difference_is_not_for_clients_which_may_race_with_a_peer)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 1000);
    fill(p, 2, ELEMENTS);
    copy_key(p, "0", 0);
    pair_settle(p);
    pair_cut(p, 0, 1);
    pair_command(p, 1, "DEL to");
    pair_run(p, PAIR_STEP_MS);
    copy_key(p, "0", 0);
    pair_heal(p, 0, 1);
    pair_run(p, 1000);
    assert_resp(p, "SCARD to", ":600");
}
