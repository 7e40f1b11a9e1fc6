/* A started node answers no client before it has what its peers had; and whom it waits for, and for how
 * long. */
#include "pair.h"
#include "peer.h"
#include "unit.h"

#define TIMEOUT_MS 5000u

/* What a client may wait for when nothing is wrong. */
#define SOON_MS 300u

static int set_up(void **state)
{
    int error = pair_set_up_3(state);
    struct pair *p = *state;
    for (uint32_t i = 0; i < 3; i++)
        p->nodes[i].config.join_timeout_ms = TIMEOUT_MS;
    return error;
}

#define JOIN_TEST(name) TEST_WITH(name, set_up, pair_tear_down)

static bool is_ready(const struct pair *p, uint32_t node)
{
    return !p->nodes[node].node->replica.joining;
}

/* How long it takes from now until the node is ready, in steps of PAIR_STEP_MS. */
static uint64_t ready_after_ms(struct pair *p, uint32_t node)
{
    for (uint64_t ms = 0; ms <= 60000; ms += PAIR_STEP_MS) {
        if (is_ready(p, node))
            return ms;
        pair_run(p, PAIR_STEP_MS);
    }
    fail_msg("%s is not ready within a minute", p->nodes[node].name);
    return 0;
}

static void assert_waits_for(struct pair *p, uint32_t node, const char *what)
{
    char expected[300];
    snprintf(expected, sizeof expected, "ERROR LOADING this node is joining: %s", what);
    assert_string_equal(pair_command(p, node, "GET k"), expected);
}

static uint32_t told(struct pair *p, uint32_t node, const char *words)
{
    return unit_notices(&p->nodes[node].node->replica.notices, words);
}

/* Two nodes, linked, with k on both. */
static void start_two(struct pair *p)
{
    p->nodes[0].peers = 1u << 1;
    p->nodes[1].peers = 1u << 0;
    pair_start(p, 0);
    pair_start(p, 1);
    assert_true(ready_after_ms(p, 0) <= SOON_MS && ready_after_ms(p, 1) <= SOON_MS);
    assert_string_equal(pair_command(p, 0, "SET k old"), "OK");
    pair_run(p, 100);
}

/* Starts b, which has a key. Only a dials. */
static void start_b(struct pair *p)
{
    p->nodes[0].peers = 1u << 1;
    p->nodes[1].peers = 0;
    pair_start(p, 1);
    pair_tick(p);
    assert_string_equal(pair_command(p, 1, "SET k v"), "OK");
}

/* Starts a node that has a record on its disk; the others start empty, and are new. */
static void start_with_data(struct pair *p, uint32_t node)
{
    struct record rec = {.key = bytes_text("disk"), .value = bytes_text("v"), .stamp = 7};
    struct vector had, nothing;
    pair_start(p, node);
    struct replica *r = &p->nodes[node].node->replica;
    rec.origin = 1000 + node;
    vector_init(&had, &p->allocator.allocator);
    vector_init(&nothing, &p->allocator.allocator);
    assert_int_equal(vector_advance(&had, rec.origin, rec.stamp), 0);
    assert_int_equal(replica_restore_record(r, &rec), 0);
    assert_int_equal(replica_restore(r, &had, &nothing), 0);
    vector_close(&had);
}

/* --- ready --------------------------------------------------------------------------------- */

JOIN_TEST(a_node_without_peers_is_ready_at_once)
{
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    pair_start(p, 0);
    assert_false(is_ready(p, 0));
    pair_tick(p);
    assert_true(is_ready(p, 0));
    assert_int_equal(told(p, 0, "serves alone"), 0);
}

JOIN_TEST(a_cluster_that_starts_at_once_is_ready_soon)
{
    struct pair *p = *state;
    pair_start_all(p);
    for (uint32_t i = 0; i < 3; i++)
        assert_true(ready_after_ms(p, i) <= SOON_MS);
}

JOIN_TEST(a_node_that_comes_back_has_what_it_missed_before_it_answers)
{
    struct pair *p = *state;
    start_two(p);
    pair_stop(p, 1);
    assert_string_equal(pair_command(p, 0, "SET k new"), "OK");
    pair_start(p, 1);
    uint32_t refused = 0;
    while (strstr(pair_command(p, 1, "GET k"), "ERROR LOADING") != nullptr) {
        refused++;
        if (!pair_turn(p))
            pair_tick(p);
    }
    assert_true(refused > 0);
    assert_string_equal(pair_command(p, 1, "GET k"), "new");
}

#define PAST_ORIGIN 1000u

