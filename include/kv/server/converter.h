/* Runs the converters of SYNC (kv/client/host.h) and of saves. Each is a process of this program, behind a pair of sockets.
 *
 * The process does the slow work with files, and gives all its memory back. It is started anew, not forked, so it shares
 * no pages with the node. */
#ifndef KV_SERVER_CONVERTER_H
#define KV_SERVER_CONVERTER_H

#include "kv/client/host.h"

/* The argv[0] of such a process. Its first argument is "y" or "n", for rdbcompression.
 * The second is a directory for temporary files, or empty. For a save, it is
 * the data directory, and four more follow: the name of the dump, an enum converter_files, appenddirname and appendfilename. */
#define CONVERTER_PROGRAM_NAME "simple-kv-sync"

/* What a save writes. */
enum converter_files {
    CONVERTER_DUMP = 'd',
    CONVERTER_PRESENT = 'p', /* the dump, and the append-only files if there are any */
    CONVERTER_BOTH = 'b',
    CONVERTER_AOF = 'a'
};

/* Further requests are refused while so many processes run. */
#define CONVERTERS_MAX 4

/* Its owner is a struct host of process.h. */
extern const struct node_converter converter_processes;

struct host;

/* Starts the process of a save (kv/tools/sync_answer.h), whatever CONVERTERS_MAX is. Use it with converter_processes.
 *
 * waits    borrowed until close(); the converter sets it with -EAGAIN, and clears it when it is time to try again
 * Returns  NULL with a reason in *why. */
void *converter_open_save(struct host *h, enum converter_files files, bool *waits,
                          const char **why);

#endif
