/* Vectors are sorted arrays: they are small, read often, and grow only with new origins. */
#include "kv/data/vector.h"

#include "kv/base/check.h"
#include "kv/data/stamp.h"

#include <errno.h>

#define ENTRY_BYTES 16u
static_assert(sizeof(struct vector_entry) == ENTRY_BYTES, "entries are two words");

void vector_init(struct vector *v, struct allocator *allocator)
{
    *v = (struct vector){.allocator = allocator};
}

void vector_close(struct vector *v)
{
    allocator_free(v->allocator, v->entries);
    vector_init(v, v->allocator);
}

/* Returns the index of the first entry whose origin is at least `origin`. */
static uint32_t lower_bound(const struct vector *v, uint64_t origin)
{
    uint32_t low = 0, high = v->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (v->entries[middle].origin < origin)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

uint64_t vector_get(const struct vector *v, uint64_t origin)
{
    uint32_t at = lower_bound(v, origin);
    return at < v->count && v->entries[at].origin == origin ? v->entries[at].stamp : 0;
}

static int reserve(struct vector *v, uint32_t count)
{
    if (count > VECTOR_ORIGINS_MAX)
        return -E2BIG;
    if (count <= v->capacity)
        return 0;
    uint32_t capacity = v->capacity < 8 ? 8 : v->capacity * 2;
    if (capacity < count)
        capacity = count;
    struct vector_entry *entries =
        allocator_resize(v->allocator, v->entries, capacity * sizeof(struct vector_entry));
    if (entries == nullptr)
        return -ENOMEM;
    v->entries = entries;
    v->capacity = capacity;
    return 0;
}

/* Not inlined, to keep vector_advance() short: it runs for every write. */
[[gnu::noinline]] static int insert(struct vector *v, uint32_t at, struct vector_entry entry)
{
    CHECK(entry.origin != 0); /* vector_decode() refuses it */
    CHECK(at == 0 || v->entries[at - 1].origin < entry.origin);
    CHECK(at == v->count || v->entries[at].origin > entry.origin);
    int error = reserve(v, v->count + 1);
    if (error != 0)
        return error;
    memmove(v->entries + at + 1, v->entries + at, (v->count - at) * sizeof *v->entries);
    v->entries[at] = entry;
    v->count++;
    return 0;
}

int vector_advance(struct vector *v, uint64_t origin, uint64_t stamp)
{
    if (stamp == 0)
        return 0;
    uint32_t at = v->advanced;
    if (at >= v->count || v->entries[at].origin != origin)
        at = lower_bound(v, origin);
    if (at >= v->count || v->entries[at].origin != origin)
        return insert(v, at, (struct vector_entry){.origin = origin, .stamp = stamp});
    if (v->entries[at].stamp < stamp)
        v->entries[at].stamp = stamp;
    v->advanced = at;
    return 0;
}

int vector_reserve_merge(struct vector *v, const struct vector *other)
{
    uint32_t count = v->count;
    for (uint32_t i = 0; i < other->count; i++)
        count += vector_get(v, other->entries[i].origin) == 0;
    return reserve(v, count);
}

/* All or nothing: a part of `other` could cover a record, but not the delete that beat it. */
int vector_merge(struct vector *v, const struct vector *other)
{
    int error = vector_reserve_merge(v, other);
    for (uint32_t i = 0; i < other->count && error == 0; i++)
        error = vector_advance(v, other->entries[i].origin, other->entries[i].stamp);
    return error;
}

int vector_copy(struct vector *v, const struct vector *other)
{
    int error = reserve(v, other->count);
    if (error != 0)
        return error;
    if (other->count > 0)
        memcpy(v->entries, other->entries, other->count * sizeof *v->entries);
    v->count = other->count;
    return 0;
}

void vector_take_back(struct vector *v, uint64_t origin, uint64_t stamp)
{
    for (uint32_t i = 0; i < v->count; i++) {
        if (v->entries[i].origin == origin)
            v->entries[i].stamp = stamp;
    }
}

void vector_lower(struct vector *v, uint64_t above, uint64_t to)
{
    CHECK(to <= above);
    uint32_t kept = 0;
    for (uint32_t i = 0; i < v->count; i++) {
        struct vector_entry e = v->entries[i];
        e.stamp = e.stamp > above ? to : e.stamp;
        if (e.stamp != 0)
            v->entries[kept++] = e;
    }
    v->count = kept;
}

bool vector_lower_to(struct vector *v, uint64_t above, const struct vector *other)
{
    bool lowered = false;
    for (uint32_t i = 0; i < v->count; i++) {
        struct vector_entry *e = &v->entries[i];
        if (e->stamp <= above)
            continue;
        uint64_t stamp = vector_get(other, e->origin);
        e->stamp = stamp != 0 && stamp < above ? stamp : above;
        lowered = true;
    }
    return lowered;
}

uint64_t vector_greatest(const struct vector *v, uint64_t most)
{
    uint64_t greatest = 0;
    for (uint32_t i = 0; i < v->count; i++) {
        uint64_t stamp = v->entries[i].stamp;
        greatest = stamp > greatest && stamp <= most ? stamp : greatest;
    }
    return greatest;
}

/* Entries that next_uncovered() compares at once. */
#define BLOCK_ENTRIES 32u

/* Returns the index of the next entry of `other` that v does not cover, or the count. Each journal write asks this, and
 * nearly all entries are of runs and terms that have ended: they are equal in both. *at: in v; 0 at first. */
static uint32_t next_uncovered(const struct vector *v, uint32_t *at, const struct vector *other,
                               uint32_t i)
{
    for (; i < other->count; i++) {
        while (i % BLOCK_ENTRIES == 0 && other->count - i > BLOCK_ENTRIES &&
               v->count - *at >= BLOCK_ENTRIES &&
               memcmp(v->entries + *at, other->entries + i, BLOCK_ENTRIES * sizeof *v->entries) ==
                   0) {
            i += BLOCK_ENTRIES;
            *at += BLOCK_ENTRIES;
        }
        const struct vector_entry *e = &other->entries[i];
        while (*at < v->count && v->entries[*at].origin < e->origin)
            ++*at;
        bool is_there = *at < v->count && v->entries[*at].origin == e->origin;
        if ((is_there ? v->entries[(*at)++].stamp : 0) < e->stamp)
            break;
    }
    return i;
}

bool vector_covers_vector(const struct vector *v, const struct vector *other)
{
    uint32_t at = 0;
    return next_uncovered(v, &at, other, 0) == other->count;
}

/* Of all origins for which `has` has a greater stamp, returns the least stamp in `wanted`. */
uint64_t vector_covered_stamp(const struct vector *has, const struct vector *wanted)
{
    uint64_t least = UINT64_MAX;
    for (uint32_t i = 0; i < has->count; i++) {
        const struct vector_entry *e = &has->entries[i];
        uint64_t other = vector_get(wanted, e->origin);
        if (other < e->stamp && other < least)
            least = other;
    }
    return least;
}

void vector_encode(const struct vector *v, struct buffer *out)
{
    CHECK(v->count <= VECTOR_ORIGINS_MAX); /* other nodes refuse more */
    size_t size = 4 + (size_t)v->count * ENTRY_BYTES;
    uint8_t *at = buffer_reserve(out, size);
    if (at == nullptr)
        return;
    put_u32(at, v->count);
    if (v->count > 0)
        memcpy(at + 4, v->entries, (size_t)v->count * ENTRY_BYTES);
    buffer_added(out, size);
}

int64_t vector_decode(struct vector *v, struct bytes from)
{
    if (from.size < 4)
        return -EBADMSG;
    uint32_t count = get_u32(from.data);
    if (count > VECTOR_ORIGINS_MAX || from.size - 4 < (size_t)count * ENTRY_BYTES)
        return -EBADMSG;
    uint64_t previous = 0;
    for (uint32_t i = 0; i < count; i++) {
        const uint8_t *at = from.data + 4 + (size_t)i * ENTRY_BYTES;
        uint64_t origin = get_u64(at);
        uint64_t stamp = get_u64(at + 8);
        if (origin <= previous || stamp == 0 || stamp > STAMP_MAX)
            return -EBADMSG;
        previous = origin;
    }
    int error = reserve(v, count);
    if (error != 0)
        return error;
    if (count > 0)
        memcpy(v->entries, from.data + 4, (size_t)count * ENTRY_BYTES);
    v->count = count;
    return 4 + (int64_t)count * ENTRY_BYTES;
}

int vector_changes(const struct vector *v, const struct vector *told, struct vector *changes)
{
    int error = 0;
    uint32_t at = 0;
    for (uint32_t i = 0; error == 0 && (i = next_uncovered(told, &at, v, i)) < v->count; i++)
        error = vector_advance(changes, v->entries[i].origin, v->entries[i].stamp);
    return error;
}
