/* Held replies: --min-acks and WAIT. A reply leaves when its promise is kept or its time is over,
 * and never out of its order. */
#include "pair.h"
#include "peer.h"
#include "unit.h"

#include "kv/client/session.h"

/* Three linked nodes; a is the one whose clients wait. */
static struct pair *open_three(uint32_t min_acks)
{
    struct pair *p = calloc(1, sizeof *p);
    assert_non_null(p);
    pair_open(p, 3);
    p->nodes[0].config.min_acks = min_acks;
    pair_start_all(p);
    pair_run(p, 2000);
    assert_true(pair_is_meshed(p));
    return p;
}

static void close_three(struct pair *p)
{
    pair_close(p);
    free(p);
}

static void feed(struct pair *p, const char *text)
{
    session_read(&p->nodes[0].session, pair_now(p, 0), bytes_text(text));
}

TEST(session_holds_a_write_until_enough_peers_confirm)
{
    struct pair *p = open_three(2);
    p->stalled[2][0] = true;
    assert_string_equal(pair_command(p, 0, "SET k v"), "");
    pair_settle(p);
    assert_string_equal(pair_replies(p, 0), "");
    p->stalled[2][0] = false;
    pair_settle(p);
    assert_string_equal(pair_replies(p, 0), "OK");
    assert_true(session_deadline(&p->nodes[0].session) == MOMENT_NEVER);
    close_three(p);
}

TEST(session_answers_a_held_write_without_waiting_for_a_heartbeat)
{
    struct pair *p = open_three(2);
    uint64_t before = p->now.mono_ms;
    assert_string_equal(pair_command(p, 0, "SET k v"), "");
    pair_settle(p);
    assert_string_equal(pair_replies(p, 0), "OK");
    assert_true(p->now.mono_ms == before);
    close_three(p);
}

/* c is down. b confirms, and returns as another member at c's address, while its old links still seem to stand. */
TEST(session_counts_a_node_once_that_returns_with_another_name_and_address)
{
    struct pair *p = open_three(2);
    pair_stop(p, 2);
    assert_string_equal(pair_command(p, 0, "SET k v"), "");
    pair_run(p, 100);
    pair_cut(p, 0, 1);
    pair_cut(p, 1, 2);
    p->nodes[2].name[0] = 'x';
    p->nodes[2].config.join_timeout_ms = 0;
    pair_start(p, 2);
    pair_run(p, 950);
    assert_string_equal(pair_command(p, 2, "GET k"), "v");
    assert_string_equal(pair_replies(p, 0),
                        "ERROR 1 of 2 peers confirmed within 1000 ms; this node has the write");
    assert_string_equal(pair_command(p, 0, "WAIT 1 0"), "1");
    pair_heal(p, 0, 1); /* they are two nodes after all */
    pair_run(p, 100);
    assert_string_equal(pair_command(p, 0, "WAIT 2 0"), "2");
    close_three(p);
}

TEST(session_says_how_many_confirmed_when_time_is_over)
{
    struct pair *p = open_three(2);
    p->stalled[0][2] = true;
    pair_command(p, 0, "SET k v");
    pair_run(p, 950);
    assert_string_equal(pair_replies(p, 0), "");
    pair_run(p, 50);
    assert_string_equal(pair_replies(p, 0),
                        "ERROR 1 of 2 peers confirmed within 1000 ms; this node has the write");
    assert_string_equal(pair_command(p, 0, "GET k"), "v");
    close_three(p);
}

TEST(session_keeps_every_reply_in_order_behind_a_hold)
{
    struct pair *p = open_three(1);
    feed(p, "GET x\nSET k 1\nGET k\nNOSUCH\nSET k 2\nGET k\nDEL k nothing\nDEL nothing\nGET k\n");
    assert_string_equal(pair_replies(p, 0), "NOT_FOUND");
    pair_settle(p);
    assert_string_equal(pair_replies(p, 0),
                        "OK\n1\nERROR unknown command 'NOSUCH'; HELP lists the commands\n"
                        "OK\n2\n1\n0\nNOT_FOUND");
    close_three(p);
}

TEST(session_releases_holds_one_by_one_as_their_time_ends)
{
    struct pair *p = open_three(2);
    pair_cut(p, 0, 1);
    pair_cut(p, 0, 2);
    pair_command(p, 0, "SET a 1");
    pair_run(p, 500);
    feed(p, "GET a\nSET b 2\nGET b\n");
    assert_string_equal(pair_replies(p, 0), "");
    pair_run(p, 500);
    assert_string_equal(pair_replies(p, 0),
                        "ERROR 0 of 2 peers confirmed within 1000 ms; this node has the write\n1");
    pair_run(p, 500);
    assert_string_equal(pair_replies(p, 0),
                        "ERROR 0 of 2 peers confirmed within 1000 ms; this node has the write\n2");
    close_three(p);
}

