#include "sums.h"

#include "../shared/tool.h"

#include "kv/base/check.h"

#include <stdlib.h>
#include <uthash.h>

[[noreturn]] static void end_without_memory(void)
{
    tool_say("simple-kv: out of memory");
    exit(STATUS_FAILED);
}

#undef uthash_fatal
#define uthash_fatal(reason) end_without_memory()

struct sums_item {
    UT_hash_handle hh;
    struct sums_row row;
    char label[];
};

void *sums_allocate(size_t bytes)
{
    void *memory = calloc(1, bytes + 1); /* 0 bytes could give NULL */
    if (memory == nullptr)
        end_without_memory();
    return memory;
}

struct sums_row *sums_find(const struct sums *t, struct bytes label)
{
    struct sums_item *item;
    HASH_FIND(hh, t->items, label.data, (unsigned)label.size, item);
    return item == nullptr ? nullptr : &item->row;
}

struct sums_row *sums_add(struct sums *t, const char *label, struct call_load load)
{
    const size_t size = strlen(label);
    struct sums_row *row = sums_find(t, bytes_of(label, size));
    if (row == nullptr) {
        struct sums_item *item = sums_allocate(sizeof *item + size + 1);
        memcpy(item->label, label, size + 1);
        HASH_ADD_KEYPTR(hh, t->items, item->label, (unsigned)size, item);
        row = &item->row;
        row->label = item->label;
    }
    call_load_add(&row->load, load);
    return row;
}

struct sums_row *sums_next(const struct sums *t, const struct sums_row *row)
{
    struct sums_item *item =
        row == nullptr ? t->items : container_of(row, struct sums_item, row)->hh.next;
    return item == nullptr ? nullptr : &item->row;
}

size_t sums_count(const struct sums *t)
{
    return HASH_COUNT(t->items);
}

static int compare_ranks(const struct sums_item *a, const struct sums_item *b)
{
    return (a->row.rank < b->row.rank) - (a->row.rank > b->row.rank);
}

void sums_sort(struct sums *t)
{
    HASH_SORT(t->items, compare_ranks);
}

/* Returns the first item, and leaves `t` empty. */
static struct sums_item *take_items(struct sums *t)
{
    struct sums_item *first = t->items;
    HASH_CLEAR(hh, t->items);
    return first;
}

/* Partners have no partners. */
void sums_clear(struct sums *t)
{
    for (struct sums_item *item = take_items(t), *next; item != nullptr; item = next) {
        for (struct sums_item *partner = take_items(&item->row.partners); partner != nullptr;
             partner = next) {
            next = partner->hh.next;
            free(partner);
        }
        next = item->hh.next;
        free(item);
    }
}
