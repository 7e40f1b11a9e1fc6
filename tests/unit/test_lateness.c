/* A leader that alone is late gives way, and rests. */
#include "scene.h"

#include "kv/leader/health.h"
#include "kv/leader/lateness.h"

#define TIMEOUT_MS 2000U
#define NOTICE_MS  6000U
#define REST_MS    (LATENESS_REST_TIMEOUTS * TIMEOUT_MS)

/* A sick node gets on only once in each period. */
struct sickness {
    uint32_t period_ms; /* 0 = it is healthy */
    bool of_loop, of_links, of_sync;
    struct time_spent spends; /* in each step of the pair */
};

#define STARVED                                                                                    \
    {                                                                                              \
        400, .of_loop = true, .of_links = true, .spends = {.cpu_ms = 4 }                           \
    }
#define WORKING                                                                                    \
    {                                                                                              \
        400, .of_loop = true, .of_links = true, .spends = {.cpu_ms = 6 }                           \
    }
#define SLOW_WRITES                                                                                \
    {                                                                                              \
        400, .of_loop = true, .of_links = true, .spends = {.writing_ms = 45 }                      \
    }
#define SLOW_SYNCS                                                                                 \
    {                                                                                              \
        600, .of_sync = true                                                                       \
    }
#define LOSSY                                                                                      \
    {                                                                                              \
        600, .of_links = true                                                                      \
    }

#define SUFFER(p, ms, ...) suffer(p, ms, (struct sickness[PAIR_NODES_MAX]){__VA_ARGS__})

static void step_node(struct pair *p, uint32_t i, const struct sickness *s, bool waits)
{
    struct pair_node *n = &p->nodes[i];
    n->node->spent.cpu_ms += s->spends.cpu_ms;
    n->node->spent.writing_ms += s->spends.writing_ms;
    n->disk_hangs = waits && s->of_sync;
    for (uint32_t k = 0; waits && s->of_links && k < p->size; k++)
        p->stalled[i][k] = p->stalled[k][i] = true;
    if (s->of_sync)
        pair_command(p, i, "SET k v");
    if (!waits || !s->of_loop)
        node_tick(n->node, pair_now(p, i));
}

static void suffer(struct pair *p, uint64_t ms, const struct sickness *nodes)
{
    for (uint64_t passed_ms = PAIR_STEP_MS; passed_ms <= ms; passed_ms += PAIR_STEP_MS) {
        p->now.wall_ms += PAIR_STEP_MS;
        p->now.mono_ms += PAIR_STEP_MS;
        for (uint32_t i = 0; i < p->size; i++) {
            const struct sickness *s = &nodes[i];
            if (p->nodes[i].node != nullptr)
                step_node(p, i, s, s->period_ms != 0 && passed_ms % s->period_ms != 0);
        }
        pair_settle(p);
        memcpy(p->stalled, p->unreachable, sizeof p->stalled);
    }
}

static struct pair *cluster_of(void **state)
{
    struct pair *p = *state;
    p->nodes[A].config.leader_priority = 5;
    pair_add_disks(p);
    pair_start_with_leader(p);
    return p;
}

static struct mesh *mesh_of(const struct pair *p, uint32_t node)
{
    return &p->nodes[node].node->mesh;
}

static const struct member *member_of(const struct pair *p, uint32_t node, uint32_t other)
{
    struct mesh *mesh = mesh_of(p, node);
    return node == other ? &mesh->election.self
                         : members_find(&mesh->members, bytes_text(p->nodes[other].name));
}

static struct lateness_report seen_by(const struct pair *p, uint32_t node, uint32_t other)
{
    return lateness_of(mesh_of(p, node), member_of(p, node, other), p->now);
}

#define assert_leads(p, node, moves)                                                               \
    do {                                                                                           \
        assert_true(election_is_leader(&mesh_of(p, node)->election));                              \
        assert_int_equal(mesh_of(p, node)->election.changes, 1 + (moves));                         \
    } while (0)

static struct pair *cluster_with_rest(void **state, struct sickness s, enum late_cause cause)
{
    struct pair *p = cluster_of(state);
    SUFFER(p, NOTICE_MS, s);
    assert_leads(p, B, 1);
    assert_int_equal(seen_by(p, C, A).rests, cause);
    assert_int_equal(seen_by(p, C, A).late, cause);
    return p;
}

