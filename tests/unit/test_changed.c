/* The report that a key has changed: every cause makes it, and it costs nothing without listeners. */
#include "client.h"

#include "kv/db/changed.h"
#include "kv/peer/clocks.h"

/* Hears what node 0 reports, as one more listener would. */
struct listener {
    struct clients *clients;
    char heard[64];
};

static void hear(void *owner, enum key_change change, const struct record *rec)
{
    struct listener *l = owner;
    const char *cause = change == CHANGE_EXPIRED ? "expired" : rec->flush ? "flushed" : "written";
    size_t size = strlen(l->heard);
    (void)snprintf(l->heard + size, sizeof l->heard - size, "%s %u:%.*s;", cause, rec->database,
                   (int)rec->key.size, rec->key.size == 0 ? "" : (const char *)rec->key.data);
    db_key_changed(l->clients, change, rec);
}

static void listen_to(struct pair *p, struct listener *l)
{
    struct node *n = p->nodes[0].node;
    *l = (struct listener){.clients = &n->clients};
    n->replica.changes = (struct key_changes){.report = hear, .owner = l, .listeners = 1};
}

static void assert_heard(struct pair *p, struct listener *l, const char *expected)
{
    pair_settle(p);
    assert_string_equal(l->heard, expected);
    l->heard[0] = 0;
}

static void start_linked(struct pair *p)
{
    pair_start_all(p);
    pair_run(p, 1000);
    assert_true(pair_is_meshed(p));
}

PAIR_TEST(2, changed_reports_clients_peers_expiry_and_flushes)
{
    struct pair *p = *state;
    struct listener l;
    start_linked(p);
    listen_to(p, &l);
    pair_command(p, 0, "SET a 1\nGET a");
    assert_heard(p, &l, "written 0:a;");
    pair_command(p, 1, "SELECT 3\nHSET h f v\nPSETEX s 100 v");
    assert_heard(p, &l, "written 3:h;written 3:s;");
    pair_run(p, 500);
    assert_heard(p, &l, "expired 3:s;");
    pair_command(p, 1, "FLUSHDB");
    assert_heard(p, &l, "flushed 3:;");
}

/* A heartbeat that was long on its way makes its sender's clock look behind, so the time of the sweep goes back. */
PAIR_TEST(2, changed_reports_one_expiry_if_two_peers_send_the_key)
{
    struct pair *p = *state;
    struct listener l;
    start_linked(p);
    listen_to(p, &l);
    struct node *n = p->nodes[0].node;
    const uint64_t written_ms = p->now.wall_ms;
    const struct record key = {.key = bytes_text("k"),
                               .value = bytes_text("v"),
                               .stamp = stamp_of_wall(written_ms),
                               .origin = 7, /* which no vector covers, as during a delta */
                               .expires_ms = written_ms + 900};
    pair_cut(p, 0, 1);
    pair_run(p, 1000);
    assert_int_equal(replica_receive(&n->replica, &key), 0);
    pair_run(p, 200);
    assert_heard(p, &l, "written 0:k;expired 0:k;");
    clocks_told(&n->mesh, pair_link(p, 0, 1, LINK_SENDER)->member, p->now, written_ms, 0);
    pair_run(p, 200);
    assert_int_equal(replica_receive(&n->replica, &key), 0);
    pair_run(p, 1500);
    assert_heard(p, &l, "");
}

CLIENT_TEST(changed_reports_an_eviction)
{
    struct pair *p = *state;
    struct listener l;
    p->nodes[0].peers = 0;
    pair_start(p, 0);
    assert_answer(p, "CONFIG SET maxmemory-policy allkeys-random\nSET a 1", "OK\nOK");
    pair_run(p, 1000);
    listen_to(p, &l);
    assert_answer(p, "CONFIG SET maxmemory 1", "OK");
    pair_run(p, 500);
    assert_answer(p, "EXISTS a", "0");
    assert_non_null(strstr(l.heard, "written 0:a;"));
}

