/* Unions, intersections and differences, of plain and of sorted sets. A plain set counts as a sorted set in which all
 * scores are 1. */
#ifndef KV_COMMANDS_ZSET_ALGEBRA_H
#define KV_COMMANDS_ZSET_ALGEBRA_H

#include "merging.h"
#include "sorted_sets.h"

enum operation { UNION, INTERSECTION, DIFFERENCE };
enum aggregate { SUM, LEAST, GREATEST };

struct source {
    struct merged set; /* must be the first field */
    double weight;
};

struct algebra {
    enum operation operation;
    enum aggregate aggregate;
    bool takes_sorted; /* false = a sorted set has the wrong type */
    int64_t limit; /* an intersection stops at this number of members; 0 = none */
    struct source *sources;
    size_t count;
    struct buffer found; /* struct scored; the names are valid until the next write */
};

/* Finds the sets of `count` keys from words[first] on, and gives each the weight 1. Replies with an error if it returns
 * false. Call algebra_end() even then. a: the caller has set the fields before `sources`. */
bool algebra_begin(struct command_call *call, struct algebra *a, size_t first, size_t count);
void algebra_end(struct command_call *call, struct algebra *a);

/* Fills a->found, in the order of parts_order(). Replies with an error if out of memory. */
bool algebra_operate(struct command_call *call, struct algebra *a);

#endif
