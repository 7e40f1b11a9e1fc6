/* With --fsync always, keeps concurrent writers in one sync: "Group commit" in docs/internals/leader.md. */
#ifndef KV_DISK_GROUP_COMMIT_H
#define KV_DISK_GROUP_COMMIT_H

#include "kv/base/moment.h"

/* A sync waits at most this long for the clients of the last one. */
#define GROUP_COMMIT_WAIT_US 20000u

/* If waits are in vain, only one in so many syncs waits. */
#define GROUP_COMMIT_PAUSE_SYNCS 3u

/* During a sync, the leader fills one entry for at most this time. */
#define GROUP_COMMIT_FILL_MS 50u

/* A group of this size waits for nothing. */
#define GROUP_COMMIT_BYTES (256u << 10)

struct storage;

/* The numbers of requests are values of replica.write_requests. */
struct group_commit {
    uint64_t began_us; /* of the last sync */
    uint64_t syncing_requests,
        synced_requests; /* at the beginning of the running sync, and of the last finished one */
    uint64_t awaited_requests; /* the next sync waits for this number, or … */
    uint64_t until_us; /* … until this monotonic time; 0 = it does not wait */
    bool awaits_commit; /* of the last sync's entries. Then `until_us` is set anew */
    uint32_t pause; /* counts down the syncs after a wait in vain */
};

/* Call these when a sync of the current segment begins, and when it has succeeded. */
void group_commit_begin(struct storage *s, struct moment now);
void group_commit_end(struct storage *s, struct moment now);

/* Ends a wait that is over, and sets replica.gathers. Call it in each turn, before the leader seals its entry. */
void group_commit_turn(struct storage *s, struct moment now);

/* True if a reply, of this node or of the leader, waits for a sync that may begin now. */
bool group_commit_is_due(const struct storage *s);

/* Returns the monotonic time in µs at which a waiting write needs a turn; 0 = none waits. */
uint64_t group_commit_alarm_us(const struct storage *s);

#endif
