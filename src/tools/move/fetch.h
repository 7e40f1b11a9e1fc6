/* Copies a running Redis into a dump.rdb, for `import ADDRESS`. It uses SCAN and DUMP, which hosted services allow. */
#ifndef KV_TOOLS_MOVE_FETCH_H
#define KV_TOOLS_MOVE_FETCH_H

#include "../shared/steps.h"

struct fetch_request {
    /* Borrowed: redis://[[USER:]PASSWORD@]HOST[:PORT][/DATABASE], or rediss://… for TLS. Without a password in it,
     * REDIS_PASSWORD applies. Without a database, all are copied. */
    const char *address;
    /* Borrowed: a connection to one node of the target, or to one of each shard. No reply may be unread. */
    struct remote *const *nodes;
    size_t node_count;
    bool skips_unsupported; /* leave out functions that Redis refuses to dump */
    bool forces; /* copy a Redis from which the target has moved */
};

struct fetch_result {
    char url[UPSTREAM_TEXT_BYTES]; /* with the port, and without the login: for messages */
    uint64_t copied; /* keys in the dump */
    uint64_t keys; /* that Redis has after the copy */
    int write_error; /* errno, if the dump could not be written; else 0 */
};

/* Writes and flushes `dump`, and prints its progress and warnings to stderr. Also refuses a target that has moved from this
 * Redis, and warns or refuses if Redis has a password and the target has none. Changes neither side.
 *
 * Returns  0, or the status of the first obstacle, which it notes in `steps`: STATUS_USAGE for a wrong address,
 *          STATUS_CONNECT, STATUS_SERVER if Redis refuses or has not all data, or else STATUS_FAILED.
 *          With result->write_error, it returns STATUS_FAILED and notes nothing: the caller knows where the file is.
 * Cost     memory for the names of one database's keys, and for the largest value. */
int fetch_copy(const struct fetch_request *request, FILE *dump, struct steps *steps,
               struct fetch_result *result);

#endif
