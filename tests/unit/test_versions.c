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
