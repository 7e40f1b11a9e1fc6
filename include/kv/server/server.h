/* The server: runs one node in a libuv event loop. It passes received bytes to the node, and sends
 * the node's output once a turn. */
#ifndef KV_SERVER_SERVER_H
#define KV_SERVER_SERVER_H

#include "kv/options/options.h"

/* Runs a node until a signal ends it, and ends the process. If the node cannot start, logs why and
 * returns the exit status. options, and the argv that they were read from: borrowed. */
int server_run(const struct options *options, char **argv);

#endif
