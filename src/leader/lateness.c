/* Judges each tick, and adds the missed ones up to a verdict. */
#include "kv/leader/lateness.h"

#include "kv/leader/voting.h"

/* A tick that comes after this time has been missed. */
#define MISSED_TICK_MS (NODE_TICK_MS * 3 / 2)

/* On a busy machine, work can take so many times its CPU time. */
#define WORK_STRETCH_MAX 10U

/* A verdict holds for at least so many times --leader-timeout, so that it outlasts the pause between two hung syncs. */
#define VERDICT_TIMEOUTS 2U

/* After a hung sync, a full debt takes four times --leader-timeout to drain, and the peers must learn of that. */
#define HANG_TIMEOUTS 6U

/* The time since the last tick. */
struct tick_span {
    uint64_t passed_ms;
    uint64_t counted_ms; /* of passed_ms: one standstill must not fill a debt */
    uint64_t timeout_ms;
    struct time_spent spent;
    bool misses_sync, misses_quorum, blames_links;
};

/* A debt grows while over a quarter of the time is missed. It is full at --leader-timeout. */
static void update_debt(uint64_t *debt_ms, bool is_missed, const struct tick_span *t)
{
    uint64_t owed_ms = *debt_ms + (is_missed ? t->counted_ms : 0);
    owed_ms -= owed_ms < t->counted_ms / 4 ? owed_ms : t->counted_ms / 4;
    *debt_ms = owed_ms < t->timeout_ms ? owed_ms : t->timeout_ms;
}

static struct lateness_report report_in(unsigned flags)
{
    return (struct lateness_report){.late = flags >> VOTE_LATE_SHIFT & VOTE_CAUSE_MASK,
                                    .rests = flags >> VOTE_RESTS_SHIFT & VOTE_CAUSE_MASK};
}

/* --- one tick -------------------------------------------------------------------------------- */

/* A voter has one tick to answer, besides the best round trip of its link. So a far region is not late. */
static bool answers_promptly(const struct link *l)
{
    const struct lateness *own = &l->mesh->election.lateness;
    uint64_t ago = 1 + (l->distance.best_ms + NODE_TICK_MS - DISTANCE_FAR_MS) / NODE_TICK_MS;
    return ago > LATENESS_ROUNDS ||
           l->vote.answer.round >= own->rounds[(own->ticks - ago) % LATENESS_ROUNDS];
}

/* A voter's slow disk or CPU says nothing about this node's network. */
static bool has_sound_link(const struct link *l)
{
    enum late_cause cause = report_in(l->vote.answer.flags).late;
    return answers_promptly(l) || cause == LATE_DISK || cause == LATE_CPU;
}

static bool lacks_quorum_of(const struct mesh *mesh, struct moment now,
                            bool (*counts)(const struct link *l))
{
    const struct election *e = &mesh->election;
    struct vote_count prompt = quorum_empty_count(e);
    quorum_add_vote(&prompt, &e->own);
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct link *l = mesh->members.list[i]->sender;
        if (election_hears(l, now) && counts(l))
            quorum_add_vote(&prompt, &l->vote);
    }
    return e->self.leader_port != 0 && e->leader != nullptr && !quorum_is_reached(e, &prompt);
}

static struct tick_span measure_tick(const struct mesh *mesh, struct moment now,
                                     struct time_spent spent)
{
    const struct lateness *own = &mesh->election.lateness;
    const struct replica *r = mesh->replica;
    struct tick_span t = {
        .passed_ms = own->ticks == 0 ? 0 : now.mono_ms - own->tick_mono_ms,
        .timeout_ms = r->config.leader_timeout_ms,
        .spent = {spent.cpu_ms - own->spent.cpu_ms, spent.writing_ms - own->spent.writing_ms},
        .misses_sync =
            r->waits_for_sync && r->sync_mono_ms != 0 && r->sync_mono_ms <= own->tick_mono_ms,
        .misses_quorum = lacks_quorum_of(mesh, now, answers_promptly),
        .blames_links = lacks_quorum_of(mesh, now, has_sound_link)};
    t.counted_ms = t.passed_ms < t.timeout_ms / 2 ? t.passed_ms : t.timeout_ms / 2;
    return t;
}

static bool is_missed_tick(const struct tick_span *t)
{
    return t->passed_ms >= MISSED_TICK_MS || t->misses_sync || t->misses_quorum;
}

/* Work is no cause, because it would move with the lead. A blocked event loop also misses its sync and its quorum. */
static enum late_cause cause_of_miss(const struct tick_span *t)
{
    bool works = t->spent.cpu_ms >= NODE_TICK_MS / 2;
    if (!works && t->spent.writing_ms >= t->passed_ms / 2)
        return LATE_DISK;
    if (t->passed_ms >= MISSED_TICK_MS)
        return t->passed_ms > WORK_STRETCH_MAX * t->spent.cpu_ms ? LATE_CPU : LATE_NOT;
    if (works)
        return LATE_NOT;
    if (t->misses_sync)
        return LATE_DISK;
    return t->blames_links ? LATE_NETWORK : LATE_NOT;
}

