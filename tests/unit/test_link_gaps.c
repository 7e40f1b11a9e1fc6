/* A vector rises only over records that have all arrived. */
#include "lives.h"
#include "unit.h"

#include "../../src/peer/sync/sync.h"
#include "kv/data/replica_log.h"
#include "kv/peer/catch_up.h"

static uint64_t merged(const struct comparing *c)
{
    return vector_get(&c->f.node->replica.vector, PEER_ORIGIN);
}

static void begin_until(struct comparing *c, uint64_t stamp)
{
    struct vector theirs;
    comparing_vector(c, &theirs, 0, 0);
    assert_int_equal(vector_advance(&theirs, PEER_ORIGIN, stamp), 0);
    peer_delta_begin(&c->f.x, 0, &theirs);
    vector_close(&theirs);
}

COMPARING_TEST(gap_stays_if_the_delta_ends_before_the_stream_begins)
{
    struct comparing *c = *state;
    comparing_ask(c);
    begin_until(c, 100);
    peer_records(&c->f.x, 102, 200, nullptr, 0);
    peer_delta_finish(&c->f.x);
    situation_assert_ended(&c->f, "hole");
    assert_int_equal(merged(c), 100);
}

COMPARING_TEST(gap_during_a_delta_needs_another_delta)
{
    struct comparing *c = *state;
    comparing_ask(c);
    begin_until(c, 100);
    peer_records(&c->f.x, 100, 200, nullptr, 0);
    peer_number(&c->f.x, FRAME_GAP, 300);
    peer_delta_finish(&c->f.x);
    assert_int_equal(merged(c), 100);
    assert_true(catch_up_is_under_way(&c->f.node->mesh));
    begin_until(c, 300);
    peer_records(&c->f.x, 300, 400, nullptr, 0);
    peer_delta_finish(&c->f.x);
    assert_int_equal(merged(c), 400);
    assert_false(catch_up_is_under_way(&c->f.node->mesh));
}

COMPARING_TEST(gap_is_not_closed_by_a_scrub)
{
    struct comparing *c = *state;
    struct store *nothing = store_new(&c->f.x.allocator, 1);
    lives_hold(c, 0, (struct record){.stamp = 10});
    comparing_link(c);
    peer_digest(&c->f.x, nothing);
    store_free(nothing);
    assert_ptr_equal(c->f.node->mesh.delta_source, &c->f.x.link);
    assert_false(catch_up_is_under_way(&c->f.node->mesh));
    peer_number(&c->f.x, FRAME_GAP, 300);
    assert_int_equal(c->f.x.link.state, LINK_HOLD);
    assert_true(catch_up_is_under_way(&c->f.node->mesh));
}

COMPARING_TEST(gap_discards_the_beginning_of_a_request)
{
    struct comparing *c = *state;
    struct record rec = comparing_record("half", 10, PEER_ORIGIN);
    comparing_link(c);
    peer_unfinished(&c->f.x, 0, 10, &rec, 1);
    peer_number(&c->f.x, FRAME_GAP, 300);
    begin_until(c, 300);
    peer_records(&c->f.x, 300, 400, nullptr, 0);
    assert_int_equal(c->f.x.link.state, LINK_LIVE);
    assert_false(comparing_has(c, "half", 10));
}

static void assert_refused(struct comparing *c)
{
    assert_int_equal(c->f.x.link.state, LINK_CLOSED);
    assert_int_equal(merged(c), 0);
    peer_close(&c->f.x);
}

COMPARING_TEST(gap_is_not_closed_by_stamps_from_the_future)
{
    struct comparing *c = *state;
    uint64_t future = stamp_of_wall(c->f.pair.now.wall_ms + 60000);
    struct vector dropped;
    comparing_link(c);
    peer_records(&c->f.x, 0, future, nullptr, 0);
    assert_refused(c);
    comparing_ask(c);
    begin_until(c, future);
    assert_refused(c);
    comparing_vector(c, &dropped, future, 0);
    for (int i = 0; i < 2; i++) {
        comparing_ask(c);
        begin_until(c, 100);
        peer_mark(&c->f.x, STORE_PARTITIONS);
        peer_delta_end(&c->f.x, i == 0 ? &dropped : nullptr, i == 0 ? 0 : future);
        assert_refused(c);
    }
    vector_close(&dropped);
}

COMPARING_TEST(gap_between_the_parts_of_a_key_ends_the_link)
{
    struct comparing *c = *state;
    const struct {
        unsigned key;
        uint64_t from, to;
    } wrong[] = {{1, 10, 20}, {0, 12, 20}, {0, 10, 8}};
    for (size_t i = 0; i < 3; i++) {
        lives_begin_delta(c);
        peer_delta_parts(&c->f.x, c->keys[0], 10, 10, 1);
        peer_delta_parts(&c->f.x, c->keys[wrong[i].key], wrong[i].from, wrong[i].to, 1);
        assert_refused(c);
    }
    lives_begin_delta(c);
    peer_delta_parts(&c->f.x, c->keys[0], 10, 20, 1);
    assert_refused(c);
    lives_begin_delta(c);
    lives_compare(c);
    peer_delta_parts(&c->f.x, c->keys[0], 10, 10, 1);
    assert_refused(c);
}