/* Starts a node that has read this many keys from a snapshot, and then the older record of a flush. */
static void start_flushed(struct pair *p, uint32_t node, uint32_t keys, uint64_t has_dropped)
{
    char key[16];
    struct vector vector, dropped;
    struct record flush = {.stamp = 5, .origin = PAST_ORIGIN, .tombstone = true, .flush = true};
    struct record rec = {.value = bytes_text("v"), .origin = PAST_ORIGIN};
    pair_start(p, node);
    struct replica *r = &p->nodes[node].node->replica;
    for (uint32_t i = 0; i < keys; i++) {
        snprintf(key, sizeof key, "k%u", i);
        rec.key = bytes_text(key);
        rec.stamp = 10 + i;
        assert_int_equal(replica_restore_record(r, &rec), 0);
    }
    assert_int_equal(replica_restore_record(r, &flush), 0);
    vector_init(&vector, &p->allocator.allocator);
    vector_init(&dropped, &p->allocator.allocator);
    assert_int_equal(vector_advance(&vector, PAST_ORIGIN, 10 + keys + has_dropped), 0);
    assert_int_equal(vector_advance(&dropped, PAST_ORIGIN, has_dropped), 0);
    assert_int_equal(replica_restore(r, &vector, &dropped), 0);
    vector_close(&vector);
    vector_close(&dropped);
}

/* If the node called itself empty while the keys do not count yet, it would get no lists. */
JOIN_TEST(a_node_that_has_read_a_flush_answers_nothing_that_was_deleted_meanwhile)
{
    struct pair *p = *state;
    p->nodes[0].peers = 1u << 1;
    p->nodes[1].peers = 1u << 0;
    start_flushed(p, 0, 1, 10000); /* it has dropped the tombstones of the other keys */
    start_flushed(p, 1, 5000, 0);
    while (!is_ready(p, 1)) { /* a scrub would delete them later */
        if (!pair_turn(p))
            pair_tick(p);
    }
    assert_string_equal(pair_command(p, 1, "GET k0"), "v");
    assert_string_equal(pair_command(p, 1, "GET k1"), "NOT_FOUND");
}

JOIN_TEST(what_is_written_after_the_link_was_made_does_not_prolong_the_joining)
{
    struct pair *p = *state;
    start_two(p);
    pair_stop(p, 1);
    pair_start(p, 1);
    while (pair_link(p, 1, 0, LINK_RECEIVER) == nullptr ||
           pair_link(p, 1, 0, LINK_RECEIVER)->state != LINK_LIVE)
        assert_true(pair_turn(p) || (pair_tick(p), true));
    for (uint32_t i = 0; !is_ready(p, 1); i++) {
        assert_string_equal(pair_command(p, 0, "SET other value"), "OK");
        pair_turn(p);
        assert_true(i < 1000);
    }
}

/* What comes from two peers at once, and takes several turns to go through, is read at different times. */
JOIN_TEST(nobody_is_given_up_while_a_delta_takes_several_turns)
{
    unit_skip_in_valgrind();
    struct pair *p = *state;
    char command[64];
    pair_start_all(p);
    pair_run(p, 500);
    pair_stop(p, 2);
    for (uint32_t i = 0; i < 20000; i++) {
        snprintf(command, sizeof command, "SET k%u new", i);
        pair_command(p, i % 2, command);
    }
    pair_run(p, 500);
    p->unreachable[1][2] = p->unreachable[2][1] = true;
    pair_start(p, 2);
    for (uint32_t turns = 0; !is_ready(p, 2); turns++) {
        const struct link *source = p->nodes[2].node->mesh.delta_source;
        if (source != nullptr && source->delta_in.begun)
            p->unreachable[1][2] = p->unreachable[2][1] = false;
        pair_turn(p);
        pair_tick(p);
        assert_true(turns < 10000);
    }
    assert_int_equal(told(p, 2, "not waiting"), 0);
    assert_int_equal(store_live_count(p->nodes[2].node->replica.store), 20000);
}

JOIN_TEST(once_ready_a_node_stays_so)
{
    struct pair *p = *state;
    start_two(p);
    pair_cut(p, 0, 1);
    pair_command(p, 0, "SET k new");
    pair_run(p, 8000);
    pair_heal(p, 0, 1);
    for (uint32_t i = 0; i < 100; i++) {
        pair_run(p, 100);
        assert_true(is_ready(p, 0) && is_ready(p, 1));
    }
    assert_string_equal(pair_command(p, 1, "GET k"), "new");
}

/* --- who has it but is slow, or hangs -------------------------------------------------------- */

/* b and c run, and a, which is down, lacks a write. */
static void start_all_but_a(struct pair *p)
{
    pair_start_all(p);
    pair_run(p, 2000);
    pair_stop(p, 0);
    pair_command(p, 1, "SET k new");
    pair_run(p, 1000);
}

