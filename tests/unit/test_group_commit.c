/* With --fsync always, concurrent writers share a sync, and nothing else takes one from them. */
#include "scene.h"

#define SYNC_MS 10u

struct group {
    struct pair *pair;
    struct pair_node *node; /* the leader, whose disk hangs between the calls of end_sync() */
    struct storage *storage;
    struct visitor *clients[4];
};

static struct group group_of(void **state)
{
    struct pair *p = *state;
    pair_add_disks(p);
    pair_start_with_leader(p);
    pair_command(p, A, "SET first v"); /* with the first key, a node also stores its cluster id */
    pair_run(p, 2 * (uint64_t)STORAGE_EVERYSEC_MS);
    assert_string_equal(pair_replies(p, A), "OK");
    struct group g = {.pair = p, .node = &p->nodes[A], .storage = p->nodes[A].node->storage};
    for (uint32_t i = 0; i < 4; i++)
        g.clients[i] = visitor_new(p, A);
    g.node->disk_hangs = true;
    return g;
}

static void pass_ms(struct group *g, uint64_t ms)
{
    g->pair->now.mono_ms += ms;
    g->pair->now.wall_ms += ms;
    pair_turn(g->pair);
    pair_settle(g->pair);
}

static void write_as(struct group *g, uint32_t client)
{
    assert_string_equal(visitor_ask(g->clients[client], "SET k v\n"), "");
}

/* Returns how many clients get their reply. */
static uint32_t end_sync(struct group *g)
{
    int status = 0;
    uint32_t replies = 0;
    assert_true(g->storage->sync.busy);
    pass_ms(g, SYNC_MS);
    g->node->disk->now_ms = g->pair->now.mono_ms;
    struct disk_request *r = memory_disk_finish(g->node->disk, &status);
    assert_ptr_equal(r, &g->storage->sync);
    storage_done(g->storage, r, status, g->pair->now);
    for (uint32_t i = 0; i < 4; i++)
        replies += strcmp(visitor_wait(g->clients[i]), "OK\n") == 0;
    return replies;
}

/* Client 0 has its reply, and client 1 has come too late for that sync. */
static void split_in_two(struct group *g)
{
    write_as(g, 0);
    write_as(g, 1);
    assert_int_equal(end_sync(g), 1);
}

PAIR_TEST(3, group_commit_costs_a_lone_writer_one_sync_on_each_node_and_no_timer)
{
    struct group g = group_of(state);
    struct storage *follower = g.pair->nodes[B].node->storage;
    uint64_t syncs = g.storage->syncs + follower->syncs;
    for (uint32_t i = 0; i < 5; i++) {
        write_as(&g, 0);
        assert_int_equal(end_sync(&g), 1);
        assert_int_equal(node_next_turn(g.node->node), MOMENT_NEVER);
    }
    assert_int_equal(g.storage->syncs + follower->syncs, syncs + 10);
}

PAIR_TEST(3, group_commit_leaves_the_records_of_peers_to_the_tick)
{
    struct group g = group_of(state);
    g.node->disk_hangs = false;
    pair_run(g.pair, 3 * (uint64_t)STORAGE_EVERYSEC_MS);
    uint64_t syncs = g.storage->syncs;
    for (uint32_t i = 0; i < 10; i++) {
        pair_command(g.pair, B, "SET k v");
        pair_run(g.pair, PAIR_STEP_MS);
    }
    assert_in_range(g.storage->syncs - syncs, 0, 1);
    pair_run(g.pair, STORAGE_EVERYSEC_MS + NODE_TICK_MS);
    const struct replica *writer = &g.pair->nodes[B].node->replica;
    assert_true(replica_is_on_disk(g.storage->replica, writer->origin, writer->last_write));
}

PAIR_TEST(3, group_commit_waits_for_the_clients_of_the_last_sync)
{
    struct group g = group_of(state);
    split_in_two(&g);
    assert_false(g.storage->sync.busy || node_is_busy(g.node->node));
    write_as(&g, 0);
    assert_int_equal(end_sync(&g), 2);
}

