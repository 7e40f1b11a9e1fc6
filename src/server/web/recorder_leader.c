/* Records changes of the leader. No frame carries their cause, so each node infers it from the last leader's state. */
#include "recorder.h"

#include "kv/leader/voting.h"

struct leader_cause {
    const char *text; /* follows the name of the last leader */
    bool is_fault;
};

static bool has_stopped(const struct recorded_leader *last, const struct mesh *mesh)
{
    return last->member == &mesh->election.self ? mesh->stop_mono_ms != 0
                                                : last->member->stopped_run == last->run;
}

/* Half of the timeout is enough, because other nodes may have given up on the leader first. */
static bool is_out_of_reach(const struct recorded_leader *last, struct moment now)
{
    const struct member *m = last->member;
    const struct link *l = m->receiver;
    return m->origin != last->run || !election_hears(l, now) || !election_hears(m->sender, now) ||
           now.mono_ms - l->heard_mono_ms > l->replica->config.leader_timeout_ms / 2;
}

/* Returns NULL if the last leader looks healthy. */
static const char *failure_of(const struct recorded_leader *last, const struct mesh *mesh,
                              struct moment now)
{
    const struct member *m = last->member;
    const bool is_self = m == &mesh->election.self;
    if (!is_self && is_out_of_reach(last, now))
        return "was unreachable";
    if (is_self && mesh->clock_disagrees)
        return "had a wrong clock";
    const struct vote_answer *a = is_self ? &mesh->election.own.answer : &m->sender->vote.answer;
    if ((a->flags & (VOTE_COUNTS | VOTE_KEEPS)) == VOTE_COUNTS ||
        (m->refusals & REPLICA_DISK_FAILS) != 0)
        return "could not write to its disk";
    return (a->flags & VOTE_STALLED) != 0 ? "had a slow disk, or was stopping" : nullptr;
}

static struct vote_request candidacy_of(const struct election *e, const struct member *m)
{
    if (m == &e->self)
        return (struct vote_request){.term = e->term, .rank = e->rank, .reach = e->reach};
    return m->receiver != nullptr ? m->receiver->candidacy.request : (struct vote_request){};
}

static bool is_ordered(const struct operator_order *order, enum order_kind kind,
                       const struct member *m)
{
    return m != nullptr && order->kind == kind && strcmp(order->name, m->name) == 0;
}

static const char *const GAVE_WAY[] = {
    [LATE_DISK] = "was slow and handed over; its disk was the likely cause",
    [LATE_NETWORK] = "was slow and handed over; its network was the likely cause",
    [LATE_CPU] = "was slow and handed over; its CPU was the likely cause"};

static struct leader_cause cause_of(const struct recorded_leader *last, const struct mesh *mesh)
{
    const struct election *e = &mesh->election;
    if (last->rests != LATE_NOT && !has_stopped(last, mesh))
        return (struct leader_cause){GAVE_WAY[last->rests], true};
    if (is_ordered(&last->order, ORDER_FAILOVER, e->leader))
        return (struct leader_cause){"handed over for a FAILOVER command", false};
    if (is_ordered(&last->order, ORDER_FORGET, last->member) && last->failure == nullptr)
        return (struct leader_cause){"handed over for a FORGET command", false};
    if (has_stopped(last, mesh))
        return (struct leader_cause){"was stopping as planned", false};
    if (last->failure != nullptr)
        return (struct leader_cause){last->failure, true};
    if (e->leader != nullptr && (last->member != &e->self || last->hands_over)) {
        const struct vote_request was = candidacy_of(e, last->member);
        const struct vote_request is = candidacy_of(e, e->leader);
        if (is.reach > was.reach)
            return (struct leader_cause){"reached fewer nodes", true};
        if ((is.rank & RANK_PRIORITY) > (was.rank & RANK_PRIORITY))
            return (struct leader_cause){"had a lower --leader-priority", false};
    }
    return (struct leader_cause){"lost the votes of the majority", true};
}

/* Returns true if the new leader has promptly replaced the last one. */
static bool record_leader(struct recorder *r, const struct mesh *mesh, struct moment now)
{
    const struct recorded_leader *last = &r->leader;
    const struct member *leader = mesh->election.leader;
    struct timeline_event event = {.topic = TIMELINE_LEADER};
    /* A lone node leads without a term, and gives that up when it meets its first peer. */
    if (last->term == 0 || last->is_gap_recorded) {
        const struct member *self = &mesh->election.self;
        if (leader == self || last->is_gap_recorded)
            timeline_add(&r->timeline, now, event, "%s became the leader", leader->name);
        else /* it may have led long before this node started */
            timeline_add(&r->timeline, now, event, "%s began to follow the leader, %s", self->name,
                         leader->name);
        return false;
    }
    const struct leader_cause cause = cause_of(last, mesh);
    event.is_fault = cause.is_fault;
    timeline_add(&r->timeline, now, event, "%s became the leader%s %s %s", leader->name,
                 leader == last->member ? " again, after" : ", because", last->member->name,
                 cause.text);
    return true;
}

static void record_gap(struct recorder *r, const struct mesh *mesh, struct moment now)
{
    struct recorded_leader *last = &r->leader;
    const struct timeline_event event = {.topic = TIMELINE_LEADER, .is_fault = true};
    if (last->member == nullptr || last->is_gap_recorded ||
        !election_is_hopeless(mesh, now, mesh->election.leaderless_mono_ms))
        return;
    timeline_add(&r->timeline, now, event, "No node led, because %s %s", last->member->name,
                 cause_of(last, mesh).text);
    last->is_gap_recorded = true;
}

static void remember_order(struct recorded_leader *last, const struct operator_order *order)
{
    if (order->kind != ORDER_NONE && order->term == last->term)
        last->order = *order;
}

static void remember_rest(struct recorded_leader *last, const struct mesh *mesh, struct moment now)
{
    if (last->member == nullptr)
        return;
    const enum late_cause rests = lateness_of(mesh, last->member, now).rests;
    const bool leads = last->leads && mesh->election.leader == last->member;
    if (leads || rests != LATE_NOT)
        last->rests = rests;
}

void recorder_watch_leader(struct recorder *r, const struct mesh *mesh, struct moment now)
{
    const struct election *e = &mesh->election;
    struct recorded_leader *last = &r->leader;
    remember_order(last, &e->heard_order);
    remember_order(last, &e->order);
    remember_rest(last, mesh, now);
    if (last->leads && e->leader != last->member) {
        last->leads = false;
        last->failure = failure_of(last, mesh, now);
    }
    if (e->leader == nullptr) {
        record_gap(r, mesh, now);
        return;
    }
    if (!last->leads) {
        /* The news of a failed disk can come after the leader has stepped down. */
        if (last->member != nullptr && last->failure == nullptr)
            last->failure = failure_of(last, mesh, now);
        const bool follows_promptly = record_leader(r, mesh, now);
        *last = (struct recorded_leader){.member = e->leader,
                                         .run = e->leader->origin,
                                         .leads = true,
                                         .follows_promptly = follows_promptly};
    }
    last->term = stamp_greater(last->term, candidacy_of(e, e->leader).term);
    if (election_is_leader(e))
        last->hands_over = e->successor != nullptr;
}
