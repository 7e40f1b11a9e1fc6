/* A peer gets all of a request or nothing. The simulator's bank checks this under faults, and also on disks. */
#include "client.h"
#include "peer.h"

#define SETS_X_AND_Y "redis.call('SET','x',1) for i=1,2e6 do end redis.call('SET','y',1)"

static uint64_t keys_of(struct pair *p, uint32_t node)
{
    return store_live_count(p->nodes[node].node->replica.store);
}

static struct pair *start_linked(void **state)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 2000);
    assert_true(pair_is_meshed(p));
    return p;
}

/* Writes `count` keys of 1,000 bytes in one request. */
static void write_many(struct pair *p, uint32_t node, unsigned count)
{
    static const uint8_t value[1000];
    struct replica *r = &p->nodes[node].node->replica;
    replica_begin(r);
    for (unsigned i = 0; i < count; i++) {
        struct record rec = {.key = bytes_of(&i, sizeof i), .value = bytes_of(value, sizeof value)};
        assert_int_equal(replica_write(r, pair_now(p, node), &rec), 0);
    }
    replica_commit(r);
}

PAIR_TEST(2, whole_request_larger_than_the_backlog_is_streamed_and_merged_at_once)
{
    struct pair *p = start_linked(state);
    const struct backlog *backlog = &p->nodes[0].node->replica.backlog;
    unsigned count = (unsigned)(3 * backlog->capacity / 1000);
    uint64_t deltas = p->nodes[1].node->replica.counters.deltas_received;
    p->chunk_bytes = 20000;
    write_many(p, 0, count);
    while (pair_turn(p))
        assert_true(keys_of(p, 1) == 0 || keys_of(p, 1) == count);
    assert_int_equal(keys_of(p, 1), count);
    pair_run(p, 200);
    assert_int_equal(p->nodes[1].node->replica.counters.deltas_received, deltas);
    assert_true(backlog_bytes(backlog) <= backlog->capacity);
}

PAIR_TEST(2, whole_request_of_a_writer_that_dies_leaves_nothing)
{
    struct pair *p = start_linked(state);
    p->chunk_bytes = 20000;
    write_many(p, 0, 400);
    while (buffer_size(&pair_link(p, 1, 0, LINK_RECEIVER)->unfinished) == 0)
        assert_true(pair_turn(p));
    pair_cut(p, 0, 1);
    pair_stop(p, 0);
    pair_run(p, 2 * LINK_SILENCE_MS);
    assert_int_equal(keys_of(p, 1), 0);
}

PAIR_TEST(2, whole_request_comes_before_a_later_message)
{
    struct pair *p = start_linked(state);
    pair_command(p, 1, "SUBSCRIBE news");
    pair_settle(p);
    p->chunk_bytes = 20000;
    write_many(p, 0, 200);
    write_many(p, 0, 400);
    assert_string_equal(pair_command(p, 0, "PUBLISH news done"), "1");
    while (strstr(pair_replies(p, 1), "done") == nullptr)
        assert_true(pair_turn(p));
    assert_int_equal(keys_of(p, 1), 400);
}

/* --- a script that pauses ------------------------------------------------------------------ */

/* Each look at the clock takes a second. */
static uint64_t slow_clock(void *owner)
{
    return *(uint64_t *)owner += 1000000;
}

PAIR_TEST(2, whole_script_that_pauses_keeps_links_and_data_still)
{
    uint64_t us = 0;
    struct pair *p = start_linked(state);
    struct node *n = p->nodes[0].node;
    uint32_t dials = p->dials;
    n->replica.config.script_timeout_ms = 1;
    n->clients.host = (struct node_host){.owner = &us, .monotonic_us = slow_clock};
    assert_string_equal(pair_command(p, 0, "SET before 1"), "OK");
    pair_command(p, 0, "EVAL \"" SETS_X_AND_Y "\" 0");
    assert_string_equal(pair_command(p, 1, "SET meanwhile 1"), "OK");
    for (unsigned turns = 0; turns < 12; turns++) { /* for longer than LINK_SILENCE_MS */
        for (unsigned ms = 0; ms < 600; ms += PAIR_STEP_MS)
            pair_tick(p);
        pair_turn(p);
        assert_true(replica_is_paused(&n->replica));
        assert_int_equal(keys_of(p, 0), 2); /* before, x */
    }
    assert_int_equal(keys_of(p, 1), 2); /* before, meanwhile */
    while (pair_turn(p) || replica_is_paused(&n->replica))
        assert_int_not_equal(keys_of(p, 1), 3);
    pair_settle(p);
    assert_int_equal(keys_of(p, 0), 4);
    assert_int_equal(keys_of(p, 1), 4);
    assert_int_equal(p->dials, dials);
}

