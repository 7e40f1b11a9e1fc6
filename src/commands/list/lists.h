/* Shared by the files with commands on lists. */
#ifndef KV_COMMANDS_LIST_LISTS_H
#define KV_COMMANDS_LIST_LISTS_H

#include "kv/db/elements.h"

/* Finds the items of words[1] to change them, or replies with an error. */
static inline bool lists_use(struct command_call *call, struct parts *list)
{
    return command_parts(call, call->words[1], RECORD_ITEM, list);
}

/* Ranks: from `first` to `end` - 1; both 0 = none. */
struct lists_range {
    uint64_t first, end;
};

/* Returns the range between two indexes as clients give them: negative ones count from the end. */
struct lists_range lists_range(struct parts *list, int64_t first, int64_t last);

/* Checks the limits for one more item, or replies with an error. */
bool lists_admit(struct command_call *call, struct bytes key, struct bytes value);

#endif
