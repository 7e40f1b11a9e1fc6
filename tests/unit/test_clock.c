/* The fence against wrong clocks: nothing from further ahead than clocks may differ is merged, who is
 * behind is let in, and a node that most disagree with takes no writes. */
#include "comparing.h"
#include "unit.h"

#include "kv/peer/clocks.h"

#define DRIFT_MS 5000u /* of pair.c */

/* --- one link ------------------------------------------------------------------------------ */

/* The stamp that is so far ahead of the node's clock. */
static uint64_t ahead(const struct comparing *c, uint64_t ms)
{
    return stamp_of_wall(c->f.pair.now.wall_ms + ms);
}

enum way {
    BY_HELLO_CLOCK,
    BY_HELLO_VECTOR,
    BY_HEARTBEAT_CLOCK,
    BY_HEARTBEAT_VECTOR,
    BY_HEARTBEAT_DURABLE,
    BY_STREAM_RECORD,
    BY_STREAM_THROUGH,
    BY_DELTA_BEGIN,
    BY_DELTA_RECORD,
    BY_DELTA_DROPPED,
    BY_DELTA_FORCED,
    WAYS
};

/* Something that is so far ahead comes by that way. */
static void send_ahead(struct comparing *c, enum way way, uint64_t ms)
{
    struct peer *x = &c->f.x;
    struct vector v;
    struct record rec = comparing_record("k", ahead(c, ms), PEER_ORIGIN);
    if (way == BY_HELLO_CLOCK || way == BY_HELLO_VECTOR)
        peer_open(x, c->f.node, c->f.pair.now, LINK_RECEIVER);
    else if (way < BY_DELTA_BEGIN)
        comparing_link(c);
    else
        comparing_ask(c);
    comparing_vector(c, &v, rec.stamp, 0);
    x->clock_ahead_ms = way == BY_HELLO_CLOCK || way == BY_HEARTBEAT_CLOCK ? (int64_t)ms : 0;
    if (way == BY_HELLO_CLOCK || way == BY_HELLO_VECTOR)
        peer_hello(x, way == BY_HELLO_VECTOR ? &v : nullptr, 0);
    else if (way == BY_HEARTBEAT_CLOCK || way == BY_HEARTBEAT_VECTOR)
        peer_heartbeat(x, way == BY_HEARTBEAT_VECTOR ? &v : nullptr);
    else if (way == BY_HEARTBEAT_DURABLE)
        peer_heartbeat_durable(x, nullptr, &v);
    else if (way == BY_STREAM_RECORD || way == BY_STREAM_THROUGH)
        peer_records(x, 0, rec.stamp, &rec, way == BY_STREAM_RECORD);
    else
        peer_delta_begin(x, 0, way == BY_DELTA_BEGIN ? &v : nullptr);
    if (way == BY_DELTA_RECORD)
        peer_delta_records(x, &rec, 1);
    if (way == BY_DELTA_DROPPED || way == BY_DELTA_FORCED) {
        peer_mark(x, STORE_PARTITIONS);
        peer_delta_end(x, way == BY_DELTA_DROPPED ? &v : nullptr,
                       way == BY_DELTA_FORCED ? rec.stamp : 0);
    }
    vector_close(&v);
}

TEST(link_takes_what_is_as_far_ahead_as_clocks_may_differ)
{
    for (enum way way = 0; way < WAYS; way++) {
        struct comparing c;
        comparing_open(&c);
        send_ahead(&c, way, DRIFT_MS);
        if (c.f.x.link.state == LINK_CLOSED)
            fail_msg("by way %d: %s", (int)way, c.f.x.link.reason);
        situation_close(&c.f);
    }
}

