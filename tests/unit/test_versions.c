/* Nodes of an old and a new version in one cluster. */
#include "pair.h"
#include "peer.h"
#include "unit.h"
#include "visitor.h"

#include "kv/peer/versions.h"

static void link_peer(struct pair *p, struct peer *x, enum link_role role, unsigned format)
{
    peer_open(x, p->nodes[0].node, p->now, role);
    x->format = format;
    x->origin += RECORD_FORMAT - format;
    peer_hello(x, NULL, 0);
}

PAIR_TEST(3, versions_0_3_0_is_refused_by_a_node_that_knows_voters)
{
    struct pair *p = *state;
    struct peer x;
    pair_start_with_leader(p);
    link_peer(p, &x, LINK_RECEIVER, VERSIONS_FORMAT_MIN);
    bool refused = x.link.state == LINK_CLOSED && strstr(x.link.reason, "before 0.4.0") != NULL;
    peer_close(&x);
    assert_true(refused);
}

PAIR_TEST(1, versions_before_0_3_0_are_refused)
{
    struct pair *p = *state;
    struct peer x;
    pair_start(p, 0);
    link_peer(p, &x, LINK_RECEIVER, VERSIONS_FORMAT_MIN - 1);
    bool refused = x.link.state == LINK_CLOSED && strstr(x.link.reason, "before 0.3.0") != NULL;
    peer_close(&x);
    assert_true(refused);
}

/* The sum would replace the increments that have not arrived yet. */
PAIR_TEST(1, versions_a_member_that_was_never_met_makes_no_counter_a_sum)
{
    struct pair *p = *state;
    pair_start(p, 0);
    struct node *n = p->nodes[0].node;
    n->replica.has_peers = true;
    assert_string_equal(pair_command(p, 0, "HSETEX other EX 100 FIELDS 1 f v"), "1");
    assert_non_null(members_add(&n->mesh.members, bytes_text("unmet")));
    assert_string_equal(pair_command(p, 0, "HINCRBY h f 5"), "5");
    pair_command(p, 0, "HEXPIRE h 100 FIELDS 1 f");
    assert_int_equal(store_format(n->replica.store), RECORD_FORMAT);
}
