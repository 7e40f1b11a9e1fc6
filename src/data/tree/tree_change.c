/* Writing and removing cells. Every change of the tree's shape keeps the cells as they are, and is complete before the
 * next one begins. So a failed allocation does no harm. */
#include "tree_nodes.h"

#include "kv/base/check.h"

#include <errno.h>

/* put_step() has changed the shape. The place must be found again. */
#define AGAIN 1

/* A page of a sorted set is copied for each new cell. With more cells than this, forest.appends avoids the copies. */
#define ROOMY_CELLS 32u

/* Returns a node with children first … end - 1 of another one, or NULL if out of memory. */
static struct inner *inner_copy(struct forest *f, struct inner *from, unsigned first, unsigned end,
                                unsigned room)
{
    struct inner *n = inner_new(f, from->node.level, room);
    if (n == nullptr)
        return nullptr;
    n->node.count = (uint8_t)(end - first);
    memcpy(n->children, from->children + first, (end - first) * sizeof(struct child));
    memcpy(sums(n), sums(from) + first, (end - first) * sizeof(struct sum));
    return n;
}

void tree_change_sums(struct tree_place *at, const struct sum *before, const struct sum *after)
{
    for (unsigned i = 0; i < at->height; i++) {
        struct sum *sum = &sums(at->above[i].node)[at->above[i].index];
        sum_subtract(sum, before);
        sum_add(sum, after);
    }
}

struct sum tree_written(const struct tree *t, struct tree_place *at, uint64_t order,
                        const struct sum *before)
{
    struct sum after = cell_sum_at(tree_cell(at), order, t->forest->origins);
    tree_change_sums(at, before, &after);
    return after;
}

/* --- changing the shape -------------------------------------------------------------------- */

static int add_root(struct tree *t)
{
    struct inner *n = inner_new(t->forest, t->root->level + 1u, 2);
    if (n == nullptr)
        return -ENOMEM;
    inner_insert(n, 0, (struct child){0, t->root}, tree_node_sum(t->forest, t->root));
    t->root = &n->node;
    return AGAIN;
}

/* A node that grows gets room for a part more. */
static unsigned room_for(unsigned children)
{
    unsigned room = children + children / 4 + 1;
    return room < TREE_CHILDREN_MAX ? room : TREE_CHILDREN_MAX;
}

/* Replaces a child by two. The parent must have room. */
static void put_halves(struct tree *t, struct inner *parent, unsigned i, struct tree_node *left,
                       struct tree_node *right)
{
    uint64_t order = right->level > 0 ? as_inner(right)->children[0].order
                                      : cell_order(page_cell(as_page(right), 0));
    parent->children[i].node = left;
    sums(parent)[i] = tree_node_sum(t->forest, left);
    inner_insert(parent, i + 1, (struct child){order, right}, tree_node_sum(t->forest, right));
}

/* Splits an inner node whose parent has room. */
static int split_inner(struct tree *t, struct tree_place *at, unsigned depth)
{
    struct inner *n = at->above[depth].node;
    unsigned count = n->node.count, half = count / 2u;
    struct inner *left = inner_copy(t->forest, n, 0, half, room_for(half));
    struct inner *right = inner_copy(t->forest, n, half, count, room_for(count - half));
    if (left == nullptr || right == nullptr) {
        if (left != nullptr)
            inner_free(t->forest, left);
        if (right != nullptr)
            inner_free(t->forest, right);
        return -ENOMEM;
    }
    put_halves(t, at->above[depth - 1].node, at->above[depth - 1].index, &left->node, &right->node);
    inner_free(t->forest, n);
    return AGAIN;
}

/* Makes room for one more child above the page. Returns 0 if the place is still valid. */
static int tree_make_room(struct tree *t, struct tree_place *at)
{
    unsigned depth = at->height;
    while (depth > 0 && at->above[depth - 1].node->node.count == TREE_CHILDREN_MAX)
        depth--;
    if (depth == 0)
        return add_root(t);
    struct inner *n = at->above[depth - 1].node;
    if (n->node.count == n->room) {
        struct inner *larger = inner_copy(t->forest, n, 0, n->node.count, room_for(n->node.count));
        if (larger == nullptr)
            return -ENOMEM;
        link_node(t, at, depth - 1, &larger->node);
        at->above[depth - 1].node = larger;
        inner_free(t->forest, n);
    }
    return depth == at->height ? 0 : split_inner(t, at, depth);
}

