/* Reads the entries of a base or segment, also of the segment that the node is writing. */
#ifndef KV_DISK_REWIND_READER_H
#define KV_DISK_REWIND_READER_H

#include "rewind_internal.h"

struct rewind_reader {
    struct rewind *rewind; /* borrowed */
    struct rewind_file *file; /* borrowed; open, with an intact header */
    struct buffer in;
    uint64_t offset, records; /* before the next entry */
    bool is_torn; /* after the last entry: a part of another one follows */
    uint64_t done, total; /* bytes of all files, for the progress */
};

/* Begins with the first entry of a file. */
void rewind_reader_begin(struct rewind_reader *p, struct rewind_file *f);

/* Decodes the next entry, which is borrowed until the next call. Returns 1; 0 if no intact mark follows, as after the last
 * write or a crash; -EBADMSG at damage before an intact mark; or another error. */
[[nodiscard]] int rewind_reader_next(struct rewind_reader *p, struct segment_entry *e);

#endif
