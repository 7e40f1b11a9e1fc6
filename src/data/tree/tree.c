/* Finding cells in the tree of pages. tree_change.c changes it. */
#include "tree_nodes.h"

#include "kv/base/check.h"
#include "kv/data/piece.h"

struct sum tree_node_sum(const struct forest *f, struct tree_node *n)
{
    struct sum total = SUM_EMPTY;
    for (unsigned i = 0; n->level > 0 && i < n->count; i++)
        sum_add(&total, &sums(as_inner(n))[i]);
    for (uint32_t at = 0; n->level == 0 && at < as_page(n)->used;) {
        struct packed cell = page_cell(as_page(n), at);
        struct sum one = cell_sum(cell, f->origins);
        sum_add(&total, &one);
        at += cell.size;
    }
    return total;
}

struct sum tree_sum(const struct tree *t)
{
    return t->root == nullptr ? SUM_EMPTY : tree_node_sum(t->forest, t->root);
}

uint64_t tree_oldest(const struct tree *t)
{
    uint64_t oldest = UINT64_MAX;
    if (t->root == nullptr || t->root->level > 0)
        return tree_sum(t).oldest;
    struct tree_page *p = as_page(t->root);
    for (uint32_t at = 0; at < p->used;) {
        struct cell c;
        struct packed cell = page_cell(p, at);
        cell_read(cell, &c);
        uint64_t since = c.counted ? cell_sum_at(cell, 0, t->forest->origins).oldest : c.since;
        oldest = since < oldest ? since : oldest;
        at += cell.size;
    }
    return oldest;
}

/* --- finding ------------------------------------------------------------------------------- */

/* Like bytes_compare(). Positions, offsets and ids consist of whole words, and need no call. */
static inline int compare_names(struct bytes a, struct bytes b)
{
    if (a.size != b.size || a.size % sizeof(uint64_t) != 0)
        return bytes_compare(a, b);
    for (size_t i = 0; i < a.size; i += sizeof(uint64_t)) {
        uint64_t x = get_u64(a.data + i), y = get_u64(b.data + i);
        if (x != y)
            return __builtin_bswap64(x) < __builtin_bswap64(y) ? -1 : 1;
    }
    return 0;
}

/* Returns < 0 if the target comes before the cell. */
static int tree_compare(const struct forest *f, const struct target *target, struct packed cell)
{
    uint8_t made[POSITION_BYTES];
    uint64_t order = cell_order(cell);
    if (target->order != order)
        return target->order < order ? -1 : 1;
    if (target->only_order)
        return -1;
    struct bytes name = cell_name(cell);
    if (cell_is_pushed(cell, name) || cell_is_xcell(cell_kind(cell.data), name))
        name = cell_full_name(cell, f->origins, made);
    if (order >> PART_ORDER_BITS != RECORD_RANK)
        return compare_names(target->name, name);
    uint64_t score = __builtin_bswap64(get_u64(name.data));
    if (target->score != score)
        return target->score < score ? -1 : 1;
    return bytes_compare(target->name, bytes_after(name, sizeof score));
}

static bool begins_after(const struct forest *f, struct tree_node *n, const struct target *target)
{
    while (n->level > 0)
        n = as_inner(n)->children[0].node;
    return tree_compare(f, target, page_cell(as_page(n), 0)) < 0;
}

/* Returns the last child that does not begin after the order. No branch depends on the data. */
static unsigned child_at(const struct inner *n, uint64_t order)
{
    const struct child *first = n->children;
    for (unsigned count = n->node.count; count > 1; count -= count / 2)
        first = first[count / 2].order <= order ? first + count / 2 : first;
    return (unsigned)(first - n->children);
}

/* Returns the last child that does not begin after the target. */
static unsigned child_for(const struct forest *f, struct inner *n, const struct target *target)
{
    unsigned first = 0, end = child_at(n, target->order) + 1;
    __builtin_prefetch(&sums(n)[end - 1]); /* a write changes it */
    if (n->children[end - 1].order != target->order)
        return end - 1;
    if (end > 1 && n->children[end - 2].order != target->order)
        first = end - 2;
    while (end - first > 1) {
        unsigned middle = first + (end - first) / 2;
        uint64_t order = n->children[middle].order;
        if (order < target->order ||
            (order == target->order && !begins_after(f, n->children[middle].node, target)))
            first = middle;
        else
            end = middle;
    }
    return first;
}

