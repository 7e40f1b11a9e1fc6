/* Decides whether the disk hangs. Such a disk differs from one that refuses writes: the sync can still finish, so all that
 * waits for it goes on waiting. */
#include "storage_internal.h"

#include "kv/data/replica.h"

#include <inttypes.h>

void storage_watch_sync(struct storage *s, struct moment now)
{
    struct replica *r = s->replica;
    const uint64_t limit_ms = STORAGE_HUNG_TIMEOUTS * r->config.leader_timeout_ms;
    if (!s->sync.busy || r->sync_hangs || limit_ms == 0 || now.mono_ms < r->sync_mono_ms + limit_ms)
        return;
    r->sync_hangs = true;
    notice_add(&r->notices, NOTICE_WARN,
               "disk: a sync of the journal has hung for %" PRIu64 " s; until it finishes, %s. "
               "Check the device of --data-dir, and the connection to it",
               limit_ms / 1000,
               r->waits_for_sync ? "new writes are refused"
                                 : "a power cut loses the writes since its start");
}

void storage_end_hang(struct storage *s, struct moment now)
{
    struct replica *r = s->replica;
    if (r->sync_hangs)
        notice_add(&r->notices, NOTICE_INFO,
                   "disk: the hung sync has finished after %" PRIu64 " s%s",
                   (now.mono_ms - s->sync_mono_ms) / 1000,
                   r->waits_for_sync && s->error == 0 ? "; accepting client writes" : "");
    r->sync_hangs = false;
}
