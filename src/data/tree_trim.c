/* Changing many cells of a tree at once. */
#include "tree_nodes.h"

static void put_aside(struct forest *f, struct node *n)
{
    if (n->level == 0) {
        page_free(&f->memory, as_page(n));
        return;
    }
    as_inner(n)->next = f->removed;
    f->removed = as_inner(n);
}

bool forest_free_removed(struct forest *f, uint64_t budget)
{
    for (; f->removed != NULL && budget > 0; budget--) {
        struct inner *n = f->removed;
        if (n->node.count > 0) {
            n->node.count--;
            struct node *child = n->children[n->node.count].node;
            if (child != NULL)
                put_aside(f, child);
        } else {
            f->removed = n->next;
            inner_free(f, n);
        }
    }
    return f->removed != NULL;
}

void tree_clear(struct tree *t)
{
    if (t->root != NULL)
        put_aside(t->forest, t->root);
    t->root = NULL;
}

/* Like tree_find_mixed(), with ranks that count from the node's first cell. */
static bool find_mixed(struct node *n, uint64_t since, uint64_t *rank)
{
    uint64_t first = 0;
    if (n->level == 0)
        return *rank < n->count;
    for (unsigned i = 0; i < n->count; i++) {
        const struct sum *sum = &sums(as_inner(n))[i];
        uint64_t within = *rank > first ? *rank - first : 0;
        if (within < sum->count && sum->oldest < since && sum->newest >= since &&
            find_mixed(as_inner(n)->children[i].node, since, &within)) {
            *rank = first + within;
            return true;
        }
        first += sum->count;
    }
    return false;
}

bool tree_find_mixed(const struct tree *t, uint64_t since, uint64_t *rank, struct tree_place *at)
{
    return t->root != NULL && find_mixed(t->root, since, rank) && tree_at(t, *rank, at);
}

/* Moves the cells that stay together, in one pass. */
static void trim_page(struct page *p, uint64_t since)
{
    uint32_t used = 0;
    uint8_t count = 0;
    for (uint32_t at = 0; at < p->used;) {
        size_t before = cell_size(p->cells + at), size = cell_trim(p->cells + at, before, since);
        memmove(p->cells + used, p->cells + at, size);
        p->last = (uint16_t)(size > 0 ? used : p->last);
        count = (uint8_t)(count + (size > 0));
        used += (uint32_t)size;
        at += (uint32_t)before;
    }
    p->node.count = count;
    p->used = used;
}

/* Moves the pages that stay to a new node, and puts the old one aside with the others: freeing them here could take
 * long. If out of memory, returns the old one with all pages. */
static struct node *trim_pages(struct forest *f, struct inner *n, uint64_t since)
{
    unsigned stay = 0;
    for (unsigned i = 0; i < n->node.count; i++) {
        stay += sums(n)[i].newest >= since;
        if (sums(n)[i].newest >= since && sums(n)[i].oldest < since)
            prefetch_node(n->children[i].node);
    }
    struct inner *kept = inner_new(f, n->node.level, stay);
    if (kept == NULL)
        return &n->node;
    for (unsigned i = n->node.count; i-- > 0;) {
        if (sums(n)[i].newest < since)
            continue;
        inner_insert(kept, 0, n->children[i], sums(n)[i]);
        inner_remove(n, i);
    }
    put_aside(f, &n->node);
    return &kept->node;
}

/* Returns the node, or NULL if nothing is left of it. *sum: of its cells, before and after. Recurses at most
 * TREE_HEIGHT_MAX deep. */
static struct node *trim_node(struct forest *f, struct node *n, uint64_t since, struct sum *sum)
{
    if (sum->oldest >= since)
        return n;
    if (sum->newest >= since) {
        if (n->level == 0)
            trim_page(as_page(n), since);
        if (n->level == 1)
            n = trim_pages(f, as_inner(n), since);
        for (unsigned i = n->level == 0 ? 0 : n->count; i-- > 0;) {
            struct child *c = &as_inner(n)->children[i];
            c->node = trim_node(f, c->node, since, &sums(as_inner(n))[i]);
            if (c->node == NULL)
                inner_remove(as_inner(n), i);
        }
        *sum = tree_node_sum(f, n);
        if (n->count > 0)
            return n;
    }
    put_aside(f, n);
    return NULL;
}

void tree_trim(struct tree *t, uint64_t since)
{
    struct sum sum = tree_sum(t);
    if (t->root != NULL)
        t->root = trim_node(t->forest, t->root, since, &sum);
    tree_drop_useless_roots(t);
}

static void change_node(struct forest *f, struct node *n,
                        void (*change)(void *context, uint8_t *cell, size_t size), void *context)
{
    for (uint32_t at = 0; n->level == 0 && at < as_page(n)->used;) {
        size_t size = cell_size(as_page(n)->cells + at);
        change(context, as_page(n)->cells + at, size);
        at += (uint32_t)size;
    }
    for (unsigned i = 0; n->level > 0 && i < n->count; i++) {
        change_node(f, as_inner(n)->children[i].node, change, context);
        sums(as_inner(n))[i] = tree_node_sum(f, as_inner(n)->children[i].node);
    }
}

void tree_change_all(struct tree *t, void (*change)(void *context, uint8_t *cell, size_t size),
                     void *context)
{
    if (t->root != NULL)
        change_node(t->forest, t->root, change, context);
}
