/* Combines sets: merges all of them, or looks up each member of the first set in the others. */
#include "kv/db/algebra.h"

#include "elements_inside.h"
#include "kv/data/score.h"
#include "merging.h"

#include <stdlib.h>

struct source {
    struct merged set; /* must be the first field */
    double weight;
};

bool db_algebra_begin(struct command_call *call, struct db_algebra *a, size_t first, size_t count)
{
    struct db_key found;
    struct db_elements set;
    buffer_init(&a->found, db_allocator(call));
    a->count = count;
    a->sources = allocator_zalloc(call->replica->allocator, count * sizeof a->sources[0]);
    if (a->sources == nullptr)
        reply_error(call->reply, "out of memory");
    for (size_t i = 0; a->sources != nullptr && i < count; i++) {
        struct bytes key = call->words[first + i];
        bool plain =
            !a->takes_sorted || (db_find(call, key, DB_PEEK, &found) && found.type == DB_SET);
        if (!db_elements_read(call, key, plain ? DB_SET : DB_ZSET, &set))
            return false;
        a->sources[i] = (struct source){{.parts = *elements_counted(&set), .number = i}, 1};
    }
    return a->sources != nullptr;
}

void db_algebra_end(struct command_call *call, struct db_algebra *a)
{
    buffer_close(&a->found);
    allocator_free(call->replica->allocator, a->sources);
}

/* --- scores -------------------------------------------------------------------------------- */

void db_algebra_weigh(struct db_algebra *a, size_t set, double weight)
{
    a->sources[set].weight = weight;
}

static double score_in(const struct source *source, const struct part *member)
{
    return source->set.parts.kind == RECORD_MEMBER ? 1 : score_read(member->value);
}

/* The product and the sum of infinite numbers may be none. Then they are 0, as -0 is. */
static double number_or_zero(double number)
{
    return __builtin_isnan(number) || number == 0 ? 0 : number;
}

static void add_score(enum db_aggregate aggregate, double *to, double score)
{
    if (aggregate == DB_SUM)
        *to = number_or_zero(*to + score);
    else if (aggregate == DB_LEAST ? score < *to : score > *to)
        *to = score;
}

/* --- operations ---------------------------------------------------------------------------- */

/* Returns the member that was found last if it has this name, or NULL. */
static struct scored *found_before(const struct db_algebra *a, struct bytes name)
{
    size_t count = scored_count(&a->found);
    struct scored *last = count > 0 ? scored_list(&a->found) + count - 1 : nullptr;
    return last != nullptr && bytes_equal(last->name, name) ? last : nullptr;
}

/* Merges all sources: for members that any of them has, or for those that only the first one has. */
static void merge(struct db_algebra *a, struct merging *m)
{
    struct merged *next;
    for (size_t i = 0; i < a->count; i++)
        merging_add(m, &a->sources[i].set);
    while ((next = merging_next(m)) != nullptr && !buffer_failed(&a->found)) {
        const struct source *source = (const struct source *)next;
        struct scored *same = found_before(a, next->member.name);
        double score = number_or_zero(source->weight * score_in(source, &next->member));
        if (same == nullptr && (a->operation == DB_UNION || next->number == 0))
            scored_add(&a->found, next->member.name, score);
        else if (same != nullptr && a->operation == DB_UNION)
            add_score(a->aggregate, &same->score, score);
        else if (same != nullptr)
            buffer_truncate(&a->found, buffer_size(&a->found) - sizeof *same);
    }
}

/* Puts a small result of merge() into the order in which the sources list its members. */
static void order_like_sources(struct db_algebra *a)
{
    enum { SLOTS = 2 * LISTING_MAX };
    struct bytes names[LISTING_MAX];
    uint16_t slots[SLOTS] = {}; /* a hash table: 1 + the index of a name */
    bool is_placed[LISTING_MAX] = {false};
    struct listing room;
    struct part member;
    size_t count = scored_count(&a->found), placed = 0;
    for (size_t i = 0; i < count; i++) {
        names[i] = scored_list(&a->found)[i].name;
        size_t slot = hash_key(names[i]) % SLOTS;
        while (slots[slot] != 0)
            slot = (slot + 1) % SLOTS;
        slots[slot] = (uint16_t)(i + 1);
    }
    for (struct source *source = a->sources; placed < count; source++) {
        for (struct parts_walk w = listing_walk(&source->set.parts, 0, &room);
             parts_next(&w, &member);) {
            size_t slot = hash_key(member.name) % SLOTS;
            while (slots[slot] != 0 && !bytes_equal(names[slots[slot] - 1], member.name))
                slot = (slot + 1) % SLOTS;
            if (slots[slot] == 0 || is_placed[slots[slot] - 1])
                continue;
            is_placed[slots[slot] - 1] = true;
            scored_list(&a->found)[placed++].name = member.name;
        }
    }
}

