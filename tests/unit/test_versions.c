/* Which versions a node links with. */
#include "pair.h"
#include "peer.h"
#include "unit.h"

PAIR_TEST(1, versions_before_0_5_0_are_refused_with_the_way_to_upgrade)
{
    struct pair *p = *state;
    pair_start(p, 0);
    for (unsigned format = 4; format <= RECORD_FORMAT; format++) {
        struct peer x;
        peer_open(&x, p->nodes[0].node, p->now, LINK_RECEIVER);
        x.format = format;
        peer_hello(&x, NULL, 0);
        bool refused =
            x.link.state == LINK_CLOSED && strstr(x.link.reason, "to 0.6.0 first") != NULL;
        peer_close(&x);
        assert_int_equal(refused, format < 7);
        assert_int_equal(p->nodes[0].node->mesh.members.count, !refused);
    }
}

PAIR_TEST(1, versions_a_member_that_was_never_met_takes_no_command_away)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_non_null(members_add(&p->nodes[0].node->mesh.members, bytes_text("unmet")));
    assert_string_equal(pair_command(p, 0, "HSETEX h EX 100 FIELDS 1 f v"), "1");
}