TEST(link_refuses_what_is_further_ahead_and_merges_nothing_of_it)
{
    for (enum way way = 0; way < WAYS; way++) {
        struct comparing c;
        struct frame_reader payload;
        comparing_open(&c);
        uint64_t far = ahead(&c, DRIFT_MS + 1);
        send_ahead(&c, way, DRIFT_MS + 1);
        situation_assert_ended(&c.f, "the clock of peer, or a stamp it sent, is about 5 s ahead "
                                     "of a's; at most 5000 ms are allowed");
        assert_true(peer_take_until(&c.f.x, FRAME_REFUSED, &payload));
        assert_int_equal(frame_read_u16(&payload), 6);
        const struct node *n = c.f.node;
        assert_int_equal(store_live_count(n->replica.store), 0);
        assert_true(n->replica.clock.stamps.last < far);
        assert_true(vector_get(&n->replica.vector, FIRST_ORIGIN) == PAST_STAMP);
        assert_true(vector_get(&n->replica.vector, c.f.x.origin) < far);
        assert_int_equal(vector_get(&n->replica.dropped, FIRST_ORIGIN), 0);
        assert_int_equal(n->replica.unconfirmed_stamp, 0);
        bool by_hello = way == BY_HELLO_CLOCK || way == BY_HELLO_VECTOR;
        assert_int_equal(members_find(&n->mesh.members, bytes_text("peer")) == nullptr, by_hello);
        situation_close(&c.f);
    }
}

/* Otherwise a new node would count itself as caught up by the member's other link, and serve without data. */
TEST(link_takes_no_member_for_one_with_data_by_a_heartbeat_that_it_refuses)
{
    struct comparing c;
    comparing_open(&c);
    comparing_link(&c);
    struct member *m = c.f.x.link.member;
    m->refusals |= MEMBER_IS_NEW;
    c.f.x.clock_ahead_ms = DRIFT_MS + 1;
    peer_heartbeat(&c.f.x, nullptr);
    assert_int_equal(m->refusals, MEMBER_IS_NEW);
    situation_close(&c.f);
}

TEST(link_takes_what_is_behind_by_any_amount)
{
    struct comparing c;
    comparing_open(&c);
    peer_open(&c.f.x, c.f.node, c.f.pair.now, LINK_RECEIVER);
    c.f.x.clock_ahead_ms = -86400000;
    peer_hello(&c.f.x, nullptr, 0);
    peer_heartbeat(&c.f.x, nullptr);
    assert_int_equal(c.f.x.link.state, LINK_LIVE);
    assert_true(c.f.x.link.member->clock_difference_ms == -86400000);
    situation_close(&c.f);
}

TEST(link_that_is_refused_over_the_clock_says_why_in_peers)
{
    struct pair p;
    pair_open(&p, 2);
    p.nodes[1].clock_ahead_ms = 3600000;
    pair_start_all(&p);
    pair_run(&p, 3000);
    static const char *const REASON = "the clock of b, or a stamp it sent, is about 3600 s ahead "
                                      "of a's; at most 5000 ms are allowed (--max-clock-drift)";
    for (uint32_t i = 0; i < 2; i++) {
        const char *peers = pair_command(&p, i, "PEERS");
        assert_non_null(strstr(peers, "state=refused"));
        assert_non_null(strstr(peers, REASON));
    }
    assert_int_equal(p.nodes[0].node->mesh.members.count, 0);
    pair_close(&p);
}

/* --- which node is wrong ------------------------------------------------------------------- */

static void assert_takes_writes(struct pair *p, uint32_t node, bool takes)
{
    static const char *const WRITES[] = {"SET k v", "SETEX k 100 v", "EXPIRE k 50", "PERSIST k",
                                         "DEL k"};
    for (size_t i = 0; i < sizeof WRITES / sizeof WRITES[0]; i++) {
        const char *reply = pair_command(p, node, WRITES[i]);
        bool refused = strstr(reply, "ERROR this node's clock differs from most peers'") == reply;
        if (refused == takes)
            fail_msg("node %u answers %s to %s", node, reply, WRITES[i]);
    }
    const char *info = pair_command(p, node, "INFO");
    assert_non_null(strstr(info, takes ? "\nready:yes\n" : "\nready:no\n"));
}

