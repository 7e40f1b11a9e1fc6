/* A pass over the store, with a budget. It hides the partitions, the pauses of a cursor, and flushed keys. */
#include "store_internal.h"

void store_pass_begin(struct store_cursor *c, struct store *s, enum store_view view, uint32_t first,
                      uint32_t end)
{
    CHECK(view != STORE_PARTS && first < end && end <= STORE_PARTITIONS);
    store_cursor_open(c, s, first);
    c->view = view;
    c->end = end;
}

static bool pass_read(struct store_cursor *c, struct record *rec)
{
    if (c->view == STORE_KEYS)
        return store_cursor_next_key(c, rec);
    return c->view == STORE_PARTS ? store_cursor_next_part(c, rec) : store_cursor_next(c, rec);
}

static bool pass_may_skip(const struct store *s, uint32_t partition)
{
    return s->partitions[partition].chunks == nullptr && partition != STORE_FLUSH_PARTITION &&
           (s->dead == nullptr || s->dead[partition].chunks == nullptr);
}

/* In a small store, it would take most of the time to open a cursor on each empty partition. */
static void pass_leave_partition(struct store_cursor *c)
{
    store_cursor_close(c);
    do
        c->partition++;
    while (c->partition < c->end && pass_may_skip(c->store, c->partition));
    if (c->partition == c->end)
        return;
    store_prefetch_partition(c->store, c->partition);
    store_pass_begin(c, c->store, c->view, c->partition, c->end);
}

bool store_pass_next(struct store_cursor *c, uint32_t *work, uint32_t budget, struct record *rec)
{
    while (c->open && *work < budget) {
        if (!c->counted && c->view != STORE_PARTS) {
            c->counted = true;
            *work += (uint32_t)store_flushed_keys(c->store, c->partition);
        } else if (!pass_read(c, rec)) {
            pass_leave_partition(c);
        } else {
            (*work)++;
            /* A key that has only parts can have stamp 0, too. */
            if (c->view == STORE_KEYS || !store_cursor_pauses(rec))
                return true;
        }
    }
    return false;
}

/* A removal does not know whether it takes the last key of its database. So this search clears the bit. It reads the
 * entries as they are: those that a flush has ended come back if the flush is rolled back. */
bool store_partition_may_have(struct store *s, uint32_t partition, uint8_t database)
{
    struct partition *p = &s->partitions[partition];
    uint32_t bit = database_bit(database);
    if ((p->databases & bit) == 0 || p->databases == bit)
        return p->databases == bit;
    for (uint32_t number = 0; number < p->numbers; number++) {
        struct chunk *c = chunk_at(p, number);
        for (uint32_t i = 0; c != nullptr && i < c->count; i++) {
            s->steps++;
            if (database_bit(entry_database(chunk_entries(c)[i])) == bit)
                return true;
        }
    }
    p->databases &= ~bit;
    return false;
}
