/* What an operator does to a cluster with a leader port: mend it, and stop, add and forget nodes. */
#include "dialogues.h"

#include "checker.h"

#define SETTLE_MS   20000u
#define SHUTDOWN_MS 5000u

/* --- calm ------------------------------------------------------------------------------------ */

static bool is_settled(struct sim *s)
{
    const struct sim_node *leader = limits_leader(s);
    for (uint32_t i = 0; i < s->size && leader != nullptr; i++) {
        const struct sim_node *n = &s->nodes[i];
        if (!leader_is_member(s, n))
            continue;
        if (n->node == nullptr || n->node->replica.joining || n->node->replica.outbox.blocked ||
            n->node->mesh.delta_source != nullptr || n->paused_until_ms > s->now_ms ||
            mesh_linked_count(&n->node->mesh) + 1 != leader_member_count(s) ||
            mesh_awaits_seat(&n->node->mesh))
            return false;
        const struct member *followed = n->node->mesh.election.leader;
        if (followed == nullptr || strcmp(followed->name, leader->name) != 0)
            return false;
    }
    return leader != nullptr;
}

void operator_mend(struct sim *s)
{
    sim_tell(s, "the operator mends everything");
    network_heal(s);
    checker_upset_all(s);
    (void)checker_latest_ms(s); /* notes the time before the clocks are corrected */
    for (uint32_t i = 0; i < s->size; i++) {
        struct sim_node *n = &s->nodes[i];
        n->failing_until_ms = 0;
        if (!n->disk.dying)
            disk_end_faults(n);
        if (plan_has(&s->plan, FAULT_CLOCK))
            n->clock = (struct sim_clock){};
        if (n->node == nullptr && leader_is_member(s, n))
            n->restart_ms = s->now_ms + 1;
    }
}

bool operator_calm(struct sim *s)
{
    operator_mend(s);
    return callers_await(s, is_settled, SETTLE_MS);
}

/* --- an orderly stop ------------------------------------------------------------------------- */

static bool has_stopped(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        const struct sim_node *n = &s->nodes[i];
        const struct leader_node *ln = &s->leader->nodes[i];
        if (!ln->stops)
            continue;
        for (uint32_t k = 0; k < CALLERS_MAX; k++) {
            if (ln->callers[k].waiting_count > 0)
                return false;
        }
        return node_has_handed_over(n->node, sim_now(s, n)) && mesh_is_drained(&n->node->mesh);
    }
    return true;
}

/* A node that knows only one other node does not lead just after its start: more of them may still dial it. */
static bool may_lead(const struct sim *s, const struct sim_node *n)
{
    return n->node != nullptr && n->config.leader_port != 0 &&
           (n->node->mesh.election.voters > 2 ||
            s->now_ms - s->leader->nodes[n->index].started_ms >=
                3 * DIAL_BACKOFF_CANDIDATE_MS + 2 * NODE_TICK_MS);
}

static bool has_successor(const struct sim *s, const struct sim_node *n)
{
    bool found = false;
    for (uint32_t i = 0; i < s->size; i++) {
        const struct sim_node *m = &s->nodes[i];
        found = found || (m != n && may_lead(s, m));
    }
    return found;
}

static bool has_leader(struct sim *s)
{
    return limits_leader(s) != nullptr;
}

/* A connection that has broken unnoticed, or a death that was planned, can still end a calm. */
static bool stays_calm(struct sim *s)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->nodes[i].disk.dying)
            return false;
    }
    callers_pass(s, plan_has(&s->plan, FAULT_HALF_OPEN) ? LINK_SILENCE_MS + 1000 : 1000);
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->nodes[i].failing_until_ms > s->now_ms) /* users.c does this by itself */
            return false;
    }
    return is_settled(s) && s->leader->timeout_ms >= 2000 && !plan_has(&s->plan, FAULT_BUSY) &&
           !plan_has(&s->plan, FAULT_CLOCK);
}

void operator_stop(struct sim *s, struct sim_node *n, bool calm)
{
    struct leader_node *ln = &s->leader->nodes[n->index];
    calm = calm && stays_calm(s) && n == limits_leader(s);
    if (n->node == nullptr || n->paused_until_ms > s->now_ms)
        return;
    sim_tell(s, "%s: begins to stop%s", n->name, calm ? ", as the leader of a calm cluster" : "");
    s->leader->owes_all = calm;
    s->leader->owes_since = ln->election;
    if (calm && ln->callers[0].waiting_count < PIPELINE_MAX)
        caller_send(s, n, &ln->callers[0], KIND_BIT(WRITE));
    ln->stops = true;
    node_begin_stop(n->node, sim_now(s, n));
    for (uint32_t i = 0; i < CALLERS_MAX; i++) {
        if (ln->callers[i].open)
            session_stop_waiting(&ln->callers[i].session);
    }
    dialogues_begin_stop(s, n);
    sim_turn(s, n);
    bool quick = calm && has_successor(s, n);
    bool stopped = callers_await(s, has_stopped, quick ? s->leader->timeout_ms / 2 : SHUTDOWN_MS);
    if ((calm && !stopped) || (quick && !has_leader(s)))
        sim_fail(s, 32, "%s has not handed over", n->name);
    s->leader->owes_all = false;
    if (!ln->stops)
        return; /* it has crashed meanwhile */
    sim_stop_node(s, n, MEMORY_KILL);
    n->restart_ms = s->now_ms + 1 + leader_draw(s, 2000);
}

/* --- members --------------------------------------------------------------------------------- */

void operator_change_members(struct sim *s)
{
    struct sim_node *n = &s->nodes[1 + leader_draw(s, s->size - 1)]; /* the first can always lead */
    if (!operator_calm(s))
        return;
    if (leader_member_count(s) < s->size) {
        operator_add(s, &s->nodes[__builtin_ctz(~s->leader->members)]);
        operator_calm(s);
    } else if (plan_has(&s->plan, FAULT_FORGET) && !n->disk.dying) {
        operator_destroy(s, n);
        operator_tidy(s);
    }
}
