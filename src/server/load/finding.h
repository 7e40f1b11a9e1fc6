/* What a start finds in the data directory. All functions block, and change no file. */
#ifndef KV_SERVER_LOAD_FINDING_H
#define KV_SERVER_LOAD_FINDING_H

#include "aof_descent.h"

#include "kv/server/arrivals.h"
#include "kv/server/initial_backup.h"
#include "kv/server/own_aof.h"

#include <stdio.h>
#include <sys/types.h>

#define FINDING_NAME_BYTES 256u

struct finding {
    struct progress *progress;
    struct file_disk *disk;
    const struct options *options;
    const struct shard_map *map; /* NULL = there are no shards */
    struct arrivals arrivals;
    bool replaces; /* the files of Redis replace the node's data */
    bool is_saved; /* see struct replacement */
    bool defers_dump; /* it would without appendonly yes, or the start would fail */
    struct buffer data; /* names of segments and snapshots, FINDING_NAME_BYTES each */
    uint32_t backups;
    char backup[FINDING_NAME_BYTES]; /* name of the last one */
    bool plain; /* the storage can read it as it is */
    bool packed;
    bool of_redis; /* it is a dump.rdb */
    uint32_t dumps; /* how many of the backups are */
    bool has_named_dump; /* one of them has the name under which Redis would load it */
    struct aof_list aof; /* the append-only files of Redis */
    struct own_aof own_aof; /* whose they are */
    enum aof_descent descent; /* if they have changed, and appendonly is yes */
    struct buffer others; /* names of files that may contain keys in another form */
    /* In these names, "" = none. */
    char other_aof[FINDING_NAME_BYTES]; /* a further append-only file, or its directory */
    char unreadable[FINDING_NAME_BYTES]; /* a file, or a link that leads to none */
    int error; /* of this file */
    char directory[FINDING_NAME_BYTES]; /* a directory with the data of a node */
    char misplaced[2 * FINDING_NAME_BYTES]; /* path of a hidden backup, or of one in a directory */
};

/* Notes the files of the directory. Returns 0 or an error. */
int finding_look_through(struct finding *f);

/* True if the node has never had a key. */
bool finding_is_blank(const struct finding *f);

/* Returns S_IFREG, S_IFLNK or another type; 0 after an error. */
mode_t finding_type_of(const struct file_disk *d, const char *name);

/* Returns NULL if it is no regular file, or a link to one, or if there is an error. */
FILE *finding_open_file(const struct file_disk *d, const char *name, int *error);

#endif
