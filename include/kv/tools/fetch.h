/* --fetch: makes a dump.rdb of a running Redis with SCAN and DUMP, which hosted services allow, unlike SYNC. */
#ifndef KV_TOOLS_FETCH_H
#define KV_TOOLS_FETCH_H

#include <stdio.h>

/* Connects, logs in, and writes the dump to `out`. Reads REDIS_PASSWORD, REDIS_CA, REDIS_CERT and KV_TIMEOUT.
 * If the server has functions and refuses to dump them, the copy fails, unless KV_SKIP_UNSUPPORTED is set.
 * KV_MOVE_RECORD has the target's replies to TRANSFER STATUS and INFO keyspace. A Redis that has moved there is refused.
 *
 * source    redis://[USER:@]HOST[:PORT][/DATABASE], or rediss://… for TLS. Without a database, all are copied.
 *           The kv-cli.sh of 0.2.0 connects by itself, and passes the replies to `in` of two processes. Their source is
 *           "requests" or "dump", which is what they write. Any failure is then status 1.
 * messages  gets lines "progress COPIED TOTAL", which count keys, and warnings. The last line is "ADDRESS has KEYS".
 *           After a failure, the last lines begin with "simple-kv: ", and name one obstacle each.
 * Returns   the exit status: 0; 1 if the dump cannot be written; 2 for a wrong address or an unreadable file; 3 if the
 *           connection fails; 4 if the server refuses, or has not all data.
 * Cost      memory for the names of one database's keys, and for the largest value. */
int fetch_run(const char *source, FILE *in, FILE *out, FILE *messages);

#endif
