/* A pass that lets the allocator move entries, trees and tables, and corrects all pointers to them. */
#include "store_internal.h"

/* Moves the pages from move.rank on, and the nodes above them. Returns false if the budget ends first. */
static bool store_move_tree(struct store *s, struct entry *e, uint64_t *work, uint64_t budget)
{
    bool hidden, more = true;
    struct tree t = {&s->forest, entry_root(e, &hidden)};
    if (t.root == nullptr)
        return true;
    for (; more && *work < budget; ++*work)
        more = tree_move_page(&t, &s->move.rank);
    put_u64(entry_parts(e), (uintptr_t)t.root | (entry_slot(e) & PARTS_FLAGS));
    return !more;
}

/* Visits the keys in the order of a cursor: see store_cursor.c. Returns false if the budget ends first. */
static bool store_move_keys(struct store *s, struct chunk *c, uint64_t *work, uint64_t budget)
{
    struct store_move *m = &s->move;
    if (m->left == 0 || m->left > c->count) {
        m->left = c->count;
        store_prefetch_entries(c);
    }
    for (; m->left > 0; m->left--, ++*work) {
        struct entry **slot = &chunk_entries(c)[m->left - 1];
        if (entry_trim(*slot) != nullptr)
            continue;
        if (*work >= budget || !store_move_tree(s, *slot, work, budget))
            return false;
        m->rank = 0;
        if (store_pin_of(s, *slot) == nullptr)
            *slot = memory_move(&s->forest.memory, *slot);
    }
    return true;
}

bool store_move_some(struct store *s, uint64_t *work, uint64_t budget)
{
    struct store_move *m = &s->move;
    CHECK(s->undo.spans == 0);
    s->recent.entry = nullptr;
    s->changes++;
    for (; m->table < (s->dead == nullptr ? 1 : 2) * STORE_PARTITIONS; m->table++, m->number = 0) {
        struct partition *p =
            (m->table < STORE_PARTITIONS ? s->partitions : s->dead) + m->table % STORE_PARTITIONS;
        for (; m->number < p->numbers; m->number++, ++*work) {
            struct chunk *c = chunk_at(p, m->number);
            if (*work >= budget || (c != nullptr && !store_move_keys(s, c, work, budget)))
                return true;
            if (c != nullptr)
                store_chunks_move(s, p, c);
            m->rank = m->left = 0;
        }
        m->rank = m->left = 0;
        *work += store_chunks_move_table(s, p);
    }
    m->table = 0;
    return false;
}
