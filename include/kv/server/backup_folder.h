/* The process that does all work in --backup-dir. The node starts one when it starts, and one for each periodic backup.
 *
 * If a file server hangs, a call can block for good, and so can the close() at an exit. A thread would then keep the node's
 * ports and its lock on the data directory. The node can leave a process behind.
 *
 * Files are named simple-kv-NAME-YYYYMMDDTHHMMSSZ.backup, so that nodes can share a directory. Until a file is complete and
 * synced, its name has ".part" at the end.
 *
 * If a backup has less than a tenth of the size of the one before, the data was probably lost. The earlier one then becomes
 * kept-simple-kv-NAME.backup, which --backup-keep does not remove.
 *
 * Standard input has the bytes of the backup. Standard output is a socket for packets: the process reads its order there,
 * sends reports, and reads one bool after each report that is a question. */
#ifndef KV_SERVER_BACKUP_FOLDER_H
#define KV_SERVER_BACKUP_FOLDER_H

#include "kv/server/file_disk.h"

/* The argv[0] of the process, which has no arguments. */
#define BACKUP_FOLDER_PROGRAM_NAME "simple-kv-backups"

#define BACKUP_FOLDER_NODE_BYTES 65u

struct backup_order {
    char path[FILE_DISK_PATH_BYTES];
    char node[BACKUP_FOLDER_NODE_BYTES]; /* its name */
    uint64_t wall_ms; /* names the backup; 0 = only look at the folder */
    uint32_t keep;
    uint64_t device, inode; /* of the folder that the last process has found; inode 0 = none */
};

enum backup_news {
    BACKUP_OPENED, /* the folder is there, and has no unfinished files of this node */
    BACKUP_PROGRESS,
    BACKUP_WARNING, /* `text` is for the log */
    BACKUP_FULL, /* a question: has the node made room on the device? */
    BACKUP_WRITTEN, /* a question at the end of the input: was that a whole backup? */
    BACKUP_PUBLISHED, /* `text` is the name of the file. Old backups are removed next */
    BACKUP_FAILED, /* the last report; `text` explains `error`, or is "" */
    BACKUP_DONE /* the last report */
};

struct backup_report {
    enum backup_news news;
    int error; /* a negative errno */
    uint64_t device, inode; /* of the folder, once it is open */
    uint64_t last_ms; /* with BACKUP_OPENED: the time of the node's newest backup; 0 = none */
    char text[FILE_DISK_REASON_BYTES];
};

/* Runs the process. Returns its exit status. */
int backup_folder_run(void);

#endif
