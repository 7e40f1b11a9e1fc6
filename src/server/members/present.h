/* Keeps the present members in --members-file. They replace --peers, --bootstrap-expect and the addresses in --shards, so
 * that a node without data neither looks for machines that have left, nor begins a second cluster. */
#ifndef KV_SERVER_MEMBERS_PRESENT_H
#define KV_SERVER_MEMBERS_PRESENT_H

#include "kv/server/loop.h"
#include "kv/server/present_file.h"

/* A write of the file. Only a thread uses it while present.is_busy. */
struct present_write {
    uv_work_t work;
    struct present_file file;
    bool has_new_members; /* since the last write that has succeeded */
    bool has_grown; /* the file on the disk counts too few members */
    int error;
};

/* The last announcement that seems to be a namesake's. Probes, or an edit of --shards, may show that it is not. */
struct present_doubt {
    char shard[SHARD_NAME_BYTES + 1]; /* "" = none */
    char addresses[PRESENT_ADDRESSES_BYTES];
    uint64_t id;
    uint64_t heard_mono_ms;
    bool has_warned;
    bool is_reloaded; /* SIGHUP has come since the last tick */
};

struct present {
    struct loop *loop;
    char **argv; /* borrowed */
    struct options options; /* with the members of the file; loop.options points here */
    struct present_choice choice; /* at the start */
    struct present_file file;
    bool is_edited; /* --peers has won over a file with members */
    bool is_current; /* the members in `file` count */
    uint16_t count; /* that a new cluster waits for */
    uint16_t stored_count; /* the same, for the next start */
    bool is_dirty, has_new_members, is_busy;
    uint64_t retry_mono_ms; /* 0 = the last write has not failed */
    struct present_write write;

    struct buffer map; /* the text of --shards, as the operator has given it; empty = none */
    bool is_map_outdated; /* the node's map lacks a change of these two */
    char announcement[PRESENT_ADDRESSES_BYTES];
    struct present_doubt doubt;
};

/* Reads the file before the node exists, and replaces l->options. *p: NULL if there is no --members-file.
 * Returns false if out of memory. */
bool present_open(struct present **p, struct loop *l, char **argv);

/* The node must exist. */
void present_begin(struct present *p);

/* Replaces migration_use_file(). map: taken. */
void present_use_map(struct present *p, struct shard_map *map);

/* For SIGHUP. It confirms a line of --shards that the operator cannot edit, because it is right already. */
void present_note_reload(struct present *p);

void present_tick(struct present *p, struct moment now);

/* p: may be NULL. It must not be busy, and l->options must not be used any more. */
void present_close(struct present *p);

/* --- present_disk.c --- */

/* Sets p->file and p->choice, and logs what the operator must know. Blocks. */
void present_disk_read(struct present *p);

/* Starts a write if one is due. */
void present_disk_tick(struct present *p, struct moment now);

#endif