TEST(node_refuses_writes_while_it_disagrees_with_most)
{
    for (int i = 0; i < 2; i++) {
        struct pair p;
        pair_open(&p, 3);
        pair_start_all(&p);
        pair_run(&p, 3000);
        pair_command(&p, 0, "SET old value");
        pair_run(&p, 1000);
        p.nodes[0].clock_ahead_ms = i == 0 ? 20000 : -20000;
        pair_run(&p, 4000);
        assert_takes_writes(&p, 0, false);
        assert_takes_writes(&p, 1, true);
        assert_takes_writes(&p, 2, true);
        assert_string_equal(pair_command(&p, 0, "GET old"), "value");
        assert_string_equal(pair_command(&p, 0, "COUNT"), "1");
        pair_run(&p, 20000); /* it does not forget why, while it is so */
        assert_takes_writes(&p, 0, false);
        p.nodes[0].clock_ahead_ms = 0;
        pair_run(&p, 20000);
        assert_takes_writes(&p, 0, true);
        assert_true(pair_is_meshed(&p));
        assert_true(pair_is_equal(&p));
        pair_close(&p);
    }
}

TEST(node_of_two_goes_on_whoever_is_wrong)
{
    struct pair p;
    pair_open(&p, 2);
    p.nodes[1].clock_ahead_ms = 3600000;
    pair_start_all(&p);
    pair_run(&p, 10000);
    assert_takes_writes(&p, 0, true);
    assert_takes_writes(&p, 1, true);
    assert_true(p.nodes[0].node->replica.counters.records_received == 0);
    pair_close(&p);
}

/* Who has never been let in is known by an address only: it counts all the same. */
TEST(node_that_was_never_let_in_finds_itself_wrong_too)
{
    struct pair p;
    pair_open(&p, 3);
    p.nodes[2].clock_ahead_ms = -3600000;
    pair_start_all(&p);
    pair_run(&p, 5000);
    assert_int_equal(p.nodes[2].node->mesh.members.count, 0);
    assert_takes_writes(&p, 2, false);
    assert_takes_writes(&p, 0, true);
    assert_takes_writes(&p, 1, true);
    pair_close(&p);
}

TEST(node_with_one_wrong_peer_of_three_goes_on)
{
    struct pair p;
    pair_open(&p, 4);
    p.nodes[3].clock_ahead_ms = 3600000;
    pair_start_all(&p);
    pair_run(&p, 5000);
    for (uint32_t i = 0; i < 3; i++)
        assert_takes_writes(&p, i, true);
    assert_takes_writes(&p, 3, false);
    pair_close(&p);
}

/* --- a clock that was ahead ---------------------------------------------------------------- */

#define HOUR_MS 3600000

/* Peers whose own clocks were wrong had objected to this one before it leapt. */
TEST(writes_from_before_a_leap_keep_their_order)
{
    struct pair p;
    pair_open(&p, 2);
    p.nodes[0].clock_ahead_ms = -34000;
    pair_start_all(&p);
    pair_run(&p, 60000);
    assert_string_equal(pair_command(&p, 0, "SET k old"), "OK");
    pair_run(&p, 1000);
    assert_string_equal(pair_command(&p, 1, "SET k new"), "OK");
    p.nodes[1].clock_ahead_ms = HOUR_MS;
    pair_run(&p, 200);
    p.nodes[0].clock_ahead_ms = p.nodes[1].clock_ahead_ms = 0;
    pair_run(&p, 20000);
    assert_true(pair_is_meshed(&p));
    assert_string_equal(pair_command(&p, 0, "GET k"), "new");
    assert_string_equal(pair_command(&p, 1, "GET k"), "new");
    pair_close(&p);
}

