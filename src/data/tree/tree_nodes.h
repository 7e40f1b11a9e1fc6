/* The nodes of a tree. Private to the files of the tree. */
#ifndef KV_DATA_TREE_NODES_H
#define KV_DATA_TREE_NODES_H

#include "tree.h"

#include "kv/base/check.h"

static inline struct inner *as_inner(struct tree_node *n)
{
    return (struct inner *)(void *)n;
}

static inline struct tree_page *as_page(struct tree_node *n)
{
    return (struct tree_page *)(void *)n;
}

static inline struct sum *sums(struct inner *n)
{
    return (struct sum *)(void *)(n->children + n->room);
}

static inline size_t inner_bytes(unsigned room)
{
    return sizeof(struct inner) + room * (sizeof(struct child) + sizeof(struct sum));
}

[[nodiscard]] static inline struct inner *inner_new(struct forest *f, unsigned level, unsigned room)
{
    struct inner *n = memory_alloc(&f->memory, inner_bytes(room));
    if (n == nullptr)
        return nullptr;
    n->node = (struct tree_node){.level = (uint8_t)level};
    n->room = (uint8_t)room;
    return n;
}

static inline void inner_free(struct forest *f, struct inner *n)
{
    memory_free(&f->memory, n, inner_bytes(n->room));
}

static inline void inner_insert(struct inner *n, unsigned i, struct child child, struct sum sum)
{
    unsigned after = n->node.count - i;
    CHECK(n->node.count < n->room);
    memmove(n->children + i + 1, n->children + i, after * sizeof child);
    n->children[i] = child;
    memmove(sums(n) + i + 1, sums(n) + i, after * sizeof sum);
    sums(n)[i] = sum;
    n->node.count++;
}

static inline void inner_remove(struct inner *n, unsigned i)
{
    unsigned after = --n->node.count - i;
    memmove(n->children + i, n->children + i + 1, after * sizeof(struct child));
    memmove(sums(n) + i, sums(n) + i + 1, after * sizeof(struct sum));
}

/* Replaces the node at this depth of the path. The caller frees the old one. */
static inline void link_node(struct tree *t, struct tree_place *at, unsigned depth,
                             struct tree_node *n)
{
    if (depth == 0)
        t->root = n;
    else
        at->above[depth - 1].node->children[at->above[depth - 1].index].node = n;
}

/* What searches read first: a page, or the children of an inner node. */
#define PREFETCH_NODE_BYTES 1024u

static inline void prefetch_node(const struct tree_node *n)
{
#pragma GCC unroll 16
    for (size_t i = 0; i < PREFETCH_NODE_BYTES; i += 64)
        __builtin_prefetch((const uint8_t *)n + i);
}

/* Returns the sum of the cells below a node. */
struct sum tree_node_sum(const struct forest *f, struct tree_node *n);

/* Gives memory back after a removal: joins the page with the next one, or makes it smaller. If out of
 * memory, the page stays as it is. */
void tree_shrink_page(struct tree *t, struct tree_place *at);

/* A root with a single child gives its place to the child. */
void tree_drop_useless_roots(struct tree *t);

#endif
