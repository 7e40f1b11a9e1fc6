/* Notes what open merges change, so that store_undo.c can roll them back. Private to the files of the store.
 *
 * While the store is open, nothing that was in it is freed or overwritten without such a step. */
#ifndef KV_DATA_STORE_UNDO_H
#define KV_DATA_STORE_UNDO_H

#include "../tree/tree.h"
#include "kv/base/buffer.h"

enum undo_kind {
    UNDO_SPAN, /* store_open() was called */
    UNDO_BYTES, /* memory that stays where it is: counts, or the head of an entry */
    UNDO_ADDED, /* an entry, to a table */
    UNDO_KEY_BEGIN, /* the cells from here to UNDO_KEY_END belong to this entry */
    UNDO_KEY_END,
    UNDO_CELL, /* an anchor, and one or more cells as they were */
    UNDO_NO_CELL, /* an anchor, and the head and name of a cell that was not there */
    UNDO_NEW_TREE, /* the key had no cells. Up to UNDO_KEY_END, its cells need no steps */
    UNDO_TRIM_ADDED,
    /* These own `what`, until they are kept or rolled back. */
    UNDO_REPLACED, /* an entry */
    UNDO_REMOVED, /* an entry */
    UNDO_CLEARED, /* a whole tree */
    UNDO_PAGE, /* of a tree */
    UNDO_CLUSTER, /* what the name of a cluster record has had */
    UNDO_TRIM_REMOVED
};

struct undo_step {
    enum undo_kind kind;
    uint32_t size; /* of its part of undo.bytes */
    void *what;
    struct partition *table; /* of an entry */
    uint32_t index,
        numbers; /* of an entry that was removed: its place in the chunk, and the table's chunks */
};

struct undo {
    uint32_t spans; /* 0 = the store is not open */
    bool lost; /* a step is missing, because memory has run out */
    bool is_new_tree; /* the key that changes has an UNDO_NEW_TREE */
    uint64_t cleared_bytes; /* about the memory of the trees that steps own */
    struct buffer steps, bytes; /* oldest first */
    struct tree_node *root; /* of the key that is being rolled back */
};

/* Returns false if out of memory. Then the caller still owns step.what. */
[[gnu::always_inline]] static inline bool undo_note(struct undo *u, struct undo_step step)
{
    struct undo_step *at = (void *)buffer_reserve(&u->steps, sizeof step);
    if (at == nullptr) {
        u->lost = true;
        return false;
    }
    *at = step;
    buffer_added(&u->steps, sizeof step);
    return true;
}

[[gnu::always_inline]] static inline void undo_copy(struct undo *u, enum undo_kind kind,
                                                    const void *from, size_t size)
{
    uint8_t *to = buffer_reserve(&u->bytes, size);
    if (to == nullptr) {
        u->lost = true;
    } else if (undo_note(u, (struct undo_step){kind, (uint32_t)size, (void *)from})) {
        memcpy(to, from, size);
        buffer_added(&u->bytes, size);
    }
}

/* These do nothing, and return false, unless the store is open. */
static inline bool undo_pointer(struct undo *u, enum undo_kind kind, void *what,
                                struct partition *table)
{
    return u->spans != 0 &&
           undo_note(u, (struct undo_step){.kind = kind, .what = what, .table = table});
}

[[gnu::always_inline]] static inline void undo_bytes(struct undo *u, void *at, size_t size)
{
    if (u->spans != 0)
        undo_copy(u, UNDO_BYTES, at, size);
}

/* Copies the first `size` bytes of the cell. */
static inline void undo_copy_cell(struct undo *u, enum undo_kind kind, const struct tree_place *at,
                                  size_t size)
{
    size_t all = sizeof(struct anchor) + size;
    uint8_t *to = buffer_reserve(&u->bytes, all);
    if (to == nullptr) {
        u->lost = true;
    } else if (undo_note(u, (struct undo_step){.kind = kind, .size = (uint32_t)all})) {
        memcpy(to, page_anchor(at->page), sizeof(struct anchor));
        memcpy(to + sizeof(struct anchor), at->page->cells + at->offset, size);
        buffer_added(&u->bytes, all);
    }
}

/* Call it before the cell at the place is changed or removed. */
static inline void undo_cell_at(struct undo *u, const struct tree_place *at)
{
    if (u->spans != 0 && at->found && !u->is_new_tree)
        undo_copy_cell(u, UNDO_CELL, at, tree_cell(at).size);
}

/* Call it after a new cell was written at the place. */
static inline void undo_new_cell_at(struct undo *u, const struct tree_place *at)
{
    if (u->spans == 0)
        return;
    if (at->height == 0 && at->page->node.count == 1)
        u->is_new_tree = undo_note(u, (struct undo_step){.kind = UNDO_NEW_TREE});
    if (u->is_new_tree)
        return;
    struct packed cell = tree_cell(at);
    undo_copy_cell(u, UNDO_NO_CELL, at, cell_head(cell.data[0]) + cell_name(cell).size);
}

#endif