/* It may stop right after that, and be started when its clock is right. */
TEST(node_knows_how_far_it_is_ahead_as_soon_as_a_peer_refuses_it)
{
    struct pair p;
    pair_open(&p, 2);
    pair_start(&p, 0);
    pair_run(&p, LINK_HEARTBEAT_MS / 2); /* their heartbeats do not cross */
    pair_start(&p, 1);
    pair_run(&p, 3000);
    p.nodes[1].clock_ahead_ms = HOUR_MS;
    uint64_t refused_mono_ms = 0;
    for (uint32_t i = 0; i < 40 && refused_mono_ms == 0; i++) {
        pair_run(&p, PAIR_STEP_MS);
        refused_mono_ms = p.nodes[1].node->mesh.members.list[0]->clock_refused_mono_ms;
    }
    assert_true(refused_mono_ms == p.now.mono_ms);
    assert_true(p.nodes[1].node->replica.clock.ahead.by == stamp_of_wall(HOUR_MS));
    pair_close(&p);
}

TEST(clocks_that_were_behind_leave_no_skew)
{
    struct pair p;
    pair_open(&p, 4);
    pair_start_all(&p);
    pair_run(&p, 3000);
    /* One other is wrong in the same way. */
    p.nodes[0].clock_ahead_ms = p.nodes[1].clock_ahead_ms = -HOUR_MS;
    pair_run(&p, 2 * CLOCK_SETTLED_UNSURE_MS);
    assert_int_equal(p.nodes[1].node->replica.clock.skew_ms, HOUR_MS);
    p.nodes[0].clock_ahead_ms = p.nodes[1].clock_ahead_ms = 0;
    pair_run(&p, 10000);
    assert_true(pair_is_meshed(&p));
    for (uint32_t n = 0; n < 4; n++)
        assert_int_equal(p.nodes[n].node->replica.clock.skew_ms, 0);
    pair_close(&p);
}

/* What was there before would be gone on all nodes. */
TEST(node_lets_nothing_expire_for_good_by_a_clock_that_peers_object_to)
{
    struct pair p;
    pair_open(&p, 2);
    pair_start_all(&p);
    pair_run(&p, 3000);
    pair_command(&p, 0, "SETEX k 600 v");
    pair_run(&p, 1000);
    p.nodes[1].clock_ahead_ms = HOUR_MS;
    pair_run(&p, 30000);
    assert_string_equal(pair_command(&p, 1, "GET k"), "NOT_FOUND");
    p.nodes[1].clock_ahead_ms = 0;
    pair_run(&p, 30000);
    assert_true(pair_is_meshed(&p));
    assert_string_equal(pair_command(&p, 0, "GET k"), "v");
    assert_string_equal(pair_command(&p, 1, "GET k"), "v");
    pair_close(&p);
}

PAIR_TEST(2, node_that_is_cut_off_keeps_the_only_copy_that_a_jump_of_its_clock_hides)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_cut(p, 0, 1);
    pair_command(p, 1, "SETEX k 600 v");
    p->nodes[1].clock_ahead_ms = HOUR_MS;
    pair_run(p, 30000);
    p->nodes[1].clock_ahead_ms = 0;
    assert_string_equal(pair_command(p, 1, "GET k"), "v");
}

TEST(node_shows_again_what_its_wrong_clock_has_hidden)
{
    struct pair p;
    pair_open(&p, 3);
    pair_start_all(&p);
    pair_run(&p, 3000);
    pair_command(&p, 0, "RPUSH list a\nEXPIRE list 600\nINCR count\nEXPIRE count 600");
    pair_command(&p, 0, "HSETEX fields EX 600 FIELDS 1 f v\nSETEX text 600 v");
    pair_command(&p, 0, "SADD gone m\nEXPIRE gone 2");
    pair_run(&p, 1000);
    pair_cut(&p, 0, 2);
    pair_cut(&p, 1, 2);
    p.nodes[0].clock_ahead_ms = p.nodes[1].clock_ahead_ms = HOUR_MS;
    pair_run(&p, 20000);
    p.nodes[2].clock_ahead_ms = HOUR_MS; /* too short for its sweep */
    pair_run(&p, 200);
    assert_string_equal(pair_command(&p, 1, "DBSIZE"), "0");
    for (uint32_t i = 0; i < 3; i++)
        p.nodes[i].clock_ahead_ms = 0;
    pair_heal(&p, 0, 2);
    pair_heal(&p, 1, 2);
    pair_run(&p, CLOCK_SETTLED_UNSURE_MS + 15000);
    for (uint32_t i = 0; i < 3; i++) {
        assert_string_equal(pair_command(&p, i, "LLEN list\nGET count\nHGET fields f\nGET text"),
                            "1\n1\nv\nv");
        assert_string_equal(pair_command(&p, i, "EXISTS gone\nDBSIZE"), "0\n4");
    }
    assert_true(pair_is_equal(&p));
    p.now.wall_ms += 600000;
    p.now.mono_ms += 600000;
    pair_run(&p, 10000);
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(store_live_count(p.nodes[i].node->replica.store), 0);
    pair_close(&p);
}

