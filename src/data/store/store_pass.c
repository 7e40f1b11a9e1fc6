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

static void pass_leave_partition(struct store_cursor *c)
{
    store_cursor_close(c);
    if (++c->partition == c->end)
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
