/* Shared by the commands on sorted sets. */
#ifndef KV_COMMANDS_ZSET_SORTED_SETS_H
#define KV_COMMANDS_ZSET_SORTED_SETS_H

#include "kv/data/score.h"
#include "kv/db/elements.h"

/* --- members that are not in the store, or not yet ------------------------------------------- */

struct scored {
    struct bytes name; /* borrowed */
    double score;
};

/* Lists of them are in buffers. */
static inline void scored_add(struct buffer *list, struct bytes name, double score)
{
    struct scored member = {.name = name, .score = score};
    buffer_append(list, bytes_of(&member, sizeof member));
}

static inline struct scored *scored_list(const struct buffer *list)
{
    return (void *)(list->data + list->start);
}

static inline size_t scored_count(const struct buffer *list)
{
    return buffer_size(list) / sizeof(struct scored);
}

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

/* Adds members to words[1], or changes their scores, and replies like ZADD. list: of struct scored; closes it. */
void sorted_set_add(struct command_call *call, unsigned options, struct buffer *list);

/* --- replacing a key: sorted_sets.c ------------------------------------------------------------ */

/* Writes members as a new sorted set, and replies with their number. Without members, deletes the key. list: of
 * struct scored, whose names may point into the store. event: NULL = it has the name of the command. */
void sorted_set_store(struct command_call *call, struct bytes key, const struct buffer *list,
                      const char *event);

/* --- replies --------------------------------------------------------------------------------- */

/* Begins a list of members. RESP3 has a list for each member with its score; RESP2 has all in one. */
static inline void reply_scored_list(struct reply *r, uint64_t count, bool with_scores)
{
    reply_list(r, with_scores && r->form != REPLY_RESP3 ? 2 * count : count);
}

static inline void reply_scored(struct reply *r, struct bytes name, double score, bool with_score)
{
    if (with_score && r->form == REPLY_RESP3)
        reply_list(r, 2);
    reply_key(r, name);
    if (with_score)
        reply_double(r, score);
}

#endif