/* a and b were ahead together and are right now. c is down. */
static void skew_without_c(struct pair *p)
{
    pair_open(p, 3);
    for (uint32_t n = 0; n < 2; n++) {
        p->nodes[n].clock_ahead_ms = HOUR_MS;
        pair_start(p, n);
    }
    pair_run(p, 20000);
    assert_string_equal(pair_command(p, 0, "SET text old"), "OK");
    p->nodes[0].clock_ahead_ms = p->nodes[1].clock_ahead_ms = 0;
    pair_run(p, 10000);
}

/* b is away for longer than the skew. At last, only c can pass the skew on. */
TEST(new_node_adopts_a_skew_that_most_nodes_have)
{
    struct pair p;
    skew_without_c(&p);
    pair_stop(&p, 1);
    p.now.wall_ms += 2 * HOUR_MS;
    p.now.mono_ms += 2 * HOUR_MS;
    pair_start(&p, 2);
    pair_run(&p, 2 * CLOCK_SETTLED_UNSURE_MS);
    assert_string_equal(pair_command(&p, 2, "GET text\nSET text new"), "old\nOK");
    pair_cut(&p, 0, 1);
    pair_start(&p, 1);
    pair_run(&p, 2 * CLOCK_SETTLED_UNSURE_MS);
    for (uint32_t n = 0; n < 3; n++) {
        assert_int_equal(p.nodes[n].node->replica.clock.skew_ms, HOUR_MS);
        assert_string_equal(pair_command(&p, n, "GET text"), "new");
    }
    pair_close(&p);
}

/* Starts c, which has met a long ago, and writes before it meets the others again. */
static void start_c_apart(struct pair *p)
{
    struct record rec = {.key = bytes_text("text"),
                         .value = bytes_text("new"),
                         .stamp = stamp_of_wall(p->now.wall_ms),
                         .origin = 1000};
    pair_start(p, 2);
    assert_int_equal(
        vector_advance(&p->nodes[2].node->replica.vector, p->nodes[0].config.origin, 1), 0);
    assert_int_equal(replica_receive(&p->nodes[2].node->replica, &rec), 0);
    assert_int_equal(vector_advance(&p->nodes[2].node->replica.vector, rec.origin, rec.stamp), 0);
}

/* b is away, and would keep its copies where they are. */
TEST(stamps_of_a_majority_stay_although_a_peer_has_written_apart)
{
    struct pair p;
    skew_without_c(&p);
    pair_cut(&p, 0, 1);
    pair_cut(&p, 2, 1);
    start_c_apart(&p);
    pair_run(&p, 2 * CLOCK_SETTLED_UNSURE_MS);
    assert_string_equal(pair_command(&p, 2, "SET text newest"), "OK");
    pair_heal(&p, 0, 1);
    pair_heal(&p, 2, 1);
    pair_run(&p, 2 * CLOCK_SETTLED_UNSURE_MS);
    assert_true(pair_is_meshed(&p));
    for (uint32_t n = 0; n < 3; n++) {
        assert_string_equal(pair_command(&p, n, "GET text"), "newest");
    }
    pair_close(&p);
}

