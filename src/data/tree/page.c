/* Packing cells into pages. */
#include "page.h"

#include "kv/base/check.h"

/* A page that must grow gets room for this part more than it needs. Small ones do not: there can be many of them,
 * and they are soon copied. Deadlines make a hash with as few fields larger. */
#define PAGE_SPARE                 8u
#define PAGE_SMALL_BYTES           (PAGE_BYTES / 2)
#define PAGE_SMALL_DEADLINES_BYTES (PAGE_BYTES * 3 / 4)

uint32_t page_offset(const struct tree_page *p, unsigned i)
{
    const uint8_t *cell = p->cells;
    while (i > 0) {
        uint8_t first = cell[0];
        const struct cell_layout *l = cell_layout(first);
        do
            cell += cell_size_as(cell, l);
        while (--i > 0 && cell[0] == first && !l->wide);
    }
    return (uint32_t)(cell - p->cells);
}

size_t page_total(const struct tree_page *p)
{
    return memory_counted(PAGE_HEAD_BYTES + p->size + p->anchor_bytes);
}

struct tree_page *page_new(struct memory *m, size_t bytes, const struct anchor *anchor)
{
    uint8_t anchor_bytes = anchor == nullptr ? 0 : sizeof *anchor;
    size_t size = memory_usable(PAGE_HEAD_BYTES + bytes + anchor_bytes);
    CHECK(size <= INT32_MAX);
    struct tree_page *p = memory_alloc_as(m, size, memory_counted(size));
    if (p == nullptr)
        return nullptr;
    *p = (struct tree_page){.size = (uint32_t)(size - PAGE_HEAD_BYTES - anchor_bytes),
                            .anchor_bytes = anchor_bytes};
    if (anchor != nullptr)
        page_set_anchor(p, anchor);
    return p;
}

void page_free(struct memory *m, struct tree_page *p)
{
    memory_free(m, p, page_total(p));
}

/* Returns the form that a cell gets in another page. A long head stays: its stamp may have to change in place. */
static unsigned form_in(const struct tree_page *p, struct packed cell, struct cell *c)
{
    cell_read(cell, c);
    return cell_is_short(cell.data) ? cell_shortest(c, page_anchor(p)) : cell_flags(c);
}

size_t page_bytes_in(const struct tree_page *p, const struct tree_page *next)
{
    struct cell c;
    size_t bytes = 0;
    for (uint32_t at = 0; at < next->used; at += page_cell(next, at).size)
        bytes += cell_bytes_as(&c, form_in(p, page_cell(next, at), &c));
    return bytes;
}

struct tree_page *page_join(struct memory *m, const struct tree_page *p,
                            const struct tree_page *next)
{
    struct tree_page *both =
        page_new(m, p->used + (next == nullptr ? 0 : page_bytes_in(p, next)), page_anchor(p));
    if (both == nullptr)
        return nullptr;
    memcpy(both->cells, p->cells, p->used);
    both->node = p->node;
    both->last = p->last;
    both->used = p->used;
    for (uint32_t at = 0; next != nullptr && at < next->used; at += page_cell(next, at).size) {
        struct cell c;
        unsigned form = form_in(p, page_cell(next, at), &c);
        page_splice(both, both->used, false, cell_bytes_as(&c, form));
        cell_write_as(&c, form, page_anchor(both), both->cells + both->last);
    }
    return both;
}

void page_note_last(struct tree_page *p)
{
    p->last = p->node.count == 0 ? 0 : (uint16_t)page_offset(p, p->node.count - 1u);
}

void page_splice(struct tree_page *p, uint32_t offset, bool old, size_t bytes)
{
    uint8_t *at = p->cells + offset;
    size_t before = old ? cell_size(at) : 0;
    bool is_last = offset == p->used || (old && offset == p->last);
    memmove(at + bytes, at + before, p->used - offset - before);
    p->used += (uint32_t)(bytes - before);
    p->node.count = (uint8_t)(p->node.count + (bytes > 0) - old);
    if (!is_last)
        p->last = (uint16_t)(p->last + bytes - before);
    else if (bytes > 0)
        p->last = (uint16_t)offset;
    else
        page_note_last(p);
}

/* Returns the size of a page for cells like those of `p`, perhaps with a little more room than needed. */
static size_t with_room(const struct tree_page *p, size_t bytes)
{
    bool is_small =
        bytes <= PAGE_SMALL_BYTES || (bytes <= PAGE_SMALL_DEADLINES_BYTES && p->used > 0 &&
                                      cell_has_deadline(p->cells[p->last]));
    size_t more = bytes + (is_small || page_is_sorted(p) ? 0 : bytes / PAGE_SPARE);
    if (more > PAGE_BYTES)
        more = bytes > PAGE_BYTES ? bytes : PAGE_BYTES;
    return more;
}

struct tree_page *page_part(struct memory *m, const struct tree_page *p, uint32_t first,
                            uint32_t end, unsigned count)
{
    struct tree_page *part = page_new(m, with_room(p, end - first), page_anchor(p));
    if (part == nullptr)
        return nullptr;
    memcpy(part->cells, p->cells + first, end - first);
    part->node.count = (uint8_t)count;
    part->used = end - first;
    page_note_last(part);
    return part;
}

struct tree_page *page_copy(struct memory *m, const struct tree_page *p, uint32_t offset, bool old,
                            size_t bytes)
{
    size_t before = old ? cell_size(p->cells + offset) : 0;
    struct tree_page *copy = page_new(m, with_room(p, p->used + bytes - before),
                                      old && p->anchor_bytes == 0 ? nullptr : page_anchor(p));
    if (copy == nullptr)
        return nullptr;
    memcpy(copy->cells, p->cells, offset);
    memcpy(copy->cells + offset + bytes, p->cells + offset + before, p->used - offset - before);
    copy->used = (uint32_t)(p->used + bytes - before);
    copy->node.count = (uint8_t)(p->node.count + !old);
    bool is_last = offset == p->used || (old && offset == p->last);
    copy->last = (uint16_t)(is_last            ? offset
                            : p->last < offset ? p->last
                                               : p->last + bytes - before);
    return copy;
}
