/* Slabs lie in one region, so the address of an item tells whether it is in a slab, and in which one. */
#define _GNU_SOURCE /* madvise, MAP_ANONYMOUS */
#include "kv/server/slabs.h"

#include "kv/base/check.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <uv.h>

#if defined(__SANITIZE_ADDRESS__)
#define SANITIZED true
#elif defined(__has_feature)
#define SANITIZED __has_feature(address_sanitizer)
#else
#define SANITIZED false
#endif

/* Slabs per slabs_return_some(). */
#define STEP_SLABS 32u

struct slab {
    struct list list; /* in one list of struct slabs; in none while the slab is full */
    void *freed; /* each freed item points to the next one */
    uint16_t item_bytes;
    uint16_t items, items_max; /* in use, and how many fit */
};
_Static_assert(SLAB_BYTES / SLAB_GRAIN <= UINT16_MAX, "see struct slab");

static uint8_t *slab_memory(const struct slabs *s, const struct slab *slab)
{
    return s->region + (size_t)(slab - s->all) * SLAB_BYTES;
}

static struct slab *slab_of(struct list *item)
{
    return (struct slab *)(void *)item;
}

/* Returns an empty slab that is in no list, or NULL. */
static struct slab *take_empty(struct slabs *s)
{
    struct list *from = s->empty_count > 0 ? &s->empty : &s->returned;
    if (!list_is_empty(from)) {
        struct slab *slab = slab_of(from->prev);
        list_remove(&slab->list);
        s->empty_count -= from == &s->empty;
        return slab;
    }
    if (s->count == s->region_bytes / SLAB_BYTES ||
        mprotect(s->region + s->count * SLAB_BYTES, SLAB_BYTES, PROT_READ | PROT_WRITE) != 0)
        return NULL;
    return &s->all[s->count++];
}

/* Not inlined, so that the frequent case saves no registers. */
__attribute__((noinline)) static void *take_from_new_slab(struct slabs *s, size_t grains)
{
    size_t item_bytes = grains * SLAB_GRAIN;
    struct slab *slab = take_empty(s);
    if (slab == NULL)
        return malloc(item_bytes);
    *slab = (struct slab){.item_bytes = (uint16_t)item_bytes,
                          .items = 1,
                          .items_max = (uint16_t)(SLAB_BYTES / item_bytes)};
    list_push_back(&s->with_room[grains], &slab->list);
    return slab_memory(s, slab);
}

static void *slabs_resize(struct allocator *allocator, void *pointer, size_t size)
{
    struct slabs *s = (struct slabs *)(void *)allocator;
    CHECK(pointer == NULL && size > 0);
    if (size > SLAB_ITEM_BYTES)
        return malloc(size);
    size_t grains = (size + SLAB_GRAIN - 1) / SLAB_GRAIN;
    if (list_is_empty(&s->with_room[grains]))
        return s->grows ? take_from_new_slab(s, grains) : malloc(size);
    struct slab *slab = slab_of(s->with_room[grains].next);
    void *item = slab->freed;
    if (item != NULL)
        slab->freed = *(void **)item;
    else /* the items in use have no gaps between them */
        item = slab_memory(s, slab) + (size_t)slab->items * slab->item_bytes;
    if (++slab->items == slab->items_max)
        list_remove(&slab->list);
    return item;
}

static void slabs_release(struct allocator *allocator, void *pointer)
{
    struct slabs *s = (struct slabs *)(void *)allocator;
    uintptr_t offset = (uintptr_t)pointer - (uintptr_t)s->region;
    if (offset >= s->region_bytes) {
        free(pointer);
        return;
    }
    struct slab *slab = &s->all[offset / SLAB_BYTES];
    *(void **)pointer = slab->freed;
    slab->freed = pointer;
    if (slab->items-- == slab->items_max) {
        list_push_back(&s->with_room[slab->item_bytes / SLAB_GRAIN], &slab->list);
    } else if (slab->items == 0) {
        list_remove(&slab->list);
        list_push_back(&s->empty, &slab->list);
        s->empty_count++;
    }
}

bool slabs_return_some(struct slabs *s)
{
    for (unsigned i = 0; i < STEP_SLABS && s->empty_count > SLABS_KEPT; i++) {
        struct slab *slab = slab_of(s->empty.next);
        /* If it fails, the pages stay. */
        (void)madvise(slab_memory(s, slab), SLAB_BYTES, MADV_DONTNEED);
        list_remove(&slab->list);
        list_push_back(&s->returned, &slab->list);
        s->empty_count--;
    }
    return s->empty_count > SLABS_KEPT;
}

size_t slabs_region_bytes(void)
{
    struct rlimit addresses;
    const char *preloaded = getenv("LD_PRELOAD");
    if ((preloaded != NULL && strstr(preloaded, "vgpreload_memcheck") != NULL) || SANITIZED)
        return 0;
    if (sizeof(void *) < sizeof(uint64_t) || getrlimit(RLIMIT_AS, &addresses) != 0 ||
        addresses.rlim_cur != RLIM_INFINITY)
        return 0;
    return (size_t)uv_get_total_memory();
}

void slabs_init(struct slabs *s, size_t region_bytes)
{
    size_t count = region_bytes / SLAB_BYTES;
    *s = (struct slabs){.allocator = {.resize = slabs_resize, .release = slabs_release},
                        .grows = true};
    for (size_t i = 0; i < sizeof s->with_room / sizeof s->with_room[0]; i++)
        list_init(&s->with_room[i]);
    list_init(&s->empty);
    list_init(&s->returned);
    s->all = count == 0 ? NULL : malloc(count * sizeof *s->all);
    if (s->all == NULL)
        return;
    void *region = mmap(NULL, count * SLAB_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (region == MAP_FAILED)
        return;
    s->region = region;
    s->region_bytes = count * SLAB_BYTES;
}

void slabs_close(struct slabs *s)
{
    if (s->region != NULL)
        CHECK(munmap(s->region, s->region_bytes) == 0);
    free(s->all);
}
