/* --export-rdb: converts a backup to a dump.rdb, which Redis from 6.2 on and Valkey load. */
#ifndef KV_TOOLS_EXPORT_RDB_H
#define KV_TOOLS_EXPORT_RDB_H

#include <stdint.h>
#include <stdio.h>

#define EXPORT_RDB_CLASH_BYTES 272u

struct export_rdb_form {
    const char *fact, *value; /* for the beginning of the file; borrowed. NULL = none */
    bool compresses; /* like Redis with `rdbcompression yes` */
    uint64_t now_ms; /* decides what has expired; 0 = by this machine's clock */
};

/* Converts a backup or snapshot, compressed or not, and writes the number of keys to `messages`. Keeps one key at a time
 * in memory. Returns the exit status: 0, or 1 with the reason written to `messages`. The file then lacks its end, so no
 * server loads it. form: NULL = no fact, and no compression.
 * clash: gets a copy of the warning if two libraries have the same function, so that only simple-kv loads the file; else "". */
int exchange_export_rdb(FILE *in, FILE *out, FILE *messages, const struct export_rdb_form *form,
                        char clash[EXPORT_RDB_CLASH_BYTES]);

#endif
