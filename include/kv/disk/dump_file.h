/* Writes a dump to a file, in steps: a snapshot, or a periodic backup.
 *
 * The file has a temporary name until it is complete and synced. Slow steps are requests: when
 * f->request has ended, the owner must call dump_file_done(). */
#ifndef KV_DISK_DUMP_FILE_H
#define KV_DISK_DUMP_FILE_H

#include "kv/disk/disk.h"
#include "kv/disk/dump.h"

/* Bytes between two syncs, so that the last sync does not take long. */
#define DUMP_FILE_SYNC_BYTES (16u << 20)

enum dump_file_stage {
    DUMP_FILE_NONE,
    DUMP_FILE_CREATING,
    DUMP_FILE_WRITING, /* the owner calls dump_file_write() */
    DUMP_FILE_SYNCING, /* DUMP_FILE_WRITING follows */
    DUMP_FILE_WRITTEN, /* complete; the owner calls dump_file_publish() */
    DUMP_FILE_PUBLISHING,
    DUMP_FILE_ABANDONING /* the file is being removed */
};

struct dump_file {
    struct disk *disk; /* borrowed */
    enum dump_file_stage stage;
    struct disk_request request;
    struct disk_file *file; /* NULL unless it is being written */
    struct dump dump;
    struct buffer out;
    uint64_t bytes; /* written */
    uint64_t synced; /* synced or being synced */
    char name[DISK_NAME_BYTES], temporary_name[DISK_NAME_BYTES];
};

void dump_file_init(struct dump_file *f, struct disk *d, struct allocator *allocator);

/* Starts creating a file. header: copied. temporary_name: used until the file is complete. */
void dump_file_create(struct dump_file *f, struct replica *r, const struct segment_header *header,
                      const char *name, const char *temporary_name);

/* Writes about `bytes` more bytes. Returns 0, or an error: then call dump_file_abandon(). */
[[nodiscard]] int dump_file_write(struct dump_file *f, uint64_t bytes);

/* Syncs the complete file and gives it its name. */
void dump_file_publish(struct dump_file *f);

/* Stops the dump and removes the file. */
void dump_file_abandon(struct dump_file *f);

/* Call when the request has ended. Returns 0, or an error: then call dump_file_abandon(). If the
 * stage is DUMP_FILE_NONE afterwards, the file was published or removed. */
[[nodiscard]] int dump_file_done(struct dump_file *f, int status);

/* Frees all memory, but does not remove an unfinished file. No request may be running. */
void dump_file_close(struct dump_file *f);

#endif