COMPARING_TEST(gap_takes_no_frame_before_its_delta_has_begun)
{
    struct comparing *c = *state;
    struct record rec = comparing_record("k", 10, PEER_ORIGIN);
    comparing_ask(c);
    peer_delta_records(&c->f.x, &rec, 1);
    assert_refused(c);
    assert_false(comparing_has(c, "k", 10));
    comparing_ask(c);
    peer_mark(&c->f.x, STORE_PARTITIONS);
    assert_refused(c);
    comparing_link(c);
    begin_until(c, 100);
    assert_refused(c);
}

COMPARING_TEST(gap_is_fetched_if_its_stream_does_not_move)
{
    struct comparing *c = *state;
    struct vector theirs;
    struct moment now = c->f.pair.now;
    comparing_link(c);
    comparing_vector(c, &theirs, 0, 0);
    assert_int_equal(vector_advance(&theirs, PEER_ORIGIN, 100), 0);
    peer_heartbeat(&c->f.x, &theirs);
    vector_close(&theirs);
    for (int i = 0; i < 3; i++, now.mono_ms += LINK_AHEAD_MS / 2) {
        assert_null(c->f.node->mesh.delta_source);
        catch_up_tick(&c->f.node->mesh, now);
    }
    assert_non_null(c->f.node->mesh.delta_source);
}

COMPARING_TEST(gap_is_fetched_at_once_for_an_election)
{
    struct comparing *c = *state;
    struct vector wanted;
    comparing_link(c);
    for (uint64_t more = 0; more <= 2; more += 2) {
        comparing_vector(c, &wanted, PAST_STAMP + more, 0);
        catch_up_hurry(&c->f.x.link, &wanted, c->f.pair.now);
        vector_close(&wanted);
        assert_int_equal(catch_up_is_under_way(&c->f.node->mesh), more != 0);
    }
}

COMPARING_TEST(gap_in_the_log_stops_the_flow_of_its_term)
{
    struct comparing *c = *state;
    struct mesh *mesh = &c->f.node->mesh;
    uint64_t term = OPLOG_TERM_MARK + 1;
    comparing_link(c);
    mesh->election.chosen = &c->f.x.link;
    c->f.x.link.candidacy.matched.term = term;
    assert_true(link_origin_flows(mesh, term));
    assert_false(link_origin_flows(mesh, term + 1));
    c->f.x.link.candidacy.has_gap = true;
    assert_false(link_origin_flows(mesh, term));
    mesh->election.chosen = nullptr;
    mesh->replica->log.term = term;
    assert_true(link_origin_flows(mesh, term));
    mesh->replica->log.term = 0;
}

COMPARING_TEST(gap_is_told_to_a_peer_that_asks_for_more_than_the_backlog_has)
{
    struct comparing *c = *state;
    struct frame_reader payload;
    comparing_dial(c);
    backlog_skip(&c->f.node->replica.backlog,
                 clock_stamp(&c->f.node->replica.clock, c->f.pair.now));
    peer_number(&c->f.x, FRAME_STREAM, 10);
    assert_int_equal(c->f.x.link.state, LINK_HOLD);
    assert_true(peer_take_until(&c->f.x, FRAME_GAP, &payload));
}

COMPARING_TEST(gap_in_the_log_waits_for_an_election_that_is_under_way)
{
    struct comparing *c = *state;
    struct mesh *mesh = &c->f.node->mesh;
    struct vector theirs;
    struct moment now = c->f.pair.now;
    comparing_link(c);
    comparing_vector(c, &theirs, 0, 0);
    assert_int_equal(vector_advance(&theirs, OPLOG_TERM_MARK + 1, 100), 0);
    peer_heartbeat(&c->f.x, &theirs);
    vector_close(&theirs);
    mesh->election.leaderless_mono_ms = now.mono_ms + LINK_AHEAD_MS;
    for (int i = 0; i < 4; i++, now.mono_ms += LINK_AHEAD_MS) {
        assert_null(mesh->delta_source);
        mesh->election.leader_link = i == 2 ? &c->f.x.link : nullptr; /* a leader that is silent */
        catch_up_tick(mesh, now);
    }
    assert_non_null(mesh->delta_source);
}

COMPARING_TEST(gap_takes_no_note_of_a_journal)
{
    struct comparing *c = *state;
    struct record rec = comparing_record("k", 10, REPLICA_NOTE_ORIGIN);
    lives_begin_delta(c);
    peer_delta_records(&c->f.x, &rec, 1);
    situation_assert_ended(&c->f, "damaged");
}

COMPARING_TEST(gap_closes_only_after_the_voters_are_noted)
{
    struct comparing *c = *state;
    lives_begin_delta(c);
    c->f.node->replica.log.is_unnoted = true;
    peer_delta_finish(&c->f.x);
    assert_false(c->f.node->replica.log.is_unnoted);
}
