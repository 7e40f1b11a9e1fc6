/* Adds up the time in which the leader has an uncommitted entry, and commits none. Unlike the age of an entry, that spares a
 * busy leader. */
#include "kv/leader/stuck.h"

#include "kv/leader/voting.h"

/* A leader that hides its tail on full disks still serves reads, so a load balancer must keep it. */
static bool awaits_same_commit(const struct mesh *mesh)
{
    const struct election *e = &mesh->election;
    const struct oplog *log = &mesh->replica->log;
    return election_is_leader(e) && !e->hides_tail && oplog_has_tail(log) &&
           oplog_is_same(e->commit_wait.merged, log->merged);
}

/* The leader can commit nothing during its own long turn or script, so that time does not count. */
void stuck_tick(struct mesh *mesh, struct moment now)
{
    struct commit_wait *w = &mesh->election.commit_wait;
    const uint64_t passed_ms = now.mono_ms - w->tick_mono_ms;
    if (!awaits_same_commit(mesh))
        w->waited_ms = 0;
    else if (!mesh->replica->request.paused)
        w->waited_ms += passed_ms < 2 * NODE_TICK_MS ? passed_ms : NODE_TICK_MS;
    w->merged = mesh->replica->log.merged;
    w->tick_mono_ms = now.mono_ms;
}

uint64_t stuck_after_ms(const struct node_config *config)
{
    return 2 * config->leader_timeout_ms + config->max_clock_drift_ms;
}

bool stuck_leader(const struct mesh *mesh)
{
    const struct election *e = &mesh->election;
    if (e->leader_link != nullptr)
        return e->leader_link->candidacy.request.is_stuck;
    return election_is_leader(e) &&
           e->commit_wait.waited_ms >= stuck_after_ms(&mesh->replica->config);
}
