/* Converts a dump.rdb, packed by zstd or gzip or not, to a backup, and explains what stands in the way. */
#ifndef KV_FORMATS_REDIS_DUMP_H
#define KV_FORMATS_REDIS_DUMP_H

#include "kv/base/allocator.h"

#include <stdint.h>
#include <stdio.h>

#define REDIS_DUMP_REASON_BYTES 600u

/* What to do with an append-only file. */
#define REDIS_DUMP_INSTEAD_OF_AOF                                                                  \
    "only a node without keys loads append-only files, from its data directory and under the "     \
    "names that Redis gave them; otherwise start Redis on them, run \"redis-cli SAVE\", and use "  \
    "the dump.rdb"

struct record;

struct redis_dump {
    /* The caller sets these: */
    uint32_t databases; /* that the node has, 1 to 256 */
    bool skip_unsupported;
    bool is_append_only; /* any tail counts as commands. Also set if the dump says so */
    uint64_t origin;
    uint64_t stamp; /* of all records, from rdb_stamp(); 0 = the stamps begin now */
    /* See new_backup.h. Not for a node with peers: they may read dumps in the same millisecond, and the stamps of two dumps
     * must not overlap. */
    bool keeps_order;
    uint64_t max_value_bytes; /* a dump with a longer value is refused; 0 = no limit */
    const struct record *extra; /* borrowed; the backup gets it as it is. NULL = none */
    /* Gets a line for each thing that simple-kv lacks. */
    void (*warn)(void *context, const char *line);
    /* If set, the dump is the base of append-only files, and commands may follow it. This function then gets the
     * records instead of the backup, without stamps, and also those of expired keys. Returns 0 or -ENOMEM. */
    int (*take)(void *context, const struct record *rec);
    void *context;

    /* The results: */
    uint64_t keys, expired, records; /* expired: keys that were left out for this reason */
    uint64_t bytes; /* that were read */
    char reason[REDIS_DUMP_REASON_BYTES]; /* after an error: what is wrong, and what to do */
};

/* in       may be a pipe
 * out      NULL = only verify. After an error, the backup has no end mark.
 * Returns  0; -EILSEQ if it is no dump.rdb; -EBADMSG if it is damaged; -EMSGSIZE if commands follow; or another error. */
int redis_dump_convert(struct redis_dump *d, FILE *in, FILE *out, struct allocator *allocator);

#endif
