/* Runs the saves of kv/client/rdb_saves.h: gives a backup to a converter, a part in each turn of the event loop. The
 * converter's process writes the dump.rdb, so clients never wait for this file. */
#ifndef KV_SERVER_FILES_RDB_SAVER_H
#define KV_SERVER_FILES_RDB_SAVER_H

#include "kv/disk/dump.h"
#include "kv/server/file_disk.h"
#include "kv/server/process.h"

#define RDB_SAVER_ANSWER_BYTES 1024u

struct rdb_saver {
    struct host *host; /* borrowed, like saves */
    struct rdb_saves *saves;
    void *converter; /* NULL = no save runs */
    bool waits; /* for the converter */
    bool is_fed; /* the converter gets no more input */
    bool is_stopping, may_wait; /* see rdb_saver_stop() */
    bool appends; /* appendonly is yes, or has been in this run */
    bool has_found_aof; /* at the start */
    bool skips_dump; /* this save writes only the append-only files */
    bool has_noted_peers; /* see OWN_DUMP_HAD_PEERS */
    uint64_t last_save; /* the number of the save at the stop; 0 = none */
    struct dump dump;
    struct buffer backup; /* what the converter has not taken yet */
    uint64_t records; /* replica.changed_records that the backup has */
    char answer[RDB_SAVER_ANSWER_BYTES];
    char warning[RDB_SAVER_ANSWER_BYTES]; /* for saves->warning */
    char directory[FILE_DISK_PATH_BYTES];
};

/* Decides whether the node writes a dump: if it has the settings of a Redis, or its files in the data directory. */
void rdb_saver_open(struct rdb_saver *s, struct host *h);

/* Applies the rules of `save`. */
void rdb_saver_tick(struct rdb_saver *s);

/* Begins or continues a save. Must be called every turn. */
void rdb_saver_step(struct rdb_saver *s);

/* True if rdb_saver_step() has more to do at once. */
bool rdb_saver_is_busy(const struct rdb_saver *s);

/* Makes the last save, if Redis would, or has `appendonly yes`. Must be called every turn until it returns true.
 * From the next rdb_saver_step() on, nothing may change the store.
 * may_wait: false if the disk may hang. The save then fails. */
bool rdb_saver_stop(struct rdb_saver *s, bool may_wait);

/* After rdb_saver_stop(): true if the last save has failed. A job may copy the dump after the stop, so this counts beside a
 * journal, too. A node that still loads or joins has served no client, and Redis does not save then either. */
bool rdb_saver_has_failed(const struct rdb_saver *s);

#endif
