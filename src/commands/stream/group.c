/* Reads and writes a consumer group: its position, its consumers and its pending entries. */
#include "kv/db/stream.h"

#include "kv/data/replica.h"

#include <stdlib.h>

#define PENDING_NAME_BYTES  (XGROUP_KEY_BYTES + XID_BYTES)
#define CONSUMER_PART_BYTES (XGROUP_KEY_BYTES + XCONSUMER_NAME_BYTES_MAX)

static bool find_beside(const struct group *g, enum record_kind kind, struct bytes name,
                        struct part *part)
{
    struct parts parts = parts_beside(&g->stream->entries, kind);
    return parts_find(&parts, name, part);
}

bool group_find(struct group *g, struct xstream *s, struct bytes name)
{
    struct part part;
    *g = (struct group){.stream = s, .name = name};
    xgroup_key(name, g->key);
    if (!find_beside(g, RECORD_XGROUP, name, &part))
        return false;
    g->position = xgroup_read(part.value);
    return true;
}

bool group_open(struct group *g, struct xstream *s, struct command_call *call)
{
    if (!xstream_read(s, call, call->words[1]))
        return false;
    if (group_find(g, s, call->words[2]))
        return true;
    reply_coded_error(call->reply, "NOGROUP", "No such key '%.*s' or consumer group '%.*s'",
                      XQUOTED(s->key), XQUOTED(g->name));
    return false;
}

void group_refuse_missing(const struct group *g)
{
    reply_coded_error(g->stream->call->reply, "NOGROUP",
                      "No such consumer group '%.*s' for key name '%.*s'", XQUOTED(g->name),
                      XQUOTED(g->stream->key));
}

bool group_put(const struct group *g)
{
    uint8_t value[XGROUP_BYTES];
    return xstream_put(g->stream, RECORD_XGROUP, g->name, xgroup_write(&g->position, value));
}

/* --- how much a group has read --------------------------------------------------------------- */

struct xcounts xcounts_of(struct xstream *s)
{
    return (struct xcounts){parts_xstate(&s->entries), parts_xid_at(&s->entries, 0),
                            parts_count(&s->entries)};
}

/* True if XDEL may have left a gap at this id or after it. */
static bool has_gap_from(const struct xcounts *c, struct xid id)
{
    return c->length > 0 && xid_compare(c->first, c->state.deleted) <= 0 &&
           xid_compare(id, c->state.deleted) <= 0;
}

/* Returns how many entries were ever added up to this id, or -1 if this is unknown. */
static int64_t added_up_to(const struct xcounts *c, struct xid id)
{
    uint64_t added = c->state.removed + c->length;
    int to_last = xid_compare(id, c->state.last), to_first = xid_compare(id, c->first);
    if (added == 0 || to_last == 0 || (c->length == 0 && to_last < 0))
        return (int64_t)added;
    if (to_last > 0 || to_first > 0 || has_gap_from(c, XID_ZERO))
        return -1;
    return (int64_t)(c->state.removed + (to_first == 0));
}

void xcounts_advance(const struct xcounts *c, struct xgroup *position, struct xid id)
{
    bool counts = position->read != -1 && !has_gap_from(c, id);
    position->read = counts ? (int64_t)((uint64_t)position->read + 1) : added_up_to(c, id);
    position->delivered = id;
}

bool xcounts_lag(const struct xcounts *c, const struct xgroup *position, int64_t *lag)
{
    uint64_t added = c->state.removed + c->length;
    bool counts = added > 0 && position->read != -1 && !has_gap_from(c, position->delivered);
    int64_t read = counts ? position->read : added_up_to(c, position->delivered);
    *lag = (int64_t)(added - (uint64_t)read);
    return read != -1;
}

/* --- walks ----------------------------------------------------------------------------------- */

