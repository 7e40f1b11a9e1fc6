/* Replies that clients do not take: what runs all the same, what waits, and who is disconnected. */
#include "pair.h"
#include "unit.h"

#include "kv/client/session.h"

#define CLIENTS 4u

#define OUTPUT_BYTES (20u << 10) /* --max-output */
#define TOTAL_BYTES  (400u << 10) /* --max-output-total */
#define LONG_BYTES   (60u << 10) /* of the key "long" */
#define HUGE_BYTES   (300u << 10) /* of the key "huge": sent from the store */

struct fixture {
    struct pair pair;
    struct node *node;
    struct session clients[CLIENTS];
};

static void feed(struct fixture *f, uint32_t client, const char *text)
{
    session_read(&f->clients[client], f->pair.now, bytes_text(text));
}

static size_t output(const struct fixture *f, uint32_t client)
{
    return buffer_size(&f->clients[client].out);
}

/* What the server does when a client has taken everything. Returns the bytes. */
static size_t take(struct fixture *f, uint32_t client)
{
    size_t taken = output(f, client);
    buffer_close(session_output(&f->clients[client]));
    node_turn(f->node, f->pair.now);
    session_resume(&f->clients[client], f->pair.now);
    return taken;
}

static void put(struct fixture *f, const char *key, size_t size)
{
    struct buffer line;
    buffer_init(&line, &f->pair.allocator.allocator);
    buffer_printf(&line, "SET %s %0*d\n", key, (int)size, 0);
    session_read(&f->clients[0], f->pair.now, buffer_bytes(&line));
    assert_int_equal(take(f, 0), 3);
    buffer_close(&line);
}

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    assert_non_null(f);
    pair_open(&f->pair, 1);
    f->pair.nodes[0].config.max_output_bytes = OUTPUT_BYTES;
    f->pair.nodes[0].config.max_output_total_bytes = TOTAL_BYTES;
    f->pair.nodes[0].config.max_value_bytes = 16u << 20;
    f->pair.nodes[0].config.max_reply_bytes = 16u << 20;
    pair_start(&f->pair, 0);
    f->node = f->pair.nodes[0].node;
    for (uint32_t i = 0; i < CLIENTS; i++)
        session_init(&f->clients[i], &f->node->clients);
    put(f, "long", LONG_BYTES);
    put(f, "huge", HUGE_BYTES);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < CLIENTS; i++)
        session_close(&f->clients[i]);
    assert_int_equal(f->node->clients.replies.bytes, 0);
    pair_close(&f->pair);
    free(f);
    return 0;
}

FIXTURE_TEST(commands_wait_while_the_client_takes_no_replies)
{
    struct fixture *f = *state;
    feed(f, 0, "GET long\nGET long\nPING\n");
    assert_int_equal(output(f, 0), LONG_BYTES + 1);
    assert_true(session_wants_input(&f->clients[0]));
    assert_int_equal(take(f, 0), LONG_BYTES + 1);
    assert_int_equal(take(f, 0), LONG_BYTES + 1);
    assert_int_equal(take(f, 0), 6);
}

/* Many clients send a whole pipeline before they read. */
FIXTURE_TEST(a_pipeline_runs_once_it_takes_more_memory_than_the_replies)
{
    static const char line[] = "SET key 0123456789012345678901234567890123456789\n";
    struct fixture *f = *state;
    const uint32_t lines = 60000;
    size_t taken = 0;
    for (uint32_t i = 0; i < lines; i++) {
        assert_true(session_wants_input(&f->clients[0]));
        feed(f, 0, line);
        assert_true(buffer_size(&f->clients[0].in) <= output(f, 0) + sizeof line);
        if (i % 100 == 0)
            node_turn(f->node, f->pair.now);
    }
    assert_in_range(output(f, 0), OUTPUT_BYTES, TOTAL_BYTES);
    while (output(f, 0) > 0)
        taken += take(f, 0);
    assert_int_equal(taken, lines * strlen("OK\n"));
}

FIXTURE_TEST(a_long_value_gives_way_to_the_input_after_it)
{
    struct fixture *f = *state;
    char line[1000];
    snprintf(line, sizeof line, "SET key %0*d\n", (int)sizeof line - 10, 0);
    f->node->replica.config.max_output_total_bytes = 1u << 20;
    node_turn(f->node, f->pair.now);
    feed(f, 0, "GET huge\n");
    for (uint32_t i = 0; i < HUGE_BYTES / 1000 + 100; i++) {
        assert_true(session_wants_input(&f->clients[0]));
        feed(f, 0, line);
    }
    session_read(&f->clients[0], f->pair.now, bytes_text(line));
    assert_int_equal((int)store_live_count(f->node->replica.store), 3);
}

FIXTURE_TEST(a_stranger_is_not_read_while_it_takes_no_replies)
{
    struct fixture *f = *state;
    f->clients[0].user = nullptr; /* as in a cluster with a password */
    for (uint32_t pings = 0; pings < 10000 && session_wants_input(&f->clients[0]); pings++)
        feed(f, 0, "PING 0123456789\n");
    assert_in_range(output(f, 0), 16 << 10, 17 << 10);
}

FIXTURE_TEST(the_client_with_the_most_unsent_replies_is_disconnected)
{
    struct fixture *f = *state;
    feed(f, 0, "MGET long\n");
    feed(f, 1, "MGET long long long long long\n");
    feed(f, 2, "MGET long long\n");
    node_turn(f->node, f->pair.now);
    assert_false(session_finished(&f->clients[0]) || session_finished(&f->clients[2]));
    assert_true(session_finished(&f->clients[1]));
    struct notice notice;
    assert_true(notice_take(&f->node->replica.notices, &notice));
    assert_non_null(strstr(notice.text, "--max-output-total"));
}

