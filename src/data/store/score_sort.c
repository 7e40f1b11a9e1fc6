/* A quicksort that splits only the range with the wanted rank. Members come in the order of their hashes, so any of
 * them is a random pivot. */
#include "score_sort.h"

#include "kv/base/check.h"

static_assert(SCORE_SORT_MAX < 64, "`settled` has a bit for each rank, and one for the end");

/* Like score_read_order(), but reads the word that ends with the score. The head of the page is before it. */
static inline uint64_t score_in_page(struct bytes score)
{
    return __builtin_bswap64(get_u64(score.data + score.size - 8)) << (64 - 8 * score.size) % 64;
}

static void read_page(struct score_sort *sort, const struct tree_place *at)
{
    const uint8_t *cell = at->page->cells + at->offset;
    struct sorted_member *m = sort->members + sort->count;
    sort->count += at->page->node.count - at->slot;
    CHECK(sort->count <= SCORE_SORT_MAX);
    for (const struct sorted_member *end = sort->members + sort->count; m < end; m++) {
        const struct cell_layout *l = cell_layout(cell[0]);
        size_t size = cell_value_size(cell, l);
        const uint8_t *next = cell + cell_size_as(cell, l);
        struct bytes value = bytes_of(next - size, size);
        *m = (struct sorted_member){score_in_page(l->counted ? tally_shown(value) : value), cell};
        cell = next;
    }
}

void score_sort_init(struct score_sort *sort, const struct tree *t)
{
    struct tree_place at;
    sort->count = 0;
    for (bool more = tree_from(t, part_order_of(RECORD_SCORE, 0), &at); more;
         more = tree_next_page(&at))
        read_page(sort, &at);
    sort->settled = UINT64_C(1) << sort->count;
}

[[gnu::noinline]] static bool name_is_before(const uint8_t *cell, const uint8_t *other)
{
    return bytes_compare(cell_name_at(cell), cell_name_at(other)) < 0;
}

static inline void swap_members(struct sorted_member *a, struct sorted_member *b)
{
    struct sorted_member was = *a;
    *a = *b;
    *b = was;
}

/* Moves the last member of a range to its rank. It swaps even the members that could stay: a branch would be
 * mispredicted half of the time. */
static void settle_last(struct score_sort *sort, unsigned first, unsigned last)
{
    struct sorted_member *pivot = &sort->members[last], *greater = &sort->members[first];
    uint64_t score = pivot->score;
    for (struct sorted_member *m = greater; m < pivot; m++) {
        bool before = m->score != score ? m->score < score : name_is_before(m->cell, pivot->cell);
        swap_members(m, greater);
        greater += before;
    }
    swap_members(pivot, greater);
    sort->settled |= UINT64_C(1) << (greater - sort->members);
}

/* Queues read only the member at one end, which a single pass finds. rank: the first or the last. */
static void settle_end(struct score_sort *sort, unsigned rank)
{
    uint64_t flip = rank == 0 ? 0 : UINT64_MAX;
    struct sorted_member *best = sort->members, *end = best + sort->count;
    uint64_t least = best->score ^ flip;
    for (struct sorted_member *m = best + 1; m < end; m++) {
        uint64_t score = m->score ^ flip;
        if (score > least || (score == least && name_is_before(m->cell, best->cell) != (rank == 0)))
            continue;
        best = m;
        least = score;
    }
    swap_members(best, &sort->members[rank]);
    sort->settled |= UINT64_C(1) << rank;
}

const uint8_t *score_sort_at(struct score_sort *sort, unsigned rank)
{
    CHECK(rank < sort->count);
    while ((sort->settled >> rank & 1) == 0) {
        uint64_t below = sort->settled & ((UINT64_C(1) << rank) - 1);
        unsigned first = below == 0 ? 0 : 64 - (unsigned)__builtin_clzll(below);
        unsigned end = rank + (unsigned)__builtin_ctzll(sort->settled >> rank);
        if (end - first == sort->count && (rank == 0 || rank == end - 1))
            settle_end(sort, rank);
        else
            settle_last(sort, first, end - 1);
    }
    return sort->members[rank].cell;
}

unsigned score_sort_before(const struct score_sort *sort, uint64_t score, struct bytes name)
{
    unsigned before = 0;
    for (const struct sorted_member *m = sort->members, *end = m + sort->count; m < end; m++) {
        before += m->score < score;
        if (__builtin_expect(m->score == score, 0))
            before += bytes_compare(cell_name_at(m->cell), name) < 0;
    }
    return before;
}
