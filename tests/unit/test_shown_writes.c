/* With --fsync always, no reply of either port shows a write of the node's clients before its sync. */
#include "scene.h"

static struct visitor *local_client(struct pair *p, uint32_t node)
{
    struct visitor *v = allocator_zalloc(&p->wire_allocator, sizeof *v);
    *v = (struct visitor){.pair = p, .node = node, .reads = true};
    session_init(&v->session, &p->nodes[node].node->clients);
    list_push_back(&p->nodes[node].visitors, &v->all);
    return v;
}

static const char *ask_local(struct pair *p, const char *request)
{
    return visitor_ask(local_client(p, A), request);
}

/* A leads, and the key "old" is on its disk. */
static struct pair *start(void **state)
{
    struct pair *p = *state;
    pair_add_disks(p);
    pair_start_with_leader(p);
    assert_string_equal(ask_local(p, "SET old 1\n"), "OK\n");
    return p;
}

static void write_unsynced(struct pair *p, const char *write)
{
    p->nodes[A].disk_hangs = true;
    assert_string_equal(ask_local(p, write), "");
}

static void assert_waits(struct visitor *v, const char *write, const char *request,
                         const char *reply)
{
    write_unsynced(v->pair, write);
    assert_string_equal(visitor_ask(v, request), "");
    v->pair->nodes[A].disk_hangs = false;
    assert_string_equal(visitor_wait(v), reply);
}

PAIR_TEST(1, shown_writes_hold_the_reply_to_a_repeated_write)
{
    struct visitor *v = local_client(start(state), A);
    assert_waits(v, "DEL old\n", "DEL old\n", "0\n");
    assert_waits(v, "SADD s a\n", "SADD s a\n", "0\n");
    assert_waits(v, "SETNX k 1\n", "SETNX k 1\n", "0\n");
    assert_waits(v, "FLUSHALL\n", "DEL k\n", "0\n");
}

PAIR_TEST(1, shown_writes_hold_reads_of_their_key)
{
    struct visitor *v = local_client(start(state), A);
    assert_waits(v, "SET k 1\n", "GET k\n", "1\n");
    assert_waits(v, "SET k 2\n", "EXISTS old k\n", "2\n");
    assert_waits(v, "SET k 3\n", "OBJECT REFCOUNT k\n", "1\n");
    assert_waits(v, "SET k 4\n", "EVAL return(redis.call('GET','k')) 0\n", "4\n");
    assert_string_equal(visitor_ask(v, "RPUSH l 1\n"), "1\n");
    assert_waits(v, "SET w1 7\n", "SORT_RO l GET w*\n", "1\n7\n");
}

PAIR_TEST(1, shown_writes_hold_commands_about_all_keys)
{
    struct visitor *v = local_client(start(state), A);
    assert_waits(v, "SET old 2\n", "DBSIZE\n", "1\n");
    assert_waits(v, "SET old 3\n", "KEYS *\n", "1\nold\n");
    assert_waits(v, "SET old 4\n", "RANDOMKEY\n", "old\n");
    write_unsynced(v->pair, "SET old 5\n");
    assert_string_equal(visitor_ask(v, "SCAN 0\n"), "");
}

PAIR_TEST(1, shown_writes_hold_a_transaction_that_reads_or_watches_their_key)
{
    struct visitor *v = local_client(start(state), A);
    visitor_ask(v, "MULTI\nGET k\n");
    assert_waits(v, "SET k 1\n", "EXEC\n", "1\n1\n");
    visitor_ask(v, "WATCH k\nMULTI\nGET old\n");
    write_unsynced(v->pair, "SET k 2\n");
    assert_string_equal(visitor_ask(v, "EXEC\n"), "");
}

PAIR_TEST(1, shown_writes_hold_a_reader_that_they_wake)
{
    struct pair *p = start(state);
    struct visitor *v = local_client(p, A);
    assert_string_equal(visitor_ask(v, "XREAD BLOCK 0 STREAMS x $\n"), "");
    write_unsynced(p, "XADD x 1-1 f v\n");
    assert_string_equal(visitor_wait(v), "");
    p->nodes[A].disk_hangs = false;
    assert_non_null(strstr(visitor_wait(v), "1-1"));
}

PAIR_TEST(1, shown_writes_hold_every_piece_of_a_long_value)
{
    struct pair *p = start(state);
    struct visitor *v = local_client(p, A);
    write_unsynced(p, "EVAL redis.call('SET','k',string.rep('x',100000)) 0\n");
    visitor_ask(v, "GET k\n");
    assert_int_equal(v->got_bytes, 0);
    p->nodes[A].disk_hangs = false;
    visitor_wait(v);
    assert_int_equal(v->got_bytes, 100001);
}

PAIR_TEST(1, shown_writes_hold_the_list_of_functions)
{
    struct pair *p = start(state);
    write_unsynced(p, "*3\r\n$8\r\nFUNCTION\r\n$4\r\nLOAD\r\n$56\r\n"
                      "#!lua name=l\nredis.register_function('f',function() end)\r\n");
    assert_string_equal(ask_local(p, "FUNCTION LIST\n"), "");
    assert_string_equal(ask_local(p, "FCALL f 0\n"), "");
    assert_string_equal(ask_local(p, "GET old\n"), "1\n");
}