TEST(session_does_not_hold_what_wrote_nothing)
{
    struct pair *p = open_three(2);
    pair_cut(p, 0, 1);
    assert_string_equal(pair_command(p, 0, "HDEL nothing f"), "0");
    assert_string_equal(pair_command(p, 0, "EXPIRE nothing 5"), "0");
    assert_string_equal(pair_command(p, 0, "PING"), "+PONG");
    close_three(p);
}

TEST(session_says_goodbye_only_after_its_held_replies)
{
    struct pair *p = open_three(2);
    feed(p, "SET k v\nQUIT\nSET k w\n");
    assert_false(session_finished(&p->nodes[0].session));
    pair_settle(p);
    assert_false(session_finished(&p->nodes[0].session));
    assert_string_equal(pair_replies(p, 0), "OK\n+OK");
    assert_true(session_finished(&p->nodes[0].session));
    close_three(p);
}

TEST(session_refuses_behind_a_hold_in_order)
{
    struct pair *p = open_three(1);
    feed(p, "SET k v\nGET \"k\nHost: x\n");
    assert_string_equal(pair_replies(p, 0), "");
    pair_settle(p);
    assert_string_equal(pair_replies(p, 0),
                        "OK\nERROR malformed quoted string; end it with its quote and a space. "
                        "\"...\" takes \\\" \\\\ \\xHH, and '...' takes \\'\n"
                        "ERROR this is not an HTTP server; the connection ends here");
    close_three(p);
}

TEST(session_ended_by_its_client_still_gets_its_held_reply)
{
    struct pair *p = open_three(1);
    struct session *s = &p->nodes[0].session;
    feed(p, "SET k v\n");
    session_read_end(s, p->now);
    assert_false(session_finished(s));
    pair_settle(p);
    assert_string_equal(pair_replies(p, 0), "OK");
    assert_true(session_finished(s));
    close_three(p);
}

/* The client may be gone. It has sent the command before it closed its side, or as its last line. */
TEST(session_waits_a_minute_at_most_for_a_client_that_has_ended)
{
    static const char *const waits[] = {"WAIT 5 0\n", "WAIT 5 86400000\n", "WAIT 5 0",
                                        "WAIT 5 86400000"};
    for (size_t i = 0; i < sizeof waits / sizeof *waits; i++) {
        struct pair *p = open_three(0);
        struct session *s = &p->nodes[0].session;
        feed(p, "SET k v\n");
        feed(p, waits[i]);
        session_read_end(s, p->now);
        pair_run(p, 59000);
        assert_false(session_finished(s));
        pair_run(p, 2000);
        assert_string_equal(pair_replies(p, 0), "OK\n2");
        assert_true(session_finished(s));
        close_three(p);
    }
}

TEST(session_puts_commands_off_while_held_replies_pile_up)
{
    struct pair *p = calloc(1, sizeof *p);
    pair_open(p, 2);
    p->nodes[0].config.min_acks = 1;
    p->nodes[0].config.max_output_bytes = 9;
    pair_start_all(p);
    pair_run(p, 2000);
    feed(p, "SET a 1\nSET b 1\nSET c 1\nSET d 1\n");
    /* One is enough: what a held reply costs beside its text counts too. */
    assert_int_equal(store_live_count(p->nodes[0].node->replica.store), 1);
    pair_settle(p);
    assert_string_equal(pair_replies(p, 0), "OK");
    session_resume(&p->nodes[0].session, p->now);
    assert_int_equal(store_live_count(p->nodes[0].node->replica.store), 2);
    close_three(p);
}

/* --- WAIT ---------------------------------------------------------------------------------- */

TEST(wait_answers_at_once_when_enough_have_confirmed)
{
    struct pair *p = open_three(0);
    assert_string_equal(pair_command(p, 0, "WAIT 0 0"), "2");
    pair_command(p, 0, "SET k v");
    pair_run(p, 2000);
    assert_string_equal(pair_command(p, 0, "WAIT 2 0"), "2");
    close_three(p);
}

TEST(wait_waits_for_the_last_write_of_this_connection)
{
    struct pair *p = open_three(0);
    p->stalled[0][1] = p->stalled[0][2] = true;
    feed(p, "SET k v\nWAIT 1 60000\nGET k\n");
    assert_string_equal(pair_replies(p, 0), "OK");
    p->stalled[0][1] = false;
    pair_settle(p);
    assert_string_equal(pair_replies(p, 0), "1\nv");
    close_three(p);
}

TEST(wait_answers_what_there_is_when_time_is_over)
{
    struct pair *p = open_three(0);
    p->stalled[0][2] = true;
    feed(p, "SET k v\nWAIT 2 700\n");
    assert_string_equal(pair_replies(p, 0), "OK");
    pair_run(p, 650);
    assert_string_equal(pair_replies(p, 0), "");
    pair_run(p, 50);
    assert_string_equal(pair_replies(p, 0), "1");
    close_three(p);
}

