/* The two directions of a move, and the checks before them. */
#ifndef KV_TOOLS_MOVE_MOVE_WAYS_H
#define KV_TOOLS_MOVE_MOVE_WAYS_H

#include "move_state.h"

extern const struct move_way move_in, move_out;

/* Prints all obstacles, and returns the exit status. If there is none, prints what the move deletes, and returns 0. */
int move_check(struct move *m);

/* Notes in m->steps what the request would delete, or why the state forbids it. Returns true if it is allowed. */
bool move_judge(struct move *m);

/* True if the request replaces what the target has, and that is more than the incomplete copy of an earlier run. */
bool move_would_replace(struct move *m);

/* Notes in m->steps a value of Redis that exceeds the node's --max-value. Scans all keys. */
void move_check_values(struct move *m);

/* Returns a number above 0 if Redis keeps its data by dumps, 0 if it does not, and -1 if it does not say. */
int64_t move_out_save_rules(struct remote *redis);

/* Disconnects other runs from a Redis that they fill, and removes their mark. Returns true if there was a mark. */
bool move_out_abandon(struct move *m);

#endif
