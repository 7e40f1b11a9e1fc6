/* Shared by the commands on sorted sets. */
#ifndef KV_COMMANDS_ZSET_SORTED_SETS_H
#define KV_COMMANDS_ZSET_SORTED_SETS_H

#include "../shared/collections.h"

/* --- adding: sorted_sets.c ------------------------------------------------------------------- */

/* The options of ZADD. */
enum adding {
    ADDING_NEW = 1, /* NX: changes no member that is there */
    ADDING_OLD = 2, /* XX: adds no member */
    ADDING_COUNTS_CHANGES = 4, /* CH */
    ADDING_GREATER = 8, /* GT: no score gets less */
    ADDING_LESS = 16, /* LT: or greater */
    ADDING_INCREMENTS = 32 /* INCR: the score is to be added */
};

/* Reads those of the given options that the words from *index on have, and moves it after them. */
unsigned sorted_set_options(const struct command_call *call, unsigned known, size_t *index);

/* Adds members to words[1], or changes their scores, and replies like ZADD. list: of struct scored, for the last words
 * of the call: each member ends `step` words. Closes the list. */
void sorted_set_add(struct command_call *call, unsigned options, struct buffer *list, size_t step);

/* --- replies --------------------------------------------------------------------------------- */

/* Reply with a member and its score: as two elements, or in a list of their own. */
void reply_scored_member(struct reply *r, const struct db_element *member);
void reply_nested_member(struct reply *r, const struct db_element *member);

/* Begins a list of members, and returns how to add one. RESP3 has a list for each member with its score. */
struct element_form reply_members(struct reply *r, uint64_t count, bool with_scores);

#endif
