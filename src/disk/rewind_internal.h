/* Shared by the files that rewind. */
#ifndef KV_DISK_REWIND_INTERNAL_H
#define KV_DISK_REWIND_INTERNAL_H

#include "kv/disk/rewind.h"
#include "kv/disk/segment.h"

/* A base or a segment. In rewind.files, they are ordered by number, and a base precedes the segment with its number. */
struct rewind_file {
    char name[DISK_NAME_BYTES];
    bool is_base;
    bool is_snapshot; /* a base of the data directory: its name does not say where its walk ended */
    bool is_live; /* it was listed in the data directory */
    uint64_t number;
    uint64_t needed; /* of a base: its walk has ended before this position */
    struct segment_header header; /* kind 0 = damaged */
    uint64_t bytes; /* after the scan, only those up to the last intact mark */
    struct disk *disk; /* of `open` */
    struct disk_file *open; /* NULL = closed */
};

struct rewind_file *rewind_files(const struct rewind *r, uint32_t *count);

/* Fills r->files. Returns 0 or an error. */
[[nodiscard]] int rewind_list(struct rewind *r);

/* Opens the file wherever it is now, unless it is open. Returns 0 or an error. */
[[nodiscard]] int rewind_open_file(struct rewind *r, struct rewind_file *f);
void rewind_close_file(struct rewind_file *f);

/* Sets r->reason, and returns the error. */
int rewind_fail(struct rewind *r, int error, const char *name);

#endif
