/* Finds prefix ranks, and their members. */
#include "rank_prefix.h"

#include "score_sort.h"

#include "kv/base/check.h"

static bool name_begins_with(struct bytes name, struct bytes beginning)
{
    return name.size >= beginning.size && memcmp(name.data, beginning.data, beginning.size) == 0;
}

/* Hashes can collide, so several members can have the order. Only one of them also has the score and the beginning. A
 * member of which something has ended does not count: its rank has ended, and its next one is whole. */
struct bytes rank_prefix_member(const struct tree *t, struct packed rank, uint64_t ended)
{
    struct tree_place at;
    bool more = tree_from(t, rank_prefix_order(rank), &at);
    for (;; more = tree_next(&at)) {
        CHECK(more && cell_kind(tree_cell(&at).data) == RECORD_SCORE);
        struct packed member = tree_cell(&at);
        if (name_begins_with(cell_name(member), rank_kept(rank)) &&
            score_read_order(score_of_cell(member.data)) == rank_score(rank) &&
            (ended == 0 || cell_sum(member, t->forest->origins).oldest >= ended))
            return cell_name(member);
    }
}

size_t rank_prefix_needs(struct bytes member, struct bytes other)
{
    size_t same = 0;
    while (same < member.size && same < other.size && member.data[same] == other.data[same])
        same++;
    return same < RANK_KEPT_MIN ? RANK_KEPT_MIN : same + 1;
}

static bool is_rank_with_score(const struct tree_place *at, uint64_t score)
{
    return cell_kind(tree_cell(at).data) == RECORD_RANK && rank_score(tree_cell(at)) == score;
}

/* Goes to the cell before the place. False unless it is a rank with the score. */
static bool previous_with_score(const struct tree *t, uint64_t score, struct tree_place *at)
{
    if (at->slot > 0) {
        at->offset = page_offset(at->page, --at->slot);
        at->found = true;
        return is_rank_with_score(at, score);
    }
    uint64_t before = tree_place_rank(at);
    return before > 0 && tree_at(t, before - 1, at) && is_rank_with_score(at, score);
}

/* A rank between the prefix and the target would begin with the prefix. */
bool rank_prefix_find(const struct tree *t, const struct target *target, struct tree_place *at)
{
    struct tree_place prefix = *at;
    if (!at->found && !previous_with_score(t, target->score, &prefix))
        return false;
    if (!rank_is_prefix(tree_cell(&prefix)) ||
        !name_begins_with(target->name, rank_kept(tree_cell(&prefix))))
        return false;
    *at = prefix;
    return true;
}

size_t rank_prefix_needs_at(const struct tree *t, const struct target *target,
                            const struct tree_place *at)
{
    struct tree_place previous = *at, next = *at;
    size_t for_previous = RANK_KEPT_MIN, for_next = RANK_KEPT_MIN;
    if (previous_with_score(t, target->score, &previous))
        for_previous = rank_prefix_needs(target->name, rank_kept(tree_cell(&previous)));
    if (tree_settle(&next) && is_rank_with_score(&next, target->score))
        for_next = rank_prefix_needs(target->name, rank_kept(tree_cell(&next)));
    return for_previous > for_next ? for_previous : for_next;
}

uint64_t rank_prefix_before(const struct tree *t, const struct target *target)
{
    struct tree_place at;
    tree_find(t, target, &at);
    bool passes = target->name.size >= RANK_KEPT_MIN && rank_prefix_find(t, target, &at) &&
                  bytes_compare(rank_prefix_member(t, tree_cell(&at), 0), target->name) < 0;
    return tree_place_rank(&at) + passes;
}
