/* Reads a stream. L is a length, and S a string. An id is two L; a raw id has 16 bytes, as in our records. Numbers in
 * brackets are the first generation that has a field.
 *
 *     stream     L nodes, L length, last id, [2] first id, [2] greatest deleted id, [2] L added, L groups, [4] producers
 *     node       S raw id, S listpack: living entries, deleted ones, n, n shared field names, 0, entries
 *     entry      flags, what to add to both halves of the node's id, fields, a count for walking backwards
 *     fields     n, and n names and values; with ENTRY_SHARES_NAMES only the values
 *     group      S name, last id, [2] L read, L pending, L consumers, [5] L raw ids that were released
 *     pending    raw id, time of delivery (8), L deliveries
 *     consumer   S name, last seen (8), [3] last active (8), L raw ids */
#include "read_internal.h"

#include "kv/data/xstream.h"

#include <errno.h>
#include <stdlib.h>

#define ENTRY_DELETED      1
#define ENTRY_SHARES_NAMES 2

struct pending {
    struct xid id;
    uint64_t delivered_ms, deliveries;
    bool emitted;
};

struct xreading {
    struct rdb_reader *r;
    unsigned generation;
    struct xid last; /* of the entries so far */
    uint64_t length;
    uint8_t group[XGROUP_KEY_BYTES];
    struct buffer pending; /* of this group: struct pending, in the order of the ids */
};

static struct xid take_id(struct rdb_reader *r)
{
    struct xid id = {.ms = rdb_take_length(r)};
    id.sequence = rdb_take_length(r);
    return id;
}

static struct xid raw_id(struct rdb_reader *r, struct bytes raw)
{
    if (raw.size == XID_BYTES)
        return xid_read(raw.data);
    rdb_malformed(r);
    return (struct xid){};
}

/* Replies show times and counts as signed numbers. */
static uint64_t not_negative(struct rdb_reader *r, uint64_t number)
{
    if (number > INT64_MAX)
        rdb_malformed(r);
    return number;
}

/* Emits what was put together in r->value. */
static void emit_value(struct rdb_reader *r, enum record_kind kind, struct bytes name)
{
    if (buffer_failed(&r->value))
        rdb_fail(r, -ENOMEM, nullptr);
    rdb_emit(r, kind, name, buffer_bytes(&r->value));
}

/* --- entries ------------------------------------------------------------------------------- */

/* names: at the count of the shared names. */
static void read_entry(struct xreading *x, struct rdb_packed *p, struct xid id,
                       struct rdb_packed names)
{
    struct rdb_reader *r = x->r;
    struct rdb_element e;
    uint8_t name[XID_BYTES];
    int64_t flags = rdb_packed_number(p);
    bool living = (flags & ENTRY_DELETED) == 0;
    id.ms += (uint64_t)rdb_packed_number(p);
    id.sequence += (uint64_t)rdb_packed_number(p);
    struct rdb_packed *fields = (flags & ENTRY_SHARES_NAMES) != 0 ? &names : p;
    int64_t count = rdb_packed_number(fields);
    buffer_truncate(&r->value, 0);
    for (int64_t i = 0; i < count && r->error == 0; i++) {
        struct bytes field = rdb_packed_next(fields, &e);
        /* The sink does not see deleted entries, so it could not limit the time for copying them. */
        if (living)
            xentry_append(&r->value, field);
        xentry_append(&r->value, rdb_packed_next(p, &e));
    }
    rdb_packed_next(p, &e);
    if (!living)
        return;
    if (count <= 0 || xid_compare(id, x->last) <= 0)
        rdb_malformed(r);
    x->last = id;
    x->length++;
    emit_value(r, RECORD_XENTRY, xid_write(id, name));
    if (r->too_large) /* for the same reason */
        rdb_fail(r, -E2BIG, r->lacks);
}

static void read_node(struct xreading *x)
{
    struct rdb_element e;
    struct xid id = raw_id(x->r, rdb_take_string(x->r));
    struct rdb_packed p = rdb_take_packed(x->r, RDB_LISTPACK);
    rdb_packed_number(&p);
    rdb_packed_number(&p);
    struct rdb_packed names = p;
    for (int64_t left = rdb_packed_number(&p); left > 0 && x->r->error == 0; left--)
        rdb_packed_next(&p, &e);
    if (rdb_packed_number(&p) != 0)
        rdb_malformed(x->r);
    while (rdb_packed_has_more(&p))
        read_entry(x, &p, id, names);
}

static void read_state(struct xreading *x)
{
    struct rdb_reader *r = x->r;
    uint8_t value[XSTATE_BYTES];
    if (rdb_take_length(r) != x->length)
        rdb_malformed(r);
    struct xstate state = {.last = take_id(r)};
    if (x->generation >= 2) {
        take_id(r);
        state.deleted = take_id(r);
        uint64_t added = not_negative(r, rdb_take_length(r));
        state.removed = added > x->length ? added - x->length : 0;
    }
    rdb_emit(r, RECORD_XSTATE, bytes_of(nullptr, 0), xstate_write(&state, value));
}

/* --- groups -------------------------------------------------------------------------------- */

static struct pending *all_pending(const struct xreading *x, size_t *count)
{
    *count = buffer_size(&x->pending) / sizeof(struct pending);
    return (void *)x->pending.data;
}

static int compare_pending(const void *one, const void *other)
{
    const struct pending *a = one, *b = other;
    return xid_compare(a->id, b->id);
}

