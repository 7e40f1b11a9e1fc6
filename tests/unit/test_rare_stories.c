/* Stories in which the simulator once saw data lost or revived, told step by step. Each has a planted fault in
 * tests/sim/mutations. */
#include "client.h"
#include "comparing.h"
#include "stored.h"
#include "visitor.h"

#include "kv/leader/election.h"
#include "kv/leader/voting.h"
#include "kv/peer/renewals.h"

enum { A, B, C };

static struct replica *replica_of(struct pair *p, uint32_t node)
{
    return &p->nodes[node].node->replica;
}

static void start_linked(struct pair *p)
{
    pair_start_all(p);
    pair_run(p, 3000);
}

static void assert_all_answer(struct pair *p, const char *line, const char *answer)
{
    for (uint32_t i = 0; i < p->size; i++)
        assert_string_equal(pair_command(p, i, line), answer);
}

/* --- merges -------------------------------------------------------------------------------- */

static struct record increment_of(const char *key, uint64_t stamp)
{
    static const uint8_t sum[RECORD_SHARE_BYTES] = {1};
    struct record rec = comparing_record(key, stamp, UNKNOWN_ORIGIN);
    rec.kind = RECORD_COUNT;
    rec.share = 1;
    rec.value = bytes_of(sum, sizeof sum);
    return rec;
}

/* A delta skips a partition whose greatest stamp the receiver covers. */
COMPARING_TEST(story_partition_notes_the_stamp_of_an_expire_that_has_lost)
{
    struct comparing *c = *state;
    struct store *s = c->f.node->replica.store;
    struct record set = comparing_record(c->keys[0], 20, FIRST_ORIGIN);
    struct record expire = comparing_record(c->keys[0], 30, SECOND_ORIGIN);
    expire.since = 10;
    comparing_hold(c, &set);
    assert_int_equal(store_merge(s, &expire, false), STORE_STALE);
    assert_int_equal(store_partition_stamp_max(s, c->partition), 30);
}

COMPARING_TEST(story_deleted_expiry_does_not_return_under_a_later_increment)
{
    struct comparing *c = *state;
    struct record increment = increment_of("n", 30);
    struct record deleted = {.key = increment.key,
                             .stamp = 10,
                             .origin = FIRST_ORIGIN,
                             .expires_ms = 1,
                             .tombstone = true};
    comparing_hold(c, &increment);
    assert_int_equal(store_merge(c->f.node->replica.store, &deleted, true), STORE_STALE);
}

COMPARING_TEST(story_flush_spares_a_value_with_the_same_stamp)
{
    struct comparing *c = *state;
    struct record old = comparing_record("n", 10, FIRST_ORIGIN), increment = increment_of("n", 30);
    struct record flush = {.key = bytes_text(""),
                           .stamp = 20,
                           .origin = SECOND_ORIGIN,
                           .tombstone = true,
                           .flush = true};
    struct record set = comparing_record("n", 20, FIRST_ORIGIN);
    comparing_hold(c, &old);
    comparing_hold(c, &increment);
    comparing_hold(c, &flush);
    assert_int_equal(store_merge(c->f.node->replica.store, &set, false), STORE_MERGED);
}

/* The sender has dropped the counter "n", whose increments were written under its expiry. */
static void compare_with_dropped_counter(struct comparing *c, uint64_t expires_ms, uint64_t shares)
{
    struct record value = comparing_record("n", 10, FIRST_ORIGIN);
    struct record increment = increment_of("n", 30);
    struct vector theirs;
    uint32_t partition = store_partition_in(0, value.key);
    value.value = bytes_text("5");
    value.expires_ms = expires_ms;
    comparing_hold(c, &value);
    for (increment.since = value.stamp; increment.share < 2 * shares; increment.share += 2)
        comparing_hold(c, &increment);
    comparing_ask(c);
    comparing_vector(c, &theirs, PAST_STAMP, PAST_STAMP);
    peer_delta_begin(&c->f.x, PEER_CHECKED | PEER_BEHIND, &theirs);
    vector_close(&theirs);
    peer_mark(&c->f.x, partition);
    peer_mark_listed(&c->f.x, partition + 1);
}

COMPARING_TEST(story_counter_that_expires_in_a_comparison_ends_with_its_increments)
{
    struct comparing *c = *state;
    compare_with_dropped_counter(c, c->f.pair.now.wall_ms + 500, 1);
    c->f.pair.now.wall_ms += 1000;
    c->f.pair.now.mono_ms += 1000;
    assert_answer(&c->f.pair, "EXISTS n", "0");
}

COMPARING_TEST(story_expired_counter_stays_hidden_between_the_turns_of_a_comparison)
{
    struct comparing *c = *state;
    compare_with_dropped_counter(c, c->f.pair.now.wall_ms - 1, LINK_TURN_ENTRIES + 100);
    assert_true(buffer_size(&c->f.x.link.delta_in.expiries) > 0);
    assert_answer(&c->f.pair, "EXISTS n", "0");
}

/* --- peers --------------------------------------------------------------------------------- */

