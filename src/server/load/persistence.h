/* Opens --data-dir, loads it into the node, and closes it. Without --data-dir, these functions do
 * nothing. */
#ifndef KV_SERVER_LOAD_PERSISTENCE_H
#define KV_SERVER_LOAD_PERSISTENCE_H

#include "kv/disk/storage.h"
#include "kv/server/file_disk.h"
#include "kv/server/loop.h"
#include "kv/server/progress.h"

#define PERSISTENCE_PROGRESS_MS 1000u

/* How often the node checks whether its files still exist. */
#define PERSISTENCE_LOOK_MS 1000u

/* Time per turn for loading data. Clients get replies between turns. */
#define PERSISTENCE_TURN_MS 1u

struct session;

struct persistence {
    struct loop *loop; /* borrowed */
    struct file_disk disk;
    struct storage *storage; /* NULL = memory only; owned */
    FILE *dump; /* what a node in memory only starts from, until it is restored; owned, or NULL */
    bool defers_dump; /* see initial_backup_prepare() */
    bool owes_run; /* the start could not name this run in ARRIVALS_NOTE */
    bool stopping; /* storage_stop was called */
    bool has_stopped; /* the storage has finished its stop */
    bool rewriting; /* the stop replaces lost or damaged files */
    bool incomplete; /* it could not: the process must not exit with status 0 */
    uint64_t begun_mono_ms;
    uint64_t told_mono_ms; /* when progress was last logged */
    uint64_t told_bytes; /* bytes read at told_mono_ms */
};

/* Opens and locks the directory, and unpacks a backup in it. map: of --shards, or NULL. Logs errors; then returns false. */
bool persistence_open(struct persistence *p, struct loop *l, const struct shard_map *map,
                      struct progress *progress);

/* For a start that has already failed: logs it if the node lacks permissions for the data directory, too. */
void persistence_log_denial(const struct loop *l);

/* Gives the new node its storage. Returns false if out of memory. */
bool persistence_begin(struct persistence *p);

/* Loads all of the dump of a node in memory only. Returns false after logging an error. */
bool persistence_restore_dump(struct persistence *p);

/* Loads more data. Must be called every turn while the node is loading. If the node cannot start,
 * logs why and returns false. */
bool persistence_load(struct persistence *p);

/* Stops the storage. Must be called every turn until it returns true. */
bool persistence_stop(struct persistence *p);

/* True if data could be lost if the process ended before persistence_stop() returns true. The node then
 * waits longer than --shutdown-timeout. */
bool persistence_must_finish(const struct persistence *p);

/* Frees the storage. Returns false, with nothing freed, if a thread still runs a request. */
bool persistence_close(struct persistence *p);

#endif
