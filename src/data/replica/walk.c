/* Which tombstones and changes a walk needs. */
#include "kv/data/walk.h"

#include "kv/base/check.h"
#include "kv/data/headroom.h"
#include "kv/data/replica.h"

#include <errno.h>

/* A walk checks the free memory once for so many bytes of changes. */
#define WALK_MEMORY_STEP_BYTES (1u << 20)

void walk_init(struct walk *w, struct allocator *allocator)
{
    *w = (struct walk){.partition = 0};
    list_init(&w->all);
    list_init(&w->collecting);
    buffer_init(&w->changes, allocator);
}

void walk_begin(struct walk *w, struct replica *r, bool collects)
{
    CHECK(list_is_empty(&w->all) && w->partition == 0); /* a walk begins once */
    w->stamp_begun = r->clock.stamps.last;
    list_push_back(&r->walks, &w->all);
    if (collects)
        list_push_back(&r->collectors, &w->collecting);
}

void walk_end(struct walk *w)
{
    list_remove(&w->all);
    list_remove(&w->collecting);
    buffer_close(&w->changes);
}

/* Newer tombstones are in a journal segment that stays. Older ones count even if the file's vector
 * lacks them: a later mark may cover them, but not the records that they have beaten. */
bool walk_awaits(const struct walk *w, uint32_t partition, uint64_t stamp)
{
    return stamp <= w->stamp_begun && partition >= w->partition;
}

/* --- changes ------------------------------------------------------------------------------- */

static void walk_fail(struct walk *w, struct replica *r, int error)
{
    if (error == -ENOMEM)
        notice_add(&r->notices, NOTICE_WARN,
                   "a backup failed: out of memory for the writes that it must contain; its file "
                   "is incomplete; make a new backup");
    else
        notice_add(&r->notices, NOTICE_WARN,
                   "a backup failed: it fell %zu MiB behind the writes; its file is incomplete; "
                   "read the backup faster, or make it when clients write less",
                   buffer_size(&w->changes) >> 20);
    w->error = error;
    buffer_close(&w->changes);
}

static bool walk_is_stalled(const struct walk *w, const struct replica *r)
{
    return stamp_elapsed_ms(w->stamp_changed, r->clock.stamps.last) > WALK_STALLED_MS;
}

static bool walk_is_full(const struct walk *w, const struct replica *r)
{
    if (r->config.max_memory_bytes != 0 && walk_is_stalled(w, r) &&
        buffer_size(&w->changes) > 2 * headroom_waiting_bytes(&r->config))
        return true;
    return buffer_size(&w->changes) > WALK_SPARE_BYTES + store_live_bytes(r->store);
}

uint64_t walks_moving_bytes(const struct replica *r)
{
    uint64_t bytes = 0;
    list_for_each (item, &r->collectors) {
        const struct walk *w = container_of(item, struct walk, collecting);
        bytes += walk_is_stalled(w, r) ? 0 : buffer_size(&w->changes);
    }
    return bytes;
}

/* Slowing the writers keeps the changes within the headroom, but cannot split one large request. */
static bool walk_has_memory(const struct walk *w, const struct replica *r, size_t bytes)
{
    size_t size = buffer_size(&w->changes);
    return size % WALK_MEMORY_STEP_BYTES + bytes < WALK_MEMORY_STEP_BYTES ||
           size <= 2 * headroom_waiting_bytes(&r->config) || r->has_memory == nullptr ||
           r->has_memory(r->memory_owner, bytes + WALK_MEMORY_STEP_BYTES);
}

static void walk_note(struct walk *w, struct replica *r, const struct record *rec)
{
    size_t size = record_bytes(rec);
    if (w->change_count == 0)
        w->stamp_changed = rec->stamp > r->clock.stamps.last ? rec->stamp : r->clock.stamps.last;
    bool full = walk_is_full(w, r);
    uint8_t *at =
        full || !walk_has_memory(w, r, size) ? nullptr : buffer_reserve(&w->changes, size);
    if (at == nullptr) {
        walk_fail(w, r, full ? -ENOBUFS : -ENOMEM);
        return;
    }
    record_encode(rec, at);
    buffer_added(&w->changes, size);
    w->change_count++;
    w->noted_bytes = size;
}

/* In a partition that it has not reached, the walk will find the result of the change. */
void walks_note(struct replica *r, const struct record *rec)
{
    list_for_each (item, &r->collectors) {
        struct walk *w = container_of(item, struct walk, collecting);
        w->noted_bytes = 0;
        if (w->error == 0 && rec->kind != RECORD_CLUSTER &&
            (rec->flush || store_partition_in(rec->database, rec->key) <= w->partition))
            walk_note(w, r, rec);
    }
}

void walks_take_back(struct replica *r)
{
    list_for_each (item, &r->collectors) {
        struct walk *w = container_of(item, struct walk, collecting);
        buffer_truncate(&w->changes, buffer_size(&w->changes) - w->noted_bytes);
        w->change_count -= w->noted_bytes > 0;
    }
}
