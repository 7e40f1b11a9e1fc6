/* Which nodes keep clients waiting, as far as this node knows. kv/client/delays.h measures it. */
#ifndef KV_SERVER_WEB_WAITING_H
#define KV_SERVER_WEB_WAITING_H

#include "kv/server/loop.h"

/* Appends the line of this node's report that waiting_blocked_ms() reads. */
void waiting_print(const struct loop *l, struct moment now, struct buffer *report);

/* Returns for how long scripts and slow commands have lately kept a linked node from all other work. It also exchanges no
 * writes in that time, so the network is not to blame if it is behind. */
uint64_t waiting_blocked_ms(const struct loop *l, const struct view_node *n, struct moment now);

/* True if this problem already says why clients wait. */
bool waiting_is_explained_by(enum problem_id id);

/* True if the node has PROBLEM_WAITING. Then fills *d, which borrows `room`. A peer reports that itself, except within one turn. */
bool waiting_is_problem(const struct loop *l, const struct view_node *n, struct moment now,
                        struct problem_details *d, char room[PROBLEM_TEXT_BYTES]);

#endif