/* Returns whether EXEC runs on node 0, if node 1 runs a line after the WATCH. */
static bool runs_after(struct pair *p, const char *line)
{
    assert_answer(p, "WATCH k", "OK");
    pair_command(p, 1, line);
    pair_settle(p);
    return strstr(pair_command(p, 0, "MULTI\nPING\nEXEC"), "PONG") != nullptr;
}

PAIR_TEST(2, changed_aborts_only_transactions_whose_key_it_concerns)
{
    struct pair *p = *state;
    start_linked(p);
    assert_true(runs_after(p, "FLUSHDB"));
    assert_true(runs_after(p, "DEL k"));
    assert_false(runs_after(p, "SET k 1\nDEL k"));
    assert_false(runs_after(p, "RPUSH k a\nLPOP k"));
    assert_false(runs_after(p, "SET k 1"));
    assert_false(runs_after(p, "SET k 1"));
    assert_true(runs_after(p, "SET other 1\nSELECT 1\nSET k 1\nFLUSHDB\nSELECT 0"));
    assert_false(runs_after(p, "FLUSHDB\nSET k 1"));
    assert_false(runs_after(p, "FLUSHDB"));
    assert_false(runs_after(p, "HSET k f v"));
    assert_false(runs_after(p, "HSET k g v\nHDEL k g"));
}

/* Returns whether EXEC runs on node 0, if a DEL of node 1 arrives after the WATCH. Node 0 runs one line before the time of that
 * DEL, and one after it. */
static bool runs_after_late_delete(struct pair *p, const char *before, const char *after)
{
    pair_command(p, 0, "DEL k");
    pair_command(p, 0, before);
    pair_run(p, PAIR_STEP_MS);
    p->stalled[1][0] = true;
    pair_command(p, 1, "DEL k");
    pair_run(p, PAIR_STEP_MS);
    pair_command(p, 0, after);
    assert_answer(p, "WATCH k", "OK");
    p->stalled[1][0] = false;
    pair_settle(p);
    assert_answer(p, "EXISTS k", "1");
    return strstr(pair_command(p, 0, "MULTI\nPING\nEXEC"), "PONG") != nullptr;
}

PAIR_TEST(2, changed_aborts_no_transaction_for_a_delete_that_deletes_nothing)
{
    struct pair *p = *state;
    start_linked(p);
    assert_true(runs_after_late_delete(p, "PING", "INCR k"));
    assert_true(runs_after_late_delete(p, "PING", "HSET k new v"));
    assert_false(runs_after_late_delete(p, "HSET k old v", "HSET k new v"));
    assert_false(runs_after_late_delete(p, "SET k 5", "INCR k"));
}

PAIR_TEST(2, changed_wakes_the_readers_of_a_group_that_a_peer_destroys)
{
    struct pair *p = *state;
    start_linked(p);
    assert_answer(p, "XGROUP CREATE s g $ MKSTREAM", "OK");
    assert_answer(p, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "");
    pair_settle(p);
    assert_string_equal(pair_command(p, 1, "XGROUP DESTROY s g"), "1");
    pair_settle(p);
    assert_non_null(strstr(pair_replies(p, 0), "No such key"));
}

CLIENT_TEST(changed_has_listeners_only_while_clients_watch_wait_or_want_events)
{
    struct pair *p = *state;
    pair_start(p, 0);
    const struct key_changes *changes = &p->nodes[0].node->replica.changes;
    assert_int_equal(changes->listeners, 0);
    pair_command(p, 0, "WATCH a b a\nCONFIG SET notify-keyspace-events Ex");
    pair_settle(p);
    assert_int_equal(changes->listeners, 3);
    pair_command(p, 0, "CONFIG SET notify-keyspace-events E\nBLPOP a c 0.1");
    assert_int_equal(changes->listeners, 3);
    pair_run(p, 500);
    assert_int_equal(changes->listeners, 2);
    pair_command(p, 0, "UNWATCH");
    assert_int_equal(changes->listeners, 0);
}
