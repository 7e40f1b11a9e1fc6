/* Runs the election, and says what the leader may do. */
#include "kv/leader/election.h"

#include "kv/leader/voting.h"

#include "kv/peer/catch_up.h"

#include <stdio.h>

/* If the leader was not heard for this long, new clients wait until it is, or until another node leads. */
#define FRESH_MS (3 * NODE_TICK_MS)

void election_begin(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    struct replica *r = mesh->replica;
    e->chosen = NULL;
    e->own.number = e->own.counts_since = 0;
    e->flags = 0;
    e->claimed = e->wanted = e->window_end = e->began = 0;
    vector_close(&e->basis);
    buffer_close(&e->late_entries);
    /* Rule 5: this node may have answered any request that it would have accepted. */
    uint64_t own = stamp_of_wall(clock_stamp_ms(&r->clock, now) + 1);
    e->floor = own + stamp_of_wall(r->config.max_clock_drift_ms) + election_window(r);
    e->due = true;
}

/* Rule 4. */
static bool is_in_window(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    struct clock *clock = &mesh->replica->clock;
    if (e->stage != ELECTION_RUNS)
        return false;
    if (stamp_of_wall(clock_stamp_ms(clock, now) + 1) < e->window_end &&
        clock->stamps.last < e->window_end)
        return true;
    /* One request is enough. Otherwise each answer that does not open the window would cause more of them. */
    if (e->wanted < e->window_end)
        e->wanted = clock_stamp(clock, now);
    return false;
}

/* --- who leads ------------------------------------------------------------------------------- */

static void note_leader(struct mesh *mesh, struct moment now, struct link *from)
{
    struct election *e = &mesh->election;
    struct notices *notices = &mesh->replica->notices;
    const struct member *was = e->leader;
    e->leader_link = e->began != 0 ? NULL : from;
    e->leader = e->began != 0 ? &e->self : from != NULL ? from->member : NULL;
    if (e->leader == was)
        return;
    e->changes += e->leader != NULL;
    e->leaderless_mono_ms = now.mono_ms;
    if (e->leader != NULL)
        notice_add(notices, NOTICE_INFO, "%s is the leader",
                   e->began != 0 ? "this node" : e->leader->name);
    else if (was == &e->self ||
             e->stage == ELECTION_RUNS) /* a node that stops loses every leader */
        notice_add(notices, NOTICE_INFO, "%s is no longer the leader",
                   was == &e->self ? "this node" : was->name);
}

/* Besides frames and ticks, a candidate waits for its own disk, and for the records of its voters. */
static bool step_is_due(const struct mesh *mesh)
{
    const struct election *e = &mesh->election;
    if (e->due || e->members_noted != mesh->members.generation)
        return true;
    if (e->began == 0)
        return e->own.number != 0;
    return e->basis_grows || e->own.confirmed == 0 || e->own.kept < e->claimed;
}

bool election_step(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    unsigned flags = e->flags;
    if (!step_is_due(mesh))
        return false;
    e->due = false;
    e->steps++;
    e->members_noted = mesh->members.generation;
    if (e->self.leader_port != 0)
        candidate_count_voters(mesh, now);
    struct link *from = voter_choose(mesh, now);
    if (e->self.leader_port != 0)
        candidate_count_votes(mesh, now);
    note_leader(mesh, now, from);
    if (e->began == 0)
        buffer_close(&e->late_entries);
    else if (buffer_size(&e->late_entries) > 0 && !replica_is_paused(mesh->replica) &&
             is_in_window(mesh, now))
        late_entries_move(mesh, now);
    if (e->flags != flags) {
        e->wanted = mesh->replica->clock.stamps.last;
        e->due = true; /* its own vote may change now */
    }
    return true;
}

bool election_is_busy(const struct mesh *mesh)
{
    const struct election *e = &mesh->election;
    return e->due && (e->self.leader_port != 0 || e->leader != NULL);
}

void election_tick(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    char reason[ELECTION_TEXT_BYTES];
    e->due = true;
    e->wanted = mesh->replica->clock.stamps.last;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        const struct vote *v = candidate_vote_of(m, now);
        if (v != NULL)
            catch_up_hurry(m->receiver, &v->vector, now);
    }
    if (e->chosen != NULL)
        catch_up_hurry(e->chosen, &e->chosen->candidacy.basis, now);
    /* A slow client must not delay the next leader for long. */
    if (e->stage == ELECTION_RESIGNS &&
        now.mono_ms - e->stage_mono_ms >= mesh->replica->config.leader_timeout_ms / 2)
        election_retire(mesh, now);
    if (e->self.leader_port == 0 || e->leader != NULL || mesh->replica->joining ||
        e->stage != ELECTION_RUNS || !election_is_hopeless(mesh, now, e->leaderless_mono_ms))
        return;
    election_describe(mesh, now, true, reason);
    if (e->warned != e->changes + 1)
        notice_add(&mesh->replica->notices, NOTICE_WARN,
                   "no leader: %s. The leader port refuses clients", reason);
    e->warned = e->changes + 1;
}

/* --- rules 4 and 6: commands and their replies ------------------------------------------------ */

bool election_may_run(struct mesh *mesh, struct moment now)
{
    return is_in_window(mesh, now) && buffer_size(&mesh->election.late_entries) == 0;
}

