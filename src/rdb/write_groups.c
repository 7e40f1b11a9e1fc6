/* Writes the groups of a stream: their number, and for each group
 *
 *     its name, its last delivered id as two lengths, and from version 10 on how many entries it has read
 *     a count; for each pending entry: its id (16 bytes), when it was delivered (8), and how often
 *     a count; for each consumer: its name, when it was seen (8), a count, and the ids of its pending entries
 *
 * Nodes merge these parts one by one. So a consumer can outlive its group, and a pending entry its consumer. Redis can
 * hold neither: the first is left out, and the second brings its consumer back. */
#include "write_groups.h"

#include "write_basics.h"

#include "kv/data/kind.h"

#include <stdlib.h>

struct group_part {
    uint64_t group; /* its key */
    uint8_t kind;
    struct bytes consumer; /* empty for the group itself */
    struct bytes name, value;
};

/* Some sorted parts. */
struct group_parts {
    const struct group_part *begin, *end;
};

void rdb_writer_keep_group_part(struct rdb_written_stream *s, uint8_t kind, struct bytes name,
                                struct bytes value)
{
    rdb_put_byte(&s->group_parts, kind);
    xentry_append(&s->group_parts, name);
    xentry_append(&s->group_parts, value);
    s->group_part_count++;
}

static struct group_part take_group_part(struct bytes *kept)
{
    uint8_t key[XGROUP_KEY_BYTES];
    struct group_part p = {.kind = kept->data[0]};
    *kept = bytes_after(*kept, 1);
    xentry_next(kept, &p.name);
    xentry_next(kept, &p.value);
    p.group = get_u64(p.kind == RECORD_XGROUP ? xgroup_key(p.name, key).data : p.name.data);
    if (p.kind == RECORD_XCONSUMER)
        p.consumer = bytes_after(p.name, XGROUP_KEY_BYTES);
    if (p.kind == RECORD_XPENDING)
        p.consumer = xpending_read(p.value).consumer;
    return p;
}

/* A group comes before its consumers, and a consumer before its pending entries. */
static int compare_group_parts(const void *one, const void *other)
{
    const struct group_part *a = one, *b = other;
    if (a->group != b->group)
        return a->group < b->group ? -1 : 1;
    int order = bytes_compare(a->consumer, b->consumer);
    if (order == 0)
        order = a->kind - b->kind;
    return order != 0 ? order : bytes_compare(a->name, b->name);
}

/* Takes the parts of the next group that exists. False at the end. */
static bool take_group(struct group_parts *rest, struct group_parts *group)
{
    while (rest->begin < rest->end && rest->begin->kind != RECORD_XGROUP)
        rest->begin++;
    group->begin = rest->begin;
    while (rest->begin < rest->end && rest->begin->group == group->begin->group)
        rest->begin++;
    group->end = rest->begin;
    return group->begin < group->end;
}

/* Takes the parts of the next consumer. False at the end. */
static bool take_consumer(struct group_parts *rest, struct group_parts *consumer)
{
    consumer->begin = rest->begin;
    while (rest->begin < rest->end && bytes_equal(rest->begin->consumer, consumer->begin->consumer))
        rest->begin++;
    consumer->end = rest->begin;
    return consumer->begin < consumer->end;
}

static void put_pending_entries(struct buffer *out, struct group_parts parts, bool only_ids)
{
    uint64_t count = 0;
    for (const struct group_part *p = parts.begin; p < parts.end; p++)
        count += p->kind == RECORD_XPENDING;
    rdb_put_length(out, count);
    for (const struct group_part *p = parts.begin; p < parts.end; p++) {
        if (p->kind != RECORD_XPENDING)
            continue;
        buffer_append(out, bytes_after(p->name, XGROUP_KEY_BYTES));
        if (only_ids)
            continue;
        struct xpending pending = xpending_read(p->value);
        rdb_put_fixed(out, pending.delivered_ms, 8);
        rdb_put_length(out, pending.deliveries);
    }
}

static void put_consumers(struct buffer *out, struct group_parts parts)
{
    struct group_parts consumer;
    uint64_t count = 0;
    for (struct group_parts rest = parts; take_consumer(&rest, &consumer);)
        count++;
    rdb_put_length(out, count);
    while (take_consumer(&parts, &consumer)) {
        const struct group_part *first = consumer.begin;
        rdb_put_string(out, first->consumer);
        rdb_put_fixed(out,
                      first->kind == RECORD_XCONSUMER ? get_u64(first->value.data)
                                                      : xpending_read(first->value).delivered_ms,
                      8);
        put_pending_entries(out, consumer, true);
    }
}

/* added: how many entries the stream has ever got. */
static void put_one_group(struct buffer *out, struct group_parts parts, uint64_t added,
                          unsigned version)
{
    const struct group_part *group = parts.begin++;
    struct xgroup position = xgroup_read(group->value);
    rdb_put_string(out, group->name);
    rdb_put_length(out, position.delivered.ms);
    rdb_put_length(out, position.delivered.sequence);
    /* Newer servers refuse a group that has read more than that. All bits = unknown. */
    if (version >= RDB_WRITE_VERSION_7_0)
        rdb_put_length(out,
                       (uint64_t)position.read <= added ? (uint64_t)position.read : UINT64_MAX);
    put_pending_entries(out, parts, false);
    put_consumers(out, parts);
}

void rdb_writer_put_groups(struct buffer *out, const struct rdb_written_stream *s, unsigned version)
{
    size_t count = s->group_part_count;
    if (count == 0) {
        rdb_put_length(out, 0);
        return;
    }
    struct group_part *all = buffer_failed(&s->group_parts)
                                 ? nullptr
                                 : allocator_zalloc(out->allocator, count * sizeof *all);
    if (all == nullptr) {
        out->failed = true;
        return;
    }
    struct bytes kept = buffer_bytes(&s->group_parts);
    for (size_t i = 0; i < count; i++)
        all[i] = take_group_part(&kept);
    qsort(all, count, sizeof *all, compare_group_parts);
    struct group_parts group;
    uint64_t groups = 0;
    for (struct group_parts rest = {all, all + count}; take_group(&rest, &group);)
        groups++;
    rdb_put_length(out, groups);
    for (struct group_parts rest = {all, all + count}; take_group(&rest, &group);)
        put_one_group(out, group, s->state.removed + s->length, version);
    allocator_free(out->allocator, all);
}
