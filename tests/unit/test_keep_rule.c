/* When a backup or an export keeps the file that it would replace. */
#include "unit.h"

#include "../../src/tools/backup/keep_rule.h"

TEST(keep_rule_decide_keeps_the_old_file_if_the_new_one_is_clearly_worse)
{
    static const struct {
        struct keep_facts facts;
        enum keep_reason reason;
    } CASES[] = {
        {{.shrunk_shards = 1, .node_is_empty = true, .node_is_stale = true}, KEEP_NOTHING},
        {{.old_bytes = 1000, .new_bytes = 2000, .old_has_keys = true}, KEEP_NOTHING},
        {{.old_bytes = 1000, .new_bytes = 100}, KEEP_NOTHING},
        {{.old_bytes = 100, .new_bytes = 200, .cluster_has_left = true}, KEEP_CLUSTER_LEFT},
        {{.old_bytes = 100, .new_bytes = 200, .cluster_has_left = true, .has_kept_before = true},
         KEEP_NOTHING},
        {{.old_bytes = 100, .new_bytes = 200, .old_has_other_shards = true}, KEEP_OTHER_SHARDS},
        {{.old_bytes = 1000, .new_bytes = 99}, KEEP_FILE_SHRUNK},
        {{.old_bytes = 1000, .new_bytes = 99, .has_kept_before = true}, KEEP_FILE_SHRUNK},
        {{.old_bytes = 1000, .new_bytes = 2000, .shrunk_shards = 1}, KEEP_SHARD_SHRUNK},
        {{.old_bytes = 100, .new_bytes = 200, .node_is_empty = true}, KEEP_NOTHING},
        {{.old_bytes = 100, .new_bytes = 200, .node_is_empty = true, .old_has_keys = true},
         KEEP_NODE_EMPTY},
        {{.old_bytes = 100, .new_bytes = 100, .node_is_stale = true}, KEEP_NODE_STALE},
        {{.old_bytes = 100, .new_bytes = 100, .node_is_stale = true, .has_kept_before = true},
         KEEP_NOTHING},
    };
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        if (keep_rule_decide(&CASES[i].facts) != CASES[i].reason)
            fail_msg("case %zu: reason %d", i, keep_rule_decide(&CASES[i].facts));
    }
}
