/* The story of one key in one chain of a history. It merges the key's records into an empty store, and notes what each one
 * changes for clients. So it needs memory only for that key, and for the last lines. */
#ifndef KV_TOOLS_LOG_STORY_H
#define KV_TOOLS_LOG_STORY_H

#include "lines.h"

#include "kv/client/shard_map.h"
#include "kv/disk/rewind.h"

/* A state of the key that recovery points have. Times are by the stamps, until REWIND_SEES_END. */
struct story_state {
    bool can_return; /* the key exists in it, and has not expired by now */
    uint64_t changes; /* that have led to it */
    uint64_t begun_ms; /* of the last of these */
    uint64_t ended_ms; /* of the oldest change after it; UINT64_MAX = none */
    uint64_t first_ms; /* of its first recovery point */
    uint64_t rewind_ms; /* a time that brings it back */
    bool is_local; /* at that time, other nodes may have had the next state */
};

struct story {
    struct rewind_watcher watcher; /* for the scans */
    void (*on_end)(struct story *s); /* of each chain. The results are valid during the call */

    /* Results: */
    struct log_lines lines;
    struct story_state earlier; /* the last one that has changed since, and can return */
    uint64_t changes; /* of the key, without expiries */
    bool has_expired; /* the key or a field, since its last write */
    bool has_failed; /* memory has run out */
    char owner[SHARD_NAME_BYTES + 1]; /* the shard with the key's slot; "" = unknown */
    bool is_away; /* that is another shard, so clients do not see this one's copy */

    /* Private: */
    struct allocator *allocator;
    struct viewer viewer;
    uint64_t present_ms;
    struct key_sight seen;
    bool reads_base, has_span;
    uint64_t base_stamp; /* the newest one of the key */
    uint64_t changed_ms;
    struct story_state latest;
    struct buffer
        replaced; /* the text that the present record replaces, if its line may need that */
    struct buffer last_cut; /* see sight_describe_likeness() */
    struct buffer tombstones; /* the last encoded ones of parts */
};

/* key: borrowed. present_ms: the time now. */
void story_init(struct story *s, struct allocator *allocator, struct bytes key, uint8_t database,
                uint64_t present_ms);
void story_close(struct story *s);

#endif