/* Goes down to a child, and returns it. */
static struct tree_node *descend(struct tree_place *at, struct tree_node *n, unsigned i)
{
    CHECK(at->height < TREE_HEIGHT_MAX);
    at->above[at->height].node = as_inner(n);
    at->above[at->height++].index = i;
    return as_inner(n)->children[i].node;
}

/* Neighbours in a page mostly have the same first byte. So the loops below look up the layout of one cell, and then pass
 * all narrow cells like it with a few instructions. */

static inline uint64_t place_of_kind(const uint8_t *cell)
{
    return record_kinds[cell_kind(cell)].place;
}

/* Moves the place from the beginning of its page past the cells of the kinds before a `place`: see kind.h. */
static inline void pass_kinds(uint64_t place, struct tree_place *at)
{
    const struct tree_page *p = at->page;
    const uint8_t *cell = p->cells;
    unsigned slot = 0;
    if (place_of_kind(cell) >= place)
        return;
    if (place_of_kind(p->cells + p->last) < place) {
        at->slot = p->node.count;
        at->offset = p->used;
        return;
    }
    while (place_of_kind(cell) < place) {
        uint8_t flags = cell[0];
        const struct cell_layout *l = cell_layout(flags);
        cell += cell_size(cell);
        for (slot++; cell[0] == flags && !l->wide; slot++)
            cell += cell_size_as(cell, l);
    }
    at->slot = slot;
    at->offset = (uint32_t)(cell - p->cells);
}

/* Moves the place past cells of the target's kind whose names begin with a smaller number. The last cell of the page
 * must not be before the target. */
static inline void pass_smaller(const struct target *target, struct tree_place *at)
{
    const struct tree_page *p = at->page;
    const uint8_t *cell = p->cells + at->offset;
    uint64_t number = target->order << (64 - PART_ORDER_BITS);
    /* Many cells of the index can have one order. The first word of a name has 4 bits more. */
    if (target->order >> PART_ORDER_BITS == CELL_INDEX && target->name.size >= sizeof number)
        number = __builtin_bswap64(get_u64(target->name.data));
    unsigned slot = at->slot;
    while (cell_kind(cell) != RECORD_ITEM && cell_kind(cell) != RECORD_EXPIRY &&
           cell_kind(cell) != RECORD_XENTRY &&
           place_of_kind(cell) == target->order >> PART_ORDER_BITS) {
        uint8_t flags = cell[0];
        const struct cell_layout *l = cell_layout(flags);
        for (; !l->wide && cell[0] == flags && __builtin_bswap64(get_u64(cell + l->head)) < number;
             slot++)
            cell += cell_size_as(cell, l);
        if (cell[0] == flags)
            break;
    }
    at->slot = slot;
    at->offset = (uint32_t)(cell - p->cells);
}

/* Like tree_compare() for a cell that is the entry of a stream, or of a later kind. */
static inline int compare_xid(struct xid id, struct packed cell)
{
    return cell_kind(cell.data) == RECORD_XENTRY ? xid_compare(id, cell_xid(cell)) : -1;
}

/* Like pass_smaller() for the entries of a stream. It passes all that are before the id. */
static inline void pass_smaller_xids(struct xid id, struct tree_place *at)
{
    const struct tree_page *p = at->page;
    const uint8_t *cell = p->cells + at->offset, *anchor = p->cells + p->size;
    unsigned slot = at->slot;
    while (cell_kind(cell) == RECORD_XENTRY) {
        uint8_t flags = cell[0];
        const struct cell_layout l = *cell_layout(flags);
        for (; cell[0] == flags; slot++, cell += cell_size_as(cell, &l)) {
            struct xid other = cell_xid_as((struct packed){cell, 0, (int32_t)(anchor - cell)}, &l);
            if (other.ms > id.ms || (other.ms == id.ms && other.sequence >= id.sequence))
                break;
        }
        if (cell[0] == flags)
            break;
    }
    at->slot = slot;
    at->offset = (uint32_t)(cell - p->cells);
}