JOIN_TEST(the_next_peer_is_asked_if_the_first_one_hangs)
{
    struct pair *p = *state;
    start_all_but_a(p);
    pair_start(p, 0);
    const struct mesh *mesh = &p->nodes[0].node->mesh;
    for (uint32_t i = 0; mesh->delta_source == nullptr; i++) {
        assert_true(i < 100);
        pair_turn(p);
    }
    p->stalled[mesh->delta_source->member->name[0] - 'a'][0] = true;
    assert_true(ready_after_ms(p, 0) <= LINK_DELTA_MS + SOON_MS);
    assert_string_equal(pair_command(p, 0, "GET k"), "new");
}

JOIN_TEST(a_peer_that_hangs_is_waited_for_as_long_as_the_timeout_says)
{
    struct pair *p = *state;
    p->nodes[1].config.join_timeout_ms = 60000;
    start_two(p);
    pair_stop(p, 1);
    pair_command(p, 0, "SET k new");
    p->stalled[0][1] = p->stalled[1][0] = true;
    pair_start(p, 1);
    pair_run(p, 3 * LINK_SILENCE_MS);
    assert_false(is_ready(p, 1));
    p->stalled[0][1] = p->stalled[1][0] = false;
    assert_true(ready_after_ms(p, 1) <= 2 * LINK_SILENCE_MS);
    assert_string_equal(pair_command(p, 1, "GET k"), "new");
}

/* Each sends heartbeats, but nothing of its delta: as if large packets were lost. */
JOIN_TEST(peers_that_hang_by_turns_do_not_prevent_a_start)
{
    struct pair *p = *state;
    start_all_but_a(p);
    p->nodes[0].config.join_timeout_ms = 3 * LINK_SILENCE_MS;
    start_with_data(p, 0);
    const struct mesh *mesh = &p->nodes[0].node->mesh;
    for (uint64_t ms = 0; !is_ready(p, 0); ms += PAIR_STEP_MS) {
        assert_true(ms < 10 * 3 * LINK_SILENCE_MS);
        pair_tick(p);
        for (uint32_t turns = 0; turns < 20; turns++) {
            pair_turn(p);
            for (uint32_t i = 1; i < 3; i++)
                p->stalled[i][0] = mesh->delta_source != nullptr &&
                                   mesh->delta_source->member->name[0] == "abc"[i];
        }
    }
}

/* It arrives as part of a peer's stream, 80 KB a second. */
JOIN_TEST(a_large_value_on_a_slow_link_is_waited_for)
{
    struct pair *p = *state;
    struct vector had, nothing;
    char line[700000] = "SET k ";
    vector_init(&had, &p->allocator.allocator);
    vector_init(&nothing, &p->allocator.allocator);
    p->nodes[0].config.backlog_bytes = 4u << 20;
    start_two(p);
    assert_int_equal(vector_copy(&had, &p->nodes[1].node->replica.vector), 0);
    pair_stop(p, 1);
    memset(line + 6, 'x', sizeof line - 7);
    assert_string_equal(pair_command(p, 0, line), "OK");
    p->chunk_bytes = 4000;
    pair_start(p, 1);
    assert_int_equal(replica_restore(&p->nodes[1].node->replica, &had, &nothing), 0);
    vector_close(&had);
    for (uint32_t i = 0; !is_ready(p, 1); i++) {
        assert_true(i < 400);
        pair_tick(p);
        pair_turn(p);
    }
    assert_int_equal(store_live_count(p->nodes[1].node->replica.store), 1);
}

/* b cannot reach c, and has forgotten it. */
JOIN_TEST(a_member_that_only_others_have_forgotten_is_waited_for)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 2000);
    pair_cut(p, 1, 2);
    pair_run(p, 10000);
    assert_string_equal(pair_command(p, 1, "FORGET c"), "OK");
    pair_stop(p, 0);
    pair_command(p, 2, "SET k new");
    pair_start(p, 0);
    /* As its disk remembers. */
    assert_true(
        members_parse(&p->nodes[0].node->mesh.members, bytes_text("c 10.0.0.3 8080\n"), "a"));
    p->stalled[2][0] = true;
    pair_run(p, 1000);
    p->stalled[2][0] = false;
    assert_true(ready_after_ms(p, 0) <= SOON_MS);
    assert_string_equal(pair_command(p, 0, "GET k"), "new");
}

/* --- who is not there ---------------------------------------------------------------------- */

JOIN_TEST(a_node_that_reaches_nobody_serves_alone_after_a_second_and_says_so_once)
{
    struct pair *p = *state;
    pair_start(p, 0);
    pair_run(p, JOIN_RETRY_MS - 2 * PAIR_STEP_MS);
    assert_waits_for(p, 0, "looking for 10.0.0.2:8080 (connection refused)");
    assert_true(ready_after_ms(p, 0) <= 4 * PAIR_STEP_MS);
    pair_run(p, 10000);
    assert_int_equal(told(p, 0, "this node serves alone"), 1);
}