static struct pair *cluster_after_starvation(void **state)
{
    return cluster_with_rest(state, (struct sickness)STARVED, LATE_CPU);
}

/* --- what is late ---------------------------------------------------------------------------- */

PAIR_TEST(3, lateness_of_writes_moves_the_lead)
{
    cluster_with_rest(state, (struct sickness)SLOW_WRITES, LATE_DISK);
}

PAIR_TEST(3, lateness_of_syncs_moves_the_lead)
{
    cluster_with_rest(state, (struct sickness)SLOW_SYNCS, LATE_DISK);
}

PAIR_TEST(3, lateness_of_links_moves_the_lead)
{
    cluster_with_rest(state, (struct sickness)LOSSY, LATE_NETWORK);
}

PAIR_TEST(3, lateness_ignores_syncs_for_which_no_client_waits_until_they_hang)
{
    struct pair *p = *state;
    pair_add_disks(p);
    p->nodes[A].storage.sync = STORAGE_SYNC_EVERYSEC;
    pair_start_with_leader(p);
    SUFFER(p, 2 * NOTICE_MS, {1500, .of_sync = true});
    assert_int_equal(seen_by(p, B, A).late, LATE_NOT);
    SUFFER(p, 5000, {4000, .of_sync = true});
    assert_int_equal(seen_by(p, B, A).late, LATE_DISK);
    assert_leads(p, A, 0);
}

PAIR_TEST(3, lateness_ignores_work)
{
    struct pair *p = cluster_of(state);
    SUFFER(p, NOTICE_MS, WORKING);
    SUFFER(p, NOTICE_MS, {600, .of_links = true, .spends = {30, 30}});
    assert_leads(p, A, 0);
    assert_int_equal(seen_by(p, B, A).late, LATE_NOT);
}

PAIR_TEST(3, lateness_ignores_rare_standstills)
{
    struct pair *p = cluster_of(state);
    for (int i = 0; i < 5; i++) {
        SUFFER(p, 5000, {5000, .of_loop = true});
        pair_run(p, 4000);
    }
    assert_int_equal(seen_by(p, A, A).rests, LATE_NOT);
    assert_int_equal(seen_by(p, A, A).late, LATE_NOT);
}

PAIR_TEST(3, lateness_ignores_the_usual_distance)
{
    struct pair *p = cluster_of(state);
    for (int i = 0; i < 20; i++) {
        pair_link(p, A, B, LINK_SENDER)->distance.best_ms = 600;
        SUFFER(p, 550, LOSSY);
        pair_settle(p);
    }
    assert_leads(p, A, 0);
}

PAIR_TEST(3, lateness_names_the_cause_of_most_misses)
{
    struct pair *p = cluster_of(state);
    SUFFER(p, 4 * NOTICE_MS, [C] = SLOW_WRITES);
    SUFFER(p, 400, [C] = STARVED);
    assert_int_equal(seen_by(p, B, C).late, LATE_DISK);
    SUFFER(p, NOTICE_MS, [C] = STARVED);
    assert_int_equal(seen_by(p, B, C).late, LATE_CPU);
    pair_run(p, 5 * TIMEOUT_MS);
    assert_int_equal(seen_by(p, B, C).late, LATE_NOT);
    assert_leads(p, A, 0);
}

PAIR_TEST(3, lateness_blames_no_network_without_a_leader)
{
    struct pair *p = cluster_of(state);
    pair_stop(p, A);
    pair_stop(p, B);
    pair_run(p, NOTICE_MS);
    assert_int_equal(seen_by(p, C, C).late, LATE_NOT);
}

/* --- followers ------------------------------------------------------------------------------- */

PAIR_TEST(3, lateness_of_a_followers_link_shows_at_the_leader)
{
    struct pair *p = cluster_of(state);
    pair_run(p, NOTICE_MS); /* until the followers ask no rounds */
    SUFFER(p, 3 * NOTICE_MS, [C] = {900, .of_links = true});
    assert_int_equal(seen_by(p, C, C).late, LATE_NOT);
    assert_int_equal(seen_by(p, A, C).late, LATE_NETWORK);
    assert_true(lateness_bars_relay(member_of(p, A, C)));
    assert_false(lateness_bars_relay(member_of(p, A, B)));
    pair_run(p, 5 * TIMEOUT_MS);
    assert_int_equal(seen_by(p, A, C).late, LATE_NOT);
    assert_false(lateness_bars_relay(member_of(p, A, C)));
    assert_leads(p, A, 0);
}

