/* The names of the files that a node keeps for rewinds. They are finished, and never change.
 *
 *     history/CHAIN/journal-NUMBER         a segment
 *     history/CHAIN/base-NUMBER-NEEDED     a snapshot, or the backup that the node has started from
 *
 * All numbers have 16 hexadecimal digits. The segment NUMBER follows a base. The walk of the base has ended before the
 * position NEEDED of the journal. The segments of a chain continue each other. */
#ifndef KV_DISK_HISTORY_NAMES_H
#define KV_DISK_HISTORY_NAMES_H

#include "kv/disk/disk.h"

#define HISTORY_DIRECTORY "history"

/* A chain is the Unix ms of its beginning, shifted by this, and random bits. */
#define HISTORY_CHAIN_TIME_SHIFT 20

/* The last digit of a chain that has not begun with an empty directory: its segment 1 needs a base, too. */
#define HISTORY_CHAIN_HAS_BASE 0xbu

struct history_name {
    uint64_t chain;
    uint64_t number;
    uint64_t needed; /* only of a base */
    bool is_base;
};

/* Writes the path from the data directory. */
void history_name_print(const struct history_name *n, char path[DISK_NAME_BYTES]);

/* Parses a name without folders, and leaves n->chain alone. False if it is no file of a history. */
bool history_name_parse(struct history_name *n, const char *name);

/* Parses a path from the data directory. False if it is no file of a history. */
bool history_path_parse(struct history_name *n, const char *path);

#endif
