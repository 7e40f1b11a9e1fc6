/* Each allocation is preceded by its size, so that growing can move it by hand. */
#include "failing_allocator.h"

#include "kv/base/check.h"

#include <stdlib.h>
#include <string.h>

#define PREFIX_BYTES 16u /* keeps what follows aligned as malloc would */

#if __has_feature(address_sanitizer)
#include <sanitizer/asan_interface.h>

/* AddressSanitizer maps each large block anew, and the page faults take much of the tests' time. So freed blocks
 * stay poisoned in a ring, and those in its older half are used again. */
#define LARGE_BYTES (64u << 10)
#define RING_SLOTS  128u

static struct freed_block {
    void *memory;
    size_t size;
} ring[RING_SLOTS];
static size_t oldest_slot;

static void *block_new(size_t size)
{
    for (size_t i = 0; size >= LARGE_BYTES && i < RING_SLOTS / 2; i++) {
        struct freed_block *slot = &ring[(oldest_slot + i) % RING_SLOTS];
        if (slot->size == size) {
            void *memory = slot->memory;
            *slot = (struct freed_block){};
            __asan_unpoison_memory_region(memory, size);
            return memory;
        }
    }
    return malloc(size);
}

static void block_free(void *memory, size_t size)
{
    if (size < LARGE_BYTES || size > 32 * LARGE_BYTES) {
        free(memory);
        return;
    }
    __asan_poison_memory_region(memory, size);
    free(ring[oldest_slot].memory);
    ring[oldest_slot] = (struct freed_block){memory, size};
    oldest_slot = (oldest_slot + 1) % RING_SLOTS;
}
#else
#define block_new(size)          malloc(size)
#define block_free(memory, size) free(memory)
#endif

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
    block_free((uint8_t *)pointer - PREFIX_BYTES, PREFIX_BYTES + size_of(pointer));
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
    uint8_t *memory = block_new(PREFIX_BYTES + size);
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