static struct bytes pending_name(const struct group *g, struct xid id,
                                 uint8_t at[PENDING_NAME_BYTES])
{
    memcpy(at, g->key, XGROUP_KEY_BYTES);
    xid_write(id, at + XGROUP_KEY_BYTES);
    return bytes_of(at, PENDING_NAME_BYTES);
}

static void walk_from(struct group_walk *w, const struct group *g, enum record_kind kind,
                      struct bytes name)
{
    uint8_t next_key[XGROUP_KEY_BYTES];
    uint64_t number = __builtin_bswap64(get_u64(g->key));
    put_u64(next_key, __builtin_bswap64(number + 1));
    w->parts = parts_beside(&g->stream->entries, kind);
    uint64_t first = parts_before_name(&w->parts, name);
    uint64_t end = number == UINT64_MAX
                       ? parts_count(&w->parts)
                       : parts_before_name(&w->parts, bytes_of(next_key, sizeof next_key));
    w->walk = parts_walk(&w->parts, first);
    w->left = end - first;
}

void group_walk_consumers(struct group_walk *w, const struct group *g)
{
    walk_from(w, g, RECORD_XCONSUMER, bytes_of(g->key, sizeof g->key));
}

void group_walk_pending(struct group_walk *w, const struct group *g, struct xid from)
{
    uint8_t name[PENDING_NAME_BYTES];
    walk_from(w, g, RECORD_XPENDING, pending_name(g, from, name));
}

static bool walk_next(struct group_walk *w, struct part *part)
{
    if (w->left == 0)
        return false;
    w->left--;
    return parts_next(&w->walk, part);
}

bool group_next_consumer(struct group_walk *w, struct bytes *name, uint64_t *seen_ms)
{
    struct part part;
    if (!walk_next(w, &part))
        return false;
    *name = bytes_after(part.name, XGROUP_KEY_BYTES);
    *seen_ms = get_u64(part.value.data);
    return true;
}

bool group_next_pending(struct group_walk *w, struct xid *id, struct xpending *pending)
{
    struct part part;
    if (!walk_next(w, &part))
        return false;
    *id = xid_read(part.name.data + XGROUP_KEY_BYTES);
    *pending = xpending_read(part.value);
    return true;
}

/* --- pending entries ------------------------------------------------------------------------- */

bool group_find_pending(const struct group *g, struct xid id, struct xpending *pending)
{
    uint8_t name[PENDING_NAME_BYTES];
    struct part part;
    if (!find_beside(g, RECORD_XPENDING, pending_name(g, id, name), &part))
        return false;
    *pending = xpending_read(part.value);
    return true;
}

bool group_put_pending(const struct group *g, struct xid id, const struct xpending *pending)
{
    uint8_t name[PENDING_NAME_BYTES];
    struct buffer value;
    buffer_init(&value, g->stream->call->replica->allocator);
    xpending_append(&value, pending);
    bool written =
        xstream_has_memory(g->stream->call, &value) &&
        xstream_put(g->stream, RECORD_XPENDING, pending_name(g, id, name), buffer_bytes(&value));
    buffer_close(&value);
    return written;
}

bool group_remove_pending(const struct group *g, struct xid id)
{
    uint8_t name[PENDING_NAME_BYTES];
    return xstream_remove(g->stream, RECORD_XPENDING, pending_name(g, id, name));
}

int64_t group_clear_pending(const struct group *g, const struct bytes *consumer)
{
    struct group_walk w;
    struct buffer names;
    struct part part;
    int64_t count = 0;
    buffer_init(&names, g->stream->call->replica->allocator);
    for (group_walk_pending(&w, g, XID_ZERO); walk_next(&w, &part);) {
        if (consumer == NULL || bytes_equal(xpending_read(part.value).consumer, *consumer)) {
            copied_add(&names, part.name);
            count++;
        }
    }
    return xstream_remove_all(g->stream, RECORD_XPENDING, &names) ? count : -1;
}

/* --- consumers ------------------------------------------------------------------------------- */

