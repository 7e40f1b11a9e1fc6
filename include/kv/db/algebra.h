/* Unions, intersections and differences, of plain and of sorted sets. A plain set counts as a sorted set in which all
 * scores are 1. */
#ifndef KV_DB_ALGEBRA_H
#define KV_DB_ALGEBRA_H

#include "kv/db/elements.h"

/* A member without a key. Lists of them are in buffers. */
struct scored {
    struct bytes name; /* borrowed */
    double score;
};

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

enum db_operation { DB_UNION, DB_INTERSECTION, DB_DIFFERENCE };
enum db_aggregate { DB_SUM, DB_LEAST, DB_GREATEST };

struct db_algebra {
    enum db_operation operation;
    enum db_aggregate aggregate;
    bool takes_sorted; /* false = a sorted set has the wrong type */
    bool is_listed; /* a small result has the order of Redis. Only for plain sets */
    int64_t limit; /* an intersection stops at this number of members; 0 = none */
    struct source *sources; /* only for src/db */
    size_t count;
    struct buffer found; /* struct scored; the names are valid until the next write */
};

/* Finds the sets of `count` keys from words[first] on, and gives each the weight 1. Replies with an error if it returns
 * false. Call db_algebra_end() even then. a: the caller has set the fields before `sources`. */
bool db_algebra_begin(struct command_call *call, struct db_algebra *a, size_t first, size_t count);
void db_algebra_end(struct command_call *call, struct db_algebra *a);

/* Multiplies the scores of one of the sets. */
void db_algebra_weigh(struct db_algebra *a, size_t set, double weight);

/* Fills a->found, in the order of a plain set unless is_listed. Replies with an error if out of memory. */
bool db_algebra_operate(struct command_call *call, struct db_algebra *a);

#endif