/* --- the verdicts ---------------------------------------------------------------------------- */

/* The majority vote of Boyer and Moore, over the time that the debt stands for. */
static void note_cause(struct lateness *own, enum late_cause cause, const struct tick_span *t)
{
    if (cause == own->cause) {
        own->cause_ms += t->counted_ms;
    } else if (own->cause_ms >= t->counted_ms) {
        own->cause_ms -= t->counted_ms;
    } else {
        own->cause = cause;
        own->cause_ms = t->counted_ms - own->cause_ms;
    }
    own->cause_ms = own->cause_ms < own->late_ms ? own->cause_ms : own->late_ms;
}

static void judge_self(struct mesh *mesh, struct moment now, const struct tick_span *t)
{
    struct lateness *own = &mesh->election.lateness;
    bool is_missed = is_missed_tick(t);
    bool hangs = voter_disk_stalls(mesh->replica, now);
    enum late_cause cause =
        is_missed && !mesh->replica->request.paused ? cause_of_miss(t) : LATE_NOT;
    update_debt(&own->slow_ms, is_missed, t);
    update_debt(&own->late_ms, cause != LATE_NOT, t);
    if (cause != LATE_NOT)
        note_cause(own, cause, t);
    own->is_slow = own->slow_ms >= t->timeout_ms / 8;
    if (hangs || own->late_ms == t->timeout_ms) {
        own->verdict = hangs ? LATE_DISK : own->cause;
        own->verdict_mono_ms = now.mono_ms;
    } else if (own->late_ms == 0 &&
               now.mono_ms - own->verdict_mono_ms >= VERDICT_TIMEOUTS * t->timeout_ms) {
        own->verdict = LATE_NOT;
    }
}

/* Followers usually ask no rounds, so only the leader can judge their links. If it misses a tick, it blames none. */
static void judge_follower(struct link *l, struct moment now, const struct tick_span *t)
{
    const struct election *e = &l->mesh->election;
    struct vote *v = &l->vote;
    bool can_judge = election_is_leader(e) && !e->lateness.is_slow && !is_missed_tick(t) &&
                     election_hears(l, now);
    /* A slow follower knows the cause itself, and one that joins fills its link. */
    bool is_explained = (v->answer.flags & (VOTE_SLOW | VOTE_COUNTS)) != VOTE_COUNTS;
    update_debt(&v->slow_ms, can_judge && !answers_promptly(l), t);
    v->has_late_link =
        !is_explained && (v->has_late_link ? v->slow_ms > 0 : v->slow_ms == t->timeout_ms);
    /* Finding the lag walks through the log, which would be too slow for each turn. */
    v->is_far_behind = lateness_of(l->mesh, l->member, now).late != LATE_NOT &&
                       mesh_lag_ms(l->mesh, l->member, now) > 2 * t->timeout_ms;
}

/* A voter that stops is stalled, too, but does not blame its disk. */
static void note_hangs(struct mesh *mesh, struct moment now, const struct tick_span *t)
{
    struct lateness *own = &mesh->election.lateness;
    bool hangs = voter_disk_stalls(mesh->replica, now);
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct link *l = mesh->members.list[i]->sender;
        hangs |= election_hears(l, now) && (l->vote.answer.flags & VOTE_STALLED) != 0 &&
                 report_in(l->vote.answer.flags).late == LATE_DISK;
    }
    const uint64_t left_ms = own->hang_ms > t->counted_ms ? own->hang_ms - t->counted_ms : 0;
    own->hang_ms = (uint32_t)(hangs ? HANG_TIMEOUTS * t->timeout_ms : left_ms);
}

bool lateness_has_slow_disk(const struct mesh *mesh)
{
    const struct lateness *own = &mesh->election.lateness;
    return own->is_slow && own->cause == LATE_DISK;
}

unsigned lateness_flags(const struct lateness *own)
{
    return (own->is_slow ? VOTE_SLOW : 0) | (unsigned)own->verdict << VOTE_LATE_SHIFT |
           (unsigned)own->rests << VOTE_RESTS_SHIFT;
}

struct lateness_report lateness_of(const struct mesh *mesh, const struct member *m,
                                   struct moment now)
{
    if (m == &mesh->election.self)
        return report_in(lateness_flags(&mesh->election.lateness));
    struct lateness_report report =
        report_in(m->sender != nullptr ? m->sender->vote.answer.flags : 0);
    if (report.late == LATE_NOT && election_hears(m->sender, now) && m->sender->vote.has_late_link)
        report.late = LATE_NETWORK;
    return report;
}

