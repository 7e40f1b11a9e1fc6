/* The log of the leader port: what counts, and who sees it when. The simulator checks it under faults. */
#include "unit.h"
#include "visitor.h"

#include "kv/data/replica_log.h"
#include "kv/peer/roles.h"

#include <stdio.h>

static void cut_off(struct pair *p, uint32_t node)
{
    pair_cut(p, node, (node + 1) % 3);
    pair_cut(p, node, (node + 2) % 3);
}

static void heal(struct pair *p, uint32_t node)
{
    pair_heal(p, node, (node + 1) % 3);
    pair_heal(p, node, (node + 2) % 3);
}

/* Starts the nodes, and connects a client to the leader. */
static struct pair *begin(void **state, struct visitor *v)
{
    pair_start_with_leader(*state);
    assert_true(visitor_open(v, *state, 0));
    return *state;
}

/* Asks on a connection of its own, which ends. */
static void assert_reply(struct pair *p, uint32_t node, const char *line, const char *reply)
{
    struct visitor v;
    assert_true(visitor_open(&v, p, node));
    const char *got = visitor_ask(&v, line);
    if (strstr(got, reply) == nullptr)
        fail_msg("%s got '%s'", line, got);
    session_close(&v.session);
}

PAIR_TEST(3, log_never_counts_the_request_of_a_leader_that_was_cut_off)
{
    struct visitor v;
    struct pair *p = begin(state, &v);
    assert_string_equal(visitor_ask(&v, "MSET a 100 b 100\n"), "OK\n");
    cut_off(p, 0);
    assert_string_equal(visitor_ask(&v, "MULTI\nDECRBY a 10\nINCRBY b 10\nEXEC\n"), "");
    pair_run(p, 3000);
    assert_reply(p, 1, "SET a 100\n", "OK");
    heal(p, 0);
    pair_run(p, 6000);
    assert_true(pair_is_equal(p) && session_finished(&v.session));
    assert_string_equal(pair_command(p, 0, "GET b"), "100");
    assert_false(oplog_has_tail(&visitor_node(&v)->replica.log));
    session_close(&v.session);
}

PAIR_TEST(3, shutdown_through_a_follower_stops_no_node)
{
    struct visitor v;
    struct pair *p = begin(state, &v);
    assert_reply(p, 1, "SHUTDOWN\n", "would stop the leader");
    assert_reply(p, 1, "SHUTDOWN NOSAVE\n", "would stop the leader");
    for (uint32_t i = 0; i < 3; i++)
        assert_false(p->nodes[i].node->clients.shutdown_wanted);
    session_close(&v.session);
}

PAIR_TEST(3, log_hides_the_tail_from_the_local_port_which_does_not_wait)
{
    struct visitor v;
    struct pair *p = begin(state, &v);
    cut_off(p, 0);
    assert_string_equal(visitor_ask(&v, "INCR n\n"), "");
    assert_string_equal(pair_command(p, 0, "GET n"), "NOT_FOUND");
    assert_string_equal(pair_command(p, 0, "SET other 1"), "OK");
    assert_string_equal(visitor_ask(&v, "INCR n\n"), "");
    heal(p, 0);
    assert_string_equal(visitor_wait(&v), "2\n");
    for (uint32_t i = 0; i < 3; i++)
        assert_string_equal(pair_command(p, i, "GET n"), "2");
    session_close(&v.session);
}

/* Otherwise the next sync would count for that entry, and the node would acknowledge it without one if it came again. */
PAIR_TEST(3, log_takes_no_voters_for_its_newest_that_the_tail_has_lost)
{
    struct pair *p = *state;
    pair_start_with_leader(p);
    struct replica *r = &p->nodes[0].node->replica;
    assert_int_equal(replica_write_voters(r, p->now, &r->log.committed.roster), 0);
    struct oplog_position lost = r->log.now.voters;
    assert_true(oplog_is_before(r->log.committed.at, lost));
    oplog_clear(&r->log);
    assert_true(oplog_is_before(r->log.now.voters, lost));
}

/* The leader stands still until the others have elected another one. It then reads the answer of one voter long before
 * that of the other. */