void election_claim(struct mesh *mesh, struct election_claim *claim)
{
    struct election *e = &mesh->election;
    claim->last = e->wanted = mesh->replica->clock.stamps.last;
    claim->first = claim->first != 0 ? claim->first : claim->last;
    claim->written = e->claimed = mesh->replica->last_write;
    e->due = e->due || e->voters == 1; /* no answer will come */
}

enum election_verdict election_judge(const struct mesh *mesh, const struct election_claim *claim,
                                     struct moment now)
{
    const struct election *e = &mesh->election;
    uint32_t counting = 0, confirming = 0;
    if (e->began == 0 || e->began > claim->first)
        return ELECTION_LOST;
    for (uint32_t i = 0; i <= mesh->members.count; i++) {
        const struct vote *v = i == 0 ? &e->own : candidate_vote_of(mesh->members.list[i - 1], now);
        if (v == NULL || v->counts_since == 0 || v->counts_since > claim->first)
            continue;
        counting++;
        confirming += v->confirmed > claim->last && v->kept >= claim->written;
    }
    if (mesh_is_majority(mesh, confirming))
        return ELECTION_CONFIRMED;
    return mesh_is_majority(mesh, counting) ? ELECTION_WAITS : ELECTION_LOST;
}

/* --- clients that wait for a leader ----------------------------------------------------------- */

struct link *election_way_to_leader(const struct mesh *mesh, struct moment now)
{
    struct link *l = mesh->election.leader_link;
    bool open = election_hears(l, now) && now.mono_ms - l->heard_mono_ms < FRESH_MS &&
                (l->candidacy.flags & (CANDIDATE_LEADS | CANDIDATE_RESIGNS)) == CANDIDATE_LEADS;
    return open ? l : NULL;
}

bool election_is_hopeless(const struct mesh *mesh, struct moment now, uint64_t waits_since_mono_ms)
{
    const struct election *e = &mesh->election;
    const struct node_config *config = &mesh->replica->config;
    /* The longest election: the timeout, and then the floor of a node that has just started. */
    uint64_t longest_ms = 2 * config->leader_timeout_ms + config->max_clock_drift_ms;
    if (e->leader != NULL)
        return now.mono_ms - waits_since_mono_ms >= longest_ms;
    return now.mono_ms - e->leaderless_mono_ms >= longest_ms ||
           now.mono_ms - waits_since_mono_ms >= 2 * longest_ms ||
           (e->hindrance != ELECTION_UNHINDERED &&
            now.mono_ms - e->hindrance_mono_ms >= config->leader_timeout_ms / 2);
}

static void name_missing(const struct mesh *mesh, struct moment now, char *text)
{
    const char *before = "; missing: ";
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        size_t used = strlen(text);
        if (!member_counts(m) || candidate_reaches(m, now))
            continue;
        const char *why = mesh_hears(m) ? " (linked, but not ready)" : "";
        snprintf(text + used, ELECTION_TEXT_BYTES - used, "%s%s%s", before, m->name, why);
        before = ", ";
    }
}

void election_describe(const struct mesh *mesh, struct moment now, bool names,
                       char text[ELECTION_TEXT_BYTES])
{
    const struct election *e = &mesh->election;
    const char *reason = "the election is not over";
    if (mesh->replica->joining) {
        reason = "this node is starting";
    } else if (e->stage != ELECTION_RUNS) {
        reason = "this node is stopping";
    } else if (e->hindrance == ELECTION_MINORITY) {
        snprintf(text, ELECTION_TEXT_BYTES,
                 "a leader needs %u of the %u nodes, and this one reaches only %s%.0u%s",
                 e->voters / 2 + 1, e->voters, e->reached == 1 ? "itself" : "itself and ",
                 e->reached - 1, e->reached == 1 ? "" : " more");
        if (names)
            name_missing(mesh, now, text);
        return;
    } else if (e->hindrance == ELECTION_UNFIT &&
               (mesh->clock_disagrees || mesh->replica->outbox.blocked)) {
        reason = mesh->clock_disagrees ? "this node cannot vote, because its clock is wrong"
                                       : "this node cannot vote, because its disk takes no writes";
    } else if (e->hindrance == ELECTION_CUT_OFF) {
        reason = "this node cannot reach the leader that other nodes have; use one of them";
    }
    snprintf(text, ELECTION_TEXT_BYTES, "%s", reason);
}

/* --- a node that stops ------------------------------------------------------------------------ */

static void enter_stage(struct election *e, struct moment now, enum election_stage stage)
{
    e->stage = stage;
    e->stage_mono_ms = now.mono_ms;
    e->due = true;
}

void election_resign(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    e->hands_over = e->began != 0;
    enter_stage(e, now, e->hands_over ? ELECTION_RESIGNS : ELECTION_RETIRED);
}

void election_retire(struct mesh *mesh, struct moment now)
{
    enter_stage(&mesh->election, now, ELECTION_RETIRED);
}

bool election_is_handed_over(const struct mesh *mesh, struct moment now)
{
    const struct election *e = &mesh->election;
    if (e->stage != ELECTION_RETIRED || e->began != 0)
        return false;
    /* It is not enough that the next one leads: that may be so only with this node's vote. */
    return !e->hands_over || e->chosen == NULL ||
           (e->chosen->candidacy.flags & CANDIDATE_SETTLED) != 0 ||
           now.mono_ms - e->stage_mono_ms >= mesh->replica->config.leader_timeout_ms / 2;
}