JOIN_TEST(a_peer_that_starts_within_a_second_is_waited_for)
{
    struct pair *p = *state;
    start_b(p);
    p->unreachable[0][1] = true;
    pair_start(p, 0);
    pair_run(p, JOIN_RETRY_MS - 300);
    assert_false(is_ready(p, 0));
    p->unreachable[0][1] = false;
    assert_true(ready_after_ms(p, 0) <= SOON_MS);
    assert_string_equal(pair_command(p, 0, "GET k"), "v");
}

JOIN_TEST(look_ups_that_do_not_answer_are_waited_for_until_the_timeout)
{
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    start_with_data(p, 0);
    p->nodes[0].node->mesh.look_ups = 2;
    pair_run(p, TIMEOUT_MS / 2);
    assert_waits_for(p, 0, "looking for peers");
    uint64_t ms = ready_after_ms(p, 0);
    assert_true(ms >= TIMEOUT_MS / 2 - 200 && ms <= TIMEOUT_MS / 2 + 200);
    assert_int_equal(told(p, 0, "this node serves alone"), 1);
}

JOIN_TEST(look_ups_that_list_nobody_are_waited_for_a_second)
{
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    pair_start(p, 0);
    p->nodes[0].node->mesh.looks_up = true;
    uint64_t ms = ready_after_ms(p, 0);
    assert_true(ms >= JOIN_RETRY_MS - 200 && ms <= JOIN_RETRY_MS + 200);
}

JOIN_TEST(a_node_of_another_cluster_is_not_waited_for)
{
    struct pair *p = *state;
    p->nodes[1].config.cluster = "another";
    p->nodes[0].peers = 1u << 1;
    pair_start(p, 1);
    pair_start(p, 0);
    assert_true(ready_after_ms(p, 0) <= SOON_MS);
}

/* --- a node without data -------------------------------------------------------------------- */

/* Otherwise a counter at 1000 would become 1 on all nodes. */
JOIN_TEST(a_new_node_waits_while_a_peer_may_run)
{
    struct pair *p = *state;
    start_two(p);
    pair_stop(p, 1);
    pair_cut(p, 0, 1);
    pair_start(p, 1);
    pair_run(p, 20 * TIMEOUT_MS);
    assert_waits_for(p, 1,
                     "looking for 10.0.0.1:8080 (no answer); to start without it, send FORGET "
                     "10.0.0.1:8080 to this node");
    pair_heal(p, 0, 1);
    assert_true(ready_after_ms(p, 1) <= JOIN_RETRY_MS + SOON_MS);
    assert_string_equal(pair_command(p, 1, "GET k"), "old");
}

JOIN_TEST(a_node_with_data_waits_for_a_peer_that_may_run_until_the_timeout)
{
    struct pair *p = *state;
    start_two(p);
    pair_stop(p, 1);
    pair_cut(p, 0, 1);
    start_with_data(p, 1);
    uint64_t ms = ready_after_ms(p, 1);
    assert_true(ms >= TIMEOUT_MS - 200 && ms <= TIMEOUT_MS + 200);
}

JOIN_TEST(a_new_node_waits_for_a_peer_that_cannot_send_its_data)
{
    struct pair *p = *state;
    start_two(p);
    pair_stop(p, 1);
    p->unreachable[0][1] = true;
    pair_start(p, 1);
    pair_run(p, 5 * TIMEOUT_MS);
    assert_waits_for(p, 1, "waiting for what a has written");
    assert_int_equal(told(p, 1, "Can a connect to this node?"), 1);
    p->unreachable[0][1] = false;
    assert_true(ready_after_ms(p, 1) <= DIAL_BACKOFF_MAX_MS);
    assert_string_equal(pair_command(p, 1, "GET k"), "old");
}

/* The machine of c is switched off at the first start of the cluster. */
JOIN_TEST(new_nodes_wait_for_the_last_one_until_one_of_them_is_told_to_start)
{
    struct pair *p = *state;
    for (uint32_t i = 0; i < 2; i++) {
        p->unreachable[i][2] = true;
        pair_start(p, i);
    }
    pair_run(p, 5 * TIMEOUT_MS);
    assert_false(is_ready(p, 0) || is_ready(p, 1));
    membership_remove_address(
        members_find_unmet(&p->nodes[0].node->mesh.members, bytes_text("10.0.0.3:8080")));
    assert_true(ready_after_ms(p, 0) <= SOON_MS);
    assert_string_equal(pair_command(p, 0, "SET k v"), "OK");
    assert_true(ready_after_ms(p, 1) <= LINK_HEARTBEAT_MS + LINK_AHEAD_MS + TIMEOUT_MS + SOON_MS);
    assert_string_equal(pair_command(p, 1, "GET k"), "v");
}