/* The same as find_in_order() for the entry of a stream, but makes no names from packed ids. */
static void find_by_xid(struct xid id, struct tree_place *at)
{
    struct tree_page *p = at->page;
    struct packed cell = page_cell(p, p->last);
    int last = place_of_kind(cell.data) < RECORD_XENTRY ? 1 : compare_xid(id, cell);
    if (last >= 0) {
        at->found = last == 0;
        at->slot = p->node.count - (unsigned)at->found;
        at->offset = at->found ? p->last : p->used;
        return;
    }
    pass_kinds(RECORD_XENTRY, at);
    pass_smaller_xids(id, at);
    at->found = compare_xid(id, tree_cell(at)) == 0;
}

/* The same as find_by_hash() for parts in the order of their names. Many are added and removed at an end. */
static void find_in_order(const struct forest *f, const struct target *target,
                          struct tree_place *at)
{
    struct tree_page *p = at->page;
    int last = tree_compare(f, target, page_cell(p, p->last));
    if (last >= 0) {
        at->found = last == 0;
        at->slot = p->node.count - (unsigned)at->found;
        at->offset = at->found ? p->last : p->used;
        return;
    }
    pass_kinds(target->order >> PART_ORDER_BITS, at);
    pass_smaller(target, at);
    for (; at->offset != p->last; at->slot++) {
        struct packed cell = page_cell(p, at->offset);
        int order = tree_compare(f, target, cell);
        at->found = order == 0;
        if (order <= 0)
            return;
        at->offset += cell.size;
    }
}

/* Moves the place over the cells of the target's kind, until one has its name. cells: gets those that it passes, by slot. */
static inline bool find_by_name(const struct target *target, const uint8_t **cells,
                                struct tree_place *at)
{
    const struct tree_page *p = at->page;
    const uint8_t *cell = p->cells + at->offset, *end = p->cells + p->used,
                  **passed = cells + at->slot;
    size_t size = target->name.size;
    uint8_t last = size == 0 ? 0 : target->name.data[size - 1]; /* it differs most often */
    while (cell < end && place_of_kind(cell) == target->order >> PART_ORDER_BITS) {
        uint8_t flags = cell[0];
        const struct cell_layout l = *cell_layout(flags);
        if (size > 0 && !l.wide) {
            for (; cell < end && cell[0] == flags &&
                   cell[l.head + cell_name_size(cell, &l) - 1] != last;
                 cell += cell_size_as(cell, &l))
                *passed++ = cell;
            if (cell == end || cell[0] != flags)
                continue;
        }
        at->found = !target->only_order && bytes_equal(cell_name_at(cell), target->name);
        if (at->found)
            break;
        *passed++ = cell;
        cell += cell_size(cell);
    }
    at->slot = (unsigned)(passed - cells);
    at->offset = (uint32_t)(cell - p->cells);
    return at->found;
}

/* Moves the place to the first cell that is not before the target. The place is after the cells of the target's
 * kind. cells: these, from the slot `first` on. */
static void find_gap(const struct forest *f, const struct target *target, const uint8_t **cells,
                     unsigned first, struct tree_place *at)
{
    struct tree_page *p = at->page;
    const uint8_t *cell = p->cells + at->offset;
    uint64_t wanted = target->order % (UINT64_C(1) << PART_ORDER_BITS);
    unsigned low = first, high = at->slot;
    while (low < high) {
        unsigned middle = low + (high - low) / 2;
        const uint8_t *one = cells[middle];
        uint64_t hash = hash_key(cell_name_at(one)) >> (64 - PART_ORDER_BITS);
        if (wanted > hash ||
            (wanted == hash &&
             tree_compare(f, target, page_cell(p, (uint32_t)(one - p->cells))) > 0)) {
            low = middle + 1;
        } else {
            high = middle;
            cell = one;
        }
    }
    at->slot = low;
    at->offset = (uint32_t)(cell - p->cells);
}

