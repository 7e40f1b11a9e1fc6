/* Nodes of an old and a new version in one cluster. */
#include "pair.h"
#include "peer.h"
#include "unit.h"

#include "kv/peer/versions.h"

static void link_peer(struct pair *p, struct peer *x, enum link_role role, unsigned format)
{
    peer_open(x, p->nodes[0].node, p->now, role);
    x->format = format;
    x->origin += RECORD_FORMAT - format;
    peer_hello(x, NULL, 0);
}

static bool all_know_the_format(const struct pair *p)
{
    return versions_know(&p->nodes[0].node->mesh, RECORD_FORMAT);
}

PAIR_TEST(1, versions_an_older_member_counts_until_it_is_upgraded_or_forgotten)
{
    struct pair *p = *state;
    for (int forgotten = 0; forgotten < 2; forgotten++) {
        struct peer x;
        pair_start(p, 0);
        link_peer(p, &x, LINK_RECEIVER, VERSIONS_FORMAT_MIN);
        assert_int_not_equal(x.link.state, LINK_CLOSED);
        peer_close(&x);
        pair_run(p, 2000);
        assert_false(all_know_the_format(p));
        if (forgotten) {
            assert_string_equal(pair_command(p, 0, "FORGET peer"), "OK");
        } else {
            x.now = p->now;
            link_peer(p, &x, LINK_RECEIVER, RECORD_FORMAT);
            assert_int_not_equal(x.link.state, LINK_CLOSED);
        }
        assert_true(all_know_the_format(p));
        peer_close(&x);
        pair_stop(p, 0);
    }
}

/* The first part of a key has a flag of format 5. */
#define NEWER_WRITE "HSET h f 1"

PAIR_TEST(1, versions_what_an_older_member_cannot_store_is_not_written)
{
    struct pair *p = *state;
    struct peer x;
    pair_start(p, 0);
    link_peer(p, &x, LINK_RECEIVER, VERSIONS_FORMAT_MIN);
    assert_string_equal(pair_command(p, 0, NEWER_WRITE "\nEXPIRE h 100"), "1\n1");
    assert_string_equal(
        pair_command(p, 0, "XGROUP CREATE x g $ MKSTREAM\nXGROUP CREATECONSUMER x g c"), "OK\n1");
    assert_int_equal(store_format(p->nodes[0].node->replica.store), VERSIONS_FORMAT_MIN);
    peer_close(&x);
}

/* Another node has accepted the write without knowing the older one. */
PAIR_TEST(2, versions_the_flag_of_a_first_part_is_not_passed_on)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_command(p, 1, NEWER_WRITE);
    pair_settle(p);
    assert_int_equal(store_format(p->nodes[1].node->replica.store), RECORD_FORMAT);
    assert_true(store_format(p->nodes[0].node->replica.store) <= VERSIONS_FORMAT_MIN);
}

/* Its vector would cover the records that it cannot get. */
PAIR_TEST(2, versions_an_older_node_is_refused_if_it_could_not_store_all_records)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_command(p, 0, NEWER_WRITE);
    for (int role = 0; role < 2; role++) {
        struct frame_reader payload;
        struct peer x;
        link_peer(p, &x, role == 0 ? LINK_RECEIVER : LINK_SENDER, VERSIONS_FORMAT_MIN);
        assert_int_equal(x.link.state, LINK_CLOSED);
        assert_true(peer_take_until(&x, FRAME_REFUSED, &payload));
        assert_int_equal(frame_read_u16(&payload), REFUSED_VERSION);
        assert_bytes_are(
            frame_read_text(&payload),
            "peer runs simple-kv 0.2.0, which cannot store all records that a has: upgrade peer");
        peer_close(&x);
    }
}

PAIR_TEST(1, versions_a_consumer_with_two_times_needs_the_newer_format)
{
    struct pair *p = *state;
    pair_start(p, 0);
    pair_command(p, 0, "XADD x 1 f v\nXGROUP CREATE x g 0\nXREADGROUP GROUP g c STREAMS x >");
    assert_true(store_format(p->nodes[0].node->replica.store) <= VERSIONS_FORMAT_MIN);
    pair_command(p, 0, "XGROUP CREATECONSUMER x g other");
    assert_int_equal(store_format(p->nodes[0].node->replica.store), RECORD_FORMAT);
}

PAIR_TEST(1, versions_before_0_2_0_are_refused)
{
    struct pair *p = *state;
    struct peer x;
    pair_start(p, 0);
    link_peer(p, &x, LINK_RECEIVER, VERSIONS_FORMAT_MIN - 1);
    bool refused = x.link.state == LINK_CLOSED && strstr(x.link.reason, "before 0.2.0") != NULL;
    peer_close(&x);
    assert_true(refused);
}
