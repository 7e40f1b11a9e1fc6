/* An allocator for the store that packs small items into slabs. malloc adds a header to each item, and rounds up to 16
 * bytes: a key of 16 bytes with a value of 16 would take 64 bytes instead of 48.
 *
 * A slab has items of one size, and serves other sizes only once it is empty. If the sizes of a cache changed, its
 * process could grow to twice the data. So a node with --max-memory gets no new slabs (`grows`). malloc takes whatever
 * does not go into a slab. Only one thread may use the allocator. */
#ifndef KV_SERVER_SLABS_H
#define KV_SERVER_SLABS_H

#include "kv/base/allocator.h"
#include "kv/base/list.h"

#include <stdint.h>

#define SLAB_BYTES      ((size_t)64 << 10)
#define SLAB_GRAIN      8u /* items are aligned to this */
#define SLAB_ITEM_BYTES 128u /* at most */

/* So many empty slabs keep their pages. */
#define SLABS_KEPT 16u

struct slabs {
    struct allocator allocator; /* the interface for callers. It cannot resize */
    bool grows; /* it may begin to fill another slab. The owner can change this at any time */
    uint8_t *region; /* owned; the addresses of all slabs */
    size_t region_bytes;
    struct slab *all; /* owned; one for each slab of the region */
    size_t count; /* slabs that were ever used: the first ones */
    struct list with_room[SLAB_ITEM_BYTES / SLAB_GRAIN + 1]; /* by item size / SLAB_GRAIN */
    struct list empty, returned; /* with their pages, and without */
    size_t empty_count;
};

/* Returns for how many bytes of slabs the process should reserve addresses. 0 under a sanitizer or memcheck, which
 * must see each item, and if the addresses of the process are limited. */
size_t slabs_region_bytes(void);

/* Reserves addresses, but no memory. If this fails, or region_bytes is 0, all items come from malloc. */
void slabs_init(struct slabs *s, size_t region_bytes);

/* All items must have been freed. */
void slabs_close(struct slabs *s);

/* Returns the pages of a few empty slabs to the kernel. Returns true if more are left. */
bool slabs_return_some(struct slabs *s);

#endif
