/* A heap of sets, ordered by their next members. */
#include "merging.h"

bool merging_init(struct merging *m, struct allocator *allocator, size_t room)
{
    *m = (struct merging){.heap = allocator_alloc(allocator, room * sizeof(struct merged *))};
    return m->heap != nullptr;
}

void merging_end(struct merging *m, struct allocator *allocator)
{
    allocator_free(allocator, m->heap);
}

static bool comes_before(const struct merged *a, const struct merged *b)
{
    if (a->order != b->order)
        return a->order < b->order;
    int order = bytes_compare(a->member.name, b->member.name);
    return order != 0 ? order < 0 : a->number < b->number;
}

/* Goes to the next member of a set. False at the end. */
static bool advance(struct merged *set)
{
    if (!parts_next(&set->walk, &set->member))
        return false;
    set->order = parts_order(set->member.name);
    return true;
}

void merging_add(struct merging *m, struct merged *set)
{
    set->walk = parts_walk(&set->parts, 0);
    if (!advance(set))
        return;
    size_t at = m->count++;
    for (; at > 0 && comes_before(set, m->heap[(at - 1) / 2]); at = (at - 1) / 2)
        m->heap[at] = m->heap[(at - 1) / 2];
    m->heap[at] = set;
}

/* Puts the first set where it belongs. */
static void sift_down(struct merging *m)
{
    struct merged *set = m->heap[0];
    size_t at = 0;
    for (size_t next; (next = 2 * at + 1) < m->count; at = next) {
        if (next + 1 < m->count && comes_before(m->heap[next + 1], m->heap[next]))
            next++;
        if (!comes_before(m->heap[next], set))
            break;
        m->heap[at] = m->heap[next];
    }
    m->heap[at] = set;
}

struct merged *merging_next(struct merging *m)
{
    if (m->advances) {
        if (!advance(m->heap[0]))
            m->heap[0] = m->heap[--m->count];
        if (m->count > 0)
            sift_down(m);
    }
    m->advances = m->count > 0;
    return m->count > 0 ? m->heap[0] : nullptr;
}
