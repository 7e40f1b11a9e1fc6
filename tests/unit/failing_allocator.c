/* Each allocation is preceded by its size, so that growing can move it by hand. */
#include "failing_allocator.h"

#include "kv/base/check.h"

#include <stdlib.h>
#include <string.h>

#define PREFIX_BYTES 16u /* keeps what follows aligned as malloc would */

static size_t size_of(const void *pointer)
{
    size_t size;
    memcpy(&size, (const uint8_t *)pointer - PREFIX_BYTES, sizeof size);
    return size;
}

static uint8_t *was_moved(void *pointer)
{
    return (uint8_t *)pointer - 1;
}

static void failing_release(struct allocator *allocator, void *pointer)
{
    struct failing_allocator *h = (struct failing_allocator *)(void *)allocator;
    h->live--;
    h->moved -= *was_moved(pointer);
    h->live_bytes -= size_of(pointer);
    free((uint8_t *)pointer - PREFIX_BYTES);
}

static void *failing_resize(struct allocator *allocator, void *pointer, size_t size)
{
    struct failing_allocator *h = (struct failing_allocator *)(void *)allocator;
    h->calls++;
    if (h->calls == h->fail_at) {
        h->failed = true;
        return nullptr;
    }
    CHECK(h->limit_bytes == 0 || size <= h->limit_bytes - h->live_bytes);
    uint8_t *memory = malloc(PREFIX_BYTES + size);
    if (memory == nullptr)
        return nullptr;
    memcpy(memory, &size, sizeof size);
    *was_moved(memory + PREFIX_BYTES) = false;
    h->live++;
    h->live_bytes += size;
    if (pointer != nullptr) {
        size_t old = size_of(pointer);
        memcpy(memory + PREFIX_BYTES, pointer, old < size ? old : size);
        failing_release(allocator, pointer);
    }
    return memory + PREFIX_BYTES;
}

static void *failing_move(struct allocator *allocator, void *pointer)
{
    struct failing_allocator *h = (struct failing_allocator *)(void *)allocator;
    void *moved = failing_resize(allocator, nullptr, size_of(pointer));
    if (moved == nullptr)
        return pointer;
    memcpy(moved, pointer, size_of(pointer));
    for (size_t i = 0; i < size_of(pointer); i++)
        ((volatile uint8_t *)pointer)[i] = 0xee;
    failing_release(allocator, pointer);
    *was_moved(moved) = true;
    h->moved++;
    return moved;
}

void failing_allocator_init(struct failing_allocator *h)
{
    *h = (struct failing_allocator){
        .allocator = {.resize = failing_resize, .release = failing_release, .move = failing_move}};
}

void failing_allocator_arm(struct failing_allocator *h, uint64_t n)
{
    h->failed = false;
    h->fail_at = n == 0 ? 0 : h->calls + n;
}

bool failing_allocator_disarm(struct failing_allocator *h)
{
    bool failed = h->failed;
    failing_allocator_arm(h, 0);
    return failed;
}
