/* Decides whether a new backup or export may replace the old file.
 *
 * A job that runs after a FLUSHALL must not destroy the only backup. It must not fail either: the user may mean it. So the
 * old file gets another name if the new one is clearly a worse copy. */
#ifndef KV_TOOLS_BACKUP_KEEP_RULE_H
#define KV_TOOLS_BACKUP_KEEP_RULE_H

#include <stdint.h>

struct keep_facts {
    uint64_t old_bytes, new_bytes; /* old_bytes: 0 = there is no old file */
    uint32_t shrunk_shards; /* have less than a tenth of their keys in the old file */
    bool old_has_keys, node_is_empty, node_is_stale;
    bool old_has_other_shards; /* than the one of the new file */
    bool cluster_has_left; /* a move has given its keys to another server */
    bool restore_is_unfinished, old_precedes_restore;
    bool has_kept_before;
};

enum keep_reason {
    KEEP_NOTHING,
    KEEP_CLUSTER_LEFT,
    KEEP_UNFINISHED_RESTORE,
    KEEP_OTHER_SHARDS,
    KEEP_SHARD_SHRUNK,
    KEEP_NODE_EMPTY,
    KEEP_FILE_SHRUNK,
    KEEP_NODE_STALE
};

enum keep_reason keep_rule_decide(const struct keep_facts *f);

#endif