/* Its disk holds a part of the data, but its vector covers none of it. */
JOIN_TEST(a_node_that_ended_while_it_fetched_its_first_data_is_new)
{
    struct pair *p = *state;
    struct record rec = {
        .key = bytes_text("k"), .value = bytes_text("old"), .stamp = 7, .origin = 1000};
    pair_cut(p, 0, 1);
    p->nodes[0].peers = 1u << 1;
    pair_start(p, 0);
    assert_int_equal(replica_restore_record(&p->nodes[0].node->replica, &rec), 0);
    pair_run(p, 3 * TIMEOUT_MS);
    assert_false(is_ready(p, 0));
}

/* a has data, but no network. b is given the address of a, and c that of b alone. */
JOIN_TEST(a_new_node_waits_for_nodes_of_which_only_a_new_peer_knows)
{
    struct pair *p = *state;
    start_two(p);
    pair_stop(p, 1);
    pair_cut(p, 0, 1);
    pair_cut(p, 0, 2);
    p->nodes[2].peers = 1u << 1;
    pair_start(p, 1);
    pair_start(p, 2);
    pair_run(p, 5 * TIMEOUT_MS);
    assert_waits_for(p, 2,
                     "waiting for b to find the other nodes; if this takes long, read its log");
    pair_heal(p, 0, 1);
    pair_heal(p, 0, 2);
    assert_true(ready_after_ms(p, 2) <= DIAL_BACKOFF_MAX_MS);
    assert_string_equal(pair_command(p, 2, "GET k"), "old");
}

/* That its address refuses connections then does not mean that there is no data. */
JOIN_TEST(a_new_node_waits_for_the_peer_that_ended_while_it_sent_its_data)
{
    struct pair *p = *state;
    start_two(p);
    pair_stop(p, 1);
    p->unreachable[0][1] = true; /* so that it sends nothing */
    pair_start(p, 1);
    pair_run(p, 500);
    pair_stop(p, 0);
    pair_run(p, 5 * TIMEOUT_MS);
    assert_waits_for(p, 1,
                     "looking for 10.0.0.1:8080 (connection refused); to start without it, send "
                     "FORGET a to this node");
    assert_string_equal(pair_command(p, 1, "FORGET a"), "OK");
    assert_true(ready_after_ms(p, 1) <= SOON_MS);
}

/* Three voters have no keys, and c is down. a restarts, and hears of c from b. b restarts before a has caught up. */
static void restart_two_empty_voters(struct pair *p, bool b_keeps_id)
{
    for (uint32_t i = 0; i < 3; i++) {
        p->nodes[i].config.leader_port = 6379;
        p->nodes[i].config.leader_timeout_ms = 2000;
    }
    pair_start_all(p);
    pair_run(p, 3000);
    struct identity b = p->nodes[1].node->replica.log.identity;
    pair_stop(p, 2);
    pair_stop(p, 0);
    p->unreachable[1][0] = true; /* so that it sends nothing */
    pair_start(p, 0);
    pair_run(p, 500);
    assert_false(is_ready(p, 0));
    pair_stop(p, 1);
    p->unreachable[1][0] = false;
    pair_start(p, 1);
    if (b_keeps_id) /* as its disk remembers */
        p->nodes[1].node->replica.log.identity = b;
    pair_run(p, TIMEOUT_MS);
}

JOIN_TEST(empty_voters_that_restart_in_turn_do_not_wait_for_an_absent_one)
{
    struct pair *p = *state;
    restart_two_empty_voters(p, true);
    assert_true(is_ready(p, 0) && is_ready(p, 1));
}

JOIN_TEST(empty_voters_wait_for_an_absent_one_if_a_disk_was_lost)
{
    struct pair *p = *state;
    restart_two_empty_voters(p, false);
    assert_waits_for(p, 0,
                     "looking for 10.0.0.3:8080 (connection refused); to start without it, send "
                     "FORGET c to this node");
}

/* The machine of a boots, and its node starts a little later. */
JOIN_TEST(a_new_node_waits_for_a_machine_that_boots)
{
    struct pair *p = *state;
    start_two(p);
    pair_stop(p, 1);
    pair_stop(p, 0);
    p->unreachable[1][0] = true;
    pair_start(p, 1);
    pair_run(p, TIMEOUT_MS);
    p->unreachable[1][0] = false; /* now it refuses connections */
    pair_run(p, JOIN_BOOT_MS / 2);
    assert_false(is_ready(p, 1));
    assert_true(ready_after_ms(p, 1) <= JOIN_BOOT_MS);
}

JOIN_TEST(a_new_node_names_the_machine_that_boots_and_not_a_peer_that_is_down)
{
    struct pair *p = *state;
    p->nodes[0].peers = 1u << 1 | 1u << 2;
    pair_cut(p, 0, 2);
    pair_start(p, 0);
    pair_run(p, 2 * TIMEOUT_MS);
    pair_heal(p, 0, 2);
    pair_run(p, JOIN_BOOT_MS / 2);
    assert_waits_for(p, 0, "looking for 10.0.0.3:8080 (connection refused)");
}

