/* Counts the keys that a restore would overwrite with the value that they have. Expiries do not count. A value that is
 * stored in another form, such as a string with pieces, may count as different. */
#ifndef KV_COMMANDS_TRANSFER_SAME_KEYS_H
#define KV_COMMANDS_TRANSFER_SAME_KEYS_H

#include "kv/data/store.h"

/* Begins zeroed. */
struct same_keys {
    uint64_t count;
    struct key_comparison {
        bool is_counted; /* the records so far are the whole stored value */
        bool has_surplus; /* a record has no counterpart in the store */
        bool has_same_string;
        uint64_t taken[KINDS]; /* parts of the backup */
        uint64_t balance; /* the sum of their hashes, less that of as many stored parts */
    } last;
};

/* Takes each record that the restore would write. is_first: of its key. Costs O(log parts), and keeps no pointer. */
void same_keys_take(struct same_keys *same, struct store *s, uint64_t wall_ms,
                    const struct record *rec, bool is_first);

#endif