/* The file names the consumers later, so the entries must wait. */
static void read_pending(struct xreading *x)
{
    struct rdb_reader *r = x->r;
    struct pending p = {.emitted = false};
    buffer_truncate(&x->pending, 0);
    for (uint64_t left = rdb_take_length(r); left > 0 && r->error == 0; left--) {
        p.id = raw_id(r, rdb_take(r, XID_BYTES));
        p.delivered_ms = not_negative(r, rdb_take_fixed(r, 8));
        p.deliveries = not_negative(r, rdb_take_length(r));
        buffer_append(&x->pending, bytes_of(&p, sizeof p));
        if (buffer_failed(&x->pending))
            rdb_fail(r, -ENOMEM, nullptr);
    }
    size_t count;
    struct pending *all = all_pending(x, &count);
    if (count > 1)
        qsort(all, count, sizeof *all, compare_pending);
}

static struct pending *find_pending(const struct xreading *x, struct xid id)
{
    size_t low = 0, high;
    struct pending *all = all_pending(x, &high);
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        int order = xid_compare(id, all[middle].id);
        if (order == 0)
            return &all[middle];
        if (order < 0)
            high = middle;
        else
            low = middle + 1;
    }
    return nullptr;
}

/* Reads the ids that a consumer has, and returns how many there are. */
static uint64_t read_owned(struct xreading *x, struct bytes consumer)
{
    struct rdb_reader *r = x->r;
    uint8_t name[XGROUP_KEY_BYTES + XID_BYTES];
    uint64_t count = rdb_take_length(r);
    memcpy(name, x->group, XGROUP_KEY_BYTES);
    for (uint64_t i = 0; i < count && r->error == 0; i++) {
        struct pending *p = find_pending(x, raw_id(r, rdb_take(r, XID_BYTES)));
        if (p == nullptr || p->emitted) {
            rdb_malformed(r);
            break;
        }
        p->emitted = true;
        xid_write(p->id, name + XGROUP_KEY_BYTES);
        buffer_truncate(&r->value, 0);
        xpending_append(&r->value, &(struct xpending){p->delivered_ms, p->deliveries, consumer});
        emit_value(r, RECORD_XPENDING, bytes_of(name, sizeof name));
    }
    return count;
}

static uint64_t read_consumer(struct xreading *x)
{
    struct rdb_reader *r = x->r;
    uint8_t seen[XCONSUMER_BYTES];
    buffer_truncate(&r->name, 0);
    buffer_append(&r->name, bytes_of(x->group, sizeof x->group));
    buffer_append(&r->name, rdb_take_string(r));
    if (buffer_failed(&r->name)) {
        rdb_fail(r, -ENOMEM, nullptr);
        return 0;
    }
    put_u64(seen, not_negative(r, rdb_take_fixed(r, 8)));
    if (x->generation >= 3)
        rdb_take(r, 8);
    rdb_emit(r, RECORD_XCONSUMER, buffer_bytes(&r->name), bytes_of(seen, sizeof seen));
    if (r->too_large)
        rdb_fail(r, -E2BIG, r->lacks);
    return read_owned(x, bytes_after(buffer_bytes(&r->name), XGROUP_KEY_BYTES));
}

static void read_group(struct xreading *x)
{
    struct rdb_reader *r = x->r;
    uint8_t value[XGROUP_BYTES];
    uint64_t owned = 0;
    size_t count;
    struct bytes name = rdb_copy_string(r, &r->name);
    struct xgroup group = {.delivered = take_id(r)};
    group.read = x->generation >= 2 ? (int64_t)rdb_take_length(r) : -1;
    if (group.read < -1)
        group.read = -1;
    xgroup_key(name, x->group);
    rdb_emit(r, RECORD_XGROUP, name, xgroup_write(&group, value));
    read_pending(x);
    for (uint64_t left = rdb_take_length(r); left > 0 && r->error == 0; left--)
        owned += read_consumer(x);
    /* XNACK releases an entry from its consumer. Redis shows it with an empty name, too. */
    if (x->generation >= 5)
        owned += read_owned(x, bytes_of(nullptr, 0));
    all_pending(x, &count);
    if (owned != count)
        rdb_malformed(r);
}

/* What XADD … IDMP remembers: two L of settings, L producers, and two L of statistics. A producer is S and L ids, each
 * with an S before it. */
static void skip_producers(struct rdb_reader *r)
{
    rdb_skip_lengths(r, 2);
    for (uint64_t left = rdb_take_length(r); left > 0 && r->error == 0; left--) {
        rdb_take_string(r);
        for (uint64_t ids = rdb_take_length(r); ids > 0 && r->error == 0; ids--) {
            r->lacks = "the ids by which XADD with IDMP detects duplicates";
            rdb_take_string(r);
            take_id(r);
        }
    }
    rdb_skip_lengths(r, 2);
}

void rdb_read_xstream(struct rdb_reader *r, unsigned generation)
{
    struct xreading x = {.r = r, .generation = generation};
    buffer_init(&x.pending, r->allocator);
    for (uint64_t left = rdb_take_length(r); left > 0 && r->error == 0; left--)
        read_node(&x);
    read_state(&x);
    for (uint64_t left = rdb_take_length(r); left > 0 && r->error == 0; left--)
        read_group(&x);
    if (r->too_large) /* the other parts of a group are useless without it */
        rdb_fail(r, -E2BIG, r->lacks);
    if (generation >= 4)
        skip_producers(r);
    buffer_close(&x.pending);
}
