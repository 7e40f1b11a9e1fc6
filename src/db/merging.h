/* Merges the members of several sets. Plain and sorted sets have their members in the same order: parts_order(). So
 * equal members come together, without a table of all members. */
#ifndef KV_DB_MERGING_H
#define KV_DB_MERGING_H

#include "kv/base/allocator.h"
#include "kv/data/parts.h"

/* One of the sets. */
struct merged {
    struct parts parts; /* set by the caller, as well as … */
    size_t number; /* … its place among the sets */
    struct part member; /* the next one */
    uint64_t order; /* parts_order() of its name */
    struct parts_walk walk;
};

struct merging {
    struct merged **heap; /* those that have members left; the first one has the next member */
    size_t count;
    bool advances; /* the first one must go to its next member */
};

/* Return false if out of memory. Call merging_end() even then. room: for the greatest number of sets. */
bool merging_init(struct merging *m, struct allocator *allocator, size_t room);
void merging_end(struct merging *m, struct allocator *allocator);

/* Adds a set. Its address must not change. */
void merging_add(struct merging *m, struct merged *set);

/* Returns the set that has the next member, in set->member; of equal ones, the set with the smallest number comes first.
 * NULL at the end. */
struct merged *merging_next(struct merging *m);

#endif