PAIR_TEST(3, story_eviction_takes_a_fragment_whose_element_a_peer_has_replaced)
{
    struct pair *p = *state;
    for (uint32_t i = 0; i < p->size; i++) {
        p->nodes[i].config.max_memory_bytes = 100000;
        p->nodes[i].config.eviction_policy = EVICTION_ALLKEYS_LRU;
    }
    start_linked(p);
    assert_answer(p, "HSET user seen 0", "1");
    pair_run(p, 2000);
    p->stalled[B][A] = true;
    replica_of(p, B)->config.max_memory_bytes = 1;
    pair_run(p, 200);
    replica_of(p, B)->config.max_memory_bytes = 100000;
    assert_string_equal(pair_command(p, C, "EXISTS user"), "0");
    assert_answer(p, "HSET user seen 1", "0");
    pair_run(p, PAIR_STEP_MS);
    assert_string_equal(pair_command(p, C, "HSET user seen 2"), "0");
    pair_run(p, PAIR_STEP_MS);
    assert_answer(p, "HGET user seen", "2");
    p->stalled[B][A] = false;
    pair_run(p, 1000);
    assert_all_answer(p, "EXISTS user", "0");
}

PAIR_TEST(2, story_increment_whose_key_expires_before_hexpire_does_not_return)
{
    struct pair *p = *state;
    start_linked(p);
    assert_answer(p, "HSET limits other 1", "1");
    assert_answer(p, "PEXPIRE limits 1000", "1");
    pair_run(p, 500);
    pair_cut(p, A, B);
    assert_answer(p, "HINCRBY limits calls 1", "1");
    pair_run(p, 100);
    assert_string_equal(pair_command(p, B, "PEXPIRE limits 100000"), "1");
    pair_run(p, 500);
    assert_answer(p, "HEXPIRE limits 1 FIELDS 1 calls", "1\n-2");
    pair_heal(p, A, B);
    pair_run(p, 3000);
    assert_all_answer(p, "HEXISTS limits calls", "0");
}

/* B knows only an earlier run of C, whose clock was ahead. Expired keys would wait for that run for ever. */
PAIR_TEST(3, story_run_that_is_heard_replaces_an_earlier_one_with_a_greater_stamp)
{
    struct pair *p = *state;
    start_linked(p);
    pair_cut(p, B, C);
    struct members *of_b = &p->nodes[B].node->mesh.members;
    members_meet_run(of_b, members_find(of_b, bytes_text("c")), 1000,
                     stamp_of_wall(p->now.wall_ms + 3600000));
    pair_run(p, 4000);
    for (uint32_t i = A; i <= B; i++)
        assert_int_equal(members_find(&p->nodes[i].node->mesh.members, bytes_text("c"))->run,
                         replica_of(p, C)->origin);
}

/* B has restarted empty. C's stream has passed the expiry, but A has yet to fetch what C got from B's lost run. */
PAIR_TEST(3, story_renewal_of_a_lost_run_is_awaited_from_a_third_node)
{
    struct pair *p = *state;
    start_linked(p);
    struct mesh *mesh = &p->nodes[A].node->mesh;
    struct record key = comparing_record("session", stamp_of_wall(p->now.wall_ms), FIRST_ORIGIN);
    key.expires_ms = p->now.wall_ms + 1000;
    pair_run(p, 500);
    pair_stop(p, B);
    pair_start(p, B);
    pair_run(p, 15000);
    assert_int_equal(store_merge(mesh->replica->store, &key, false), STORE_MERGED);
    assert_int_equal(renewals_unheard(mesh, p->now, &key), RENEWAL_NONE);
    struct member *third = members_find(&mesh->members, bytes_text("c"));
    vector_take_back(&third->agreed, third->origin, key.stamp);
    assert_int_equal(renewals_unheard(mesh, p->now, &key), RENEWAL_BY_MINORITY);
}

static uint64_t slow_clock(void *us)
{
    return *(uint64_t *)us += 1000;
}

PAIR_TEST(1, story_script_keeps_its_stamps_level_if_the_clock_goes_back_in_a_pause)
{
    struct pair *p = *state;
    uint64_t us = 0;
    start_linked(p);
    struct node *n = p->nodes[A].node;
    struct node_host host = n->clients.host;
    n->replica.config.script_timeout_ms = 1;
    n->clients.host = (struct node_host){.owner = &us, .monotonic_us = slow_clock};
    assert_answer(p, "SET before 1", "OK");
    pair_command(p, A, "EVAL \"for i=1,2e5 do end redis.call('SET','after',1)\" 0");
    assert_non_null(n->clients.script_session);
    p->nodes[A].clock_ahead_ms = -60000;
    pair_tick(p);
    while (n->clients.script_session != nullptr)
        pair_turn(p);
    n->clients.host = host;
    assert_int_equal(store_live_count(n->replica.store), 2);
    assert_in_range(stamp_wall_ms(n->replica.last_write), 0, p->now.wall_ms + 1000);
}

/* --- the leader port ----------------------------------------------------------------------- */

