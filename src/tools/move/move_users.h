/* The users of a move. docs/internals/moves.md has the rules.
 *
 * The way in makes the cluster's stored users equal to the named users of Redis, but only at the switch. So a move that
 * ends earlier leaves no users. The way back only compares, because Redis would neither save nor replicate new users. */
#ifndef KV_TOOLS_MOVE_MOVE_USERS_H
#define KV_TOOLS_MOVE_MOVE_USERS_H

#include "move_state.h"

/* Notes the obstacles in m->steps, and prints warnings. Changes nothing. */
void move_users_check(struct move *m);

/* Compares the users again, and on the way in copies them. Returns false after noting obstacles in m->steps. */
bool move_users_settle(struct move *m);

/* The same while the writes are stopped. An obstacle is a failure of the target. */
void move_users_settle_last(struct move *m);

/* Says how many stored users the cluster has, if it has some. */
void move_users_tell_stored(struct move *m);

void move_users_close(struct move *m);

#endif