JOIN_TEST(a_new_node_does_not_name_a_member_that_it_has_forgotten)
{
    struct pair *p = *state;
    p->nodes[0].peers = 1u << 1 | 1u << 2;
    p->nodes[1].peers = 0;
    pair_cut(p, 0, 2);
    pair_cut(p, 1, 2);
    p->nodes[1].config.bootstrap_expect = 3;
    pair_start(p, 1);
    pair_start(p, 0);
    pair_run(p, 2000);
    pair_cut(p, 0, 1);
    pair_run(p, 4 * LINK_SILENCE_MS);
    assert_string_equal(pair_command(p, 0, "FORGET b"), "OK");
    assert_waits_for(p, 0,
                     "looking for 10.0.0.3:8080 (no answer); to start without it, send FORGET "
                     "10.0.0.3:8080 to this node");
}

/* As behind NAT, where a machine often cannot reach its own public address. */
JOIN_TEST(a_new_node_does_not_wait_for_its_own_address)
{
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    p->nodes[0].config.advertise_host = "10.0.0.3";
    pair_start(p, 0);
    p->unreachable[0][2] = true;
    mesh_add_peer(&p->nodes[0].node->mesh, bytes_text("10.0.0.3"), 8080);
    assert_true(ready_after_ms(p, 0) <= SOON_MS);
}

JOIN_TEST(a_new_node_waits_for_look_ups_without_a_timeout)
{
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    pair_start(p, 0);
    p->nodes[0].node->mesh.look_ups = p->nodes[0].node->mesh.look_ups_failing = 1;
    pair_run(p, 5 * TIMEOUT_MS);
    assert_waits_for(
        p, 0,
        "DNS or etcd does not say where the other nodes are; the log says why. If there "
        "are none, start this node once without --discover and srv:");
    p->nodes[0].node->mesh.look_ups = 0;
    assert_true(ready_after_ms(p, 0) <= SOON_MS);
}

JOIN_TEST(a_new_node_waits_until_etcd_can_list_the_nodes_that_run)
{
    struct pair *p = *state;
    for (int has_data = 0; has_data < 2; has_data++) {
        p->nodes[0].peers = 0;
        has_data ? start_with_data(p, 0) : pair_start(p, 0);
        struct mesh *mesh = &p->nodes[0].node->mesh;
        mesh->looks_up = true;
        mesh->listed_mono_ms = mesh->replica->started.mono_ms + 4 * JOIN_RETRY_MS;
        uint64_t ms = ready_after_ms(p, 0), expected_ms = (has_data ? 1 : 4) * JOIN_RETRY_MS;
        assert_true(ms >= expected_ms - 200 && ms <= expected_ms + 200);
        pair_stop(p, 0);
    }
}

/* --- who brings nothing -------------------------------------------------------------------- */

JOIN_TEST(a_peer_that_cannot_dial_back_is_given_up_after_the_timeout)
{
    struct pair *p = *state;
    start_two(p);
    pair_stop(p, 1);
    pair_command(p, 0, "SET k new");
    p->unreachable[0][1] = true;
    start_with_data(p, 1);
    pair_run(p, TIMEOUT_MS - 200);
    assert_waits_for(p, 1, "waiting for what a has written");
    assert_true(ready_after_ms(p, 1) <= 400);
    assert_int_equal(told(p, 1, "a has writes that this node lacks"), 1);
}

JOIN_TEST(a_peer_whose_clock_disagrees_is_given_up_after_the_timeout)
{
    struct pair *p = *state;
    start_two(p);
    pair_stop(p, 1);
    p->nodes[1].clock_ahead_ms = 3600000;
    start_with_data(p, 1);
    uint64_t ms = ready_after_ms(p, 1);
    assert_true(ms >= TIMEOUT_MS - 200 && ms <= TIMEOUT_MS + 200);
}

/* Its clock was ahead when it stopped. */
JOIN_TEST(a_skew_does_not_delay_the_joining)
{
    struct pair *p = *state;
    start_two(p);
    pair_stop(p, 1);
    pair_command(p, 0, "SET k new");
    pair_start(p, 1);
    p->nodes[1].node->replica.clock.skew_ms = 3600000;
    uint64_t ms = ready_after_ms(p, 1);
    assert_true(ms < TIMEOUT_MS);
    assert_string_equal(pair_command(p, 1, "GET k"), "new");
}

/* Every link lasts until its handshake has taken too long, and then there is the next one. */
JOIN_TEST(links_that_come_and_go_and_bring_nothing_do_not_prolong_the_joining)
{
    struct pair *p = *state;
    start_two(p);
    pair_stop(p, 1);
    pair_command(p, 0, "SET k new");
    p->stalled[1][0] = true;
    start_with_data(p, 1);
    assert_true(ready_after_ms(p, 1) <= 2 * TIMEOUT_MS + JOIN_RETRY_MS);
}