PAIR_TEST(1, story_lone_node_shows_no_write_before_its_sync)
{
    struct pair *p = *state;
    pair_add_disks(p);
    p->nodes[A].storage.expects_peers = false;
    pair_start_with_leader(p);
    struct visitor *writer = visitor_new(p, A), *reader = visitor_new(p, A);
    p->nodes[A].disk_hangs = true;
    assert_string_equal(visitor_ask(writer, "SET k v\n"), "");
    assert_string_equal(visitor_ask(reader, "GET k\n"), "");
    p->nodes[A].disk_hangs = false;
    assert_string_equal(visitor_wait(reader), "v\n");
}

/* The next leader waits for this time. Otherwise, a slower clock would show expired keys again. */
PAIR_TEST(3, story_leader_that_steps_down_notes_its_own_clock)
{
    struct pair *p = *state;
    pair_start_with_leader(p);
    uint64_t led_ms = p->now.wall_ms;
    pair_stop(p, B);
    pair_stop(p, C);
    pair_run(p, 3000);
    assert_in_range(p->nodes[A].node->mesh.election.led_ms, led_ms, p->now.wall_ms);
}

/* The sender of the delta has had the entry, has deleted its key, and has dropped the tombstone. */
PAIR_TEST(5, story_start_merges_no_record_of_an_entry_that_a_delta_has_refused)
{
    struct pair *p = *state;
    struct vector sender;
    pair_add_disks(p);
    pair_start_with_leader(p);
    struct visitor *v = visitor_new(p, A);
    struct replica *r = replica_of(p, B);
    memset(p->stalled, true, sizeof p->stalled);
    p->stalled[A][B] = false;
    assert_string_equal(visitor_ask(v, "SET deleted v\n"), "");
    pair_run(p, 200);
    assert_true(oplog_has_tail(&r->log));
    vector_init(&sender, &p->wire_allocator);
    assert_int_equal(vector_advance(&sender, r->log.now.end.term, r->log.now.end.stamp), 0);
    r->claim = (struct claim){&sender, 0, STORE_PARTITIONS};
    follower_apply(&p->nodes[B].node->mesh, p->now, r->log.now.end);
    r->claim.vector = nullptr;
    vector_close(&sender);
    assert_int_equal(store_live_count(r->store), 0);
    pair_command(p, B, "SET later v");
    pair_settle(p);
    pair_stop(p, B);
    pair_start(p, B);
    assert_int_equal(store_live_count(replica_of(p, B)->store), 1);
}

/* --- the disk ------------------------------------------------------------------------------ */

/* Peers can have increments of the lost run. The next run would count over them in the same share. */
TEST(story_power_cut_that_empties_a_segment_begins_a_new_share)
{
    struct stored t;
    stored_open(&t, STORAGE_SYNC_EVERYSEC);
    assert_int_equal(stored_start(&t), 0);
    uint64_t share = t.node->replica.share;
    assert_int_equal(stored_write(&t, 0), 0);
    storage_stop(t.storage, t.now);
    stored_settle(&t);
    stored_crash(&t, MEMORY_KILL);
    assert_int_equal(stored_start(&t), 0);
    assert_int_equal(t.node->replica.share, share);
    assert_int_equal(stored_write(&t, 0), 0);
    stored_turn(&t);
    stored_crash(&t, MEMORY_POWER_CUT_LOSES);
    assert_int_equal(stored_start(&t), 0);
    assert_int_not_equal(t.node->replica.share, share);
    stored_close(&t);
}

static void work_while_links_hang(struct stored *t)
{
    const uint64_t late_ms = MEMORY_DISK_NEVER - 1;
    for (unsigned turn = 0; turn < 100; turn++) {
        stored_turn(t);
        for (uint32_t i = 0; i < MEMORY_DISK_REQUESTS_MAX; i++) {
            struct memory_request *r = &t->disk.requests[i];
            if (r->request != nullptr && r->request->operation == DISK_LINK)
                r->due_ms = late_ms;
        }
        if (memory_disk_next(&t->disk) < late_ms)
            stored_finish(t);
    }
    assert_int_equal(memory_disk_next(&t->disk), late_ms);
}

TEST(story_power_cut_after_a_snapshot_leaves_no_hole_in_the_history)
{
    struct stored t;
    stored_open(&t, STORAGE_SYNC_EVERYSEC);
    t.config.history_ms = 600000;
    t.disk.wall_ms = t.now.wall_ms;
    assert_int_equal(stored_start(&t), 0);
    assert_int_equal(stored_write(&t, 0), 0);
    stored_settle(&t);
    assert_int_equal(storage_snapshot(t.storage), 0);
    work_while_links_hang(&t);
    stored_crash(&t, MEMORY_POWER_CUT_LOSES);
    const struct memory_file *first = stored_file(&t, "journal", 1);
    assert_int_equal(first->links, 0);
    assert_int_equal(stored_start(&t), 0);
    stored_settle(&t);
    first = stored_file(&t, "journal", 1);
    assert_true(first != nullptr && first->links == 1);
    stored_close(&t);
}