/* Finds the target among the cells of a page, or with `gap` the first cell after it. Most searches find their cell by
 * its name. Only the others have to hash names. */
static inline void find_by_hash(const struct forest *f, const struct target *target, bool gap,
                                struct tree_place *at)
{
    pass_kinds(target->order >> PART_ORDER_BITS, at);
    unsigned first = at->slot;
    const uint8_t *cells[PAGE_CELLS_MAX];
    if (!find_by_name(target, cells, at) && gap)
        find_gap(f, target, cells, first, at);
}

/* Flattened, so that a comparison reads the head of its cell only once. */
[[gnu::flatten]] static void find(const struct tree *t, const struct target *target, bool gap,
                                  struct tree_place *at)
{
    struct tree_node *n = t->root;
    at->height = at->slot = at->offset = 0;
    at->found = false;
    at->page = nullptr;
    if (n == nullptr)
        return;
    while (n->level > 0)
        n = descend(at, n, child_for(t->forest, as_inner(n), target));
    at->page = as_page(n);
    const struct kind *kind = kind_at_place(target->order >> PART_ORDER_BITS);
    /* The cells of these large pages are read one after the other, and each could miss the cache. */
    if (kind->is_sorted && at->height > 0) {
        prefetch_node(n);
        prefetch_node((const struct tree_node *)((const uint8_t *)n + PREFETCH_NODE_BYTES));
    } else if ((kind->holds == RECORD_PIECE || kind->holds == CELL_INDEX) && at->height > 0) {
        prefetch_node(n);
    }
    if (target->only_order && target->order << (64 - PART_ORDER_BITS) == 0)
        pass_kinds(target->order >> PART_ORDER_BITS, at);
    else if (kind == &record_kinds[RECORD_XENTRY] && target->name.size == XID_BYTES)
        find_by_xid(xid_read(target->name.data), at);
    else if (kind->name_order || target->order >> PART_ORDER_BITS == CELL_INDEX)
        find_in_order(t->forest, target, at);
    else
        find_by_hash(t->forest, target, gap, at);
}

void tree_find(const struct tree *t, const struct target *target, struct tree_place *at)
{
    find(t, target, true, at);
}

[[gnu::flatten]] bool tree_find_end(const struct tree *t, const struct target *target,
                                    struct tree_place *at)
{
    struct tree_node *n = t->root;
    if (n == nullptr)
        return false;
    for (at->height = 0; n->level > 0;)
        n = descend(at, n, n->count - 1u);
    at->page = as_page(n);
    at->slot = n->count;
    at->offset = at->page->used;
    at->found = false;
    return tree_compare(t->forest, target, page_cell(at->page, at->page->last)) > 0;
}

bool tree_get(const struct tree *t, const struct target *target, struct tree_place *at)
{
    find(t, target, false, at);
    return at->found;
}

/* A split keeps the indexes of its left half, and a join those of its left page. An index of the right half is beyond
 * the left one, which later cells do not enter. The place of a missing cell can also be the end of the left half. */
bool tree_retrace(const struct tree *t, struct tree_place *at)
{
    struct tree_node *n = t->root;
    if (n->level != at->height)
        return false;
    for (unsigned i = 0; i < at->height; i++) {
        if (at->above[i].index >= n->count)
            return false;
        at->above[i].node = as_inner(n);
        n = as_inner(n)->children[at->above[i].index].node;
    }
    at->page = as_page(n);
    return at->height == 0 || at->slot + at->found <= n->count;
}

/* Most collections are much smaller than a full page. Short heads need the anchor at its end. If this is not inlined,
 * GCC may drop the call as one without effect. */
[[gnu::always_inline]] static inline void prefetch_page(const struct tree_page *p)
{
    for (size_t i = 0; i < p->size && i < PREFETCH_NODE_BYTES; i += 64)
        __builtin_prefetch(p->cells + i);
    __builtin_prefetch(p->cells + p->size);
}

