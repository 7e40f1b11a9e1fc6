/* Prepares cells for a shift, which must need no memory. A short head has no room for the new stamp and origin, and the
 * position of a pushed item or the id of a stream entry must no longer follow from them. */
#include "store_deadlines.h"

/* Writes the cell with a long head and its whole name and value. Returns 0 or -ENOMEM. */
static int lengthen(struct merge *m, struct tree_place *at)
{
    struct buffer *copy = &m->store->tally;
    uint8_t made[POSITION_BYTES];
    struct cell c;
    cell_read(tree_cell(at), &c);
    c.value = cell_full_value(&c, &m->store->forest.xnames, m->store->forest.xcell);
    c.name = cell_full_name(tree_cell(at), m->store->forest.origins, made);
    if (cell_bytes(&c) <= tree_cell(at).size)
        return 0;
    buffer_truncate(copy, 0);
    uint8_t *longer = buffer_reserve(copy, cell_bytes(&c));
    if (longer == nullptr) {
        buffer_close(copy);
        return -ENOMEM;
    }
    cell_write(&c, longer);
    struct target target = target_of(c.kind, cell_name_at(longer));
    at->found = true;
    uint8_t *to = tree_put(&m->tree, &target, at, cell_bytes(&c));
    if (to == nullptr)
        return -ENOMEM;
    memcpy(to, longer, cell_bytes(&c)); /* the sums above it stay the same */
    return 0;
}

/* has_deadlines leaves out a counter whose last deadline is "never". A shift can make another one the last. */
static bool may_gain_deadline(struct packed cell)
{
    struct cell field;
    if (cell_kind(cell.data) != RECORD_FIELD || !cell_layout(cell.data[0])->counted)
        return false;
    cell_read(cell, &field);
    return cell_deadline(&field).ms == RECORD_FIELD_NEVER;
}

int store_lengthen_parts(struct store *s, struct entry *e, const struct stamp_shift *shift)
{
    uint64_t after = shift->after;
    struct merge m;
    struct tree_place at;
    int error = 0;
    merge_begin_entry(&m, s, e);
    bool needs_index = m.has_deadlines;
    bool more = tree_sum(&m.tree).newest > after && tree_at(&m.tree, 0, &at);
    for (; more; more = error == 0 && tree_next(&at)) {
        needs_index = needs_index || may_gain_deadline(tree_cell(&at));
        if (cell_stamp(tree_cell(&at)) > after)
            error = lengthen(&m, &at);
    }
    if (error == 0 && needs_index && tree_sum(&m.tree).newest > after)
        error = deadlines_reserve_shift(&m, shift);
    merge_end(&m);
    return error;
}