/* Redis collects a union or a difference in a new set, which sorts its first integers. */
static void order_like_new_set(struct db_algebra *a)
{
    struct listing set;
    for (set.count = 0; set.count < scored_count(&a->found);)
        listing_add(&set, (struct listed){.name = scored_list(&a->found)[set.count].name}, 0);
    listing_sort_integers(&set);
    for (size_t i = 0; i < set.count; i++)
        scored_list(&a->found)[i].name = set.ranks[i].part->name;
}

static bool result_needs_order(const struct db_algebra *a)
{
    return a->is_listed && !buffer_failed(&a->found) && scored_count(&a->found) <= LISTING_MAX;
}

static bool merge_sources(struct command_call *call, struct db_algebra *a)
{
    struct merging m;
    bool begun = merging_init(&m, call->replica->allocator, a->count);
    if (begun)
        merge(a, &m);
    merging_end(&m, call->replica->allocator);
    if (result_needs_order(a) && a->sources[0].set.parts.count <= LISTING_MAX)
        order_like_sources(a);
    return begun;
}

/* Adds the members of the first source that all others have, or that none of them has. */
static void look_up(struct db_algebra *a)
{
    bool wanted = a->operation == DB_INTERSECTION;
    struct part member, other;
    struct listing room;
    struct parts *first = &a->sources[0].set.parts;
    struct parts_walk w = a->is_listed ? listing_walk(first, 0, &room) : parts_walk(first, 0);
    while (parts_next(&w, &member) && !buffer_failed(&a->found)) {
        double score = number_or_zero(a->sources[0].weight * score_in(a->sources, &member));
        size_t i = 1;
        for (; i < a->count && parts_find(&a->sources[i].set.parts, member.name, &other) == wanted;
             i++) {
            if (wanted)
                add_score(a->aggregate, &score,
                          a->sources[i].weight * score_in(&a->sources[i], &other));
        }
        if (i == a->count)
            scored_add(&a->found, member.name, number_or_zero(score));
        if (a->limit > 0 && scored_count(&a->found) == (uint64_t)a->limit)
            return;
    }
}

static int compare_sizes(const void *one, const void *other)
{
    const struct merged *a = one, *b = other;
    uint64_t first = a->parts.count, second = b->parts.count;
    return first != second ? (first > second) - (first < second)
                           : (a->number > b->number) - (a->number < b->number);
}

/* The smallest sources come first, also because Redis adds up the scores in this order. */
static void sort_sources(struct db_algebra *a)
{
    qsort(a->sources, a->count, sizeof a->sources[0], compare_sizes);
    for (size_t i = 0; i < a->count; i++)
        a->sources[i].set.number = i;
}

/* Returns whether merging all sources takes less than looking for each member of the first one in all others. */
static bool merging_is_faster(const struct db_algebra *a)
{
    uint64_t all = 0;
    for (size_t i = 0; i < a->count; i++)
        all += a->sources[i].set.parts.count;
    return a->sources[0].set.parts.count * a->count / 2 > all;
}

bool db_algebra_operate(struct command_call *call, struct db_algebra *a)
{
    bool done = true;
    if (a->operation == DB_INTERSECTION || (a->operation == DB_UNION && !a->is_listed))
        sort_sources(a);
    if (a->operation == DB_UNION || (a->operation == DB_DIFFERENCE && merging_is_faster(a)))
        done = merge_sources(call, a);
    else
        look_up(a);
    if (a->operation != DB_INTERSECTION && result_needs_order(a))
        order_like_new_set(a);
    if (done && !buffer_failed(&a->found))
        return true;
    bulk_refuse_scratch(call);
    return false;
}