PAIR_TEST(3, lateness_bars_a_relay_with_slow_syncs)
{
    struct pair *p = cluster_of(state);
    SUFFER(p, NOTICE_MS, [C] = SLOW_SYNCS);
    assert_true(lateness_bars_relay(member_of(p, A, C)));
}

PAIR_TEST(3, lateness_blames_no_follower_that_works_or_has_died)
{
    struct pair *p = cluster_of(state);
    SUFFER(p, 3 * NOTICE_MS, [C] = {1200, .of_loop = true, .of_links = true, .spends = {50}});
    assert_int_equal(seen_by(p, A, C).late, LATE_NOT);
    pair_run(p, 5 * TIMEOUT_MS);
    SUFFER(p, 4500, [C] = {4500, .of_links = true});
    assert_int_equal(seen_by(p, A, C).late, LATE_NOT);
}

PAIR_TEST(3, lateness_of_the_only_other_voter_is_no_fault_of_the_network)
{
    struct pair *p = cluster_of(state);
    pair_stop(p, C);
    SUFFER(p, 3 * NOTICE_MS, SLOW_WRITES);
    assert_int_equal(seen_by(p, A, A).late, LATE_DISK);
    assert_int_equal(seen_by(p, A, B).late, LATE_NOT);
}

PAIR_TEST(3, lateness_makes_a_voter_unreliable_only_if_it_falls_behind)
{
    struct pair *p = cluster_of(state);
    SUFFER(p, NOTICE_MS, [C] = SLOW_WRITES);
    assert_true(health_of(mesh_of(p, B), p->now).is_safe_to_stop);
    p->nodes[C].node->replica.request.paused = true; /* so it takes no entries */
    visitor_ask(visitor_new(p, A), "SET k v\n");
    SUFFER(p, NOTICE_MS, [C] = SLOW_WRITES);
    p->nodes[C].node->replica.request.paused = false;
    assert_false(health_of(mesh_of(p, A), p->now).is_safe_to_stop);
    assert_false(health_of(mesh_of(p, B), p->now).is_safe_to_stop);
    assert_true(health_of(mesh_of(p, C), p->now).is_safe_to_stop);
    /* Only a tick measures the lag, because a turn must not walk through the log. */
    member_of(p, A, C)->sender->vote.is_far_behind = false;
    assert_true(health_of(mesh_of(p, A), p->now).is_safe_to_stop);
}

/* --- giving way ------------------------------------------------------------------------------ */

PAIR_TEST(3, lateness_of_all_links_keeps_the_lead_and_the_relays)
{
    struct pair *p = cluster_of(state);
    SUFFER(p, 2 * NOTICE_MS, LOSSY, LOSSY, LOSSY);
    assert_leads(p, A, 0);
    assert_false(lateness_bars_relay(member_of(p, A, B)));
}

PAIR_TEST(3, lateness_keeps_the_lead_without_a_prompt_quorum_of_others)
{
    struct pair *p = cluster_of(state);
    SUFFER(p, 2 * NOTICE_MS, SLOW_SYNCS, WORKING);
    assert_leads(p, A, 0);
}

/* In one long turn, the followers send only signs of life. */
PAIR_TEST(3, lateness_keeps_the_lead_while_the_followers_are_busy)
{
    struct buffer busy;
    struct scene s = scene_of(state, A);
    buffer_init(&busy, &s.pair->wire_allocator);
    frame_end(&busy, frame_begin(&busy), FRAME_BUSY);
    for (uint32_t ms = 0; ms < NOTICE_MS; ms += NODE_TICK_MS) {
        list_for_each (item, &s.mesh->links) {
            link_read(container_of(item, struct link, all), s.pair->now, buffer_bytes(&busy));
        }
        SUFFER(s.pair, NODE_TICK_MS, [B] = STARVED, STARVED);
    }
    buffer_close(&busy);
    assert_int_equal(seen_by(s.pair, A, A).late, LATE_NETWORK);
    assert_int_equal(seen_by(s.pair, A, A).rests, LATE_NOT);
}

