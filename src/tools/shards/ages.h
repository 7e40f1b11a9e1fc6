/* Tells which of two backups has the newer data. The time of a file does not: a node that is cut off goes on making backups. */
#ifndef KV_TOOLS_SHARDS_AGES_H
#define KV_TOOLS_SHARDS_AGES_H

#include "kv/client/backup_slots.h"
#include "kv/disk/segment.h"

/* What a backup shows of its past. It is too large for the stack. */
struct age {
    /* The vector of a node also advances without writes, so it cannot show what another backup lacks. */
    struct vector written; /* the last write of each origin, also if it has deleted a key */
    struct vector seen; /* the vector of the node, and `written` */
    uint64_t begun; /* the greatest stamp of the node when it began the backup */
    bool is_of_node; /* else a tool has made the file, which then has no vector */
    uint64_t stamps[SHARD_SLOTS]; /* of the last write to each slot */
};

/* a: zeroed. age_close() also accepts one that is only zeroed. */
void age_init(struct age *a, struct allocator *allocator);
void age_close(struct age *a);

/* These take the first mark, and each record. They return 0 or a negative errno. */
int age_note_mark(struct age *a, const struct mark *m);
int age_note_record(struct age *a, const struct record *rec);

/* True if nodes of one cluster have made both backups. A cluster that has lost all its data counts as another one. */
bool age_is_related(const struct age *a, const struct age *b);

/* True if `a`, which has these slots, is known to lack a write that its cluster has made, and that `b` has. */
bool age_lacks(const struct age *a, const struct backup_slots *slots, const struct age *b);

/* Returns the stamp of the last write; 0 = there is none. */
uint64_t age_last_write(const struct age *a);

/* The same without the node's skew. created: the wall time of the backup, as a stamp. */
uint64_t age_last_write_unskewed(const struct age *a, uint64_t created);

#endif