/* b, which has everything, is enough then. */
JOIN_TEST(a_peer_that_fails_again_and_again_does_not_prolong_the_joining)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 500);
    pair_stop(p, 2);
    pair_stop(p, 0);
    assert_string_equal(pair_command(p, 1, "SET k new"), "OK");
    pair_start(p, 2);
    uint64_t ms = 0;
    for (; !is_ready(p, 2); ms += 300) {
        pair_start(p, 0);
        for (int turns = 0; turns < 3; turns++)
            pair_turn(p);
        pair_stop(p, 0);
        pair_run(p, 300);
        assert_true(ms < 60000);
    }
    assert_true(ms <= 2 * JOIN_RETRY_MS);
    assert_string_equal(pair_command(p, 2, "GET k"), "new");
}

JOIN_TEST(a_peer_that_reads_its_disk_is_waited_for)
{
    struct pair *p = *state;
    start_b(p);
    p->nodes[1].node->replica.joining = p->nodes[1].node->replica.loading = true;
    p->unreachable[1][0] = true; /* it dials nobody yet */
    pair_start(p, 0);
    pair_run(p, 10 * TIMEOUT_MS);
    assert_waits_for(p, 0, "10.0.0.2:8080 is still reading its data");
    p->nodes[1].node->replica.loading = p->unreachable[1][0] = false;
    assert_true(ready_after_ms(p, 0) <= SOON_MS);
    /* One that ends while it reads is looked for as any other. */
    pair_stop(p, 0);
    p->nodes[1].node->replica.loading = p->unreachable[1][0] = true;
    pair_start(p, 0);
    pair_run(p, 2 * TIMEOUT_MS);
    p->nodes[1].node->replica.loading = false;
    pair_stop(p, 1);
    uint64_t ms = ready_after_ms(p, 0);
    assert_true(ms >= JOIN_RETRY_MS - 200 && ms <= JOIN_RETRY_MS + 300);
}

/* Otherwise one node without enough memory would keep all others from starting. */
JOIN_TEST(a_peer_that_keeps_crashing_while_it_reads_its_disk_is_not_waited_for)
{
    struct pair *p = *state;
    p->nodes[0].peers = 1u << 1;
    p->nodes[1].peers = 0;
    start_with_data(p, 0);
    uint64_t begun = p->now.mono_ms;
    while (!is_ready(p, 0) && p->now.mono_ms < begun + 60000) {
        pair_start(p, 1);
        p->nodes[1].node->replica.loading = p->unreachable[1][0] = true;
        pair_run(p, TIMEOUT_MS);
        pair_stop(p, 1);
        pair_run(p, JOIN_RETRY_MS / 2);
    }
    uint64_t cycle_ms = TIMEOUT_MS + JOIN_RETRY_MS / 2;
    assert_true(p->now.mono_ms - begun > (JOIN_ENDED_MAX - 1) * cycle_ms);
    assert_true(p->now.mono_ms - begun <= (JOIN_ENDED_MAX + 1) * cycle_ms);
    assert_int_equal(told(p, 0, "not waiting for it to come back"), 1);
}

/* --- damage -------------------------------------------------------------------------------- */

/* What it had brought before does not count against it. */
JOIN_TEST(a_peer_that_starts_again_and_reads_its_disk_is_waited_for)
{
    struct pair *p = *state;
    start_b(p);
    p->unreachable[1][0] = true; /* so it brings nothing */
    pair_start(p, 0);
    pair_run(p, TIMEOUT_MS / 2);
    assert_waits_for(p, 0, "waiting for what b has written");
    pair_stop(p, 1);
    pair_start(p, 1);
    p->nodes[1].node->replica.loading = true;
    pair_run(p, 2 * TIMEOUT_MS);
    assert_waits_for(p, 0, "10.0.0.2:8080 is still reading its data");
    p->nodes[1].node->replica.loading = false;
    pair_run(p, 500);
    pair_command(p, 1, "SET k v");
    assert_false(is_ready(p, 0));
    p->unreachable[1][0] = false;
    assert_true(ready_after_ms(p, 0) <= TIMEOUT_MS);
    assert_int_equal(told(p, 0, "not waiting"), 0);
}

JOIN_TEST(a_node_that_is_refilled_is_not_waited_for_and_never_serves_alone)
{
    struct pair *p = *state;
    start_two(p);
    pair_stop(p, 1);
    pair_stop(p, 0);
    pair_start(p, 1);
    p->nodes[1].node->replica.refilling = true;
    pair_run(p, 10 * TIMEOUT_MS);
    assert_waits_for(
        p, 1, "its disk was damaged; waiting for a peer that can bring back what is missing");
    pair_start(p, 0);
    assert_true(ready_after_ms(p, 0) <= SOON_MS);
    assert_string_equal(pair_command(p, 0, "SET k v"), "OK");
    assert_true(ready_after_ms(p, 1) <= 10000);
    pair_run(p, 100);
    assert_string_equal(pair_command(p, 1, "GET k"), "v");
}

