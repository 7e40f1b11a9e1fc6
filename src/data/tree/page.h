/* A page: cells in order, packed into one allocation. Each one begins where the one before ends.
 *
 *     +-------+-------+------+------+------+--------------+---------+------+--------+
 *     | level | count | last | used | size | anchor bytes | cells … | free | anchor |
 *     +-------+-------+------+------+------+--------------+---------+------+--------+
 *         1       1      2      4      4          1          used            9 or 0
 *
 * A page that was made for a RECORD_COUNT has no anchor, and takes no other cell. Most counters stay alone. */
#ifndef KV_DATA_PAGE_H
#define KV_DATA_PAGE_H

#include "cell.h"

#include "kv/base/allocator.h"

/* Maximum bytes of cells, unless there is only one cell, which can have any size. More would cost time to
 * search, fewer would cost memory. A large sorted set has each member twice, so its pages are larger, and have no room to
 * grow. */
#define PAGE_BYTES        1024u
#define PAGE_SORTED_BYTES 2048u
/* A search passes small cells no faster than large ones, so their number has a limit, too. */
#define PAGE_BYTES_PER_CELL 16u
#define PAGE_CELLS_MAX      (PAGE_SORTED_BYTES / PAGE_BYTES_PER_CELL)
static_assert(PAGE_CELLS_MAX <= UINT8_MAX, "see struct tree_node");

/* Counts what it allocates. */
struct memory {
    struct allocator *allocator;
    uint64_t bytes;
};

/* Entries and pages of up to this size grow in steps of 8 bytes, and larger ones in steps of 16. */
#define MEMORY_PACKED_BYTES 128u

/* Returns what an entry or page of this size counts for, however it is allocated. malloc rounds up to a multiple of 16
 * bytes, of which it needs 8. */
static inline size_t memory_counted(size_t size)
{
    return (size + 7) / 16 * 16 + 8;
}

/* Returns how much to allocate for an entry or page. A larger one gets all that it counts for, so that more changes
 * fit in place. */
static inline size_t memory_usable(size_t size)
{
    return size <= MEMORY_PACKED_BYTES ? (size + 7) / 8 * 8 : memory_counted(size);
}

/* These allocate, or return NULL. memory_free() must get the bytes that were counted. */
[[nodiscard]] static inline void *memory_alloc_as(struct memory *m, size_t size, size_t counted)
{
    void *pointer = allocator_alloc(m->allocator, size);
    if (pointer != nullptr)
        m->bytes += counted;
    return pointer;
}

[[nodiscard]] static inline void *memory_alloc(struct memory *m, size_t size)
{
    return memory_alloc_as(m, size, size);
}

static inline void memory_free(struct memory *m, void *pointer, size_t size)
{
    m->bytes -= size;
    allocator_free(m->allocator, pointer);
}

static inline void *memory_move(struct memory *m, void *pointer)
{
    return m->allocator->move(m->allocator, pointer);
}

/* What pages and the nodes above them begin with. */
struct tree_node {
    uint8_t level; /* 0 = a page */
    uint8_t count; /* cells, or children */
};

struct tree_page {
    struct tree_node node;
    uint16_t last; /* offset of the last cell */
    uint32_t used, size; /* bytes of cells, and bytes for them */
    uint8_t anchor_bytes;
    uint8_t cells[];
};
#define PAGE_HEAD_BYTES offsetof(struct tree_page, cells)
static_assert(PAGE_HEAD_BYTES == 13, "drawn above");

static inline const struct anchor *page_anchor(const struct tree_page *p)
{
    static const struct anchor none = {{}, 0};
    return p->anchor_bytes == 0 ? &none : (const struct anchor *)(p->cells + p->size);
}

static inline void page_set_anchor(struct tree_page *p, const struct anchor *anchor)
{
    if (p->anchor_bytes != 0)
        memcpy(p->cells + p->size, anchor, sizeof *anchor);
}

static inline struct packed page_cell(const struct tree_page *p, uint32_t offset)
{
    return (struct packed){p->cells + offset, (uint32_t)cell_size(p->cells + offset),
                           (int32_t)(p->size - offset)};
}

/* True if the last cell belongs to a sorted set. */
static inline bool page_is_sorted(const struct tree_page *p)
{
    return p->used > 0 && record_kinds[cell_kind(p->cells + p->last)].is_sorted;
}

static inline size_t page_bytes_max(const struct tree_page *p)
{
    return page_is_sorted(p) ? PAGE_SORTED_BYTES : PAGE_BYTES;
}

static inline size_t page_cells_max(const struct tree_page *p)
{
    return page_bytes_max(p) / PAGE_BYTES_PER_CELL;
}

/* Returns the offset of the i-th cell. */
uint32_t page_offset(const struct tree_page *p, unsigned i);

/* Returns an empty page, or NULL if out of memory. anchor: copied; or NULL. */
[[nodiscard]] struct tree_page *page_new(struct memory *m, size_t bytes,
                                         const struct anchor *anchor);
void page_free(struct memory *m, struct tree_page *p);
size_t page_total(const struct tree_page *p); /* its size in memory */

/* Returns how many bytes the cells of `next` would take in the page. */
size_t page_bytes_in(const struct tree_page *p, const struct tree_page *next);

/* Returns a page with the cells of both and no room, or NULL if out of memory. next: or NULL. */
[[nodiscard]] struct tree_page *page_join(struct memory *m, const struct tree_page *p,
                                          const struct tree_page *next);

/* Replaces the cell at `offset` by one of `bytes` bytes. Without `old`, adds one there; with 0 bytes, removes it.
 * This must fit. The caller must write the new cell. */
void page_splice(struct tree_page *p, uint32_t offset, bool old, size_t bytes);

/* Notes which cell is the last, after the caller has changed the cells. */
void page_note_last(struct tree_page *p);

/* True if the page is much too large for so many bytes of cells. */
static inline bool page_wastes(const struct tree_page *p, size_t used)
{
    return used < p->size / 2 && p->size > 128;
}

/* These return a new page with a little room to grow, or NULL if out of memory. page_copy() leaves room for
 * a cell at `offset`, in addition to the one that is there or instead of it. The caller must write it. */
[[nodiscard]] struct tree_page *page_part(struct memory *m, const struct tree_page *p,
                                          uint32_t first, uint32_t end, unsigned count);
[[nodiscard]] struct tree_page *page_copy(struct memory *m, const struct tree_page *p,
                                          uint32_t offset, bool old, size_t bytes);

#endif