[[gnu::noinline]] static int split_page(struct tree *t, struct tree_place *at, unsigned i)
{
    int outcome = tree_make_room(t, at);
    if (outcome != 0)
        return outcome;
    struct memory *m = &t->forest->memory;
    uint32_t middle = page_offset(at->page, i);
    struct tree_page *old = at->page, *left = page_part(m, old, 0, middle, i);
    struct tree_page *right = page_part(m, old, middle, old->used, old->node.count - i);
    if (left == nullptr || right == nullptr) {
        if (left != nullptr)
            page_free(m, left);
        if (right != nullptr)
            page_free(m, right);
        return -ENOMEM;
    }
    put_halves(t, at->above[at->height - 1].node, at->above[at->height - 1].index, &left->node,
               &right->node);
    page_free(m, old);
    return AGAIN;
}

/* --- writing ------------------------------------------------------------------------------- */

/* Returns a page with one cell, which is not written yet, and with room for `more` bytes. */
static struct tree_page *page_with(struct tree *t, const struct target *target, size_t size,
                                   size_t more)
{
    struct anchor unset = {{}, 0};
    bool counter = target->order >> PART_ORDER_BITS == record_kinds[RECORD_COUNT].place;
    struct tree_page *p = page_new(&t->forest->memory, size + more, counter ? nullptr : &unset);
    if (p != nullptr)
        page_splice(p, 0, false, size);
    return p;
}

/* Makes room in the page of the place. */
static int put_here(struct tree *t, struct tree_place *at, size_t size)
{
    struct tree_page *p = at->page;
    size_t used = p->used + size - (at->found ? tree_cell(at).size : 0);
    bool fits = used <= p->size && (at->found || p->anchor_bytes != 0);
    if (!fits || (at->found && page_wastes(p, used))) {
        struct tree_page *copy = page_copy(&t->forest->memory, p, at->offset, at->found, size);
        if (copy == nullptr && !fits)
            return -ENOMEM;
        if (copy != nullptr) {
            link_node(t, at, at->height, &copy->node);
            at->page = copy;
            page_free(&t->forest->memory, p);
            return 0;
        }
    }
    page_splice(p, at->offset, at->found, size);
    return 0;
}

/* Replaces the page of the place by one without room, unless out of memory. */
static void fit_page(struct tree *t, struct tree_place *at)
{
    struct tree_page *fitted = page_join(&t->forest->memory, at->page, nullptr);
    if (fitted == nullptr)
        return;
    link_node(t, at, at->height, &fitted->node);
    page_free(&t->forest->memory, at->page);
    at->page = fitted;
}

void tree_fit_last_page(struct tree *t)
{
    struct tree_place at;
    CHECK(tree_at(t, tree_count(t->root) - 1, &at));
    fit_page(t, &at);
}

/* Adds a page for only this cell next to the page of the place, which must be at one of its ends. */
[[gnu::noinline]] static int put_beside(struct tree *t, struct tree_place *at,
                                        const struct target *target, size_t size)
{
    int outcome = tree_make_room(t, at);
    if (outcome != 0)
        return outcome;
    bool appends = t->forest->appends && at->slot > 0;
    if (appends)
        fit_page(t, at);
    bool gets_room = appends && at->slot > ROOMY_CELLS && size <= PAGE_BYTES / 4;
    struct tree_page *p =
        page_with(t, target, size, gets_room ? page_bytes_max(at->page) - size : 0);
    if (p == nullptr)
        return -ENOMEM;
    struct inner *parent = at->above[at->height - 1].node;
    unsigned i = at->above[at->height - 1].index;
    if (at->slot > 0) {
        inner_insert(parent, ++i, (struct child){target->order, &p->node}, SUM_EMPTY);
    } else {
        inner_insert(parent, i, (struct child){parent->children[i].order, &p->node}, SUM_EMPTY);
        parent->children[i + 1].order = cell_order(page_cell(at->page, 0));
    }
    at->above[at->height - 1].index = i;
    at->page = p;
    at->slot = at->offset = 0;
    return 0;
}

