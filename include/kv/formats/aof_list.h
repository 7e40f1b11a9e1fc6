/* Finds the append-only files that Redis would load: those that a manifest lists, or the single file of Redis 6. */
#ifndef KV_FORMATS_AOF_LIST_H
#define KV_FORMATS_AOF_LIST_H

#include "kv/base/buffer.h"
#include "kv/options/options.h"

#include <stdio.h>

#define AOF_PATH_BYTES   (2u * OPTIONS_TEXT_MAX + 16u)
#define AOF_REASON_BYTES 1400u

/* All paths are relative to `directory`. */
struct aof_list {
    int directory; /* borrowed */
    const char *folder, *file; /* appenddirname and appendfilename, borrowed */
    char name[OPTIONS_TEXT_MAX]; /* of the directory or the single file; "" = there is neither */
    struct buffer paths; /* AOF_PATH_BYTES each, in the order of loading */
    int64_t written_s; /* when the newest of the files was written, in Unix seconds */
    char reason[AOF_REASON_BYTES]; /* why the files cannot be loaded; "" = no reason is known */
};

/* Looks for the files under these names; "" = the default of Redis. Call aof_list_close() afterwards. */
void aof_list_find(struct aof_list *l, int directory, const char *folder, const char *single,
                   struct allocator *allocator);
void aof_list_close(struct aof_list *l);

/* Opens one of the files. Returns NULL after setting the reason. */
FILE *aof_list_open(struct aof_list *l, const char *path);

/* Sets the reason, and returns false. */
[[gnu::format(printf, 2, 3)]] bool aof_list_refuse(struct aof_list *l, const char *format, ...);

static inline size_t aof_list_count(const struct aof_list *l)
{
    return buffer_size(&l->paths) / AOF_PATH_BYTES;
}

static inline const char *aof_list_path(const struct aof_list *l, size_t index)
{
    return (const char *)buffer_bytes(&l->paths).data + index * AOF_PATH_BYTES;
}

#endif
