/* The texts of problems_table.h speak of "this node", and have marks. These functions fit them to problems of other nodes.
 * Each writes to `out`, and returns it. */
#ifndef KV_SERVER_WEB_PROBLEM_WORDING_H
#define KV_SERVER_WEB_PROBLEM_WORDING_H

#include "kv/server/assessment.h"

/* Replaces each "This node" in a text of the table by `first`, and each "this node" by `later`. */
const char *wording_with_subject(const char *text, const char *first, const char *later,
                                 char out[PROBLEM_TEXT_BYTES]);

/* Leaves out the sentences that have marks, because a report lacks their details. */
const char *wording_general_advice(const char *advice, char out[PROBLEM_TEXT_BYTES]);

/* Writes a member's problem, with its name in place of "this node".
 * needs_name: if the problem has no such words, it begins with "NAME: ". */
const char *wording_of_member(struct bytes member, const struct reported_problem *r,
                              bool needs_name, char out[PROBLEM_TEXT_BYTES]);

/* Writes the problem that a probe has found, such as "10.0.0.4:6379 refuses writes because of its disk". */
const char *wording_of_probe(const struct problem *p, const char *address,
                             char out[PROBLEM_TEXT_BYTES]);

#endif
