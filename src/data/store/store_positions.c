/* Keeps the positions of the items of a list when stamps move. */
#include "store_merge.h"

/* Writes the cell with its whole name. c->value points into the tree. Returns false if out of memory. */
static bool lengthen(struct merge *m, struct cell *c, struct tree_place *at)
{
    struct target target = target_of(RECORD_ITEM, c->name);
    struct buffer *value = &m->store->tally;
    struct sum before = cell_sum(tree_cell(at), m->store->forest.origins);
    buffer_truncate(value, 0);
    buffer_append(value, c->value);
    if (buffer_failed(value)) {
        buffer_close(value);
        return false;
    }
    c->value = buffer_bytes(value);
    at->found = true;
    uint8_t *cell = tree_put(&m->tree, &target, at, cell_bytes(c));
    if (cell == NULL)
        return false;
    cell_write(c, cell);
    tree_written(&m->tree, at, target.order, &before);
    return true;
}

/* Without memory, a position moves with its stamp. If another node has the item, too, there will be two. */
void store_keep_positions(struct merge *m, uint64_t after)
{
    struct tree_place at;
    uint8_t made[POSITION_BYTES];
    struct cell c;
    for (bool more = tree_from(&m->tree, part_order_of(RECORD_ITEM, 0), &at); more;
         more = tree_next(&at)) {
        struct bytes cell = tree_cell(&at);
        cell_read(cell, &c);
        if (c.kind != RECORD_ITEM)
            return;
        if (c.stamp <= after || !cell_is_pushed(cell, c.name))
            continue;
        c.name = cell_full_name(cell, m->store->forest.origins, made);
        if (!lengthen(m, &c, &at))
            return;
    }
}
