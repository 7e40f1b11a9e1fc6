/* Chooses the records with which a trim removes its elements: see "Trims" in docs/internals/replication.md.
 *
 * Each element needs a tombstone, unless one tombstone of the key deletes many. That is a *range tombstone*, and its `since` is
 * the *bound*. It deletes every older part, so the trim first writes the older parts that stay again. On a node without peers,
 * a *range drop* can take its place. */
#ifndef KV_DB_TRIM_PLAN_H
#define KV_DB_TRIM_PLAN_H

#include "elements_inside.h"
#include "kv/client/bulk.h"

#define TRIM_RANGES 2U

/* Shorter trims are not planned: they take no more memory than a few pops. */
#define TRIM_PLANNED_MIN 8U

/* A shorter trim gets a bound only if memory is short. */
#define TRIM_BOUNDED_MIN 128U

/* Together, the ranges have all elements. Both arrays are in the order of the ranks, and any range can be empty. */
struct trim_job {
    struct db_elements *elements;
    struct db_range removed[TRIM_RANGES], kept[TRIM_RANGES];
    uint64_t more_tombstones; /* that the command writes besides */
};

struct trim_plan {
    uint64_t bound; /* 0 = no range tombstone */
    uint64_t old[TRIM_RANGES]; /* how many elements of each removed range it deletes */
    struct bulk writes; /* all other records */
    bool fits; /* into the memory of all nodes */
    bool is_drop; /* the bound is that of a range drop */
    bool drops_horizon; /* it may delete elements that this node has not received */
};

/* Some parts that stay. */
struct trim_kept {
    uint8_t kind; /* of their records */
    struct parts parts; /* valid until the store changes */
    struct db_range range;
};

/* Returns the job that removes one range. */
struct trim_job trim_job_of(struct db_elements *e, struct db_range removed);

/* Lists what stays: the kept ranges, and the state, groups, consumers and pending entries of a stream. index: from 0.
 * Returns false after the last one. */
bool trim_kept_at(const struct trim_job *job, unsigned index, struct trim_kept *kept);

/* Returns the cheapest plan that fits, or else the cheapest of all. Changes nothing. */
struct trim_plan trim_plan_of(const struct trim_job *job);

/* Returns true if the plan fits. Otherwise replaces the reply by OOM. */
bool trim_admits(const struct trim_job *job, const struct trim_plan *plan);

/* Carries out a plan, or replies with an error. order: of the single tombstones. */
bool trim_run(const struct trim_job *job, const struct trim_plan *plan, enum db_order order);

#endif