PAIR_TEST(3, log_keeps_its_new_leader_when_the_old_one_wakes_with_an_old_vote)
{
    struct pair *p = *state;
    pair_start_with_leader(p);
    const struct election *next = &p->nodes[1].node->mesh.election;
    p->nodes[0].node->replica.config.leader_timeout_ms = 60000; /* it notices no silence */
    p->stalled[0][1] = p->stalled[1][0] = p->stalled[0][2] = p->stalled[2][0] = true;
    while (!election_is_leader(next))
        pair_run(p, PAIR_STEP_MS);
    uint64_t term = next->term;
    p->stalled[0][2] = p->stalled[2][0] = false;
    pair_run(p, 500);
    p->stalled[0][1] = p->stalled[1][0] = false;
    pair_run(p, 3000);
    assert_true(election_is_leader(next) && next->term == term);
}

#define SESSIONS 40u

/* line: has one %u. */
static void ask_each(struct visitor *v, const char *line)
{
    char text[1200];
    for (unsigned i = 0; i < SESSIONS; i++) {
        snprintf(text, sizeof text, line, i, i);
        assert_string_equal(visitor_ask(v, text), "1\n");
    }
}

/* The leader renews sessions that expire on a follower, whose own clients need their room. Returns how many of their
 * writes the follower has accepted. restarts: it comes back empty, meets only the other follower, and so promises nothing. */
static unsigned renew_beside_full_follower(struct pair *p, enum eviction_policy policy,
                                           bool restarts)
{
    struct visitor v;
    char text[1200];
    unsigned accepted = 0;
    for (uint32_t i = 0; i < 3; i++) {
        p->nodes[i].config.tombstone_memory_bytes = 1;
        p->nodes[i].config.eviction_policy = policy;
    }
    begin((void **)&p, &v);
    ask_each(&v, "HSET s%u cart %01000u\n");
    ask_each(&v, "EXPIRE s%u 3\n");
    if (restarts) {
        pair_stop(p, 2);
        pair_cut(p, 0, 2);
        pair_start(p, 2);
    }
    pair_run(p, 1000);
    cut_off(p, 2);
    struct replica *follower = &p->nodes[2].node->replica;
    assert_true(restarts == (follower->log.now.promised == 0));
    follower->config.max_memory_bytes = store_data_bytes(follower->store);
    ask_each(&v, "EXPIRE s%u 1000\n");
    ask_each(&v, "HSET s%u seen %u\n");
    pair_run(p, 20000);
    for (unsigned i = 0; i < SESSIONS / 2; i++) {
        snprintf(text, sizeof text, "SET t%u %01000u", i, i);
        accepted += strcmp(pair_command(p, 2, text), "OK") == 0;
        pair_run(p, 200);
    }
    follower->config.max_memory_bytes *= 3;
    heal(p, 2);
    pair_run(p, 20000);
    assert_true(pair_is_equal(p));
    session_close(&v.session);
    return accepted;
}

static unsigned sessions_with(struct pair *p, const char *fields)
{
    char text[32];
    unsigned count = 0;
    for (unsigned i = 0; i < SESSIONS; i++) {
        snprintf(text, sizeof text, "HLEN s%u", i);
        count += strcmp(pair_command(p, 0, text), fields) == 0;
    }
    return count;
}

PAIR_TEST(3, log_renews_keys_for_which_a_full_follower_refuses_writes)
{
    assert_in_range(renew_beside_full_follower(*state, EVICTION_NONE, false), 1, SESSIONS / 4);
    assert_int_equal(sessions_with(*state, "2"), SESSIONS);
    assert_string_equal(pair_command(*state, 2, "SET again 1"), "OK");
}

PAIR_TEST(3, log_renews_keys_for_which_a_full_node_without_a_promise_refuses_writes)
{
    assert_in_range(renew_beside_full_follower(*state, EVICTION_NONE, true), 1, SESSIONS / 4);
    assert_int_equal(sessions_with(*state, "2"), SESSIONS);
}

PAIR_TEST(3, log_renews_keys_that_a_full_follower_evicts_whole)
{
    assert_int_equal(renew_beside_full_follower(*state, EVICTION_ALLKEYS_LRU, false), SESSIONS / 2);
    assert_in_range(sessions_with(*state, "0"), 1, SESSIONS - 1);
    assert_int_equal(sessions_with(*state, "1"), 0);
}

