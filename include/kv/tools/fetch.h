/* --fetch: makes a dump.rdb of a running Redis with SCAN and DUMP, which hosted services allow, unlike SYNC.
 *
 * kv-cli.sh owns the connection, because this program may run in a container, with other names and certificates. A
 * container gives a program one output for data, and two are needed. So kv-cli.sh starts the program twice, and passes
 * the server's replies to both: one prints the requests, the other prints the dump. */
#ifndef KV_TOOLS_FETCH_H
#define KV_TOOLS_FETCH_H

#include <stdio.h>

/* part      "requests" or "dump": what to write to `out`.
 * replies   a descriptor with the replies of a connection that has logged in.
 * messages  gets lines "progress COPIED TOTAL", which count keys, warnings, and the reason of a failure.
 * Returns   the exit status: 0; 1 if the dump is incomplete, or the server is a replica without a link;
 *           2 for another `part`.
 * Cost      memory for the names of one database's keys, and for the largest value. */
int fetch_run(const char *part, int replies, FILE *out, FILE *messages);

#endif