/* For the clock of c, its monotonic time has stood still for eight seconds. */
PAIR_TEST(3, node_that_was_suspended_adopts_the_skew_again)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    p->now.wall_ms -= 12000;
    pair_run(p, 15000);
    pair_command(p, 0, "SET balance 100");
    pair_run(p, 1000);
    pair_cut(p, 0, 2);
    pair_cut(p, 1, 2);
    pair_command(p, 0, "SET balance 0");
    pair_run(p, 8000);
    p->nodes[2].node->replica.clock.offset_ms -= 8000;
    pair_heal(p, 0, 2);
    pair_heal(p, 1, 2);
    pair_run(p, 2 * CLOCK_SETTLED_UNSURE_MS);
    for (uint32_t n = 0; n < 3; n++) {
        assert_string_equal(pair_command(p, n, "GET balance"), "0");
        assert_int_equal(p->nodes[n].node->replica.clock.skew_ms, 12000);
    }
}

/* As after a start of nodes whose clocks were ahead by different amounts. */
PAIR_TEST(3, nodes_whose_disks_have_different_skews_adopt_the_greatest)
{
    struct pair *p = *state;
    pair_start_all(p);
    for (uint32_t n = 0; n < 3; n++)
        p->nodes[n].node->replica.clock.skew_ms = (n + 1) * HOUR_MS;
    pair_run(p, 30000);
    assert_true(pair_is_meshed(p));
}

/* Stamps that lead the clocks do not say how late it is. */
TEST(one_wrong_clock_deletes_nothing_where_all_stamps_are_skewed)
{
    struct pair p;
    pair_open(&p, 3);
    for (uint32_t i = 0; i < 3; i++)
        p.nodes[i].clock_ahead_ms = HOUR_MS;
    pair_start_all(&p);
    pair_run(&p, 3000);
    for (uint32_t i = 0; i < 3; i++)
        p.nodes[i].clock_ahead_ms = 0;
    pair_run(&p, 60000);
    pair_command(&p, 0, "RPUSH list a\nEXPIRE list 600\nSETEX text 600 v");
    pair_command(&p, 0, "HSETEX fields EX 600 FIELDS 1 f v");
    pair_run(&p, 10000);
    p.nodes[1].clock_ahead_ms = HOUR_MS;
    pair_run(&p, 30000);
    p.nodes[1].clock_ahead_ms = 0;
    pair_run(&p, 60000);
    for (uint32_t i = 0; i < 3; i++)
        assert_string_equal(pair_command(&p, i, "LLEN list\nHGET fields f\nGET text"), "1\nv\nv");
    pair_close(&p);
}

TEST(node_logs_what_is_refused_over_a_clock_once_a_minute)
{
    struct pair p;
    pair_open(&p, 2);
    p.nodes[1].clock_ahead_ms = HOUR_MS;
    pair_start_all(&p);
    for (uint32_t minute = 0; minute < 3; minute++) {
        pair_run(&p, 60000);
        for (uint32_t i = 0; i < 2; i++)
            assert_in_range(unit_notices(&p.nodes[i].node->replica.notices, "the clock of b"), 1,
                            2);
    }
    pair_close(&p);
}

/* As of a machine without a battery, which is wrong for long. */
TEST(a_peer_whose_clock_is_behind_does_not_keep_expired_keys_in_memory)
{
    struct pair p;
    pair_open(&p, 3);
    pair_start_all(&p);
    pair_run(&p, 1000);
    p.nodes[2].clock_ahead_ms = -7 * 86400 * INT64_C(1000);
    pair_run(&p, 10000);
    assert_string_equal(pair_command(&p, 0, "SETEX k 1 v"), "OK");
    pair_run(&p, 1000 + CLOCKS_TOLD_MS);
    assert_int_equal(store_live_count(p.nodes[0].node->replica.store), 0);
    assert_int_equal(store_live_count(p.nodes[1].node->replica.store), 0);
    pair_close(&p);
}