/* --- frames -------------------------------------------------------------------------------- */

struct stream {
    struct peer x;
    struct record records[2];
    uint64_t after;
};

static void open_stream(struct pair *p, struct stream *s)
{
    struct frame_reader payload;
    pair_start(p, 0);
    peer_open(&s->x, p->nodes[0].node, p->now, LINK_RECEIVER);
    peer_hello(&s->x, nullptr, 0);
    node_turn(p->nodes[0].node, p->now);
    assert_true(peer_take_until(&s->x, FRAME_STREAM, &payload));
    s->after = stamp_of_wall(p->now.wall_ms);
    peer_records(&s->x, 0, s->after, nullptr, 0);
    for (unsigned i = 0; i < 2; i++)
        s->records[i] = (struct record){.key = bytes_of(&"xy"[i], 1),
                                        .value = bytes_text("1"),
                                        .stamp = s->after + 1 + i,
                                        .origin = s->x.origin};
}

PAIR_TEST(1, whole_frame_with_a_damaged_last_record_leaves_nothing)
{
    struct stream s;
    open_stream(*state, &s);
    struct buffer *out = peer_begin(&s.x);
    frame_put_u64(out, s.after);
    frame_put_u64(out, s.after + 2);
    for (unsigned i = 0; i < 2; i++) {
        record_encode(&s.records[i], buffer_reserve(out, record_bytes(&s.records[i])));
        buffer_added(out, record_bytes(&s.records[i]));
    }
    out->data[out->end - 1] ^= 1;
    peer_send(&s.x, FRAME_RECORDS);
    assert_non_null(strstr(s.x.link.reason, "damaged"));
    assert_int_equal(keys_of(*state, 0), 0);
    peer_close(&s.x);
}

PAIR_TEST(1, whole_request_must_go_on_where_its_last_frame_has_ended)
{
    struct stream s;
    open_stream(*state, &s);
    peer_unfinished(&s.x, s.after, s.after + 1, &s.records[0], 1);
    peer_records(&s.x, s.after, s.after + 2, &s.records[1], 1);
    assert_non_null(strstr(s.x.link.reason, "malformed"));
    assert_int_equal(keys_of(*state, 0), 0);
    peer_close(&s.x);
}

PAIR_TEST(1, whole_request_is_not_torn_by_a_scrub_that_overtakes_the_stream)
{
    struct pair *p = *state;
    struct stream s;
    struct frame_reader payload;
    struct vector theirs;
    open_stream(p, &s);
    uint32_t partition = store_partition(s.records[0].key);
    struct store *store = store_new(&s.x.allocator, 1);
    assert_true(store_merge(store, &s.records[0], false) >= 0);
    peer_digest(&s.x, store);
    store_free(store);
    node_turn(p->nodes[0].node, p->now);
    assert_true(peer_take_until(&s.x, FRAME_DELTA_REQUEST, &payload));
    vector_init(&theirs, &s.x.allocator);
    assert_int_equal(vector_advance(&theirs, s.x.origin, s.after + 2), 0);
    peer_delta_begin(&s.x, 0, &theirs);
    vector_close(&theirs);
    peer_delta_records(&s.x, &s.records[0], 1);
    peer_mark_listed(&s.x, partition + 1);
    assert_int_equal(keys_of(p, 0), 0);
    peer_records(&s.x, s.after, s.after + 2, s.records, 2);
    assert_int_equal(keys_of(p, 0), 2);
    peer_close(&s.x);
}