PAIR_TEST(3, lateness_keeps_the_lead_if_no_other_node_reaches_all)
{
    struct pair *p = cluster_of(state);
    pair_cut(p, B, C);
    pair_run(p, NOTICE_MS);
    SUFFER(p, NOTICE_MS, SLOW_SYNCS);
    assert_leads(p, A, 0);
}

PAIR_TEST(3, lateness_keeps_the_lead_if_the_rule_is_off)
{
    struct pair *p = cluster_of(state);
    p->nodes[A].node->replica.config.keeps_lead = true;
    SUFFER(p, NOTICE_MS, LOSSY);
    assert_leads(p, A, 0);
    assert_int_equal(seen_by(p, B, A).late, LATE_NETWORK);
    assert_int_equal(seen_by(p, A, B).late, LATE_NOT);
}

PAIR_TEST(3, lateness_is_not_needed_to_replace_a_leader_whose_sync_hangs)
{
    struct pair *p = cluster_of(state);
    p->nodes[A].node->replica.config.keeps_lead = true;
    p->nodes[A].disk_hangs = true;
    visitor_ask(visitor_new(p, A), "SET k v\n");
    pair_run(p, TIMEOUT_MS + 500);
    assert_leads(p, B, 1);
}

PAIR_TEST(5, lateness_hands_over_to_a_prompt_node)
{
    struct pair *p = cluster_of(state);
    SUFFER(p, NOTICE_MS, STARVED, SLOW_SYNCS);
    assert_leads(p, C, 1);
}

/* The appointment of a successor does not arrive. */
PAIR_TEST(3, lateness_steps_down_if_the_handover_takes_too_long)
{
    struct scene s = scene_of(state, A);
    s.election->lateness.rests = LATE_NETWORK;
    s.election->lateness.rest_mono_ms = s.pair->now.mono_ms - TIMEOUT_MS / 2 + 1;
    scene_settle(&s);
    assert_true(scene_leads(&s));
    s.election->lateness.rest_mono_ms--;
    scene_settle(&s);
    assert_false(scene_leads(&s));
}

/* --- the rest -------------------------------------------------------------------------------- */

PAIR_TEST(3, lateness_rest_outweighs_the_priority_until_it_ends)
{
    struct pair *p = cluster_after_starvation(state);
    pair_run(p, REST_MS);
    assert_leads(p, B, 1);
    pair_run(p, 15 * TIMEOUT_MS);
    assert_leads(p, A, 2);
}

PAIR_TEST(3, lateness_rest_lasts_while_the_node_is_late)
{
    struct pair *p = cluster_after_starvation(state);
    pair_run(p, REST_MS - 4 * NOTICE_MS);
    SUFFER(p, 8 * NOTICE_MS, LOSSY);
    assert_int_equal(seen_by(p, B, A).rests, LATE_CPU);
    assert_leads(p, B, 1);
}

PAIR_TEST(3, lateness_rest_lasts_while_the_next_leader_is_late_too)
{
    struct pair *p = cluster_after_starvation(state);
    pair_run(p, REST_MS - 2 * NOTICE_MS);
    SUFFER(p, 8 * NOTICE_MS, [B] = STARVED);
    assert_leads(p, B, 1);
}

PAIR_TEST(3, lateness_rest_lowers_the_rank_but_not_the_vote)
{
    struct pair *p = cluster_after_starvation(state);
    pair_stop(p, B);
    pair_run(p, TIMEOUT_MS);
    assert_leads(p, C, 2);
}

PAIR_TEST(3, lateness_rest_ends_if_no_other_node_can_lead)
{
    struct pair *p = cluster_after_starvation(state);
    pair_stop(p, C);
    p->nodes[C].config.leader_port = 0;
    pair_start(p, C);
    pair_run(p, NOTICE_MS);
    pair_stop(p, B);
    pair_run(p, NOTICE_MS);
    assert_leads(p, A, 2);
    assert_int_equal(seen_by(p, C, C).late, LATE_NOT);
}

PAIR_TEST(3, lateness_rest_ends_with_a_failover_to_the_node)
{
    struct pair *p = cluster_after_starvation(state);
    pair_command(p, B, "FAILOVER TO a 8080");
    pair_run(p, 200);
    SUFFER(p, 800, STARVED); /* its old debt is gone, too */
    pair_run(p, NOTICE_MS);
    assert_leads(p, A, 2);
    assert_int_equal(seen_by(p, B, A).rests, LATE_NOT);
}