/* Finds the order of the part that a command probably means by this word. False if no command names such parts. */
static bool guess_order(const struct inner *root, struct bytes word, uint64_t *order)
{
    uint8_t piece[PIECE_NAME_BYTES];
    uint64_t bit;
    if (root->node.count < 2) /* after a lack of memory */
        return false;
    uint8_t kind = (uint8_t)(root->children[1].order >> PART_ORDER_BITS);
    if (kind == RECORD_PIECE && bytes_parse_u64(word, &bit))
        word = piece_name(bit / 8, piece);
    else if (kind == RECORD_RANK)
        kind = RECORD_SCORE;
    else if (kind == CELL_INDEX)
        kind = RECORD_FIELD;
    else if (kind_at_place(kind)->name_order)
        return false;
    *order = part_order(kind, word);
    return true;
}

void tree_prefetch(struct tree_node **nodes, const struct bytes *names, size_t count)
{
    uint64_t orders[TREE_PREFETCH_MAX];
    unsigned level = 0;
    CHECK(count <= TREE_PREFETCH_MAX);
    for (size_t i = 0; i < count; i++) {
        if (nodes[i] != nullptr)
            __builtin_prefetch(nodes[i]);
    }
    for (size_t i = 0; i < count; i++) {
        if (nodes[i] == nullptr)
            continue;
        if (nodes[i]->level == 0) {
            prefetch_page(as_page(nodes[i]));
            continue;
        }
        if (!guess_order(as_inner(nodes[i]), names[i], &orders[i])) {
            nodes[i] = nullptr;
            continue;
        }
        level = nodes[i]->level > level ? nodes[i]->level : level;
    }
    /* All trees go down one level before any node there is read. */
    for (; level > 0; level--) {
        for (size_t i = 0; i < count; i++) {
            if (nodes[i] == nullptr || nodes[i]->level != level)
                continue;
            struct inner *n = as_inner(nodes[i]);
            unsigned k = child_at(n, orders[i]);
            __builtin_prefetch(&sums(n)[k]); /* a write changes it */
            nodes[i] = n->children[k].node;
            prefetch_node(nodes[i]);
        }
    }
}

bool tree_from(const struct tree *t, uint64_t order, struct tree_place *at)
{
    tree_find(t, &(struct target){.order = order, .only_order = true}, at);
    return tree_settle(at);
}

uint64_t tree_place_rank(const struct tree_place *at)
{
    uint64_t rank = at->slot;
    for (unsigned i = 0; i < at->height; i++) {
        for (unsigned k = 0; k < at->above[i].index; k++)
            rank += sums(at->above[i].node)[k].count;
    }
    return rank;
}

uint64_t tree_rank(const struct tree *t, const struct target *target)
{
    struct tree_place at;
    tree_find(t, target, &at);
    return tree_place_rank(&at);
}

uint64_t tree_count_kind(const struct tree *t, uint8_t kind, uint64_t enough)
{
    uint64_t first = part_order_of(kind, 0), count = 0;
    if (t->root != nullptr && t->root->level > 0 && tree_greatest_kind(t->root) == kind) {
        struct inner *n = as_inner(t->root);
        for (unsigned i = n->node.count - 1u; i > 0 && n->children[i].order >= first; i--) {
            count += sums(n)[i].count;
            if (count >= enough)
                return count;
        }
    }
    return tree_rank_from(t, part_order_after(kind)) - tree_rank_from(t, first);
}

uint64_t tree_bytes_before(const struct tree *t, uint64_t order)
{
    struct tree_place at;
    uint64_t bytes = 0;
    tree_find(t, &(struct target){.order = order, .only_order = true}, &at);
    for (unsigned i = 0; i < at.height; i++) {
        for (unsigned k = 0; k < at.above[i].index; k++)
            bytes += sums(at.above[i].node)[k].bytes;
    }
    for (uint32_t offset = 0; at.page != nullptr && offset < at.offset;) {
        struct packed cell = page_cell(at.page, offset);
        bytes += cell_sum_at(cell, 0, t->forest->origins).bytes;
        offset += cell.size;
    }
    return bytes;
}

