/* Keeps the prefixes in a list, and collects the changes of each in a buffer. */
#include "kv/client/tracked_prefixes.h"

#include "kv/base/check.h"

/* A change is: writer (8), repeats (1), size of the key (4), key. */
#define CHANGE_HEAD_BYTES 13u

void tracked_prefixes_init(struct tracked_prefixes *t, struct allocator *allocator)
{
    *t = (struct tracked_prefixes){.allocator = allocator};
    list_init(&t->all);
}

/* --- clients --------------------------------------------------------------------------------- */

static struct tracked_prefix *prefix_named(struct tracked_prefixes *t, struct bytes name)
{
    list_for_each (item, &t->all) {
        struct tracked_prefix *p = container_of(item, struct tracked_prefix, all);
        if (bytes_equal(tracked_prefix_name(p), name))
            return p;
    }
    struct tracked_prefix *p = t->count < TRACKED_PREFIXES_MAX
                                   ? allocator_zalloc(t->allocator, sizeof *p + name.size)
                                   : nullptr;
    if (p == nullptr)
        return nullptr;
    buffer_init(&p->readers, t->allocator);
    buffer_init(&p->changes, t->allocator);
    p->size = name.size;
    if (name.size > 0)
        memcpy(p->name, name.data, name.size);
    list_push_back(&t->all, &p->all);
    t->count++;
    return p;
}

static void free_if_unused(struct tracked_prefixes *t, struct tracked_prefix *p)
{
    if (buffer_size(&p->readers) > 0)
        return;
    list_remove(&p->all);
    t->count--;
    buffer_close(&p->readers);
    buffer_close(&p->changes);
    allocator_free(t->allocator, p);
}

struct tracked_prefix *tracked_prefixes_join(struct tracked_prefixes *t, struct bytes name,
                                             uint64_t id)
{
    struct tracked_prefix *p = prefix_named(t, name);
    if (p == nullptr)
        return nullptr;
    buffer_append(&p->readers, bytes_of(&id, sizeof id));
    if (!buffer_failed(&p->readers))
        return p;
    p->readers.failed = false; /* the other ids are intact */
    free_if_unused(t, p);
    return nullptr;
}

void tracked_prefixes_leave(struct tracked_prefixes *t, struct tracked_prefix *p, uint64_t id)
{
    uint8_t *ids = p->readers.data + p->readers.start;
    size_t last = buffer_size(&p->readers) - sizeof id, at = 0;
    for (; memcmp(ids + at, &id, sizeof id) != 0; at += sizeof id)
        CHECK(at < last);
    memmove(ids + at, ids + last, sizeof id);
    buffer_truncate(&p->readers, last);
    free_if_unused(t, p);
}

/* --- changes --------------------------------------------------------------------------------- */

bool tracked_change_read(struct bytes *rest, struct tracked_change *change)
{
    if (rest->size == 0)
        return false;
    *change = (struct tracked_change){
        .writer = get_u64(rest->data),
        .repeats = rest->data[8] != 0,
        .key = bytes_of(rest->data + CHANGE_HEAD_BYTES, get_u32(rest->data + 9))};
    *rest = bytes_after(*rest, CHANGE_HEAD_BYTES + change->key.size);
    return true;
}

/* Each element that a command writes is a change of its own. */
static bool is_last_change(const struct tracked_prefix *p, const struct tracked_change *change)
{
    struct bytes rest = bytes_after(buffer_bytes(&p->changes), p->last_change);
    struct tracked_change last;
    return tracked_change_read(&rest, &last) && last.writer == change->writer &&
           last.repeats == change->repeats && bytes_equal(last.key, change->key);
}

static void add_change(struct tracked_prefixes *t, struct tracked_prefix *p,
                       const struct tracked_change *change)
{
    size_t size = CHANGE_HEAD_BYTES + change->key.size;
    uint8_t head[CHANGE_HEAD_BYTES] = {[8] = change->repeats};
    t->changes_bytes += size;
    p->overflows = t->changes_bytes > TRACKED_CHANGES_BYTES_MAX ||
                   buffer_reserve(&p->changes, size) == nullptr;
    if (p->overflows)
        return;
    put_u64(head, change->writer);
    put_u32(head + 9, (uint32_t)change->key.size);
    p->last_change = buffer_size(&p->changes);
    buffer_append(&p->changes, bytes_of(head, sizeof head));
    buffer_append(&p->changes, change->key);
}

void tracked_prefixes_note(struct tracked_prefixes *t, const struct tracked_change *change)
{
    list_for_each (item, &t->all) {
        struct tracked_prefix *p = container_of(item, struct tracked_prefix, all);
        if (p->size <= change->key.size &&
            bytes_equal(tracked_prefix_name(p), bytes_of(change->key.data, p->size)) &&
            !p->overflows && !is_last_change(p, change))
            add_change(t, p, change);
    }
}

void tracked_prefixes_settle(struct tracked_prefixes *t)
{
    list_for_each (item, &t->all) {
        struct tracked_prefix *p = container_of(item, struct tracked_prefix, all);
        buffer_close(&p->changes);
        p->last_change = 0;
        p->overflows = false;
    }
    t->changes_bytes = 0;
}
