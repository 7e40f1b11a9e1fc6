/* Packing cells into pages. */
#include "page.h"

#include "kv/base/check.h"

/* A page that must grow gets room for this part more than it needs. Small ones do not: there can be many of them,
 * and they are soon copied. */
#define PAGE_SPARE       8u
#define PAGE_SMALL_BYTES (PAGE_BYTES / 2)

uint32_t page_offset(const struct tree_page *p, unsigned i)
{
    uint32_t offset = 0;
    while (i-- > 0)
        offset += (uint32_t)cell_size(p->cells + offset);
    return offset;
}

size_t page_total(const struct tree_page *p)
{
    return memory_counted(sizeof *p + p->size);
}

struct tree_page *page_new(struct memory *m, size_t bytes)
{
    size_t size = memory_usable(sizeof(struct tree_page) + bytes);
    CHECK(size <= UINT32_MAX);
    struct tree_page *p = memory_alloc_as(m, size, memory_counted(size));
    if (p != NULL)
        *p = (struct tree_page){.size = (uint32_t)(size - sizeof *p)};
    return p;
}

void page_free(struct memory *m, struct tree_page *p)
{
    memory_free(m, p, page_total(p));
}

void page_append(struct tree_page *p, const struct tree_page *from, uint32_t first, uint32_t end,
                 unsigned count)
{
    CHECK(p->used + end - first <= p->size);
    if (count == 0)
        return;
    memcpy(p->cells + p->used, from->cells + first, end - first);
    p->node.count = (uint8_t)(p->node.count + count);
    p->used += end - first;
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

/* Returns an empty page for cells like those of `p`, perhaps with a little more room than needed. */
static struct tree_page *page_roomy(struct memory *m, const struct tree_page *p, size_t bytes)
{
    size_t more = bytes + (bytes > PAGE_SMALL_BYTES && !page_is_sorted(p) ? bytes / PAGE_SPARE : 0);
    if (more > PAGE_BYTES)
        more = bytes > PAGE_BYTES ? bytes : PAGE_BYTES;
    return page_new(m, more);
}

struct tree_page *page_part(struct memory *m, const struct tree_page *p, uint32_t first,
                            uint32_t end, unsigned count)
{
    struct tree_page *part = page_roomy(m, p, end - first);
    if (part == NULL)
        return NULL;
    page_append(part, p, first, end, count);
    page_note_last(part);
    return part;
}

struct tree_page *page_copy(struct memory *m, const struct tree_page *p, uint32_t offset, bool old,
                            size_t bytes)
{
    size_t before = old ? cell_size(p->cells + offset) : 0;
    struct tree_page *copy = page_roomy(m, p, p->used + bytes - before);
    if (copy == NULL)
        return NULL;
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
