/* Periodic backups: makes one every --backup-interval, or each day at --backup-at. A node that has missed a backup makes it as
 * soon as it can.
 *
 * The event loop never touches --backup-dir. It gives the bytes to the process of kv/server/backup_folder.h, so a folder that
 * hangs or is missing fails only the backup. */
#ifndef KV_SERVER_FILES_BACKUPS_H
#define KV_SERVER_FILES_BACKUPS_H

#include "backup_process.h"

#include "kv/base/moment.h"
#include "kv/disk/dump.h"
#include "kv/server/loop.h"

/* Wait after a failed backup, and minimum wait after a start, in which the node can catch up with
 * its peers. Never longer than until the next regular backup. */
#define PERIODIC_PAUSE_MS 60000u

#define PERIODIC_STEP_BYTES (32u << 10)

/* For so long, a start waits to hear which backups the folder has. */
#define PERIODIC_START_MS 3000u

/* After such a silence of the folder, --max-memory no longer slows writers down for the backup. */
#define PERIODIC_STALL_MS 1000u

/* After such a silence, the status names the folder. The node gives the backup up once the next one is due, … */
#define PERIODIC_SILENCE_MS 10000u

/* … or after this one. */
#define PERIODIC_GIVE_UP_MS 60000u

enum periodic_stage {
    PERIODIC_LOOKING, /* the process only looks at the folder */
    PERIODIC_OPENING,
    PERIODIC_WRITING, /* `dump` is open */
    PERIODIC_ENDING, /* the process has all bytes */
    PERIODIC_CLEANING /* the backup has failed or is complete, and the process removes files */
};

struct periodic {
    struct loop *loop; /* borrowed */
    bool open;
    struct backup_process process;
    enum periodic_stage stage; /* while the process runs */
    struct dump dump;
    struct buffer out; /* of the dump; the process has not taken these bytes yet */
    uint64_t heard_mono_ms; /* since then, the node waits for the process */
    uint64_t reaped_mono_ms;
    bool is_silent; /* the status says so, in place of `error` */
    int error; /* of the last attempt */
    uint64_t device, inode; /* of the folder; inode 0 = no process has opened it yet */
    char absolute[FILE_DISK_PATH_BYTES]; /* of a relative --backup-dir, at the start; else "" */
    struct moment begun;
    bool is_cut_off, majority_lost_data; /* when the running backup began */
    uint64_t due_wall_ms; /* when the next backup begins */
};

/* Looks at --backup-dir, and removes unfinished backups of earlier runs. If that fails, the log and the status say so.
 * Without --backup-dir, this and the functions below do nothing. */
void periodic_open(struct periodic *p, struct loop *l);

/* Begins or continues a backup. Must be called every turn. */
void periodic_step(struct periodic *p);

/* Returns true if periodic_step() has more to do at once. */
bool periodic_is_busy(const struct periodic *p);

/* Abandons a running backup and frees everything. Must be called before node_free(). */
void periodic_close(struct periodic *p);

#endif
