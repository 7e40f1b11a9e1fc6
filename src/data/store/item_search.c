/* Compares the cells of a list with a value. Items are never counted, so a cell has the value that clients see. */
#include "kv/data/item_search.h"

#include "store_internal.h"

#include "kv/base/check.h"

/* These two return the distance from the place to the nearest match, or at least `most`. */
static uint64_t item_search_forward(struct tree_place *at, struct bytes value, uint64_t most)
{
    uint64_t skipped = 0;
    do {
        const uint8_t *after = at->page->cells + at->page->used;
        for (const uint8_t *cell = at->page->cells + at->offset; cell < after; skipped++) {
            struct bytes item = cell_value_at(cell);
            if (bytes_equal(item, value))
                return skipped;
            cell = item.data + item.size;
        }
    } while (skipped < most && tree_next_page(at));
    return skipped;
}

/* A page can only be read from its start, so its last match counts. */
static uint64_t item_search_back(struct tree_place *at, struct bytes value, uint64_t most)
{
    uint64_t skipped = 0;
    do {
        const uint8_t *cell = at->page->cells;
        unsigned count = at->slot + 1;
        unsigned distance = count;
        for (unsigned left = count; left > 0; left--) {
            struct bytes item = cell_value_at(cell);
            if (bytes_equal(item, value))
                distance = left - 1;
            cell = item.data + item.size;
        }
        skipped += distance;
        if (distance < count)
            break;
    } while (skipped < most && tree_previous_page(at));
    return skipped;
}

uint64_t item_search(struct parts_walk *w, struct bytes value, uint64_t most)
{
    const struct parts *items = w->parts;
    struct tree t = {.forest = &items->store->forest, .root = items->root};
    struct tree_place at;
    CHECK(items->kind == RECORD_ITEM);
    if (most == 0)
        return 0;
    CHECK(tree_at(&t, items->first + w->rank - w->back, &at));
    uint64_t skipped =
        w->back ? item_search_back(&at, value, most) : item_search_forward(&at, value, most);
    skipped = skipped < most ? skipped : most; /* the pages can also have parts of other kinds */
    items->store->steps += skipped;
    w->rank = w->back ? w->rank - skipped : w->rank + skipped;
    w->page = nullptr;
    return skipped;
}
