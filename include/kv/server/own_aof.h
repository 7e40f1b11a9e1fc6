/* Keeps the append-only files in the data directory as new as the last save, because a Redis with `appendonly yes` reads
 * nothing else. A copy of the dump becomes their base, or the single file of Redis 6. All functions block.
 *
 * One rename switches from the old data to the new, so Redis can start after a kill at any time. Files that may be the only
 * copy of some keys stay as NAME.NUMBER.kept.
 *
 * OWN_AOF_NOTE has a hash of the files. It leaves out names, times and empty files, which a Redis changes without a write.
 * No hash shows that a copy of the last save was put back, so the base gets the reserved blocks of arrivals.h. */
#ifndef KV_SERVER_OWN_AOF_H
#define KV_SERVER_OWN_AOF_H

#include "kv/formats/aof_list.h"

#define OWN_AOF_NOTE       ".aof-checksum"
#define OWN_AOF_UNFINISHED ".aof-unfinished"

enum own_aof_kind {
    OWN_AOF_UNKNOWN, /* the files are missing or incomplete, or the node has never saved any */
    OWN_AOF_CHANGED, /* since the node's last save, or else since its first start */
    OWN_AOF_SEEN, /* they are not new, but a save must keep them */
    OWN_AOF_SPARE, /* the node has loaded all of them, or has kept a copy */
    OWN_AOF_SAVED /* the node has written them */
};

/* The dump of the node's last save. */
struct own_aof_base {
    uint64_t bytes, checksum;
};

struct own_aof {
    enum own_aof_kind kind;
    uint64_t hash;
    uint64_t written_ns; /* of the newest file */
    uint64_t saved_ns; /* of the node's last save; 0 = none */
    struct own_aof_base base;
    bool is_marked, was_marked; /* the base has the reserved blocks; it had them in the last run */
    bool is_unreadable;
};

struct own_aof own_aof_look(const struct aof_list *l);

/* Notes that the files are of a->kind now. Returns 0 or an error. */
int own_aof_note(int directory, const struct own_aof *a);

/* After a start: notes the files if there is no note, and whether they still have their mark. Ignores errors. */
void own_aof_note_start(const struct aof_list *l);

/* Replaces the files by a complete dump. Returns 0 or an error.
 *
 * dump  a descriptor
 * kept  out: the new name of the earlier files, GIVEN_FILE_NAME_BYTES; unchanged if none were kept */
int own_aof_publish(const struct aof_list *l, int dump, char *kept);

#endif