PAIR_TEST(3, log_tells_subscribers_and_waiting_clients_only_after_the_commit)
{
    struct visitor v;
    struct pair *p = begin(state, &v);
    pair_command(p, 0, "SUBSCRIBE news");
    pair_command(p, 1, "BLPOP jobs 0");
    cut_off(p, 0);
    visitor_ask(&v, "MULTI\nRPUSH jobs first\nPUBLISH news pushed\nEXEC\n");
    assert_string_equal(pair_replies(p, 0), "");
    heal(p, 0);
    visitor_wait(&v);
    assert_non_null(strstr(pair_replies(p, 0), "pushed"));
    assert_non_null(strstr(pair_replies(p, 1), "first"));
    session_close(&v.session);
}

PAIR_TEST(3, log_aborts_no_transaction_when_it_merges_the_tail_again)
{
    struct visitor v;
    struct pair *p = begin(state, &v);
    cut_off(p, 0);
    visitor_ask(&v, "SET k 1\nWATCH k\n");
    pair_command(p, 0, "WATCH k");
    heal(p, 0);
    visitor_wait(&v);
    assert_non_null(strstr(visitor_ask(&v, "MULTI\nECHO ran\nEXEC\n"), "ran"));
    pair_command(p, 0, "MULTI");
    pair_command(p, 0, "ECHO ran");
    assert_null(strstr(pair_command(p, 0, "EXEC"), "ran"));
    session_close(&v.session);
}

PAIR_TEST(3, log_aborts_no_transaction_when_it_sweeps_a_value_that_the_tail_has_replaced)
{
    struct visitor v;
    struct pair *p = begin(state, &v);
    pair_run(p, CLOCK_DOUBT_MS);
    assert_string_equal(visitor_ask(&v, "PSETEX lock 1 old\n"), "OK\n");
    p->now.wall_ms += 2;
    cut_off(p, 0);
    visitor_ask(&v, "SETNX lock new\nWATCH lock\n");
    pair_run(p, 300);
    assert_int_equal(visitor_node(&v)->replica.counters.expired, 1);
    heal(p, 0);
    visitor_wait(&v);
    assert_non_null(strstr(visitor_ask(&v, "MULTI\nGET lock\nEXEC\n"), "new"));
    session_close(&v.session);
}

PAIR_TEST(3, log_lets_a_key_begin_anew_that_was_emptied_in_the_tail)
{
    struct visitor v;
    begin(state, &v);
    assert_string_equal(visitor_ask(&v, "SADD s a\nEXPIRE s 100\nSREM s a\nSADD s b\nTTL s\n"),
                        "1\n1\n1\n1\n-1\n");
    session_close(&v.session);
}

PAIR_TEST(3, log_goes_to_a_candidate_that_lacks_it_without_a_delta)
{
    struct visitor v;
    struct pair *p = begin(state, &v);
    p->nodes[2].config.leader_port = 0; /* or it would be the fitter candidate */
    pair_stop(p, 2);
    pair_start(p, 2);
    pair_run(p, 3000);
    pair_reset(p, 0, 1);
    assert_string_equal(visitor_ask(&v, "SET k answered\n"), "OK\n");
    session_close(&v.session);
    assert_string_equal(pair_command(p, 1, "GET k"), "NOT_FOUND");
    uint64_t deltas = p->nodes[1].node->replica.counters.deltas_received;
    pair_stop(p, 0);
    pair_run(p, 300);
    assert_true(election_is_leader(&p->nodes[1].node->mesh.election));
    assert_reply(p, 1, "GET k\n", "answered");
    assert_int_equal(p->nodes[1].node->replica.counters.deltas_received, deltas);
}

PAIR_TEST(3, log_elects_no_leader_while_an_absent_node_may_have_the_only_copy)
{
    struct visitor v;
    struct pair *p = begin(state, &v);
    pair_cut(p, 0, 1);
    assert_string_equal(visitor_ask(&v, "SET k answered\n"), "OK\n");
    session_close(&v.session);
    pair_stop(p, 2);
    pair_cut(p, 0, 2);
    pair_start(p, 2);
    pair_run(p, 15000);
    assert_reply(p, 1, "GET k\n", "a node has started without its data");
    heal(p, 0);
    pair_run(p, 6000);
    assert_reply(p, 1, "GET k\n", "answered");
    assert_int_equal(pair_info(p, 2, "is_voter"), 1);
}

