/* Runs the converters of SYNC (kv/client/host.h). Each is a process of this program, behind a pair of sockets.
 *
 * The process does the slow work with files, and gives all its memory back. It is started anew, not forked, so it shares
 * no pages with the node. */
#ifndef KV_SERVER_CONVERTER_H
#define KV_SERVER_CONVERTER_H

#include "kv/client/host.h"

/* The argv[0] of such a process. Its one argument is a directory for temporary files, or empty. */
#define CONVERTER_PROGRAM_NAME "simple-kv-sync"

/* Further requests are refused while so many processes run. */
#define CONVERTERS_MAX 4

/* Its owner is a struct host of process.h. */
extern const struct node_converter converter_processes;

#endif
