/* A quicksort of the places of members. To save memory, it makes several passes, and each finds the least members that are left. */
#include "member_sort.h"

#include "score_sort.h"

#include "kv/base/check.h"
#include "kv/data/score.h"

/* In the order of the scores, each member misses the cache. */
#define MEMBERS_AHEAD 16U

/* A batch has room for this part of the members, and some more. The estimate of a bulk write has a margin for that. */
#define MEMBER_BATCH_PART 4U
#define MEMBER_BATCH_MORE 256U

static struct bytes name_at_place(const struct member_sort *sort, struct member_place m)
{
    return cell_name_at(sort->pages[m.page]->cells + m.offset);
}

static inline bool member_is_before(const struct member_sort *sort, struct member_place a,
                                    struct member_place b)
{
    if (__builtin_expect(a.score == b.score, 0))
        return bytes_compare(name_at_place(sort, a), name_at_place(sort, b)) < 0;
    return a.score < b.score;
}

/* Moves a random member to its rank among `count` members, and returns that rank. Like settle_last() in score_sort.c, it
 * swaps every member to avoid a branch. */
static size_t split_members(struct member_sort *sort, struct member_place *all, size_t count)
{
    sort->seed = hash_mix(sort->seed, count);
    size_t chosen = (sort->seed >> 32) * count >> 32;
    struct member_place pivot = all[chosen];
    size_t less = 0;
    all[chosen] = all[count - 1];
    for (size_t i = 0; i + 1 < count; i++) {
        struct member_place one = all[i];
        all[i] = all[less];
        all[less] = one;
        less += member_is_before(sort, one, pivot);
    }
    all[count - 1] = all[less];
    all[less] = pivot;
    return less;
}

/* No two members are equal and the pivots are random, so the depth is logarithmic. */
static void sort_members(struct member_sort *sort, struct member_place *all, size_t count)
{
    while (count > 1) {
        size_t less = split_members(sort, all, count);
        sort_members(sort, all, less);
        all += less + 1;
        count -= less + 1;
    }
}

/* Drops up to half of the batch: its greatest members. Returns the least of them. */
static struct member_place drop_greatest_members(struct member_sort *sort)
{
    size_t settled = 0;
    while (settled <= sort->count / 2)
        settled += split_members(sort, sort->members + settled, sort->count - settled) + 1;
    sort->count = settled - 1;
    return sort->members[sort->count];
}

bool member_sort_next(struct member_sort *sort)
{
    if (sort->left == 0)
        return false;
    bool is_first = sort->count == 0;
    bool has_dropped = false;
    struct member_place before = {};
    struct member_place after = is_first ? before : sort->members[sort->count - 1];
    sort->count = 0;
    for (uint32_t page = 0, offset = sort->first_offset; page < sort->page_count;
         page++, offset = 0) {
        while (offset < sort->pages[page]->used) {
            struct packed cell = page_cell(sort->pages[page], offset);
            struct member_place m = {score_read_order(score_of_cell(cell.data)), page, offset};
            bool is_left = is_first || member_is_before(sort, after, m);
            bool is_low = !has_dropped || member_is_before(sort, m, before);
            sort->members[sort->count] = m;
            sort->count += (size_t)is_left & is_low;
            offset += cell.size;
            if (sort->count == sort->room) {
                before = drop_greatest_members(sort);
                has_dropped = true;
            }
        }
    }
    CHECK(sort->count > 0);
    sort->left -= sort->count;
    sort_members(sort, sort->members, sort->count);
    return true;
}

void member_sort_init(struct member_sort *sort, const struct tree *t, struct allocator *allocator,
                      uint64_t seed)
{
    struct tree_place at;
    CHECK(tree_from(t, part_order_of(RECORD_SCORE, 0), &at));
    *sort =
        (struct member_sort){.allocator = allocator,
                             .seed = seed,
                             .room = tree_count(t->root) / MEMBER_BATCH_PART + MEMBER_BATCH_MORE,
                             .first_offset = at.offset};
    for (struct tree_place later = at; tree_next_page(&later);)
        sort->page_count++;
    if (sort->page_count > 0)
        sort->members = allocator_alloc(allocator, sort->room * sizeof *sort->members +
                                                       sort->page_count * sizeof(void *));
    if (sort->members == nullptr)
        return;
    sort->pages = (void *)(sort->members + sort->room);
    for (uint32_t page = 0; page < sort->page_count; page++, tree_next_page(&at)) {
        sort->pages[page] = at.page;
        sort->left += at.page->node.count - at.slot;
    }
}

void member_sort_close(struct member_sort *sort)
{
    allocator_free(sort->allocator, sort->members);
}

struct packed member_sort_at(const struct member_sort *sort, size_t rank)
{
    const struct member_place *m = &sort->members[rank];
    if (rank + MEMBERS_AHEAD < sort->count) {
        const struct tree_page *far = sort->pages[m[MEMBERS_AHEAD].page];
        __builtin_prefetch(far);
        __builtin_prefetch(far->cells + m[MEMBERS_AHEAD].offset);
        __builtin_prefetch(page_anchor(sort->pages[m[MEMBERS_AHEAD / 2].page]));
    }
    return page_cell(sort->pages[m->page], m->offset);
}