PAIR_TEST(3, log_lets_a_node_that_was_empty_vote_as_soon_as_it_is_ready)
{
    struct pair *p = *state;
    for (uint32_t i = 0; i < 3; i++)
        p->nodes[i].config.join_timeout_ms = 10000;
    pair_start_with_leader(p);
    pair_stop(p, 2);
    pair_start(p, 2);
    for (int turns = 0; p->nodes[2].node->replica.joining; turns++) {
        assert_true(turns < 1000);
        if (!pair_turn(p))
            pair_tick(p);
    }
    assert_int_equal(pair_info(p, 2, "is_voter"), 1);
}

PAIR_TEST(3, log_takes_in_a_follower_that_has_missed_more_than_the_leader_keeps)
{
    struct visitor v;
    struct pair *p = begin(state, &v);
    char line[64];
    pair_cut(p, 0, 2);
    pair_cut(p, 1, 2);
    pair_reset(p, 0, 2);
    for (unsigned i = 0; i < 6; i++) {
        snprintf(line, sizeof line, "SET k%u ", i);
        session_read(&v.session, pair_now(p, 0), bytes_text(line));
        for (unsigned k = 0; k < 20000; k++)
            session_read(&v.session, pair_now(p, 0), bytes_text("0123456789"));
        assert_string_equal(visitor_ask(&v, "\n"), "OK\n");
    }
    heal(p, 2);
    for (unsigned i = 0; i < 40; i++) {
        visitor_ask(&v, "INCR n\n");
        pair_run(p, PAIR_STEP_MS);
    }
    pair_cut(p, 0, 1);
    assert_string_equal(visitor_ask(&v, "INCR n\n"), "41\n");
    assert_string_equal(pair_command(p, 2, "STRLEN k0"), "200000");
    session_close(&v.session);
}

PAIR_TEST(3, log_counts_for_the_lag_of_a_peer)
{
    struct visitor v;
    struct pair *p = begin(state, &v);
    const struct mesh *mesh = &visitor_node(&v)->mesh;
    const struct member *late = members_find(&mesh->members, bytes_text("c"));
    bool all;
    pair_cut(p, 0, 2);
    visitor_ask(&v, "MSET a 1 b 2\n");
    pair_run(p, 1000);
    assert_in_range(mesh_lag_ms(mesh, late, pair_now(p, 0)), 1000, 1001);
    assert_true(mesh_lag_records(mesh, late, &all) == 2 && all);
    pair_heal(p, 0, 2);
    pair_settle(p);
    assert_int_equal(mesh_lag_ms(mesh, late, pair_now(p, 0)), 0);
    session_close(&v.session);
}

PAIR_TEST(3, log_asks_only_one_follower_for_a_read)
{
    struct visitor v;
    struct pair *p = begin(state, &v);
    uint64_t before[3], asked = 0;
    for (uint32_t i = 1; i < 3; i++)
        before[i] = p->nodes[i].node->replica.counters.peer_bytes_received;
    assert_string_equal(visitor_ask(&v, "GET k\n"), "NOT_FOUND\n");
    for (uint32_t i = 1; i < 3; i++)
        asked += p->nodes[i].node->replica.counters.peer_bytes_received != before[i];
    assert_int_equal(asked, 1);
    session_close(&v.session);
}