/* b has got the first frame of a's stream, so its vector names that run. a then returns with a damaged disk. */
JOIN_TEST(a_node_that_has_begun_to_fetch_its_first_data_repairs_no_peer)
{
    struct pair *p = *state;
    struct vector past;
    char line[LINK_STREAM_FRAME_BYTES + 16];
    p->nodes[0].peers = 1u << 1;
    p->nodes[1].peers = 1u << 0;
    pair_start(p, 0);
    ready_after_ms(p, 0);
    for (unsigned i = 0; i < 4; i++) {
        snprintf(line, sizeof line, "SET k%u %0*u", i, (int)LINK_STREAM_FRAME_BYTES, 0u);
        assert_string_equal(pair_command(p, 0, line), "OK");
    }
    uint64_t origin = p->nodes[0].node->replica.origin;
    p->chunk_bytes = LINK_STREAM_FRAME_BYTES / 8;
    pair_start(p, 1);
    while (vector_get(&p->nodes[1].node->replica.vector, origin) == 0) {
        if (!pair_turn(p))
            pair_tick(p);
    }
    assert_false(is_ready(p, 1));
    pair_reset(p, 0, 1);
    pair_stop(p, 0);
    pair_start(p, 0);
    struct replica *damaged = &p->nodes[0].node->replica;
    vector_init(&past, &p->allocator.allocator);
    assert_int_equal(vector_advance(&past, origin, 1), 0);
    damaged->refilling = damaged->has_remains = true;
    damaged->before_damage = &past;
    pair_run(p, 4 * TIMEOUT_MS);
    assert_waits_for(
        p, 0,
        "its disk was damaged; waiting for a peer that can bring back what is missing; "
        "b cannot bring back this node's data. If no node can, restart this one with "
        "--salvage");
    assert_waits_for(p, 1, "waiting for a, whose disk was damaged; read its log");
    pair_stop(p, 0);
    start_with_data(p, 0);
    assert_true(ready_after_ms(p, 1) <= TIMEOUT_MS);
    assert_string_equal(pair_command(p, 1, "GET disk"), "v");
    vector_close(&past);
}

/* --- whom a peer names --------------------------------------------------------------------- */

JOIN_TEST(members_named_by_a_peer_are_waited_for)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 1000);
    pair_stop(p, 0);
    /* c has what b lacks, and is known to b alone. */
    pair_cut(p, 1, 2);
    pair_command(p, 2, "SET k v");
    p->nodes[0].peers = 1u << 1;
    pair_start(p, 0);
    assert_true(ready_after_ms(p, 0) <= SOON_MS);
    assert_string_equal(pair_command(p, 0, "GET k"), "v");
}

/* --- the other side ------------------------------------------------------------------------ */

JOIN_TEST(a_member_that_returns_is_dialled_at_once)
{
    struct pair *p = *state;
    start_two(p);
    pair_stop(p, 1);
    pair_run(p, 60000); /* by now a tries every 5 s */
    pair_start(p, 1);
    assert_true(ready_after_ms(p, 1) <= SOON_MS);
}

/* Its machine has died, so the peer's connections to it still seem to stand. */
JOIN_TEST(a_new_run_is_taken_for_one_that_is_silent)
{
    struct pair *p = *state;
    start_two(p);
    pair_cut(p, 0, 1);
    pair_run(p, 200);
    pair_command(p, 0, "SET k new");
    p->nodes[2].config.name = p->nodes[1].name;
    p->nodes[2].peers = 1u << 0;
    pair_start(p, 2); /* b anew, at another address */
    assert_true(ready_after_ms(p, 2) <= 2000);
    assert_string_equal(pair_command(p, 2, "GET k"), "new");
}

/* The peer may know a node with data. */
JOIN_TEST(a_new_node_waits_for_a_peer_that_was_down_and_has_begun_to_link)
{
    struct pair *p = *state;
    struct peer x;
    p->nodes[0].peers = 1u << 1;
    pair_start(p, 0);
    struct mesh *mesh = &p->nodes[0].node->mesh;
    peer_open(&x, p->nodes[0].node, p->now, LINK_RECEIVER);
    peer_hello(&x, nullptr, 0);
    for (uint32_t i = 0; i < mesh->members.address_count; i++) {
        mesh->members.addresses[i]->member = x.link.member;
        mesh->members.addresses[i]->absent = true;
    }
    x.link.member->receiver = &x.link;
    x.link.member->had_data = false;
    join_step(mesh, p->now);
    p->now.mono_ms += 2 * JOIN_RETRY_MS;
    join_step(mesh, p->now);
    bool searches = mesh->searches;
    peer_close(&x);
    assert_true(searches && !is_ready(p, 0));
}
