/* What keeps a node from beginning a cluster: rule 8 of docs/internals/voters.md. */
#include "pair.h"
#include "unit.h"

#define BEGINNING_MS 10000u

static void start_with(struct pair *p, uint32_t node, struct beginning_config config)
{
    p->nodes[node].config.leader_port = 6379;
    p->nodes[node].config.leader_timeout_ms = 2000;
    p->nodes[node].config.beginning = config;
    pair_start(p, node);
    pair_run(p, BEGINNING_MS);
}

static bool knows_leader(const struct pair *p, uint32_t node)
{
    return p->nodes[node].node->mesh.election.leader != nullptr;
}

PAIR_TEST(3, beginning_waits_for_all_listed_nodes_but_a_running_cluster_does_not)
{
    struct pair *p = *state;
    for (uint32_t i = 0; i < 3; i++) {
        start_with(p, i, (struct beginning_config){.lacks_expect = true});
        assert_int_equal(knows_leader(p, 0), i == 2);
    }
    assert_int_equal(p->nodes[0].node->mesh.election.expect, 2);
}

PAIR_TEST(3, beginning_holds_the_local_port_until_all_listed_nodes_have_met)
{
    struct pair *p = *state;
    for (uint32_t i = 0; i < 3; i++) {
        p->nodes[i].config.join_timeout_ms = 1000;
        start_with(p, i, (struct beginning_config){.lacks_expect = true});
        assert_int_equal(p->nodes[0].node->replica.joining, i < 2);
    }
}

static void assert_only_joins(struct pair *p, struct beginning_config config)
{
    start_with(p, 0, config);
    start_with(p, 1, config);
    assert_false(knows_leader(p, 0) || knows_leader(p, 1));
    start_with(p, 2, (struct beginning_config){});
    pair_stop(p, 2);
    pair_run(p, 2 * (uint64_t)BEGINNING_MS);
    assert_true(knows_leader(p, 0) && knows_leader(p, 1));
}

PAIR_TEST(3, beginning_needs_a_count_of_the_nodes)
{
    assert_only_joins(*state, (struct beginning_config){.lacks_count = true});
}

PAIR_TEST(3, beginning_needs_a_choice_of_the_disk)
{
    assert_only_joins(*state, (struct beginning_config){.lacks_disk_choice = true});
}

PAIR_TEST(2, beginning_needs_a_choice_of_the_port)
{
    struct pair *p = *state;
    for (uint32_t i = 0; i < 2; i++) {
        p->nodes[i].config.join_timeout_ms = 1000;
        p->nodes[i].config.beginning.lacks_port_choice = true;
        pair_start(p, i);
    }
    pair_run(p, BEGINNING_MS);
    assert_true(p->nodes[0].node->replica.joining && p->nodes[1].node->replica.joining);
}

PAIR_TEST(2, beginning_of_merging_ports_needs_the_choice_also_on_a_node_with_data)
{
    struct pair *p = *state;
    pair_add_disks(p);
    p->nodes[0].config.join_timeout_ms = p->nodes[1].config.join_timeout_ms = 1000;
    pair_start(p, 0);
    pair_run(p, BEGINNING_MS);
    pair_command(p, 0, "SET k v");
    pair_run(p, BEGINNING_MS);
    assert_string_equal(pair_replies(p, 0), "OK");
    pair_stop(p, 0);
    p->nodes[0].config.beginning.lacks_port_choice = true;
    pair_start_all(p);
    pair_run(p, BEGINNING_MS);
    assert_int_equal(p->nodes[0].node->mesh.members.count, 0);
    assert_true(p->nodes[1].node->replica.joining);
}

PAIR_TEST(2, beginning_alone_refuses_a_new_member)
{
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    p->nodes[1].config.join_timeout_ms = 1000;
    start_with(p, 0, (struct beginning_config){.stays_alone = true});
    start_with(p, 1, (struct beginning_config){});
    assert_int_equal(p->nodes[0].node->mesh.members.count, 0);
    assert_true(knows_leader(p, 0) && p->nodes[1].node->replica.joining);
}

PAIR_TEST(3, beginning_alone_admits_the_peers_of_a_lost_disk)
{
    struct pair *p = *state;
    for (uint32_t i = 0; i < 3; i++)
        start_with(p, i, (struct beginning_config){});
    pair_stop(p, 0);
    p->nodes[0].peers = 0;
    start_with(p, 0, (struct beginning_config){.stays_alone = true});
    assert_true(pair_is_meshed(p));
}
