/* One run of a move: the check, the copy up to the switch, --retire, or --cancel. command.c puts the runs in order. */
#ifndef KV_TOOLS_MOVE_MOVE_H
#define KV_TOOLS_MOVE_MOVE_H

#include "move_request.h"

/* Returns the exit status. Until the switch, SIGINT and SIGTERM end the program with advice. */
int move_once(const struct move_request *request);

#endif
