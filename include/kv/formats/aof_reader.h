/* Reads the commands of one append-only file. Those of a transaction come only if the file has its EXEC. */
#ifndef KV_FORMATS_AOF_READER_H
#define KV_FORMATS_AOF_READER_H

#include "kv/client/resp.h"

#include <stdio.h>

/* What to do with a damaged file. */
#define AOF_READER_REPAIR                                                                          \
    "replace it by an intact copy, or let \"redis-check-aof --fix\" cut off the rest"

struct aof_reader {
    FILE *file; /* borrowed */
    struct buffer in; /* read from the file */
    size_t taken; /* bytes of `in` that the caller has got, or that were skipped */
    size_t whole; /* bytes of `in` that are whole commands and transactions */
    uint64_t in_offset; /* of `in` in the file */
    struct resp_reader command; /* its words are valid until the next call */
    uint64_t offset; /* of this command, of the damage, or of the end of all that is whole */
};

/* offset: where the file stands. */
void aof_reader_init(struct aof_reader *r, FILE *file, uint64_t offset,
                     struct allocator *allocator);
void aof_reader_close(struct aof_reader *r);

/* Reads the next command other than MULTI and EXEC.
 *
 * Returns  1; 0 at the end; -ENODATA if the file ends within a command or a transaction; -EBADMSG; -EIO; -ENOMEM.
 * Memory   for the longest transaction. */
int aof_reader_next(struct aof_reader *r);

#endif
