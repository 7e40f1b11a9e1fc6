/* TRANSFER while records are late, or nodes are cut off. */
#include "client.h"

#include "kv/data/cluster_records.h"

enum { A, B, C };

static struct pair *start(void **state)
{
    pair_start_all(*state);
    pair_run(*state, 1000);
    return *state;
}

static const char *resume(struct pair *p, uint32_t node)
{
    session_resume(&p->nodes[node].session, pair_now(p, node));
    return pair_replies(p, node);
}

static void expect(struct pair *p, uint32_t node, const char *reply, const char *part)
{
    for (int i = 0; i < 400 && reply[0] == '\0'; i++) {
        pair_run(p, PAIR_STEP_MS);
        reply = resume(p, node);
    }
    if (strstr(reply, part) == nullptr)
        fail_msg("\"%s\" lacks \"%s\"", reply, part);
}

static void ask(struct pair *p, uint32_t node, const char *line, const char *part)
{
    expect(p, node, pair_command(p, node, line), part);
}

/* Stops before the other nodes have heard of the state. */
static void run_until(struct pair *p, uint32_t node, const char *line, enum closing_state state)
{
    pair_command(p, node, line);
    for (int i = 0; closing_read(&p->nodes[node].node->clients).state != state; i++) {
        assert_true(i < 100);
        pair_turn(p);
        resume(p, node);
    }
}

PAIR_TEST(2, transfer_fill_keeps_a_key_that_is_written_while_it_closes)
{
    struct pair *p = start(state);
    run_until(p, A, "TRANSFER FILL run old", CLOSING_CHECKING);
    ask(p, B, "SET k late", "OK");
    expect(p, A, "", "not empty");
    pair_settle(p);
    ask(p, B, "GET k", "late");
}

PAIR_TEST(2, transfer_open_deletes_a_copy_but_no_key_of_a_fill_that_has_died)
{
    struct pair *p = start(state);
    ask(p, B, "SET k mine", "OK");
    run_until(p, A, "TRANSFER FILL run old FLUSH", CLOSING_CHECKING);
    session_close(&p->nodes[A].session);
    session_init(&p->nodes[A].session, &p->nodes[A].node->clients);
    ask(p, A, "TRANSFER FILL again old", "not empty");
    ask(p, B, "TRANSFER OPEN", "OK");
    ask(p, B, "GET k", "mine");
    ask(p, A, "TRANSFER FILL run old FLUSH", "OK");
    ask(p, A, "SET copy 1", "OK");
    ask(p, B, "TRANSFER OPEN", "OK");
    ask(p, A, "SET copy 2", "may not write");
    assert_int_equal(pair_info(p, B, "keys"), 0);
}

PAIR_TEST(3, transfer_on_a_node_that_has_missed_the_switch_deletes_nothing)
{
    struct pair *p = start(state);
    ask(p, A, "TRANSFER FILL run old", "OK");
    pair_cut(p, A, C);
    pair_cut(p, B, C);
    ask(p, A, "SET k copied", "OK");
    ask(p, A, "TRANSFER SWITCH", "OK");
    ask(p, C, "GET k", "LOADING");
    ask(p, C, "TRANSFER OPEN", "from a b; the state is now 'filling'");
    ask(p, C, "TRANSFER FILL again old", "no confirmation");
    ask(p, A, "TRANSFER FENCE back old", "from c; the state is now 'switched'");
    pair_heal(p, A, C);
    pair_heal(p, B, C);
    pair_run(p, 10000);
    ask(p, C, "GET k", "copied");
}

PAIR_TEST(2, transfer_note_does_not_undo_an_open_that_it_has_not_seen)
{
    struct pair *p = start(state);
    ask(p, A, "TRANSFER FENCE run new", "OK");
    struct record first, noted;
    struct store *store = p->nodes[A].node->replica.store;
    assert_true(cluster_records_at(store, 0, &first));
    ask(p, A, "TRANSFER NOTE text", "OK");
    assert_true(cluster_records_at(store, 0, &noted));
    struct record open = {.stamp = first.stamp + 1, .origin = 1};
    assert_true(open.stamp < noted.stamp && record_compare(&open, &noted) > 0);
}

PAIR_TEST(2, transfer_switch_that_overtakes_the_copy_does_not_open_the_node)
{
    struct pair *p = start(state);
    struct record rec;
    ask(p, A, "TRANSFER FILL run old", "OK");
    run_until(p, A, "TRANSFER SWITCH", CLOSING_SWITCHED);
    assert_true(cluster_records_at(p->nodes[A].node->replica.store, 0, &rec));
    assert_int_equal(replica_receive(&p->nodes[B].node->replica, &rec), 0);
    ask(p, B, "PING", "still lacks keys");
    pair_settle(p);
    ask(p, B, "PING", "PONG");
}

PAIR_TEST(2, transfer_needs_a_node_that_only_time_has_forgotten)
{
    struct pair *p = start(state);
    p->nodes[B].node->replica.config.forget_after_ms = 1000;
    pair_stop(p, A);
    pair_run(p, 3000);
    assert_int_equal(pair_info(p, B, "members_forgotten"), 1);
    ask(p, B, "TRANSFER FENCE run new", "no confirmation");
    ask(p, B, "FORGET a", "OK");
    ask(p, B, "TRANSFER FENCE run new", "OK");
}

PAIR_TEST(2, transfer_keeps_a_closed_node_from_forgetting_its_peers)
{
    struct pair *p = start(state);
    ask(p, A, "TRANSFER FILL run old", "OK");
    p->nodes[B].node->replica.config.forget_after_ms = 1000;
    pair_stop(p, A);
    ask(p, B, "TRANSFER OPEN", "no confirmation");
    assert_int_equal(pair_info(p, B, "members_forgotten"), 0);
}

PAIR_TEST(3, transfer_does_not_count_a_node_whose_disk_fails)
{
    struct pair *p = start(state);
    ask(p, A, "TRANSFER FILL run old", "OK");
    p->nodes[B].node->replica.outbox.blocked = p->nodes[C].node->replica.outbox.blocked = true;
    ask(p, A, "TRANSFER SWITCH", "from b c; the state is now 'filling'");
    p->nodes[B].node->replica.outbox.blocked = false;
    ask(p, A, "TRANSFER SWITCH", "OK");
    ask(p, A, "TRANSFER FENCE back old", "from c;");
}
