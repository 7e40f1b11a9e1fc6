/* The assessment: how serious the problems of a whole cluster are. The status page, `simple-kv status` and the probes between
 * shards all get it here, from the description of the cluster (description.h). */
#ifndef KV_SERVER_ASSESSMENT_H
#define KV_SERVER_ASSESSMENT_H

#include "kv/client/problems.h"

struct shard_map;
struct shard_node;

/* Begins zeroed. */
struct assessment {
    enum severity severity; /* the worst so far */
    enum severity
        listed[PROBLEM_COUNT + 1]; /* by problem; the last stands for all with an unknown id */
};

/* A problem in a member's report. */
struct reported_problem {
    struct bytes line;
    size_t row; /* in PROBLEM_TABLE; PROBLEM_COUNT = unknown */
    enum severity severity;
};

typedef void reported_problem_fn(void *user, struct bytes member, const struct reported_problem *r);

/* False after the member's last problem. */
bool assessment_read_problem(struct bytes member, unsigned index, struct reported_problem *r);

/* Returns the member's critical problem that comes first in the table, or NULL. */
const struct problem *assessment_worst_problem(struct bytes member);

/* True if nothing but the names of the members that report this row says which nodes have the problem. */
bool assessment_needs_names(size_t row);

/* Counts a problem that the caller has found and listed itself. p: a row of PROBLEM_TABLE. */
void assessment_add_problem(struct assessment *a, const struct problem *p);

/* Counts the state and the problems of a member. Calls `list` for each of its problems that is not yet listed, also for
 * another member. `list` may be NULL; its arguments are valid only during the call. */
void assessment_add_member(struct assessment *a, struct bytes member, reported_problem_fn *list,
                           void *user);

/* Returns the severity of any shard, as the probes have found it. SEVERITY_UNKNOWN = no probe has ended yet. */
enum severity assessment_of_shard(const struct shard_map *map, uint32_t shard);

/* Returns the node of a shard that has reported the worst critical problem to a probe, or NULL. */
const struct shard_node *assessment_worst_of_shard(const struct shard_map *map, uint32_t shard);

#endif