PAIR_TEST(1, shown_writes_delay_neither_other_keys_nor_the_status)
{
    struct pair *p = start(state);
    write_unsynced(p, "SET k 1\n");
    assert_string_equal(ask_local(p, "GET old\n"), "1\n");
    assert_string_equal(ask_local(p, "DEL missing\n"), "0\n");
    assert_string_equal(ask_local(p, "EVAL return(redis.call('GET','old')) 0\n"), "1\n");
    assert_string_equal(ask_local(p, "MULTI\nGET old\nEXEC\n"), "OK\nQUEUED\n1\n1\n");
    write_unsynced(p, "FLUSHALL\n");
    const char *const requests[] = {"PING\n",  "INFO\n",     "HELLO\n",      "AUTH default x\n",
                                    "PEERS\n", "SELECT 1\n", "ACL WHOAMI\n", "MEMORY STATS\n"};
    for (size_t i = 0; i < sizeof requests / sizeof requests[0]; i++)
        assert_string_not_equal(ask_local(p, requests[i]), "");
}

PAIR_TEST(1, shown_writes_delay_nothing_with_everysec)
{
    struct pair *p = start(state);
    assert_string_equal(ask_local(p, "CONFIG SET appendfsync everysec\n"), "OK\n");
    p->nodes[A].disk_hangs = true;
    assert_string_equal(ask_local(p, "SET k 1\nGET k\nDBSIZE\n"), "OK\n1\n2\n");
}

PAIR_TEST(1, shown_writes_release_a_read_and_refuse_a_repeat_if_the_disk_fills)
{
    struct pair *p = start(state);
    struct visitor *reader = local_client(p, A);
    struct visitor *repeater = local_client(p, A);
    p->nodes[A].disk->dials.write_error_one_in = 1;
    session_read(&local_client(p, A)->session, pair_now(p, A), bytes_text("DEL old\n"));
    session_read(&repeater->session, pair_now(p, A), bytes_text("DEL old\n"));
    assert_string_equal(visitor_ask(reader, "EXISTS old\n"), "0\n");
    assert_non_null(strstr(visitor_wait(repeater), "only in memory"));
    assert_string_equal(ask_local(p, "DBSIZE\n"), "0\n");
}

PAIR_TEST(3, shown_writes_of_the_local_port_hold_replies_of_the_leader_port)
{
    struct pair *p = start(state);
    assert_waits(visitor_new(p, A), "SET k 1\n", "GET k\n", "1\n");
    assert_waits(visitor_new(p, A), "DEL k\n", "DEL k\n", "0\n");
    assert_waits(visitor_new(p, A), "SET k 2\n", "DBSIZE\n", "2\n");
    write_unsynced(p, "SET k 3\n");
    assert_string_equal(visitor_ask(visitor_new(p, A), "GET old\n"), "1\n");
}

PAIR_TEST(3, shown_writes_keep_the_leader_from_delegating_a_reply)
{
    struct pair *p = start(state);
    assert_waits(visitor_new(p, B), "SET k 1\n", "GET k\n", "1\n");
}

/* --- CONFIG SET appendfsync always ----------------------------------------------------------- */

static struct visitor *start_with_everysec(void **state)
{
    struct visitor *v = visitor_new(start(state), A);
    assert_string_equal(visitor_ask(v, "CONFIG SET appendfsync everysec\n"), "OK\n");
    pair_run(v->pair, 2000);
    return v;
}

static void assert_always_is_stored_first(struct visitor *v, const char *request, const char *reply)
{
    struct pair *p = v->pair;
    p->nodes[A].disk_hangs = true;
    assert_string_equal(visitor_ask(v, request), "");
    p->nodes[A].disk_hangs = false;
    assert_string_equal(visitor_wait(v), reply);
    pair_cut_power(p, A);
    p->nodes[A].storage.sync = STORAGE_SYNC_ALWAYS;
    pair_start(p, A);
    pair_run(p, 200);
    assert_true(p->nodes[A].node->replica.waits_for_sync);
}

PAIR_TEST(1, appendfsync_always_is_stored_before_its_reply)
{
    assert_always_is_stored_first(start_with_everysec(state), "CONFIG SET appendfsync always\n",
                                  "OK\n");
}

PAIR_TEST(1, appendfsync_always_is_stored_before_the_reply_to_exec)
{
    struct visitor *v = start_with_everysec(state);
    visitor_ask(v, "MULTI\nCONFIG SET appendfsync always\n");
    assert_always_is_stored_first(v, "EXEC\n", "1\nOK\n");
}

PAIR_TEST(1, appendfsync_always_says_if_it_cannot_be_stored)
{
    struct visitor *v = start_with_everysec(state);
    v->pair->nodes[A].disk->dials.write_error_one_in = 1;
    assert_non_null(strstr(visitor_ask(v, "CONFIG SET appendfsync always\n"), "restart may undo"));
}