FIXTURE_TEST(a_client_is_not_disconnected_before_it_has_what_it_has_removed)
{
    struct fixture *f = *state;
    feed(f, 0, "MULTI\nMGET long huge huge\nDEL long huge\nEXEC\n");
    node_turn(f->node, f->pair.now);
    feed(f, 1, "PING\nMGET long\n");
    assert_int_equal(output(f, 1), 6);
    f->pair.now.mono_ms += REPLIES_WAIT_MS;
    node_turn(f->node, f->pair.now);
    assert_false(session_finished(&f->clients[0]) || session_finished(&f->clients[1]));
    assert_true(take(f, 0) > 2 * HUGE_BYTES);
    take(f, 1);
    assert_true(output(f, 1) > 0);
}

FIXTURE_TEST(replies_to_writes_that_nobody_takes_stop_growing)
{
    struct fixture *f = *state;
    feed(f, 0, "GETDEL huge\n");
    node_turn(f->node, f->pair.now);
    for (uint32_t i = 0; i < 10000; i++)
        feed(f, 1, "INCRBY counter 1000000\n");
    assert_in_range(output(f, 1), 16 << 10, 17 << 10);
}

FIXTURE_TEST(others_go_on_while_a_client_is_disconnected)
{
    struct fixture *f = *state;
    feed(f, 0, "MGET long long long long long long long\n");
    feed(f, 1, "PING\n");
    assert_int_equal(output(f, 1), 0); /* no memory in this turn */
    node_turn(f->node, f->pair.now);
    assert_true(session_finished(&f->clients[0]));
    session_close(&f->clients[0]); /* as the server does at the end of the turn */
    session_init(&f->clients[0], &f->node->clients);
    node_turn(f->node, f->pair.now);
    session_resume(&f->clients[1], f->pair.now);
    assert_int_equal(output(f, 1), 6);
}

FIXTURE_TEST(many_clients_are_disconnected_at_once)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < CLIENTS; i++)
        feed(f, i, "MGET long\n");
    f->node->replica.config.max_output_total_bytes = LONG_BYTES + LONG_BYTES / 2;
    node_turn(f->node, f->pair.now);
    uint32_t finished = 0;
    for (uint32_t i = 0; i < CLIENTS; i++)
        finished += session_finished(&f->clients[i]);
    assert_int_equal(finished, CLIENTS - 1);
}

FIXTURE_TEST(a_client_with_no_evict_stays_while_it_leaves_room_for_others)
{
    struct fixture *f = *state;
    uint64_t *limit = &f->node->replica.config.max_output_total_bytes;
    feed(f, 0, "CLIENT NO-EVICT ON\n");
    take(f, 0);
    for (uint32_t i = 0; i < 3; i++)
        feed(f, i, "MGET long\n");
    *limit = f->node->clients.replies.bytes;
    node_turn(f->node, f->pair.now);
    assert_false(session_finished(&f->clients[0]));
    assert_true(session_finished(&f->clients[1]));
    *limit = LONG_BYTES;
    f->pair.now.mono_ms += REPLIES_WAIT_MS;
    node_turn(f->node, f->pair.now);
    assert_true(session_finished(&f->clients[0]));
}

FIXTURE_TEST(a_long_reply_waits_for_clients_that_read)
{
    struct fixture *f = *state;
    feed(f, 0, "MGET long long long long long\n");
    f->node->replica.config.max_output_total_bytes = f->node->clients.replies.bytes + 1000;
    node_turn(f->node, f->pair.now);
    feed(f, 1, "MGET long\n");
    feed(f, 2, "PING\n");
    assert_int_equal(output(f, 1), 0);
    assert_int_equal(output(f, 2), 6);
    assert_false(node_is_busy(f->node));
    f->pair.now.mono_ms += REPLIES_WAIT_MS - 1;
    node_turn(f->node, f->pair.now);
    assert_false(session_finished(&f->clients[0]));
    take(f, 0);
    session_resume(&f->clients[1], f->pair.now);
    assert_int_equal(output(f, 1), 2 + LONG_BYTES + 1);
}

FIXTURE_TEST(a_client_that_lets_long_replies_wait_is_disconnected)
{
    struct fixture *f = *state;
    feed(f, 0, "MGET long long long long long\n");
    node_turn(f->node, f->pair.now);
    feed(f, 1, "MGET long\n");
    f->pair.now.mono_ms += REPLIES_WAIT_MS;
    node_turn(f->node, f->pair.now);
    assert_true(session_finished(&f->clients[0]));
}

FIXTURE_TEST(long_replies_of_one_turn_are_limited)
{
    unit_skip_in_valgrind();
    struct fixture *f = *state;
    f->node->replica.config.max_output_total_bytes = 1u << 30;
    node_turn(f->node, f->pair.now);
    put(f, "longest", 9u << 20);
    feed(f, 0, "MGET longest\n");
    feed(f, 1, "MGET longest\n");
    assert_int_equal(output(f, 0), 2 + (9u << 20) + 1);
    assert_int_equal(output(f, 1), 0);
    node_turn(f->node, f->pair.now);
    session_resume(&f->clients[1], f->pair.now);
    assert_int_equal(output(f, 1), 2 + (9u << 20) + 1);
}

FIXTURE_TEST(a_reply_that_is_left_out_takes_no_memory)
{
    struct fixture *f = *state;
    feed(f, 0, "CLIENT REPLY OFF\nGET long\nGET long\n");
    assert_int_equal(f->node->clients.replies.bytes, 0);
}
