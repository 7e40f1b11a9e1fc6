/* Finds out which problems of problems_table.h the node has now. */
#ifndef KV_SERVER_WEB_DIAGNOSIS_H
#define KV_SERVER_WEB_DIAGNOSIS_H

#include "kv/client/problems.h"
#include "kv/server/loop.h"

/* Calls `take` for each problem that is shown in this place. */
void diagnosis_run(struct loop *l, enum problem_places place, problem_fn *take, void *user);

#endif
