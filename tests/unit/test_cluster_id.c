/* Data from outside stays out of a cluster, and the cluster's own nodes always find together. */
#include "pair.h"
#include "unit.h"
#include "visitor.h"

#include "kv/data/restore_entry.h"
#include "kv/leader/orders.h"
#include "kv/peer/roles.h"
#include "kv/peer/unfinished_restore.h"

enum { A, B, C, D, E };

#define BIT(node) (1U << (node))
#define SETTLE_MS 12000U

static void use_leader_ports(struct pair *p)
{
    for (uint32_t i = 0; i < p->size; i++) {
        p->nodes[i].config.leader_port = 6379;
        p->nodes[i].config.leader_timeout_ms = 1000;
        p->nodes[i].config.max_clients = 10;
    }
}

/* Defines a test with five nodes, and the same with leader ports. */
#define CLUSTER_TEST(name)                                                                         \
    static void name##_story(struct pair *p);                                                      \
    PAIR_TEST(5, name)                                                                             \
    {                                                                                              \
        name##_story(*state);                                                                      \
    }                                                                                              \
    PAIR_TEST(5, name##_with_leader_ports)                                                         \
    {                                                                                              \
        use_leader_ports(*state);                                                                  \
        name##_story(*state);                                                                      \
    }                                                                                              \
    static void name##_story(struct pair *p)

static void start(struct pair *p, uint32_t node, uint32_t peers)
{
    p->nodes[node].peers = peers;
    p->draws_ids = true;
    pair_start(p, node);
}

static void start_two(struct pair *p, uint32_t a, uint32_t b)
{
    start(p, a, BIT(b));
    start(p, b, BIT(a));
    pair_run(p, 4000);
}

static void start_alone(struct pair *p, uint32_t node)
{
    start(p, node, 0);
    pair_run(p, 2000);
}

static void put(struct pair *p, uint32_t node, const char *line)
{
    const bool is_answered = strcmp(pair_command(p, node, line), "OK") == 0;
    pair_run(p, 200);
    if (!is_answered) /* it has waited for the disk */
        assert_string_equal(pair_replies(p, node), "OK");
}

static void dial(struct pair *p, uint32_t node, uint32_t peer)
{
    mesh_add_peer(&p->nodes[node].node->mesh, bytes_text(p->nodes[peer].host),
                  p->nodes[peer].config.advertise_port);
}

static bool sets_aside(const struct pair *p, uint32_t node)
{
    return p->nodes[node].node->mesh.cluster.sets_aside;
}

/* A and B. */
static void start_production(struct pair *p)
{
    start_two(p, A, B);
    put(p, A, "SET order paid");
}

static void assert_production_is_unharmed(struct pair *p)
{
    pair_run(p, SETTLE_MS);
    for (uint32_t node = A; node <= B; node++) {
        assert_string_equal(pair_command(p, node, "GET order"), "paid");
        assert_string_equal(pair_command(p, node, "DBSIZE"), "1");
        assert_false(sets_aside(p, node));
    }
}

static void assert_keeps_its_key(struct pair *p, uint32_t node)
{
    assert_string_equal(pair_command(p, node, "GET order"), "test");
    assert_false(sets_aside(p, node));
}

/* Otherwise it would inherit an id, and a damaged peer has no runs that show the two to be of one cluster. */
PAIR_TEST(2, cluster_id_is_stored_with_the_first_key_of_a_peer)
{
    struct pair *p = *state;
    pair_add_disks(p);
    start_two(p, A, B);
    pair_command(p, A, "SET order paid");
    pair_settle(p);
    assert_string_equal(pair_command(p, B, "GET order"), "paid");
    const struct buffer *members = &p->nodes[B].node->replica.members_text;
    assert_int_equal(cluster_id_parse(buffer_bytes(members)).standing, STANDING_IN_USE);
}

/* --- strangers ------------------------------------------------------------------------------- */

CLUSTER_TEST(cluster_id_refuses_the_flush_of_a_lone_node)
{
    pair_add_disks(p);
    start_production(p);
    start_alone(p, C);
    put(p, C, "FLUSHALL");
    pair_stop(p, C);
    start(p, C, BIT(A));
    assert_production_is_unharmed(p);
    assert_false(sets_aside(p, C));
}

CLUSTER_TEST(cluster_id_refuses_the_delete_of_a_lone_node)
{
    start_production(p);
    start_alone(p, C);
    put(p, C, "SET order test");
    assert_string_equal(pair_command(p, C, "DEL order"), "1");
    dial(p, A, C);
    assert_production_is_unharmed(p);
    assert_false(sets_aside(p, C));
}

CLUSTER_TEST(cluster_id_leaves_a_lone_node_its_keys)
{
    start_production(p);
    start_alone(p, C);
    put(p, C, "SET order test");
    dial(p, B, C);
    pair_run(p, 1000);
    dial(p, C, A);
    assert_production_is_unharmed(p);
    assert_keeps_its_key(p, C);
    assert_int_equal(p->nodes[A].node->mesh.members.count, 1);
}

CLUSTER_TEST(cluster_id_refuses_a_lone_node_that_has_only_a_user)
{
    start_production(p);
    start_alone(p, C);
    put(p, C, "ACL SETUSER tester on nopass");
    dial(p, C, A);
    assert_production_is_unharmed(p);
    assert_int_equal(p->nodes[A].node->mesh.members.count, 1);
    assert_false(sets_aside(p, C));
}

CLUSTER_TEST(cluster_id_keeps_two_clusters_apart)
{
    start_production(p);
    start_two(p, C, D);
    put(p, C, "FLUSHALL");
    dial(p, C, A);
    dial(p, B, C);
    assert_production_is_unharmed(p);
    assert_false(sets_aside(p, C));
}

CLUSTER_TEST(cluster_id_refuses_a_listed_node_that_comes_from_another_cluster)
{
    pair_add_disks(p);
    start_production(p);
    start_two(p, C, D);
    put(p, C, "FLUSHALL");
    pair_stop(p, C);
    start(p, C, BIT(A));
    dial(p, A, C);
    assert_production_is_unharmed(p);
}

/* B returns from a copy of its disk, under another name. */
static void start_copy(struct pair *p, uint32_t peers)
{
    pair_add_disks(p);
    start_production(p);
    pair_run(p, 2000);
    pair_stop(p, B);
    p->unreachable[A][B] = true;
    p->nodes[B].config.name = "copy";
    p->nodes[B].storage.is_copy = true;
    p->nodes[B].storage.expects_peers = peers != 0;
    start(p, B, peers);
    pair_run(p, 2000);
}

CLUSTER_TEST(cluster_id_keeps_a_renamed_copy_alone)
{
    start_copy(p, 0);
    put(p, B, "FLUSHALL");
    pair_run(p, 2000);
    pair_stop(p, B);
    p->nodes[B].storage.is_copy = false;
    start(p, B, 0);
    pair_run(p, SETTLE_MS);
    assert_string_equal(pair_command(p, A, "GET order"), "paid");
    assert_null(members_find(&p->nodes[A].node->mesh.members, bytes_text("copy")));
}

CLUSTER_TEST(cluster_id_lets_a_copy_with_peers_join)
{
    start_copy(p, BIT(A));
    assert_non_null(members_find(&p->nodes[A].node->mesh.members, bytes_text("copy")));
}

CLUSTER_TEST(cluster_id_takes_no_stranger_for_the_member_of_its_name)
{
    start_production(p);
    pair_stop(p, B);
    p->nodes[C].config.name = "b";
    start_two(p, C, D);
    put(p, C, "FLUSHALL");
    members_add(&p->nodes[A].node->mesh.members, bytes_text("d"));
    dial(p, C, A);
    pair_run(p, SETTLE_MS);
    assert_string_equal(pair_command(p, A, "GET order"), "paid");
}

static void assert_empty_node_is_no_bridge(struct pair *p, uint32_t first, uint32_t second)
{
    start_production(p);
    start_two(p, C, D);
    put(p, C, "FLUSHALL");
    put(p, C, "SET order test");
    start(p, E, 0);
    dial(p, E, first);
    dial(p, E, second);
    assert_production_is_unharmed(p);
    assert_keeps_its_key(p, C);
    assert_string_equal(pair_command(p, E, "DBSIZE"), "1");
}

CLUSTER_TEST(cluster_id_lets_no_empty_node_bridge_from_production)
{
    assert_empty_node_is_no_bridge(p, A, C);
}

CLUSTER_TEST(cluster_id_lets_no_empty_node_bridge_to_production)
{
    assert_empty_node_is_no_bridge(p, C, A);
}

CLUSTER_TEST(cluster_id_takes_no_node_for_new_that_has_fetched_the_data_of_production)
{
    start_production(p);
    start_two(p, C, D);
    put(p, C, "FLUSHALL");
    put(p, C, "SET order test");
    pair_stop(p, D);
    pair_cut(p, C, D);
    start(p, D, BIT(A) | BIT(C));
    pair_run(p, 1000);
    pair_heal(p, C, D);
    assert_production_is_unharmed(p);
}

CLUSTER_TEST(cluster_id_refuses_a_node_that_has_tried_a_backup_of_the_cluster)
{
    start_production(p);
    start_alone(p, C);
    struct vector *restored = &p->nodes[C].node->replica.vector;
    const struct replica *a = &p->nodes[A].node->replica;
    assert_int_equal(vector_advance(restored, a->origin, a->last_write), 0);
    assert_int_equal(vector_advance(restored, restore_origin(p->now.wall_ms), RESTORE_FRESH), 0);
    put(p, C, "SET order test");
    dial(p, A, C);
    pair_run(p, 1000);
    if (p->nodes[C].config.leader_port !=
        0) /* without one, the node is lone only until it has --peers */
        dial(p, C, B);
    assert_production_is_unharmed(p);
    assert_keeps_its_key(p, C);
}

CLUSTER_TEST(cluster_id_sets_a_member_aside_that_has_returned_without_disk_and_peers)
{
    start_production(p);
    pair_stop(p, B);
    pair_cut(p, A, B);
    start_alone(p, B);
    put(p, B, "SET order test");
    pair_heal(p, A, B);
    pair_run(p, SETTLE_MS);
    assert_string_equal(pair_command(p, A, "GET order"), "paid");
    assert_true(sets_aside(p, B));
}

PAIR_TEST(5, cluster_id_sets_a_voter_aside_that_has_led_alone)
{
    struct pair *p = *state;
    use_leader_ports(p);
    start_production(p);
    pair_stop(p, B);
    p->unreachable[A][B] = true;
    start_alone(p, B);
    put(p, B, "SET order test");
    dial(p, B, A);
    pair_run(p, SETTLE_MS);
    assert_true(sets_aside(p, B));
}

PAIR_TEST(5, cluster_id_sets_a_member_without_a_seat_aside_that_has_led_alone)
{
    struct pair *p = *state;
    use_leader_ports(p);
    start_production(p);
    start_alone(p, C);
    put(p, C, "SET order test");
    struct members *members = &p->nodes[A].node->mesh.members;
    members_set_address(members, members_add(members, bytes_text("c")),
                        bytes_text(p->nodes[C].host), p->nodes[C].config.advertise_port);
    pair_run(p, SETTLE_MS);
    assert_true(sets_aside(p, C));
}

/* B begins a second log, with the name and the address that A knows. */
PAIR_TEST(5, cluster_id_keeps_two_logs_of_the_same_members_apart)
{
    struct pair *p = *state;
    use_leader_ports(p);
    start_production(p);
    pair_stop(p, B);
    pair_cut(p, A, B);
    pair_cut(p, A, C);
    start_two(p, B, C);
    put(p, B, "SET order test");
    members_add(&p->nodes[A].node->mesh.members, bytes_text("c"));
    pair_heal(p, A, B);
    pair_run(p, SETTLE_MS);
    assert_string_equal(pair_command(p, A, "GET order"), "paid");
    assert_keeps_its_key(p, B);
    assert_null(members_find(&p->nodes[B].node->mesh.members, bytes_text("a")));
}

/* C is empty when it links. Before A gets its delta, C has joined D and E. */
PAIR_TEST(5, cluster_id_refuses_the_delta_of_another_log)
{
    struct pair *p = *state;
    use_leader_ports(p);
    start_production(p);
    start_two(p, C, D);
    dial(p, C, A);
    while (pair_link(p, C, A, LINK_SENDER) == nullptr ||
           pair_link(p, C, A, LINK_SENDER)->state != LINK_HELLO)
        pair_turn(p);
    put(p, C, "FLUSHALL");
    assert_production_is_unharmed(p);
}

/* --- members --------------------------------------------------------------------------------- */

static void assert_one_cluster(struct pair *p, const char *keys)
{
    pair_run(p, SETTLE_MS);
    assert_true(pair_is_meshed(p) && pair_is_equal(p));
    for (uint32_t node = 0; node < p->size; node++)
        assert_false(p->nodes[node].node != nullptr && sets_aside(p, node));
    assert_string_equal(pair_command(p, A, "DBSIZE"), keys);
}

/* As on one machine, where all nodes dial from the IP of the first. */
CLUSTER_TEST(cluster_id_lets_a_node_join_whose_address_another_member_seems_to_have)
{
    p->nodes[B].config.advertise_host = p->nodes[C].config.advertise_host = p->nodes[A].host;
    start(p, B, BIT(A) | BIT(C));
    start(p, C, BIT(A) | BIT(B));
    pair_run(p, 4000);
    start(p, A, BIT(B) | BIT(C));
    assert_one_cluster(p, "0");
}

CLUSTER_TEST(cluster_id_lets_a_lone_node_join_an_empty_cluster)
{
    start_alone(p, A);
    put(p, A, "SET order paid");
    start_two(p, B, C);
    dial(p, A, B);
    assert_one_cluster(p, "1");
}

CLUSTER_TEST(cluster_id_lets_members_return_that_were_cut_off_before_any_write)
{
    start_two(p, A, B);
    pair_cut(p, A, B);
    pair_reset(p, A, B);
    put(p, A, "SET a 1");
    put(p, B, "SET b 1");
    pair_run(p, SETTLE_MS);
    pair_heal(p, A, B);
    assert_one_cluster(p, "2");
}

PAIR_TEST(3, cluster_id_lets_new_nodes_that_list_each_other_meet_late)
{
    struct pair *p = *state;
    const char *const writes[] = {"SET a 1", "SET b 1", "SET c 1"};
    for (uint32_t node = A; node <= C; node++) {
        pair_cut(p, node, (node + 1) % 3);
        pair_cut(p, node, (node + 2) % 3);
        start(p, node, (BIT(A) | BIT(B) | BIT(C)) & ~BIT(node));
        put(p, node, writes[node]);
    }
    for (uint32_t node = A; node <= C; node++)
        pair_heal(p, node, (node + 1) % 3);
    assert_one_cluster(p, "3");
}

CLUSTER_TEST(cluster_id_lets_a_member_return_with_a_new_name)
{
    pair_add_disks(p);
    start_production(p);
    pair_run(p, 2000);
    pair_stop(p, B);
    p->nodes[B].config.name = "renamed";
    start(p, B, BIT(A));
    put(p, A, "SET since v");
    pair_run(p, SETTLE_MS);
    assert_string_equal(pair_command(p, B, "DBSIZE"), "2");
}

static void assert_wiped_member_sets_aside(struct pair *p, uint32_t dialler, uint32_t other)
{
    start_production(p);
    pair_stop(p, B);
    pair_cut(p, A, B);
    start(p, B, BIT(A));
    put(p, B, "SET since v");
    pair_heal(p, A, B);
    p->unreachable[other][dialler] = true;
    pair_run(p, SETTLE_MS);
    assert_string_equal(pair_command(p, A, "DBSIZE"), "1");
    assert_true(sets_aside(p, B));
}

CLUSTER_TEST(cluster_id_sets_a_wiped_member_aside_that_dials)
{
    assert_wiped_member_sets_aside(p, B, A);
}

CLUSTER_TEST(cluster_id_sets_a_wiped_member_aside_that_is_dialled)
{
    assert_wiped_member_sets_aside(p, A, B);
}

/* As with late DNS: some nodes find each other first, and may begin logs. Then one node gets a key, and all find the rest. */
static void assert_new_nodes_find_together(struct pair *p, struct random *random)
{
    for (uint32_t node = A; node <= E; node++)
        start(p, node, 0);
    for (uint64_t early = random_below(random, 4); early > 0; early--) {
        dial(p, (uint32_t)random_below(random, 5), (uint32_t)random_below(random, 5));
        pair_run(p, random_below(random, 3000));
    }
    put(p, (uint32_t)random_below(random, 5), "SET order paid");
    for (uint32_t node = A, shift = (uint32_t)random_below(random, 5); node <= E; node++) {
        for (uint32_t peer = A; peer <= E; peer++)
            dial(p, (node + shift) % 5, peer);
        pair_run(p, random_below(random, 2) * random_below(random, 1500));
    }
    assert_one_cluster(p, "1");
    for (uint32_t node = A; node <= E; node++)
        pair_stop(p, node);
}

CLUSTER_TEST(cluster_id_lets_five_new_nodes_find_together_in_any_order)
{
    struct random random;
    random_init(&random, 1);
    for (int round = 0; round < 20; round++)
        assert_new_nodes_find_together(p, &random);
}

/* --- rules that need a story of their own ---------------------------------------------------- */

static const struct cluster_id *id_of(const struct pair *p, uint32_t node)
{
    return &p->nodes[node].node->mesh.cluster.id;
}

static bool has_id_of(const struct pair *p, uint32_t node, uint32_t other)
{
    return cluster_id_equal(id_of(p, node), id_of(p, other));
}

static const char *outsider_of(const struct pair *p, uint32_t node)
{
    const struct outsider *o = &p->nodes[node].node->mesh.cluster.outsider;
    return o->refused_mono_ms != 0 ? o->reason : "";
}

/* `to` gets the disk of `from`, which may run. */
static void copy_disk(struct pair *p, uint32_t to, uint32_t from)
{
    memory_disk_copy(p->nodes[to].disk, p->nodes[from].disk);
    memory_disk_crash(p->nodes[to].disk, MEMORY_KILL);
}

static void wipe(struct pair *p, uint32_t node)
{
    pair_stop(p, node);
    memory_disk_wipe(p->nodes[node].disk);
}

static void start_three(struct pair *p)
{
    for (uint32_t node = A; node <= C; node++)
        start(p, node, (BIT(A) | BIT(B) | BIT(C)) & ~BIT(node));
    pair_run(p, 4000);
    put(p, A, "SET order paid");
    pair_run(p, 2000);
}

CLUSTER_TEST(cluster_id_stays_through_a_restart)
{
    pair_add_disks(p);
    start_production(p);
    const struct cluster_id before = *id_of(p, A);
    pair_cut_power(p, A);
    pair_stop(p, B);
    start_alone(p, A);
    assert_true(before.born_ms != 0 && cluster_id_equal(&before, id_of(p, A)));
}

CLUSTER_TEST(cluster_id_refusal_counts_the_keys_of_both_sides)
{
    start_production(p);
    start_alone(p, C);
    put(p, C, "MSET order test other test");
    dial(p, C, A);
    pair_run(p, 1000);
    assert_non_null(strstr(outsider_of(p, A), "c (2 keys) and a (1 key) have data of clusters"));
}

CLUSTER_TEST(cluster_id_recruits_no_empty_node_at_the_address_of_a_member)
{
    start_production(p);
    pair_stop(p, B);
    p->nodes[B].config.name = "other";
    start_alone(p, B);
    pair_run(p, SETTLE_MS);
    assert_string_equal(pair_command(p, B, "DBSIZE"), "0");
}

/* Production dials the new node first, at an address that it lists by mistake. */
PAIR_TEST(5, cluster_id_lets_a_new_node_try_its_own_peers_first)
{
    struct pair *p = *state;
    start_production(p);
    start_alone(p, C);
    put(p, C, "SET order test");
    p->nodes[D].config.join_timeout_ms = 5000;
    p->stalled[C][D] = true;
    start(p, D, BIT(C));
    dial(p, A, D);
    pair_run(p, 500);
    p->stalled[C][D] = false;
    pair_run(p, SETTLE_MS);
    assert_keeps_its_key(p, D);
}

CLUSTER_TEST(cluster_id_lets_two_empty_nodes_bridge_no_clusters)
{
    start_production(p);
    start_alone(p, C);
    put(p, C, "FLUSHALL");
    put(p, C, "SET order test");
    start_two(p, D, E);
    dial(p, D, A);
    dial(p, E, C);
    assert_production_is_unharmed(p);
    assert_keeps_its_key(p, C);
}

PAIR_TEST(5, cluster_id_merges_no_new_node_that_only_one_side_lists)
{
    struct pair *p = *state;
    start_production(p);
    pair_cut(p, A, C);
    start(p, C, BIT(A));
    put(p, C, "FLUSHALL");
    pair_heal(p, A, C);
    assert_production_is_unharmed(p);
}

PAIR_TEST(5, cluster_id_merges_a_late_founder_into_nodes_that_have_met)
{
    struct pair *p = *state;
    pair_cut(p, A, C);
    pair_cut(p, B, C);
    start(p, C, BIT(A));
    put(p, C, "SET c 1");
    start(p, A, BIT(C));
    put(p, A, "SET a 1");
    start(p, B, BIT(A));
    pair_run(p, 2000);
    pair_heal(p, A, C);
    pair_heal(p, B, C);
    assert_one_cluster(p, "2");
}

/* E is a new node that both clusters list by mistake. */
PAIR_TEST(5, cluster_id_lets_no_listed_node_bridge_two_founders)
{
    struct pair *p = *state;
    start_production(p);
    start(p, C, BIT(E));
    put(p, C, "FLUSHALL");
    pair_cut(p, C, E);
    start(p, E, BIT(A) | BIT(C));
    pair_run(p, 2000);
    pair_heal(p, C, E);
    assert_production_is_unharmed(p);
}

/* The cluster has grown from a wrong volume, which is even the older one. */
CLUSTER_TEST(cluster_id_sets_no_corrected_volume_aside)
{
    pair_add_disks(p);
    p->nodes[C].config.name = "a";
    for (uint32_t node = A; node <= C; node += 2) {
        start_alone(p, node);
        put(p, node, node == A ? "SET order paid" : "SET order test");
        pair_stop(p, node);
    }
    start_two(p, A, B);
    pair_stop(p, A);
    copy_disk(p, A, C);
    start(p, A, BIT(B));
    pair_run(p, SETTLE_MS);
    assert_keeps_its_key(p, A);
    assert_string_equal(pair_command(p, B, "GET order"), "paid");
}

CLUSTER_TEST(cluster_id_sets_no_node_aside_that_an_operator_has_restored)
{
    uint64_t written = 0;
    start_production(p);
    pair_stop(p, B);
    pair_cut(p, A, B);
    start_alone(p, B);
    put(p, B, "SET order test");
    struct replica *r = &p->nodes[B].node->replica;
    assert_int_equal(unfinished_restore_note(r, p->now, RESTORE_IS_RUNNING, &written), 0);
    assert_int_equal(unfinished_restore_note(r, p->now, RESTORE_HAS_FINISHED, &written), 0);
    pair_heal(p, A, B);
    pair_run(p, SETTLE_MS);
    assert_keeps_its_key(p, B);
}

/* Takes the id off the disks, as if they were of an earlier version. */
static void stop_without_id(struct pair *p, uint32_t node)
{
    pair_run(p, 2000);
    pair_stop(p, node);
    memory_disk_lose(p->nodes[node].disk, "members");
}

CLUSTER_TEST(cluster_id_is_agreed_on_by_nodes_that_had_none)
{
    pair_add_disks(p);
    start_production(p);
    stop_without_id(p, A);
    stop_without_id(p, B);
    start_two(p, A, B);
    assert_one_cluster(p, "1");
    assert_true(has_id_of(p, A, B));
}

CLUSTER_TEST(cluster_id_keeps_two_clusters_apart_that_had_none)
{
    pair_add_disks(p);
    start_production(p);
    start_alone(p, C);
    put(p, C, "FLUSHALL");
    stop_without_id(p, C);
    start(p, C, BIT(A));
    assert_production_is_unharmed(p);
}

static void start_without_id(struct pair *p, uint32_t node, const char *line)
{
    start_alone(p, node);
    put(p, node, line);
    stop_without_id(p, node);
    start_alone(p, node);
}

/* B takes the inherited id of A, and links, but gets none of its records. */
static void take_id_without_records(struct pair *p)
{
    p->nodes[B].config.join_timeout_ms = 5000;
    start(p, B, BIT(A));
    for (uint32_t step = 0; step < 100 && p->nodes[B].node->mesh.members.count == 0; step++) {
        if (!pair_turn(p))
            pair_tick(p);
    }
    pair_cut(p, A, B);
    pair_run(p, 200);
    assert_true(has_id_of(p, B, A));
    assert_int_equal(store_live_count(p->nodes[B].node->replica.store), 0);
}

PAIR_TEST(5, cluster_id_lets_an_empty_node_follow_a_source_that_has_lost_its_id)
{
    struct pair *p = *state;
    pair_add_disks(p);
    start_without_id(p, A, "SET order paid");
    take_id_without_records(p);
    put(p, A, "SET later v");
    pair_run(p, SETTLE_MS);
    stop_without_id(p, A);
    pair_heal(p, A, B);
    start(p, A, BIT(B));
    pair_run(p, SETTLE_MS);
    assert_true(has_id_of(p, B, A));
    assert_int_equal(store_live_count(p->nodes[B].node->replica.store), 2);
}

/* A has lost its id only for a moment: C gives it back, before B gets a record. */
PAIR_TEST(5, cluster_id_lets_an_empty_node_follow_a_source_that_has_got_its_id_back)
{
    struct pair *p = *state;
    pair_add_disks(p);
    start_two(p, A, C);
    put(p, A, "SET order paid");
    stop_without_id(p, A);
    pair_cut(p, A, C);
    pair_cut(p, B, C);
    start_alone(p, A);
    take_id_without_records(p);
    pair_heal(p, A, C);
    dial(p, A, C);
    pair_run(p, SETTLE_MS);
    assert_true(has_id_of(p, A, C) && !has_id_of(p, B, C));
    pair_heal(p, A, B);
    pair_run(p, SETTLE_MS);
    assert_string_equal(pair_command(p, B, "GET order"), "paid");
}

/* The damage has taken A's vector, so A and C share no run. */
PAIR_TEST(5, cluster_id_lets_an_empty_node_leave_a_damaged_peer_for_one_that_has_lost_its_id)
{
    struct pair *p = *state;
    pair_add_disks(p);
    start_without_id(p, C, "SET order paid");
    start_alone(p, A);
    put(p, A, "SET order part");
    p->nodes[A].node->replica.joining = p->nodes[A].node->replica.refilling = true;
    pair_cut(p, B, C);
    p->nodes[B].config.join_timeout_ms = 5000;
    start(p, B, BIT(A) | BIT(C));
    pair_run(p, 300);
    assert_true(has_id_of(p, B, A) && p->nodes[B].node->mesh.is_new);
    pair_heal(p, B, C);
    pair_run(p, SETTLE_MS);
    assert_string_equal(pair_command(p, B, "GET order"), "paid");
}

PAIR_TEST(5, cluster_id_keeps_an_empty_node_with_the_source_that_it_hears)
{
    struct pair *p = *state;
    pair_add_disks(p);
    start_without_id(p, C, "SET order test");
    start_without_id(p, A, "SET order paid");
    take_id_without_records(p);
    dial(p, B, C);
    pair_run(p, 1000);
    assert_true(has_id_of(p, B, A));
}

/* --- copies ---------------------------------------------------------------------------------- */

CLUSTER_TEST(cluster_id_lets_a_copy_dial_only_its_peers)
{
    pair_add_disks(p);
    start_three(p);
    copy_disk(p, D, C);
    pair_stop(p, C);
    p->nodes[D].config.name = "c";
    p->nodes[D].storage.is_copy = true;
    start_alone(p, D);
    put(p, D, "FLUSHALL");
    assert_production_is_unharmed(p);
}

CLUSTER_TEST(cluster_id_keeps_a_renamed_copy_out_that_is_in_use)
{
    pair_add_disks(p);
    start_three(p);
    copy_disk(p, D, C);
    p->nodes[D].storage.is_copy = true;
    start_alone(p, D);
    put(p, D, "FLUSHALL");
    dial(p, D, A);
    assert_production_is_unharmed(p);
}

CLUSTER_TEST(cluster_id_lets_a_moved_node_wait_to_be_dialled)
{
    pair_add_disks(p);
    start_production(p);
    pair_run(p, 2000);
    pair_stop(p, B);
    pair_cut(p, A, B);
    p->nodes[B].storage.is_copy = true;
    p->nodes[B].config.join_timeout_ms = 5000;
    start_alone(p, B);
    assert_true(p->nodes[B].node->replica.joining);
    pair_run(p, DIAL_BACKOFF_MAX_MS);
    assert_false(p->nodes[B].node->replica.joining);
}

CLUSTER_TEST(cluster_id_keeps_the_seat_from_a_clone)
{
    pair_add_disks(p);
    start_three(p);
    copy_disk(p, D, C);
    p->nodes[D].config.name = "c";
    start(p, D, BIT(A) | BIT(B));
    pair_run(p, SETTLE_MS);
    assert_non_null(strstr(outsider_of(p, A), "is in use by another live node"));
    put(p, D, "FLUSHALL");
    pair_stop(p, C);
    assert_production_is_unharmed(p);
    start(p, C, BIT(A) | BIT(B));
    pair_run(p, SETTLE_MS);
    assert_int_equal(mesh_linked_count(&p->nodes[C].node->mesh), 2);
}

/* The clone answers the handshake, and only then learns that it is refused. */
CLUSTER_TEST(cluster_id_keeps_the_seat_from_a_clone_that_is_dialled)
{
    pair_add_disks(p);
    start_three(p);
    copy_disk(p, D, C);
    p->nodes[D].config.name = "c";
    for (uint32_t node = A; node <= C; node++)
        p->unreachable[D][node] = true;
    start(p, D, 0);
    dial(p, A, D);
    pair_run(p, SETTLE_MS);
    assert_false(has_id_of(p, D, A));
}

CLUSTER_TEST(cluster_id_keeps_the_seat_from_a_clone_that_meets_only_its_original)
{
    pair_add_disks(p);
    start_three(p);
    copy_disk(p, D, C);
    p->nodes[D].config.name = "c";
    pair_cut(p, D, A);
    pair_cut(p, D, B);
    start(p, D, BIT(C));
    pair_run(p, SETTLE_MS);
    assert_false(has_id_of(p, D, A));
    assert_true(has_id_of(p, C, A));
}

/* D is a clone of C, has been flushed alone, and reaches only B. */
static void start_flushed_clone(struct pair *p)
{
    copy_disk(p, D, C);
    p->nodes[D].config.name = "c";
    for (uint32_t node = A; node <= C; node++)
        pair_cut(p, D, node);
    start(p, D, BIT(A) | BIT(B));
    pair_run(p, SETTLE_MS);
    put(p, D, "FLUSHALL");
}

static void assert_clone_stays_out(struct pair *p)
{
    pair_heal(p, D, B);
    for (uint32_t i = 0; i < p->nodes[D].node->mesh.members.count; i++)
        members_dial_now(&p->nodes[D].node->mesh.members, p->nodes[D].node->mesh.members.list[i]);
    assert_production_is_unharmed(p);
    assert_false(has_id_of(p, D, A));
    pair_stop(p, C);
    assert_production_is_unharmed(p);
}

CLUSTER_TEST(cluster_id_keeps_the_seat_of_a_member_that_only_a_peer_hears)
{
    pair_add_disks(p);
    start_three(p);
    pair_cut(p, B, C);
    start_flushed_clone(p);
    assert_clone_stays_out(p);
}

CLUSTER_TEST(cluster_id_keeps_the_seat_of_a_member_that_has_just_fallen_silent)
{
    pair_add_disks(p);
    start_three(p);
    start_flushed_clone(p);
    pair_cut(p, B, C);
    pair_run(p, 3 * LINK_HEARTBEAT_MS / 2);
    assert_clone_stays_out(p);
}

CLUSTER_TEST(cluster_id_keeps_the_seat_of_a_member_that_this_run_has_never_met)
{
    pair_add_disks(p);
    start_three(p);
    start_flushed_clone(p);
    pair_cut(p, B, C);
    pair_stop(p, B);
    start(p, B, BIT(A) | BIT(C));
    pair_run(p, 200);
    assert_clone_stays_out(p);
}

/* D replaces C, which is cut off, but still runs. */
static void replace_running_member(struct pair *p)
{
    pair_add_disks(p);
    start_three(p);
    p->nodes[D].config.name = "c";
    pair_cut(p, C, D);
    pair_cut(p, C, A);
    pair_cut(p, C, B);
    pair_run(p, SETTLE_MS);
    start(p, D, BIT(A) | BIT(B));
    pair_run(p, SETTLE_MS);
    assert_int_equal(mesh_linked_count(&p->nodes[D].node->mesh), 2);
}

CLUSTER_TEST(cluster_id_keeps_the_seat_from_a_member_that_was_replaced_while_it_ran)
{
    replace_running_member(p);
    pair_heal(p, C, A);
    pair_heal(p, C, B);
    pair_run(p, SETTLE_MS);
    put(p, C, "FLUSHALL");
    pair_stop(p, D);
    assert_production_is_unharmed(p);
    start(p, D, BIT(A) | BIT(B));
    pair_run(p, SETTLE_MS);
    assert_int_equal(mesh_linked_count(&p->nodes[D].node->mesh), 2);
}

PAIR_TEST(5, cluster_id_lets_no_two_namesakes_drive_each_other_out)
{
    struct pair *p = *state;
    replace_running_member(p);
    pair_cut(p, D, A);
    pair_cut(p, D, B);
    pair_run(p, SETTLE_MS);
    pair_heal(p, C, D);
    dial(p, C, D);
    dial(p, D, C);
    pair_run(p, SETTLE_MS);
    assert_true(has_id_of(p, D, A));
}

/* B has given the seat to D in a partition, but A still has C. */
PAIR_TEST(5, cluster_id_lets_a_member_stay_that_has_its_seat_at_another_node)
{
    struct pair *p = *state;
    pair_add_disks(p);
    start_three(p);
    p->nodes[D].config.name = "c";
    pair_cut(p, B, A);
    pair_cut(p, B, C);
    pair_cut(p, D, A);
    pair_cut(p, D, C);
    pair_run(p, SETTLE_MS);
    start(p, D, BIT(B));
    pair_run(p, SETTLE_MS);
    pair_heal(p, B, C);
    pair_run(p, SETTLE_MS);
    assert_non_null(strstr(outsider_of(p, B), "is in use by another live node"));
    assert_true(has_id_of(p, C, A));
}

/* Each peer has heard the earlier run a moment ago. */
CLUSTER_TEST(cluster_id_admits_a_restarted_member_at_once)
{
    pair_add_disks(p);
    start_three(p);
    for (uint32_t down_ms = 0; down_ms <= 3 * LINK_HEARTBEAT_MS; down_ms += 300) {
        pair_stop(p, C);
        pair_run(p, down_ms);
        start(p, C, BIT(A) | BIT(B));
        pair_run(p, 300);
        assert_int_equal(mesh_linked_count(&p->nodes[C].node->mesh), 2);
        pair_run(p, 2 * LINK_HEARTBEAT_MS);
    }
}

/* The stamps of the earlier run are later than the restart, and only A has reported them to B. */
CLUSTER_TEST(cluster_id_takes_no_restart_behind_a_cut_for_a_copy)
{
    pair_add_disks(p);
    p->nodes[C].clock_ahead_ms = (int64_t)p->nodes[C].config.max_clock_drift_ms - 200;
    start_three(p);
    pair_cut(p, B, C);
    pair_run(p, SETTLE_MS);
    pair_stop(p, C);
    pair_heal(p, B, C);
    pair_cut(p, A, C);
    start(p, C, BIT(A) | BIT(B));
    pair_run(p, SETTLE_MS);
    assert_true(has_id_of(p, C, A));
    assert_int_equal(mesh_linked_count(&p->nodes[C].node->mesh), 1);
}

/* B restarts, and first reaches another cluster that has the same names. */
CLUSTER_TEST(cluster_id_lets_no_stranger_call_a_member_a_copy)
{
    pair_add_disks(p);
    start_production(p);
    p->nodes[C].config.name = "a";
    p->nodes[D].config.name = "b";
    start_two(p, C, D);
    put(p, C, "SET order test");
    pair_stop(p, B);
    pair_cut(p, A, B);
    start(p, B, BIT(A) | BIT(C) | BIT(D));
    pair_run(p, SETTLE_MS);
    assert_true(has_id_of(p, B, A));
}

static void put_by_leader(struct pair *p, const char *line)
{
    for (uint32_t node = A; node <= C; node++) {
        const struct node *n = p->nodes[node].node;
        if (n == nullptr || !election_is_leader(&n->mesh.election))
            continue;
        struct visitor *v = visitor_new(p, node);
        visitor_ask(v, line);
        pair_run(p, 1000);
        return;
    }
    fail();
}

/* A and B return from older snapshots of their disks than C, and go on without it. */
static void fork_the_log(struct pair *p)
{
    use_leader_ports(p);
    pair_add_disks(p);
    start_three(p);
    copy_disk(p, D, A);
    copy_disk(p, E, B);
    put_by_leader(p, "SET order test\n");
    for (uint32_t node = A; node <= C; node++)
        pair_stop(p, node);
    copy_disk(p, A, D);
    copy_disk(p, B, E);
    memory_disk_wipe(p->nodes[D].disk);
    start_two(p, A, B);
    pair_run(p, SETTLE_MS);
    put_by_leader(p, "SET order paid\n");
    start(p, C, BIT(A) | BIT(B));
}

PAIR_TEST(5, cluster_id_keeps_forked_logs_apart)
{
    struct pair *p = *state;
    fork_the_log(p);
    assert_production_is_unharmed(p);
    assert_keeps_its_key(p, C);
    assert_non_null(strstr(outsider_of(p, A), "have logs that have forked"));
}

/* Production has stopped for the copy, so both sides have all of their last common term. */
PAIR_TEST(5, cluster_id_keeps_copies_apart_that_have_elected_their_own_leader)
{
    struct pair *p = *state;
    use_leader_ports(p);
    pair_add_disks(p);
    start_production(p);
    for (uint32_t node = A; node <= B; node++) {
        pair_run(p, 2000);
        pair_stop(p, node);
        copy_disk(p, C + node, node);
        p->nodes[C + node].config.name = p->nodes[node].name;
        p->nodes[C + node].storage.is_copy = true;
    }
    start_two(p, A, B);
    start_two(p, C, D);
    pair_run(p, SETTLE_MS);
    put(p, D, "FLUSHALL");
    pair_stop(p, B);
    pair_stop(p, C);
    dial(p, D, A);
    pair_run(p, SETTLE_MS);
    assert_string_equal(pair_command(p, A, "GET order"), "paid");
}

PAIR_TEST(5, cluster_id_lets_no_empty_node_bridge_forked_logs)
{
    struct pair *p = *state;
    fork_the_log(p);
    start(p, D, BIT(A) | BIT(C));
    assert_production_is_unharmed(p);
    assert_keeps_its_key(p, C);
}

CLUSTER_TEST(cluster_id_keeps_two_wiped_members_apart_from_the_third)
{
    pair_add_disks(p);
    start_three(p);
    pair_cut(p, A, C);
    pair_cut(p, B, C);
    wipe(p, A);
    wipe(p, B);
    start_two(p, A, B);
    put(p, A, "SET order test");
    pair_heal(p, A, C);
    pair_heal(p, B, C);
    dial(p, A, C);
    pair_run(p, SETTLE_MS);
    assert_keeps_its_key(p, A);
    assert_string_equal(pair_command(p, C, "GET order"), "paid");
}

/* All three start without their disks, and elect leaders. D and E keep the disks of A and B. */
static void unmount_all_disks(struct pair *p)
{
    for (uint32_t node = A; node <= C; node++) {
        if (p->nodes[node].node != nullptr)
            pair_stop(p, node);
    }
    copy_disk(p, D, A);
    copy_disk(p, E, B);
    for (uint32_t node = A; node <= C; node++)
        memory_disk_wipe(p->nodes[node].disk);
    for (uint32_t election = 0; election < 3; election++) {
        for (uint32_t node = A; node <= C; node++) {
            if (election > 0)
                pair_stop(p, node);
            start(p, node, (BIT(A) | BIT(B) | BIT(C)) & ~BIT(node));
        }
        pair_run(p, 4000);
    }
}

/* What the server does with a node that gives up its log. */
static void rejoin(struct pair *p, uint32_t node)
{
    wipe(p, node);
    start(p, node, (BIT(A) | BIT(B) | BIT(C)) & ~BIT(node));
    cluster_id_rejoin(&p->nodes[node].node->mesh, bytes_text(""));
}

static void run_and_rejoin(struct pair *p)
{
    pair_run(p, SETTLE_MS);
    for (uint32_t node = A; node <= C; node++) {
        if (sets_aside(p, node))
            rejoin(p, node);
    }
    pair_run(p, SETTLE_MS);
}

static void mount_disk(struct pair *p, uint32_t node, uint32_t keeper)
{
    pair_stop(p, node);
    copy_disk(p, node, keeper);
    start(p, node, (BIT(A) | BIT(B) | BIT(C)) & ~BIT(node));
    run_and_rejoin(p);
}

static void start_three_with_leader_ports(struct pair *p)
{
    use_leader_ports(p);
    pair_add_disks(p);
    start_three(p);
    assert_true(election_is_leader(&p->nodes[A].node->mesh.election));
}

/* The follower's journal has the last write, but not yet its commit. */
PAIR_TEST(5, cluster_id_lets_no_log_without_data_replace_that_of_a_disk_that_returns)
{
    struct pair *p = *state;
    start_three_with_leader_ports(p);
    assert_string_equal(visitor_ask(visitor_new(p, A), "SET last write\n"), "OK\n");
    unmount_all_disks(p);
    mount_disk(p, B, E);
    mount_disk(p, A, D);
    assert_string_equal(pair_command(p, C, "GET last"), "write");
    assert_one_cluster(p, "2");
}

static void return_an_outdated_disk(struct pair *p)
{
    start_three_with_leader_ports(p);
    pair_stop(p, B);
    pair_run(p, 2000);
    assert_string_equal(visitor_ask(visitor_new(p, A), "SET last write\n"), "OK\n");
    unmount_all_disks(p);
    mount_disk(p, B, E);
    assert_null(p->nodes[B].node->mesh.election.leader);
    assert_non_null(strstr(pair_command(p, A, "GET last"), "has lost its data"));
    assert_non_null(strstr(pair_command(p, C, "GET last"), "has lost its data"));
}

PAIR_TEST(5, cluster_id_waits_for_most_disks_if_an_outdated_one_returns_first)
{
    struct pair *p = *state;
    return_an_outdated_disk(p);
    mount_disk(p, A, D);
    assert_string_equal(pair_command(p, B, "GET last"), "write");
    assert_one_cluster(p, "2");
}

PAIR_TEST(5, cluster_id_goes_on_with_one_disk_if_the_operator_gives_up_the_others)
{
    struct pair *p = *state;
    return_an_outdated_disk(p);
    assert_null(orders_forget(&p->nodes[B].node->mesh, pair_now(p, B), "a", true));
    pair_run(p, 2000);
    assert_null(orders_forget(&p->nodes[B].node->mesh, pair_now(p, B), "c", true));
    run_and_rejoin(p);
    assert_one_cluster(p, "1");
    assert_int_equal(p->nodes[B].node->mesh.election.voters, 3);
}

PAIR_TEST(5, cluster_id_gives_no_log_without_data_back_to_a_node_that_has_given_it_up)
{
    struct pair *p = *state;
    return_an_outdated_disk(p);
    pair_cut(p, A, B);
    rejoin(p, A);
    pair_run(p, SETTLE_MS);
    assert_int_equal(mesh_linked_count(&p->nodes[A].node->mesh), 0);
}

/* A meets C only after it has taken the id of B, which has not told it the members yet. */
PAIR_TEST(5, cluster_id_lets_no_new_node_end_the_wait_for_the_disks)
{
    struct pair *p = *state;
    return_an_outdated_disk(p);
    wipe(p, A);
    start(p, A, BIT(C));
    struct cluster_id taken = p->nodes[B].node->mesh.cluster.id;
    taken.shared_ms = 0;
    cluster_id_set(&p->nodes[A].node->mesh, taken);
    pair_run(p, SETTLE_MS);
    dial(p, A, B);
    run_and_rejoin(p);
    assert_null(p->nodes[B].node->mesh.election.leader);
    mount_disk(p, A, D);
    assert_string_equal(pair_command(p, B, "GET last"), "write");
}

PAIR_TEST(5, cluster_id_lets_no_disk_from_before_the_first_write_keep_the_others_out)
{
    struct pair *p = *state;
    use_leader_ports(p);
    pair_add_disks(p);
    for (uint32_t node = A; node <= C; node++)
        start(p, node, (BIT(A) | BIT(B) | BIT(C)) & ~BIT(node));
    pair_run(p, 4000);
    pair_stop(p, B);
    pair_run(p, 2000);
    assert_string_equal(visitor_ask(visitor_new(p, A), "SET last write\n"), "OK\n");
    unmount_all_disks(p);
    mount_disk(p, B, E);
    mount_disk(p, A, D);
    assert_non_null(strstr(pair_command(p, B, "GET last"), "has lost its data"));
    assert_non_null(strstr(pair_command(p, C, "GET last"), "has lost its data"));
}

/* --- caches ---------------------------------------------------------------------------------- */

/* C is cut off, and answers no dial. A and B restart. */
static void restart_two_of_three(struct pair *p, enum eviction_policy policy)
{
    use_leader_ports(p);
    for (uint32_t node = A; node <= C; node++) {
        p->nodes[node].config.eviction_policy = policy;
        p->nodes[node].config.beginning.lacks_expect = true;
        p->nodes[node].config.join_timeout_ms = 2000;
    }
    start_three(p);
    pair_cut(p, A, C);
    pair_cut(p, B, C);
    pair_stop(p, A);
    pair_stop(p, B);
    start(p, A, BIT(B) | BIT(C));
    start(p, B, BIT(A) | BIT(C));
    pair_run(p, SETTLE_MS);
}

PAIR_TEST(3, cluster_id_lets_a_majority_of_a_cache_begin_again)
{
    struct pair *p = *state;
    restart_two_of_three(p, EVICTION_ALLKEYS_LRU);
    assert_non_null(p->nodes[A].node->mesh.election.leader);
    assert_string_equal(pair_command(p, A, "DBSIZE"), "0");
    pair_heal(p, A, C);
    pair_heal(p, B, C);
    pair_run(p, SETTLE_MS);
    assert_string_equal(pair_command(p, A, "DBSIZE"), "0");
    assert_true(sets_aside(p, C));
}

PAIR_TEST(3, cluster_id_lets_no_majority_begin_that_protects_keys)
{
    struct pair *p = *state;
    restart_two_of_three(p, EVICTION_VOLATILE_LRU);
    assert_true(p->nodes[A].node->replica.joining);
}
