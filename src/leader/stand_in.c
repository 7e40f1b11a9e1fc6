/* Rule 9 of docs/internals/leader.md: while too many disks take no writes for an election, a stand-in serves reads.
 *
 * Its term is on no disk, so it fences no other leader, and the stand-in must neither write nor send entries. Its reads are
 * fresh for another reason: a quorum keeps every committed entry, and a quorum says after each read that it keeps no change
 * that the stand-in has not merged. */
#include "kv/leader/voting.h"

#include "kv/base/check.h"
#include "kv/leader/bypass.h"

/* The first entry of a term usually repeats the voters. */
static bool changes_nothing(const struct oplog *log, const struct oplog_entry *e)
{
    struct roster roster;
    return e->records.size == 0 &&
           (e->roster.size == 0 || (roster_decode(&roster, e->roster) &&
                                    roster_is_equal(&roster, &log->committed.roster)));
}

/* The node has acknowledged no entry that its journal lacks, so entries that are only in memory do not matter. */
bool stand_in_is_not_ahead(const struct replica *r, struct oplog_position merged)
{
    const struct oplog *log = &r->log;
    struct oplog_position end = r->outbox.open ? log->written.end : log->now.end;
    struct bytes rest = oplog_bytes_from(log, log->offset + log->tail_at);
    struct oplog_entry e;
    if (oplog_is_before(merged, oplog_position_of(&r->vector)) ||
        oplog_is_before(merged, log->committed.at))
        return false;
    for (; oplog_read(rest, &e) && !oplog_is_before(end, e.at);
         rest = bytes_after(rest, e.whole.size)) {
        if (oplog_is_before(merged, e.at) && !changes_nothing(log, &e))
            return false;
    }
    return true;
}

/* A disk that gets space again would store these entries, and they would look like acknowledged ones. A later leader sends
 * them again if they count. If out of memory, the next step tries again. */
void stand_in_discard_refused(struct mesh *mesh)
{
    const struct election *e = &mesh->election;
    struct replica *r = mesh->replica;
    bool follows =
        e->chosen != nullptr && (e->chosen->candidacy.request.flags & CANDIDATE_READS) == 0;
    bool has_own_term = r->log.term != 0 || (e->term != 0 && !e->stands_in);
    if (r->outbox.blocked && !follows && !has_own_term && !r->loading && !r->request.paused)
        (void)replica_drop_unwritten_tail(r);
}

/* Only the quorums of the committed voters are sure to meet the quorum that would commit the next change. */
bool stand_in_is_possible(const struct mesh *mesh, struct moment now)
{
    const struct election *e = &mesh->election;
    const struct oplog *log = &mesh->replica->log;
    if (log->term != 0 || e->quorum.rules != QUORUM_ROSTER ||
        rank_best_member(mesh, now) != nullptr)
        return false;
    struct vote_count not_ahead = quorum_empty_count(e);
    quorum_add_vote(&not_ahead, &e->own);
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (election_hears(m->sender, now) && m->receiver != nullptr &&
            (m->sender->vote.answer.flags & VOTE_NOT_AHEAD) != 0)
            quorum_add_vote(&not_ahead, &m->sender->vote);
    }
    return quorum_is_reached(e, &not_ahead) && stand_in_is_not_ahead(mesh->replica, log->merged) &&
           roster_is_equal(&e->quorum.voters.roster, &log->committed.roster);
}

void stand_in_begin(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    CHECK(election_is_candidate(e) && e->stands_in);
    e->began = clock_stamp(&mesh->replica->clock, now);
    e->shown = mesh->replica->log.merged;
    e->is_stalled = e->hides_tail = true;
    bypass_begin_term(mesh);
    requests_next_round(e, true);
}

/* The voters compare their logs with what the request names. A read that has run before a merge must not profit from it. */
bool stand_in_step(struct mesh *mesh, struct moment now)
{
    struct election *e = &mesh->election;
    if (!oplog_is_same(e->shown, mesh->replica->log.merged) || !stand_in_is_possible(mesh, now))
        return false;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        if (mesh->members.list[i]->sender != nullptr)
            mesh->members.list[i]->sender->vote.is_near = true;
    }
    if (!leader_confirm_rounds(mesh, now))
        return false;
    e->flags = CANDIDATE_READS | CANDIDATE_LEADS | CANDIDATE_STALLED |
               (e->stage != ELECTION_RUNS ? CANDIDATE_RESIGNS : 0);
    return true;
}
