/* The leader port has the settings of the node that leads, so a difference stays hidden until a failover. Each node
 * therefore compares its present settings with those in its peers' reports (kv/peer/report.h).
 *
 * A setting that one side does not report counts as equal, except cache-keys, which older nodes do not have. */
#ifndef KV_SERVER_COMPARISON_H
#define KV_SERVER_COMPARISON_H

#include "kv/base/buffer.h"
#include "kv/client/problems.h"
#include "kv/data/cache_keys.h"
#include "kv/options/value.h"

#define COMPARISON_SETTINGS_MAX 32U
#define COMPARISON_VALUE_BYTES  (CACHE_KEYS_BYTES + 1U) /* the longest one, with its NUL */

struct loop;
struct member;

struct compared_setting {
    const char *name; /* static */
    char value[COMPARISON_VALUE_BYTES]; /* of this node; "" = it does not matter here */
    uint64_t quiet_until_mono_ms; /* after a change, which the peers may yet report, too */
    bool is_logged; /* its present difference */
};

/* Begins zeroed. */
struct comparison {
    struct compared_setting settings[COMPARISON_SETTINGS_MAX];
    size_t count;
    bool is_host_logged; /* that the certificate lacks it */
};

/* Appends this node's settings to the report for its peers. Clients never see these lines. */
void comparison_print(struct loop *l, struct buffer *report);

/* Appends the line `fsync` to the description of a member, if it is known to have a journal. m: NULL = this node. */
void comparison_describe_fsync(struct loop *l, const struct member *m, struct buffer *out);

/* Calls `take` for each difference, and logs those that are new. */
void comparison_run(struct loop *l, problem_fn *take, void *user);

#endif
