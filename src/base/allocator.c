/* The C library's allocator, and an allocator that counts. */
#include "kv/base/allocator.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

static void *c_library_resize(struct allocator *, void *pointer, size_t size)
{
    return realloc(pointer, size);
}

static void c_library_release(struct allocator *, void *pointer)
{
    free(pointer);
}

struct allocator allocator_of_c_library(void)
{
    return (struct allocator){.resize = c_library_resize, .release = c_library_release};
}

void *allocator_zalloc(struct allocator *allocator, size_t size)
{
    void *memory = allocator_alloc(allocator, size);
    if (memory != nullptr)
        memset(memory, 0, size);
    return memory;
}

/* --- counting ------------------------------------------------------------------------------ */

/* Each allocation begins with its size. 16 bytes keep the caller's part aligned. */
#define PREFIX_BYTES 16u

static size_t size_of(const uint8_t *allocation)
{
    size_t size;
    memcpy(&size, allocation, sizeof size);
    return size;
}

static void *counting_resize(struct allocator *allocator, void *pointer, size_t size)
{
    struct counting_allocator *h = (struct counting_allocator *)(void *)allocator;
    uint8_t *old = pointer == nullptr ? nullptr : (uint8_t *)pointer - PREFIX_BYTES;
    size_t before = old == nullptr ? 0 : size_of(old);
    if (size > SIZE_MAX - PREFIX_BYTES)
        return nullptr;
    uint8_t *allocation = allocator_resize(h->from, old, PREFIX_BYTES + size);
    if (allocation == nullptr)
        return nullptr;
    memcpy(allocation, &size, sizeof size);
    h->bytes += size - before;
    return allocation + PREFIX_BYTES;
}

static void counting_release(struct allocator *allocator, void *pointer)
{
    struct counting_allocator *h = (struct counting_allocator *)(void *)allocator;
    uint8_t *allocation = (uint8_t *)pointer - PREFIX_BYTES;
    h->bytes -= size_of(allocation);
    allocator_free(h->from, allocation);
}

void counting_allocator_init(struct counting_allocator *h, struct allocator *from)
{
    *h = (struct counting_allocator){
        .allocator = {.resize = counting_resize, .release = counting_release}, .from = from};
}
