/* Nodes that are slow, but do not fail. The stories are told like those of the operator. */
#include "leader_internal.h"

#include "checker.h"

#include "kv/leader/lateness.h"

#define NOTICE_MS    15000U
#define SLOW_SYNC_MS 600U
#define SLOW_LINK_MS 400U
#define STARVED_MS   280U /* of each 300 ms */

/* In a set of nodes: whichever leads. */
#define THE_LEADER (1U << SIM_NODES_MAX)

/* --- the steps ------------------------------------------------------------------------------- */

static void set_delays(struct sim *s, const struct sim_node *n, uint32_t ms)
{
    for (uint32_t i = 0; i < s->size; i++)
        s->delay_ms[n->index][i] = s->delay_ms[i][n->index] = ms;
}

static void slow_down(struct sim *s, struct sim_node *n, enum late_cause cause)
{
    if (cause == LATE_NETWORK)
        set_delays(s, n, SLOW_LINK_MS);
    else if (cause == LATE_DISK && n->disk.failing_until_ms <= s->now_ms)
        disk_hang(s, n, SLOW_SYNC_MS);
    else if (cause == LATE_CPU && leader_is_awake(s, n))
        faults_pause(s, n, STARVED_MS);
}

/* Lets the time pass while these nodes are slow. nodes: their bits. */
static void suffer(struct sim *s, uint32_t nodes, enum late_cause cause, uint64_t ms)
{
    const struct sim_node *leader = nullptr;
    for (uint64_t end_ms = s->now_ms + ms; s->now_ms < end_ms && s->failed_invariant == 0;) {
        leader = limits_leader(s) != nullptr ? limits_leader(s) : leader;
        for (struct sim_node *n = s->nodes; n < s->nodes + s->size; n++) {
            if ((nodes & 1U << n->index) != 0 || (nodes == THE_LEADER && n == leader))
                slow_down(s, n, cause);
        }
        callers_pass(s, cause == LATE_DISK ? SLOW_SYNC_MS + 50 : 300);
    }
}

static enum late_cause cause_of_story(const struct sim *s)
{
    return (enum late_cause)(LATE_DISK + s->plan.seed / OPERATOR_SEEDS % 3);
}

static uint64_t moves_seen_by(const struct sim_node *n)
{
    return n->node->mesh.election.changes;
}

static void expect_moves(struct sim *s, uint64_t moves, uint64_t least, uint64_t most)
{
    if (moves < least || moves > most)
        sim_fail(s, 40, "slow nodes have moved the lead %u times, not %u to %u times",
                 (unsigned)moves, (unsigned)least, (unsigned)most);
}

static bool watched_leads(struct sim *s)
{
    return limits_leader(s) == s->leader->watched;
}

/* --- the stories ----------------------------------------------------------------------------- */

/* The preferred node falls sick, and is repaired. */
static void tell_late_leader(struct sim *s, struct sim_node *leader)
{
    uint64_t before = moves_seen_by(leader);
    uint64_t rest_ms = LATENESS_REST_TIMEOUTS * (uint64_t)s->leader->timeout_ms;
    leader->config.leader_priority = leader->node->replica.config.leader_priority = 1;
    s->leader->watched = leader;
    s->leader->think_ms = 150;
    suffer(s, 1U << leader->index, cause_of_story(s), NOTICE_MS);
    expect_moves(s, moves_seen_by(leader) - before, 1, 1);
    network_heal(s);
    leader_hush(s);
    if (callers_await(s, watched_leads, rest_ms - NOTICE_MS))
        sim_fail(s, 40, "%s leads during its rest", leader->name);
    if (!callers_await(s, watched_leads, 3 * NOTICE_MS))
        sim_fail(s, 40, "the rest of %s does not end", leader->name);
}

static void tell_late_follower(struct sim *s, struct sim_node *leader)
{
    uint64_t before = moves_seen_by(leader);
    suffer(s, 1U << after(s, leader, 1)->index, cause_of_story(s), NOTICE_MS);
    expect_moves(s, moves_seen_by(leader) - before, 0, 0);
}

static void tell_all_late(struct sim *s, struct sim_node *leader)
{
    uint64_t before = moves_seen_by(leader);
    suffer(s, (1U << s->size) - 1, cause_of_story(s), 2 * NOTICE_MS);
    expect_moves(s, moves_seen_by(leader) - before, 0, 1);
}

/* The load is too high for any leader. */
static void tell_each_leader_late(struct sim *s, struct sim_node *leader)
{
    uint64_t before = moves_seen_by(leader);
    suffer(s, THE_LEADER, LATE_CPU, 2 * NOTICE_MS);
    expect_moves(s, moves_seen_by(leader) - before, 1, 1);
}

static const struct operator_story STORIES[MEMBER_SEED - LATE_SEED] = {
    {"late leader", tell_late_leader, 3, 3},
    {"late follower", tell_late_follower, 3, 3},
    {"all late", tell_all_late, 3, 3},
    {"each leader late", tell_each_leader_late, 5, 5}};

const struct operator_story *late_story_at(uint64_t place)
{
    return &STORIES[place];
}

/* --- by chance ------------------------------------------------------------------------------- */

/* The time can be over during the handover, so the next fault meets it. */
void late_strike(struct sim *s, struct sim_node *n)
{
    n = limits_leader(s) != nullptr && leader_draw(s, 4) != 0 ? limits_leader(s) : n;
    enum late_cause cause = (enum late_cause)(LATE_DISK + leader_draw(s, 3));
    sim_tell(s, "%s: its %s is slow", n->name, late_cause_name(cause));
    checker_upset_all(s);
    suffer(s, 1U << n->index, cause,
           s->leader->timeout_ms + leader_draw(s, 3 * s->leader->timeout_ms));
    set_delays(s, n, 3);
    s->uses[FEATURE_SLOWNESS] +=
        n->node != nullptr && n->node->mesh.election.lateness.rests != LATE_NOT;
}
