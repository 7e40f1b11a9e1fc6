/* The rank of a long member (store_ranks.c) keeps only the beginning of the member: it is a *prefix*. Its value is the order of
 * the member, by which readers find the rest. Private to the files of the store.
 *
 *     +------+-------+-------------------------+---------------------+
 *     | head | score | beginning of the member | order of the member |
 *     +------+-------+-------------------------+---------------------+
 *                8       RANK_KEPT_MIN or more            8              bytes
 *
 * No other rank with the same score begins with what a prefix rank keeps. So ranks are in the order of their whole members,
 * and the tree compares them like any other names. Also, a rank stays in order if a trim removes its member first. */
#ifndef KV_DATA_RANK_PREFIX_H
#define KV_DATA_RANK_PREFIX_H

#include "../tree/tree.h"

#include "kv/data/score.h"

/* Shorter members never meet a prefix rank. */
#define RANK_KEPT_MIN 64u
/* A smaller gain is not worth a search for each member that is read. */
#define RANK_PREFIX_MIN 64u

static inline uint64_t rank_score(struct packed rank)
{
    return __builtin_bswap64(get_u64(cell_name(rank).data));
}

/* Returns what a rank has of its member. */
static inline struct bytes rank_kept(struct packed rank)
{
    return bytes_after(cell_name(rank), SCORE_BYTES);
}

static inline bool rank_is_prefix(struct packed rank)
{
    return cell_value_at(rank.data).size != 0;
}

static inline uint64_t rank_prefix_order(struct packed rank)
{
    return get_u64(cell_value_at(rank.data).data);
}

/* Returns the whole member of a prefix rank, borrowed from the tree. Takes O(log n).
 * ended: during a trim, its `since`; otherwise 0. The rank must not be older. */
struct bytes rank_prefix_member(const struct tree *t, struct packed rank, uint64_t ended);

/* Returns how much of a member a rank must keep to differ from another name. It may be more than the member has. */
size_t rank_prefix_needs(struct bytes member, struct bytes other);

/* The functions below take a target from target_of_rank(), and the place that tree_find() has returned for it. */

/* Moves the place to the prefix rank with which the target begins. False if there is none; then the place stays. */
bool rank_prefix_find(const struct tree *t, const struct target *target, struct tree_place *at);

/* Returns how much a new rank must keep to differ from its neighbours. rank_prefix_find() must have found nothing. */
size_t rank_prefix_needs_at(const struct tree *t, const struct target *target,
                            const struct tree_place *at);

/* Like tree_rank(), but compares the target with whole members. Not during a trim. */
uint64_t rank_prefix_before(const struct tree *t, const struct target *target);

#endif