PAIR_TEST(1, group_commit_of_a_lone_node_waits_in_the_same_way)
{
    struct group g = group_of(state);
    split_in_two(&g);
    write_as(&g, 0);
    assert_int_equal(end_sync(&g), 2);
}

PAIR_TEST(3, group_commit_waits_for_half_a_sync_and_then_not_again_at_once)
{
    struct group g = group_of(state);
    split_in_two(&g);
    assert_int_equal(node_next_turn(g.node->node), g.pair->now.mono_ms + SYNC_MS / 2);
    pass_ms(&g, SYNC_MS / 2 - 1);
    assert_false(g.storage->sync.busy);
    pass_ms(&g, 1);
    write_as(&g, 2);
    assert_int_equal(end_sync(&g), 1);
    assert_int_equal(end_sync(&g), 1);
}

/* The leader's sync is over, but those of its followers are not. */
static void sync_before_the_followers(struct group *g)
{
    g->pair->nodes[B].disk_hangs = g->pair->nodes[C].disk_hangs = true;
    write_as(g, 0);
    write_as(g, 1);
    assert_int_equal(end_sync(g), 0);
}

PAIR_TEST(3, group_commit_waits_from_the_commit_if_the_leaders_disk_is_quicker)
{
    struct group g = group_of(state);
    sync_before_the_followers(&g);
    pass_ms(&g, SYNC_MS);
    g.pair->nodes[B].disk_hangs = false;
    assert_string_equal(visitor_wait(g.clients[0]), "OK\n");
    assert_int_equal(node_next_turn(g.node->node), g.pair->now.mono_ms + SYNC_MS);
    write_as(&g, 0);
    assert_int_equal(end_sync(&g), 2);
}

/* Otherwise distant followers would get only one entry in each round trip. */
PAIR_TEST(3, group_commit_waits_for_a_commit_only_for_two_syncs)
{
    struct group g = group_of(state);
    sync_before_the_followers(&g);
    pass_ms(&g, (2 * SYNC_MS) - 1);
    assert_false(g.storage->sync.busy);
    pass_ms(&g, 1);
    assert_true(g.storage->sync.busy);
}

/* Otherwise the followers would sync the first write alone, and the others only after it. */
PAIR_TEST(3, group_commit_fills_one_entry_during_a_sync_unless_that_hangs)
{
    struct group g = group_of(state);
    const struct oplog *followed = &g.pair->nodes[B].node->replica.log;
    write_as(&g, 0);
    struct oplog_position end = followed->now.end;
    uint64_t round = g.node->node->mesh.election.round;
    write_as(&g, 1);
    write_as(&g, 2);
    assert_position_equal(followed->now.end, end);
    assert_int_equal(g.node->node->mesh.election.round, round);
    pass_ms(&g, GROUP_COMMIT_FILL_MS);
    assert_true(oplog_is_before(end, followed->now.end));
}

PAIR_TEST(3, group_commit_seals_an_entry_that_the_local_port_has_rolled_back)
{
    struct group g = group_of(state);
    const struct replica *r = &g.node->node->replica;
    write_as(&g, 0);
    write_as(&g, 1);
    assert_string_equal(pair_command(g.pair, A, "EXISTS k"), "0");
    write_as(&g, 2);
    assert_int_equal(r->write_requests - g.storage->group.synced_requests, 3);
}

PAIR_TEST(3, group_commit_does_not_wait_with_a_large_write)
{
    struct group g = group_of(state);
    char line[64];
    split_in_two(&g);
    g.storage->group.awaited_requests++;
    g.node->node->replica.config.max_value_bytes = 2 * (size_t)GROUP_COMMIT_BYTES;
    (void)snprintf(line, sizeof line, "EVAL redis.call('SET','a',string.rep('x',%u)) 0\n",
                   GROUP_COMMIT_BYTES);
    visitor_ask(g.clients[0], line);
    assert_true(g.storage->sync.busy);
}