/* True if the place is at an end of the tree. There, pages stay full, because cells often come in order. */
static bool is_outermost(const struct tree_place *at)
{
    bool first = at->slot == 0, last = at->slot == at->page->node.count;
    for (unsigned i = 0; i < at->height; i++) {
        first = first && at->above[i].index == 0;
        last = last && at->above[i].index + 1u == at->above[i].node->node.count;
    }
    return first || last;
}

/* Returns 0 if there is room for the cell, AGAIN if the place must be found again, or -ENOMEM. */
static int put_step(struct tree *t, const struct target *target, struct tree_place *at, size_t size)
{
    struct tree_page *p = at->page;
    if (p == nullptr) {
        /* Cells that nearly fill a page may end in several, and would leave the room unused. */
        uint64_t more = t->forest->expected_bytes;
        at->page =
            page_with(t, target, size, size + more <= PAGE_BYTES - PAGE_BYTES / 8 ? more : 0);
        if (at->page == nullptr)
            return -ENOMEM;
        t->root = &at->page->node;
        return 0;
    }
    size_t others = p->used - (at->found ? tree_cell(at).size : 0);
    if (others == 0 ||
        (others + size <= page_bytes_max(p) && (at->found || p->node.count < page_cells_max(p))))
        return put_here(t, at, size);
    /* A small cell fits after a split in the middle. A large one goes between two pages. */
    unsigned count = p->node.count;
    bool small = size <= PAGE_BYTES / 4, at_end = at->slot == count;
    if (!at->found && (at->slot == 0 || at_end) && (!small || count == 1 || is_outermost(at)))
        return put_beside(t, at, target, size);
    return split_page(t, at, small && count > 1 ? count / 2 : at->slot > 0 ? at->slot : 1);
}

uint8_t *tree_put(struct tree *t, const struct target *target, struct tree_place *at, size_t size)
{
    int outcome;
    if (at->found && tree_cell(at).size == size)
        return at->page->cells + at->offset;
    while ((outcome = put_step(t, target, at, size)) == AGAIN)
        tree_find(t, target, at);
    if (outcome < 0)
        return nullptr;
    at->found = true;
    return at->page->cells + at->offset;
}

/* The first cell of a page that has a stamp gives it its anchor. Any form but CELL_REWRITTEN reaches from there to this cell.
 * Flattened, except for the rare changes of the shape. */
[[gnu::flatten]] int tree_write(struct tree *t, const struct target *target, struct tree_place *at,
                                const struct cell *c)
{
    struct anchor own = {.origin = (uint8_t)c->origin};
    put_u64(own.stamp, c->stamp);
    bool anchored = at->page != nullptr && get_u64(page_anchor(at->page)->stamp) != 0;
    if (c->born != 0 && !c->counted && at->found &&
        at->page->node.count == 1) { /* others were born near it */
        put_u64(own.stamp, c->born);
        anchored = false;
    }
    const struct anchor *anchor = anchored ? page_anchor(at->page) : &own;
    uint64_t from = get_u64(anchor->stamp);
    unsigned form = c->kind == RECORD_COUNT ? cell_flags(c) : cell_shortest(c, anchor);
    uint8_t *to = tree_put(t, target, at, cell_bytes_as(c, form));
    if (to == nullptr)
        return -ENOMEM;
    if (!anchored || at->page->node.count == 1) {
        if (form == CELL_REWRITTEN)
            put_u64(own.stamp, from);
        page_set_anchor(at->page, &own);
    }
    cell_write_as(c, form, page_anchor(at->page), to);
    return 0;
}

/* --- removing ------------------------------------------------------------------------------ */

void tree_drop_useless_roots(struct tree *t)
{
    while (t->root != nullptr && t->root->level > 0 && t->root->count == 1) {
        struct inner *n = as_inner(t->root);
        t->root = n->children[0].node;
        inner_free(t->forest, n);
    }
}

static void unlink_page(struct tree *t, struct tree_place *at)
{
    unsigned depth = at->height;
    while (depth > 0 && at->above[depth - 1].node->node.count == 1)
        inner_free(t->forest, at->above[--depth].node);
    if (depth == 0)
        t->root = nullptr;
    else
        inner_remove(at->above[depth - 1].node, at->above[depth - 1].index);
}

