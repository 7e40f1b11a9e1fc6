/* One look at a cluster: its members, and the sums of their samples (kv/client/call_samples.h). */
#ifndef KV_TOOLS_TOP_LOOK_H
#define KV_TOOLS_TOP_LOOK_H

#include "../shared/hallmarks.h"
#include "../status/overview.h"
#include "memory.h"
#include "sums.h"

#include "kv/client/waits.h"

struct look_node {
    bool is_chosen, has_samples;
    char realm[HALLMARKS_TEXT_BYTES];
    char trouble[TOOL_NAME_BYTES]; /* why its samples or its memory are missing; "" = none */
    struct wait_sum waits[WAIT_CAUSES];
};

struct look {
    struct overview members;
    struct look_node *nodes; /* owned; one for each member */
    struct sums keys, clients, commands; /* their labels are escaped */
    struct call_load total;
    double key_calls, key_calls_squared; /* sums over the samples with a key */
    bool has_samples, hides_keys;
};

/* Asks the node of -n, the nodes that t->words name, or all nodes. The caller closes `l`, also after a failure.
 *
 * memory   gets each shard once; NULL = the memory is not wanted.
 * Returns  the exit status. It is 0 if any node has answered. */
int look_take(struct look *l, struct tool *t, struct memory_use *memory);

void look_close(struct look *l);

/* The connection to one member. */
struct member_visit {
    struct look *look;
    struct look_node *node;
    struct bytes member;
    struct remote remote;
    struct key_names busy; /* for memory_use_add() */
    bool shows_keys;
};

/* The step of look_take() that asks a member for its samples, and adds them. v->remote keeps a failure. */
void look_read_samples(struct member_visit *v);

#endif