bool tree_find_old(const struct tree *t, uint64_t since, struct tree_place *at)
{
    struct tree_node *n = t->root;
    if (tree_sum(t).oldest >= since)
        return false;
    *at = (struct tree_place){.found = true};
    /* A bound can be that of a cell that was removed. Then this comes to the first page below it. */
    while (n->level > 0) {
        unsigned i = n->count - 1u;
        while (i > 0 && sums(as_inner(n))[i].oldest >= since)
            i--;
        n = descend(at, n, i);
    }
    at->page = as_page(n);
    return true;
}

bool tree_is_last_page(const struct tree_place *at)
{
    for (unsigned i = 0; i < at->height; i++) {
        if (at->above[i].index + 1u < at->above[i].node->node.count)
            return false;
    }
    return true;
}

bool tree_next_page(struct tree_place *at)
{
    while (at->height > 0) {
        struct inner *parent = at->above[at->height - 1].node;
        unsigned i = ++at->above[at->height - 1].index;
        if (i == parent->node.count) {
            at->height--;
            continue;
        }
        struct tree_node *n = parent->children[i].node;
        while (n->level > 0)
            n = descend(at, n, 0);
        at->page = as_page(n);
        at->slot = at->offset = 0;
        return true;
    }
    return false;
}

bool tree_previous_page(struct tree_place *at)
{
    while (at->height > 0 && at->above[at->height - 1].index == 0)
        at->height--;
    if (at->height == 0)
        return false;
    unsigned i = --at->above[at->height - 1].index;
    struct tree_node *n = at->above[at->height - 1].node->children[i].node;
    while (n->level > 0)
        n = descend(at, n, n->count - 1U);
    at->page = as_page(n);
    at->slot = n->count - 1U;
    at->offset = at->page->last;
    return true;
}

bool tree_at(const struct tree *t, uint64_t rank, struct tree_place *at)
{
    struct tree_node *n = t->root;
    at->height = 0;
    at->found = true;
    at->page = nullptr;
    if (n == nullptr)
        return false;
    while (n->level > 0) {
        const struct sum *sum = sums(as_inner(n));
        unsigned i = 0;
        while (i + 1 < n->count && rank >= sum[i].count)
            rank -= sum[i++].count;
        n = descend(at, n, i);
    }
    at->page = as_page(n);
    at->slot = rank < n->count ? (unsigned)rank : n->count;
    at->offset = at->slot + 1 == n->count ? at->page->last : page_offset(at->page, at->slot);
    return rank < n->count;
}

/* Subtrees of a node that tree_bytes() looks at. Reading all pages of a large tree would take many ms. */
#define SAMPLES 8u

uint64_t tree_bytes(struct tree_node *root)
{
    if (root == nullptr || root->level == 0)
        return root == nullptr ? 0 : page_total(as_page(root));
    const struct inner *n = as_inner(root);
    unsigned seen = 0, step = n->node.level == 1 ? 1 : (n->node.count + SAMPLES - 1) / SAMPLES;
    uint64_t bytes = 0;
    CHECK(n->node.count > 0);
    for (unsigned i = 0; i < n->node.count; i += step, seen++)
        bytes += tree_bytes(n->children[i].node);
    return inner_bytes(n->room) + bytes * n->node.count / seen;
}

struct packed tree_first_cell(struct tree_node *n)
{
    while (n->level > 0)
        n = as_inner(n)->children[0].node;
    return page_cell(as_page(n), 0);
}

struct packed tree_last_cell(struct tree_node *n)
{
    while (n->level > 0)
        n = as_inner(n)->children[n->count - 1].node;
    return page_cell(as_page(n), as_page(n)->last);
}

uint64_t tree_count(struct tree_node *root)
{
    uint64_t count = root->level == 0 ? root->count : 0;
    for (unsigned i = 0; root->level > 0 && i < root->count; i++)
        count += sums(as_inner(root))[i].count;
    return count;
}

uint8_t tree_greatest_kind(struct tree_node *n)
{
    while (n->level > 0)
        n = as_inner(n)->children[n->count - 1].node;
    return cell_kind(as_page(n)->cells + as_page(n)->last);
}
