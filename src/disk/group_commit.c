/* Decides when a sync of --fsync always begins. */
#include "kv/disk/group_commit.h"

#include "storage_internal.h"

#include "kv/data/replica.h"

static uint64_t group_clock_us(const struct storage *s, struct moment now)
{
    return s->disk->now_us != nullptr ? s->disk->now_us() : now.mono_ms * 1000;
}

void group_commit_begin(struct storage *s, struct moment now)
{
    s->group.until_us = 0;
    s->group.began_us = group_clock_us(s, now);
    s->group.syncing_requests = s->replica->write_requests;
}

static void group_wait(struct group_commit *g, uint64_t now_us, uint64_t us)
{
    g->until_us = now_us + (us < GROUP_COMMIT_WAIT_US ? us : GROUP_COMMIT_WAIT_US);
}

/* The clients that this sync answers will probably write again at once. If the next sync began without them, the clients
 * would split into two halves, and each write would wait for two syncs. */
void group_commit_end(struct storage *s, struct moment now)
{
    struct group_commit *g = &s->group;
    uint64_t now_us = group_clock_us(s, now), half_us = (now_us - g->began_us) / 2;
    uint64_t answered = g->syncing_requests - g->synced_requests;
    g->synced_requests = g->syncing_requests;
    g->pause -= g->pause > 0;
    if (!s->replica->waits_for_sync || answered == 0 || half_us == 0 || g->pause > 0)
        return;
    g->awaited_requests = s->replica->write_requests + answered;
    g->awaits_commit = s->replica->log.term != 0;
    group_wait(g, now_us, g->awaits_commit ? 2 * (now_us - g->began_us) : half_us);
}

/* A leader answers its clients only at the commit, which is later if its disk is the quickest. */
static void follow_commit(struct storage *s, struct moment now)
{
    struct group_commit *g = &s->group;
    if (!g->awaits_commit || oplog_is_before(s->replica->log.merged, s->syncing_log.end))
        return;
    const uint64_t now_us = group_clock_us(s, now);
    g->awaits_commit = false;
    if (now_us < g->until_us)
        group_wait(g, now_us, (now_us - g->began_us) / 2);
}

/* A wait was in vain if it has delayed writes, and more than a fifth of the group is missing. */
static void end_group_wait(struct storage *s, struct moment now)
{
    struct group_commit *g = &s->group;
    uint64_t requests = s->replica->write_requests, delayed = requests - g->synced_requests;
    follow_commit(s, now);
    if (requests >= g->awaited_requests) {
        g->until_us = 0;
    } else if (group_clock_us(s, now) >= g->until_us) {
        if (delayed > 0 && g->awaited_requests - requests > delayed / 4)
            g->pause = GROUP_COMMIT_PAUSE_SYNCS;
        g->until_us = 0;
    }
}

void group_commit_turn(struct storage *s, struct moment now)
{
    struct replica *r = s->replica;
    uint64_t bytes = oplog_unsealed_bytes(&r->log) + storage_end_of(&s->current) - s->synced;
    bool may_wait = r->waits_for_sync && bytes < GROUP_COMMIT_BYTES && !s->stopping;
    if (!may_wait)
        s->group.until_us = 0;
    if (s->group.until_us != 0)
        end_group_wait(s, now);
    r->gathers = may_wait && (s->sync.busy ? now.mono_ms - s->sync_mono_ms < GROUP_COMMIT_FILL_MS
                                           : s->group.until_us != 0);
}

/* Notes of commits, marks and the records of peers are left to the tick. A sync for them would delay the next write. */
static bool is_sync_awaited(const struct storage *s)
{
    const struct replica *r = s->replica;
    return !oplog_is_same(r->log.written.end, r->log.synced.end) ||
           (s->stamp_written != 0 && !vector_covers(&r->durable, r->origin, s->stamp_written));
}

bool group_commit_is_due(const struct storage *s)
{
    return s->config.sync == STORAGE_SYNC_ALWAYS && s->group.until_us == 0 && is_sync_awaited(s);
}

/* A lone client so costs no timer: its next write ends the wait. */
uint64_t group_commit_alarm_us(const struct storage *s)
{
    const struct oplog *log = &s->replica->log;
    bool waits = s->group.until_us != 0 &&
                 (buffer_size(&log->entries) > log->sealed_bytes || is_sync_awaited(s));
    return waits ? s->group.until_us : 0;
}