bool lateness_bars_relay(const struct member *m)
{
    const struct link *l = m != nullptr ? m->sender : nullptr;
    if (l == nullptr || l->mesh->election.lateness.is_slow)
        return false;
    return l->vote.slow_ms >= l->replica->config.leader_timeout_ms / 4 ||
           report_in(l->vote.answer.flags).late != LATE_NOT;
}

const char *late_cause_name(enum late_cause cause)
{
    static const char *const names[] = {
        [LATE_NOT] = "none", [LATE_DISK] = "disk", [LATE_NETWORK] = "network", [LATE_CPU] = "cpu"};
    return names[cause];
}

/* --- giving way, and the rest ---------------------------------------------------------------- */

bool lateness_is_prompt(const struct member *m, struct moment now)
{
    return candidate_reaches(m, now) &&
           (m->sender->vote.answer.flags & (VOTE_SLOW | VOTE_STALLED | VOTE_FETCHES)) == 0;
}

/* A successor with a smaller reach would hand the lead back. */
static bool others_would_do_better(const struct mesh *mesh, struct moment now)
{
    const struct election *e = &mesh->election;
    struct vote_count prompt = quorum_empty_count(e);
    bool has_successor = false;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (lateness_of(mesh, m, now).rests != LATE_NOT)
            return false;
        if (!lateness_is_prompt(m, now))
            continue;
        quorum_add_vote(&prompt, &m->sender->vote);
        has_successor |=
            rank_of_member(m, now) != 0 && m->receiver->candidacy.request.reach >= e->reach;
    }
    return has_successor && quorum_is_reached(e, &prompt);
}

static void consider_giving_way(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    struct lateness *own = &e->lateness;
    const struct node_config *config = &mesh->replica->config;
    if (own->late_ms < config->leader_timeout_ms || config->keeps_lead ||
        e->stage != ELECTION_RUNS || e->is_stalled || !others_would_do_better(mesh, now))
        return;
    /* Idle disks of the others may hang, too. rank_leader_is_stalled() waits until they have stored an entry. */
    if (voter_disk_stalls(mesh->replica, now))
        return;
    own->rests = own->cause;
    own->rest_mono_ms = now.mono_ms;
    notice_add(&mesh->replica->notices, NOTICE_WARN,
               "handing over the lead, because only this node keeps clients waiting; check its %s",
               own->cause == LATE_CPU ? "CPU" : late_cause_name(own->cause));
}

static void continue_rest(struct mesh *mesh, struct moment now, unsigned leader_flags)
{
    struct lateness *own = &mesh->election.lateness;
    if (own->verdict != LATE_NOT || report_in(leader_flags).late != LATE_NOT)
        own->rest_mono_ms = now.mono_ms;
    if (now.mono_ms - own->rest_mono_ms <
        LATENESS_REST_TIMEOUTS * mesh->replica->config.leader_timeout_ms)
        return;
    own->rests = LATE_NOT;
    notice_add(&mesh->replica->notices, NOTICE_INFO,
               "neither this node nor the leader is slow any more; this node may lead again");
}

void lateness_begin_term(struct lateness *own)
{
    own->rests = LATE_NOT;
    own->late_ms = 0;
}

bool lateness_ends_term(const struct mesh *mesh, struct moment now)
{
    const struct lateness *own = &mesh->election.lateness;
    return own->rests != LATE_NOT &&
           now.mono_ms - own->rest_mono_ms >= mesh->replica->config.leader_timeout_ms / 2;
}

void lateness_tick(struct mesh *mesh, struct moment now, struct time_spent spent)
{
    struct election *e = &mesh->election;
    struct lateness *own = &e->lateness;
    if (e->quorum.rules != QUORUM_ROSTER || !election_uses_log(mesh))
        return;
    const struct tick_span t = measure_tick(mesh, now, spent);
    judge_self(mesh, now, &t);
    note_hangs(mesh, now, &t);
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        if (mesh->members.list[i]->sender != nullptr)
            judge_follower(mesh->members.list[i]->sender, now, &t);
    }
    const struct link *to_leader = e->leader != nullptr ? e->leader->sender : nullptr;
    unsigned leader_flags = to_leader != nullptr ? to_leader->vote.answer.flags : 0;
    /* With rounds of its own, a follower finds out how it would do as the leader. */
    if (own->is_slow || own->rests != LATE_NOT || (leader_flags & VOTE_SLOW) != 0)
        requests_next_round(e, true);
    own->rounds[own->ticks++ % LATENESS_ROUNDS] = e->wanted_of_all;
    own->tick_mono_ms = now.mono_ms;
    own->spent = spent;
    if (election_is_leader(e) && own->rests == LATE_NOT)
        consider_giving_way(mesh, now);
    else if (!election_is_leader(e) && own->rests != LATE_NOT)
        continue_rest(mesh, now, leader_flags);
}