/* An evicted collection takes its memory until the commit. That must not cost further keys. */
PAIR_TEST(3, log_evicts_only_as_much_as_a_request_needs)
{
    struct visitor v;
    struct pair *p = *state;
    char line[1100];
    for (uint32_t i = 0; i < 3; i++) {
        p->nodes[i].config.max_memory_bytes = 1u << 20;
        p->nodes[i].config.eviction_policy = eviction_policy_named("allkeys-lru");
    }
    begin(state, &v);
    for (unsigned i = 0; i < 1500; i++) {
        snprintf(line, sizeof line, "HSET h%u f %0*u\n", i, 700 + (int)(i * 37 % 300), i);
        uint64_t evicted = visitor_node(&v)->replica.counters.evicted;
        assert_string_equal(visitor_ask(&v, line), "1\n");
        assert_in_range(visitor_node(&v)->replica.counters.evicted - evicted, 0, 3);
    }
    pair_run(p, PAIR_STEP_MS); /* for the last batch to the spare voter */
    assert_int_equal(visitor_node(&v)->replica.last_write, 0);
    assert_true(visitor_node(&v)->replica.counters.evicted > 0 && pair_is_equal(p));
    session_close(&v.session);
}

/* The other two nodes are a majority, and forget the leader. But they elect no new one, because one of them is empty. */
PAIR_TEST(3, log_renews_keys_and_fields_with_the_tail_of_a_leader_that_was_forgotten)
{
    struct visitor v;
    struct pair *p = *state;
    for (uint32_t i = 0; i < 3; i++)
        p->nodes[i].config.forget_after_ms = 10000;
    begin(state, &v);
    assert_string_equal(visitor_ask(&v, "HSETEX cart EX 3 FIELDS 1 item 1\n"), "1\n");
    assert_string_equal(visitor_ask(&v, "HSET session user 1\n"), "1\n");
    assert_string_equal(visitor_ask(&v, "EXPIRE session 3\n"), "1\n");
    pair_run(p, 500);
    cut_off(p, 0);
    visitor_ask(&v, "MULTI\nHPERSIST cart FIELDS 1 item\nPERSIST session\nSET renewed 1\nEXEC\n");
    pair_stop(p, 2);
    pair_start(p, 2);
    pair_run(p, 40000);
    heal(p, 0);
    pair_run(p, 20000);
    assert_true(pair_is_equal(p));
    assert_reply(p, 1, "GET renewed\n", "1");
    assert_reply(p, 1, "HLEN cart\n", "1");
    assert_reply(p, 1, "HLEN session\n", "1");
    session_close(&v.session);
}

static void set_disks_full(struct pair *p, bool is_full)
{
    for (uint32_t i = 0; i < 3; i++)
        p->nodes[i].node->replica.outbox.blocked = is_full;
}

/* The stream of the leader goes on meanwhile, so its peers seem to have heard all its writes. */
PAIR_TEST(3, log_renews_keys_with_a_tail_that_has_waited_for_the_disks)
{
    struct visitor v;
    struct pair *p = *state;
    for (uint32_t i = 0; i < 3; i++)
        p->nodes[i].config.tombstone_memory_bytes = 1;
    begin(state, &v);
    assert_string_equal(visitor_ask(&v, "HSET session user 1\n"), "1\n");
    assert_string_equal(visitor_ask(&v, "EXPIRE session 3\n"), "1\n");
    pair_run(p, 500);
    cut_off(p, 0);
    visitor_ask(&v, "MULTI\nPERSIST session\nSET renewed 1\nEXEC\n");
    set_disks_full(p, true);
    pair_reset(p, 0, 1);
    pair_reset(p, 0, 2);
    pair_run(p, 2000);
    heal(p, 0);
    pair_run(p, 40000);
    set_disks_full(p, false);
    pair_run(p, 20000);
    assert_true(pair_is_equal(p));
    assert_reply(p, 1, "GET renewed\n", "1");
    assert_reply(p, 1, "HLEN session\n", "1");
    session_close(&v.session);
}

PAIR_TEST(3, log_frees_expired_keys_once_a_new_leader_has_replaced_the_forgotten_one)
{
    struct visitor v;
    struct pair *p = *state;
    for (uint32_t i = 0; i < 3; i++)
        p->nodes[i].config.forget_after_ms = 10000;
    begin(state, &v);
    assert_string_equal(visitor_ask(&v, "HSETEX cart EX 3 FIELDS 1 item 1\n"), "1\n");
    pair_run(p, 500);
    cut_off(p, 0);
    pair_run(p, 40000);
    for (uint32_t i = 1; i < 3; i++)
        assert_int_equal(store_part_count(p->nodes[i].node->replica.store), 0);
    session_close(&v.session);
}