bool consumer_is_valid(struct command_call *call, struct bytes name)
{
    if (name.size <= XCONSUMER_NAME_BYTES_MAX)
        return true;
    reply_error(call->reply, "name of %zu bytes; a consumer takes at most %u", name.size,
                XCONSUMER_NAME_BYTES_MAX);
    return false;
}

static struct bytes consumer_name(const struct group *g, struct bytes name,
                                  uint8_t at[CONSUMER_PART_BYTES])
{
    memcpy(at, g->key, XGROUP_KEY_BYTES);
    if (name.size > 0)
        memcpy(at + XGROUP_KEY_BYTES, name.data, name.size);
    return bytes_of(at, XGROUP_KEY_BYTES + name.size);
}

bool consumer_exists(const struct group *g, struct bytes name)
{
    uint8_t at[CONSUMER_PART_BYTES];
    struct part part;
    return find_beside(g, RECORD_XCONSUMER, consumer_name(g, name, at), &part);
}

bool consumer_touch(const struct group *g, struct bytes name)
{
    struct command_call *call = g->stream->call;
    uint8_t at[CONSUMER_PART_BYTES], seen[XCONSUMER_BYTES];
    struct bytes whole = consumer_name(g, name, at);
    struct part part;
    bool known = find_beside(g, RECORD_XCONSUMER, whole, &part);
    if (known && get_u64(part.value.data) == call->now.wall_ms)
        return true;
    put_u64(seen, call->now.wall_ms);
    if (!xstream_put(g->stream, RECORD_XCONSUMER, whole, bytes_of(seen, sizeof seen)))
        return false;
    if (!known)
        command_notify(call, EVENT_STREAM, "xgroup-createconsumer", g->stream->key);
    return true;
}

bool consumer_remove(const struct group *g, struct bytes name)
{
    uint8_t at[CONSUMER_PART_BYTES];
    return xstream_remove(g->stream, RECORD_XCONSUMER, consumer_name(g, name, at));
}

/* --- sorted names ---------------------------------------------------------------------------- */

static int compare_names(const void *left, const void *right)
{
    return bytes_compare(*(const struct bytes *)left, *(const struct bytes *)right);
}

static bool names_sort(struct xnames *names, struct command_call *call)
{
    names->sorted = (const void *)names->memory.data;
    names->count = buffer_size(&names->memory) / sizeof(struct bytes);
    if (names->count > 1)
        qsort(names->memory.data, names->count, sizeof(struct bytes), compare_names);
    return xstream_has_memory(call, &names->memory);
}

bool xnames_of_groups(struct xnames *names, struct xstream *s)
{
    struct parts groups = parts_beside(&s->entries, RECORD_XGROUP);
    struct part part;
    buffer_init(&names->memory, s->call->replica->allocator);
    for (struct parts_walk w = parts_walk(&groups, 0); parts_next(&w, &part);)
        buffer_append(&names->memory, bytes_of(&part.name, sizeof part.name));
    return names_sort(names, s->call);
}

bool xnames_of_owners(struct xnames *names, const struct group *g)
{
    struct group_walk w;
    struct xpending pending;
    struct xid id;
    buffer_init(&names->memory, g->stream->call->replica->allocator);
    for (group_walk_pending(&w, g, XID_ZERO); group_next_pending(&w, &id, &pending);)
        buffer_append(&names->memory, bytes_of(&pending.consumer, sizeof pending.consumer));
    return names_sort(names, g->stream->call);
}

size_t xnames_count(const struct xnames *names, struct bytes name)
{
    size_t first = 0, end = names->count;
    while (first < end) {
        size_t middle = first + (end - first) / 2;
        if (bytes_compare(names->sorted[middle], name) < 0)
            first = middle + 1;
        else
            end = middle;
    }
    while (end < names->count && bytes_equal(names->sorted[end], name))
        end++;
    return end - first;
}