TEST(wait_without_a_time_limit_waits_on)
{
    struct pair *p = open_three(0);
    p->stalled[0][2] = p->stalled[2][0] = true;
    feed(p, "SET k v\nWAIT 2 0\n");
    assert_string_equal(pair_replies(p, 0), "OK");
    pair_run(p, 60000);
    assert_string_equal(pair_replies(p, 0), "");
    pair_heal(p, 0, 2);
    pair_run(p, 10000);
    assert_string_equal(pair_replies(p, 0), "2");
    close_three(p);
}

TEST(wait_before_any_write_counts_the_linked_peers)
{
    struct pair *p = open_three(0);
    pair_stop(p, 2);
    pair_settle(p);
    assert_string_equal(pair_command(p, 0, "WAIT 1 100"), "1");
    assert_string_equal(pair_command(p, 0, "WAIT 2 60000"), "");
    pair_start(p, 2);
    pair_run(p, 6000);
    assert_string_equal(pair_replies(p, 0), "2");
    close_three(p);
}

TEST(node_confirmations_forget_a_run_that_has_ended)
{
    struct pair *p = calloc(1, sizeof *p);
    struct peer x;
    struct vector confirmed;
    pair_open(p, 1);
    pair_start(p, 0);
    struct node *n = p->nodes[0].node;
    for (uint64_t run = 1; run < 4; run++) {
        pair_command(p, 0, "SET k v");
        peer_open(&x, n, p->now, LINK_RECEIVER);
        x.origin = run;
        peer_hello(&x, nullptr, 0);
        assert_int_equal(mesh_confirmations(&n->mesh, n->replica.origin, 1), 0);
        vector_init(&confirmed, &x.allocator);
        assert_int_equal(vector_advance(&confirmed, n->replica.origin, n->replica.last_write), 0);
        peer_heartbeat(&x, &confirmed);
        vector_close(&confirmed);
        assert_int_equal(mesh_confirmations(&n->mesh, n->replica.origin, n->replica.last_write), 1);
        peer_close(&x);
        assert_int_equal(mesh_confirmations(&n->mesh, n->replica.origin, n->replica.last_write),
                         1); /* it may well be back */
    }
    close_three(p);
}

TEST(node_tick_names_the_deadline_of_a_held_reply)
{
    struct pair *p = open_three(2);
    pair_cut(p, 0, 1);
    struct node *n = p->nodes[0].node;
    feed(p, "SET k v\n");
    uint64_t start = p->now.mono_ms;
    assert_int_equal(session_deadline(&p->nodes[0].session), start + 1000);
    p->now.mono_ms += 990;
    assert_int_equal(node_tick(n, p->now), start + 1000);
    p->now.mono_ms += 10;
    node_tick(n, p->now);
    assert_true(strncmp(pair_replies(p, 0), "ERROR 0 of 2", 12) == 0);
    close_three(p);
}

/* Returns what WAITAOF would count if the only peer had all its data on a disk. */
static uint32_t on_disks_after_sync(struct node *n)
{
    struct member *m = n->mesh.members.list[0];
    m->keeps_disk = true;
    assert_int_equal(vector_merge(&m->durable, &m->confirmed), 0);
    return mesh_disk_confirmations(&n->mesh, n->replica.origin, n->replica.last_write);
}

/* The peer gets the stream of the new run at once, and the delta with the earlier run only later. */
PAIR_TEST(2, pending_wait_counts_a_peer_only_with_the_writes_of_earlier_runs)
{
    struct pair *p = *state;
    struct vector disk, none;
    pair_start_all(p);
    pair_run(p, 3000);
    struct replica *r = &p->nodes[0].node->replica;
    struct record old = {.key = bytes_text("old"),
                         .value = bytes_text("1"),
                         .stamp = stamp_of_wall(p->now.wall_ms - 5000),
                         .origin = 999};
    vector_init(&disk, r->allocator);
    vector_init(&none, r->allocator);
    assert_int_equal(vector_advance(&disk, old.origin, old.stamp), 0);
    assert_int_equal(replica_restore_record(r, &old), 0);
    assert_int_equal(replica_restore(r, &disk, &none), 0);
    vector_close(&disk);
    vector_close(&none);

    assert_string_equal(pair_command(p, 0, "SET new 1\nWAIT 1 0"), "OK");
    pair_settle(p);
    assert_string_equal(pair_command(p, 1, "GET new\nGET old"), "1\nNOT_FOUND");
    assert_string_equal(pair_replies(p, 0), "");
    assert_int_equal(on_disks_after_sync(p->nodes[0].node), 0);
    pair_run(p, 5000);
    assert_string_equal(pair_replies(p, 0), "1");
    assert_int_equal(on_disks_after_sync(p->nodes[0].node), 1);
    assert_string_equal(pair_command(p, 1, "GET old"), "1");
}