/* Returns the page after that of the place if the two can be joined, or NULL. */
static struct tree_page *page_to_join(struct tree_place *at)
{
    struct inner *parent = at->height == 0 ? nullptr : at->above[at->height - 1].node;
    if (parent == nullptr || at->above[at->height - 1].index + 1u == parent->node.count)
        return nullptr;
    struct tree_page *next = as_page(parent->children[at->above[at->height - 1].index + 1].node);
    const struct tree_page *p = at->page;
    bool fits = p->used + next->used <= page_bytes_max(next) / 2 &&
                (size_t)p->node.count + next->node.count <= page_cells_max(next) &&
                p->used + page_bytes_in(p, next) <= page_bytes_max(next);
    return fits ? next : nullptr;
}

void tree_shrink_page(struct tree *t, struct tree_place *at)
{
    struct memory *m = &t->forest->memory;
    struct tree_page *p = at->page;
    if (!page_wastes(p, p->used))
        return;
    struct tree_page *next = page_to_join(at);
    struct tree_page *joined = page_join(m, p, next);
    if (joined == nullptr)
        return;
    link_node(t, at, at->height, &joined->node);
    page_free(m, p);
    if (next == nullptr)
        return;
    struct inner *parent = at->above[at->height - 1].node;
    unsigned i = at->above[at->height - 1].index;
    sum_add(&sums(parent)[i], &sums(parent)[i + 1]);
    inner_remove(parent, i + 1);
    page_free(m, next);
}

void tree_remove(struct tree *t, struct tree_place *at)
{
    struct sum sum = at->height > 0 ? cell_sum(tree_cell(at), t->forest->origins) : SUM_EMPTY;
    tree_remove_summed(t, at, &sum);
}

void tree_remove_summed(struct tree *t, struct tree_place *at, const struct sum *sum)
{
    for (unsigned i = 0; i < at->height; i++)
        sum_subtract(&sums(at->above[i].node)[at->above[i].index], sum);
    if (at->page->node.count == 1) {
        page_free(&t->forest->memory, at->page);
        unlink_page(t, at);
    } else {
        page_splice(at->page, at->offset, true, 0);
        tree_shrink_page(t, at);
    }
    tree_drop_useless_roots(t);
}

/* --- whole pages --------------------------------------------------------------------------- */

void tree_take_page(struct tree *t, struct tree_place *at)
{
    struct sum sum = sums(at->above[at->height - 1].node)[at->above[at->height - 1].index];
    tree_change_sums(at, &sum, &SUM_EMPTY);
    unlink_page(t, at);
    tree_drop_useless_roots(t);
}

/* The order of the next subtree can be that of a removed cell, and so lie within the page of the place. */
static void correct_next_order(const struct tree_place *at)
{
    for (unsigned depth = at->height; depth-- > 0;) {
        if (at->above[depth].index + 1u < at->above[depth].node->node.count) {
            struct child *next = &at->above[depth].node->children[at->above[depth].index + 1];
            next->order = cell_order(tree_first_cell(next->node));
            return;
        }
    }
}

int tree_put_page(struct tree *t, const struct target *first, struct tree_page *page)
{
    struct tree_place at;
    int outcome = AGAIN;
    if (t->root == nullptr) {
        t->root = &page->node;
        return 0;
    }
    while (outcome == AGAIN) {
        tree_find(t, first, &at);
        outcome = at.slot > 0 && at.slot < at.page->node.count ? split_page(t, &at, at.slot)
                                                               : tree_make_room(t, &at);
    }
    if (outcome != 0)
        return outcome;
    struct inner *parent = at.above[at.height - 1].node;
    unsigned i = at.above[at.height - 1].index += at.slot > 0;
    uint64_t order = at.slot > 0 ? first->order : parent->children[i].order;
    struct sum sum = tree_node_sum(t->forest, &page->node);
    inner_insert(parent, i, (struct child){order, &page->node}, SUM_EMPTY);
    tree_change_sums(&at, &SUM_EMPTY, &sum);
    correct_next_order(&at);
    return 0;
}

bool tree_move_page(struct tree *t, uint64_t *rank)
{
    struct tree_place at;
    tree_at(t, *rank, &at);
    *rank += at.page->node.count - at.slot;
    for (unsigned depth = 0; depth < at.height; depth++) {
        at.above[depth].node = memory_move(&t->forest->memory, at.above[depth].node);
        link_node(t, &at, depth, &at.above[depth].node->node);
    }
    at.page = memory_move(&t->forest->memory, at.page);
    link_node(t, &at, at.height, &at.page->node);
    return !tree_is_last_page(&at);
}
