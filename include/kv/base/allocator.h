/* The interface for allocating memory. The server uses the C library's allocator. Tests use one
 * that fails at the n-th call. */
#ifndef KV_BASE_ALLOCATOR_H
#define KV_BASE_ALLOCATOR_H

#include <stddef.h>

struct allocator {
    /* Like realloc: a NULL `pointer` allocates. On failure, returns NULL and frees nothing. */
    void *(*resize)(struct allocator *allocator, void *pointer, size_t size);
    void (*release)(struct allocator *allocator, void *pointer);
    /* Returns the block, or a copy in a better place; then it has freed the block. Only store_move_some() needs it. */
    void *(*move)(struct allocator *allocator, void *pointer);
};

struct allocator allocator_of_c_library(void);

/* Return memory that the caller must free with allocator_free(), or NULL if out of memory. */
static inline void *allocator_alloc(struct allocator *allocator, size_t size)
{
    return allocator->resize(allocator, nullptr, size);
}
static inline void *allocator_resize(struct allocator *allocator, void *pointer, size_t size)
{
    return allocator->resize(allocator, pointer, size);
}
static inline void allocator_free(struct allocator *allocator, void *pointer)
{
    if (pointer != nullptr)
        allocator->release(allocator, pointer);
}

/* Allocates from another allocator, and counts the bytes. */
struct counting_allocator {
    struct allocator allocator; /* the interface for callers */
    struct allocator *from; /* borrowed */
    size_t bytes; /* allocated and not yet freed */
};

void counting_allocator_init(struct counting_allocator *h, struct allocator *from);

/* Like allocator_alloc(), but fills the memory with zeros. */
void *allocator_zalloc(struct allocator *allocator, size_t size);

#endif
