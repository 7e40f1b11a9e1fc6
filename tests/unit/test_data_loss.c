/* Which clusters the members files of their nodes close. The bits of a mask stand for the nodes. */
#include "pair.h"
#include "unit.h"

#include "kv/client/data_loss.h"
#include "kv/data/cluster_records.h"
#include "kv/data/restore_record.h"
#include "kv/peer/roles.h"

enum { A, B, C, NODES };

#define ALL_NODES  7U
#define SETTLES_MS 5000U

static void start_with_file(struct pair *p, uint32_t node, bool had_data)
{
    pair_start(p, node);
    data_loss_begin(&p->nodes[node].node->clients, had_data);
}

static struct pair *start_founders(void **state, uint32_t had_data)
{
    struct pair *p = *state;
    pair_add_disks(p);
    for (uint32_t i = 0; i < NODES; i++) {
        p->nodes[i].config.leader_port = 6379;
        p->nodes[i].config.leader_timeout_ms = 1000;
        p->nodes[i].config.bootstrap_expect = NODES;
        start_with_file(p, i, (had_data & 1U << i) != 0);
    }
    return p;
}

static struct pair *begin_with_files(void **state, uint32_t had_data)
{
    struct pair *p = start_founders(state, had_data);
    pair_run(p, SETTLES_MS);
    return p;
}

static uint32_t refusing_nodes(struct pair *p)
{
    uint32_t nodes = 0;
    for (uint32_t i = 0; i < NODES; i++) {
        if (strstr(pair_command(p, i, "GET key"), CLUSTER_IS_LOST) != nullptr)
            nodes |= 1U << i;
    }
    return nodes;
}

static void restart_with_files(struct pair *p, bool had_data)
{
    for (uint32_t i = 0; i < NODES; i++)
        pair_stop(p, i);
    for (uint32_t i = 0; i < NODES; i++)
        start_with_file(p, i, had_data);
    pair_run(p, SETTLES_MS);
}

PAIR_TEST(3, data_loss_known_to_one_founder_closes_all_also_after_a_restart)
{
    struct pair *p = begin_with_files(state, 1U << B);
    assert_int_equal(refusing_nodes(p), ALL_NODES);
    restart_with_files(p, false);
    assert_int_equal(refusing_nodes(p), ALL_NODES);
}

PAIR_TEST(3, data_loss_known_to_a_founder_that_cannot_lead_yet_delays_the_election)
{
    struct pair *p = start_founders(state, 1U << B);
    while (p->nodes[B].node->replica.joining || p->nodes[C].node->replica.joining) {
        if (!pair_turn(p))
            pair_tick(p);
    }
    pair_cut(p, B, C);
    pair_run(p, SETTLES_MS);
    pair_heal(p, B, C);
    pair_run(p, SETTLES_MS);
    assert_int_equal(refusing_nodes(p), ALL_NODES);
}

PAIR_TEST(3, data_loss_known_to_two_founders_still_lets_one_lead)
{
    assert_int_equal(refusing_nodes(begin_with_files(state, 1U << B | 1U << C)), ALL_NODES);
}

PAIR_TEST(3, data_loss_is_not_seen_in_a_cluster_that_has_deleted_its_keys)
{
    struct pair *p = begin_with_files(state, 0);
    assert_int_equal(refusing_nodes(p), 0);
    assert_false(data_loss_is_used(&p->nodes[A].node->replica));
    pair_command(p, C, "SET key value");
    pair_run(p, SETTLES_MS);
    pair_command(p, C, "DEL key");
    pair_run(p, SETTLES_MS);
    restart_with_files(p, true);
    assert_int_equal(refusing_nodes(p), 0);
}

PAIR_TEST(3, data_loss_that_is_written_beside_keys_ends_also_in_a_cluster_that_was_at_rest)
{
    struct pair *p = begin_with_files(state, 0);
    pair_command(p, C, "SET key value");
    pair_run(p, SETTLES_MS);
    uint32_t leader = 0;
    while (!election_is_leader(&p->nodes[leader].node->mesh.election))
        assert_true(++leader < NODES);
    struct replica *r = &p->nodes[leader].node->replica;
    replica_begin(r);
    replica_use_log(r, 0);
    assert_int_equal(data_loss_write(r, pair_now(p, leader)), 0);
    replica_commit(r);
    pair_run(p, SETTLES_MS);
    assert_int_equal(cluster_records_get(r->store, CLUSTER_RECORD_LOST).size, 0);
}
