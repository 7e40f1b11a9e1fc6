/* Reads and writes a consumer group: its position, its consumers and its pending entries. */
#include "kv/db/stream.h"

#include "elements_inside.h"
#include "kv/base/check.h"
#include "kv/client/events.h"
#include "kv/client/session.h"

#include <stdlib.h>

/* Each pending entry repeats the name of its consumer. */
#define XCONSUMER_NAME_BYTES_MAX 1024u

/* A consumer that polls in vain causes one write in this time, and not one for each call. */
#define XCONSUMER_SEEN_STEP_MS 1000u

#define CONSUMER_PART_BYTES (XGROUP_KEY_BYTES + XCONSUMER_NAME_BYTES_MAX)

static bool find_beside(const struct db_group *g, enum record_kind kind, struct bytes name,
                        struct bytes *value)
{
    struct parts parts = parts_beside(elements_parts(g->stream), kind);
    struct part part;
    bool found = parts_find(&parts, name, &part);
    if (found)
        *value = part.value;
    return found;
}

static struct db_walk walk_groups(struct db_elements *s)
{
    struct parts groups = parts_beside(elements_counted(s), RECORD_XGROUP);
    return elements_walk(&groups, (struct db_range){0, parts_count(&groups)}, false);
}

uint64_t db_group_count(struct db_elements *s)
{
    return walk_groups(s).left;
}

bool db_group_find(struct db_group *g, struct db_elements *s, struct bytes name)
{
    struct bytes value;
    *g = (struct db_group){.stream = s, .name = name};
    xgroup_key(name, g->key);
    if (!find_beside(g, RECORD_XGROUP, name, &value))
        return false;
    g->position = xgroup_read(value);
    return true;
}

bool db_group_put(const struct db_group *g)
{
    uint8_t value[XGROUP_BYTES];
    return elements_write(g->stream, RECORD_XGROUP, g->name, xgroup_write(&g->position, value));
}

bool db_group_put_read(const struct db_group *g)
{
    const struct command_call *call = g->stream->call;
    if (!call->session->of_leader_port)
        wrong_port_note_read(call->replica, call->database, g->stream->key, g->position.delivered);
    return db_group_put(g);
}

/* --- how much a group has read --------------------------------------------------------------- */

struct xcounts {
    struct xstate state;
    struct xid first;
    uint64_t length;
};

static struct xcounts xcounts_of(struct db_elements *s)
{
    return (struct xcounts){db_stream_state(s), parts_xid_at(elements_counted(s), 0),
                            db_elements_count(s)};
}

/* True if XDEL may have left a gap at this id or after it. */
static bool has_gap_from(const struct xcounts *c, struct xid id)
{
    return c->length > 0 && xid_compare(c->first, c->state.deleted) <= 0 &&
           xid_compare(id, c->state.deleted) <= 0;
}

/* True if the group's counter is right for the entries after its position: none was deleted or trimmed unread. */
static bool is_counting(const struct xcounts *c, const struct xgroup *at)
{
    return at->read != -1 && xid_compare(at->delivered, c->first) >= 0 &&
           !has_gap_from(c, at->delivered);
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

void db_group_advance(struct db_group *g, struct db_range read)
{
    struct xcounts c = xcounts_of(g->stream);
    struct xgroup *at = &g->position;
    struct db_element entry;
    for (struct db_walk w = db_stream_walk_ids(g->stream, read); db_elements_next(&w, &entry);) {
        bool counts = is_counting(&c, at);
        at->delivered = db_entry_id(&entry);
        at->read = counts ? (int64_t)((uint64_t)at->read + 1) : added_up_to(&c, at->delivered);
    }
}

bool db_group_lag(const struct db_group *g, int64_t *lag)
{
    struct xcounts c = xcounts_of(g->stream);
    const struct xgroup *at = &g->position;
    uint64_t added = c.state.removed + c.length;
    bool counts = c.length > 0 && is_counting(&c, at);
    int64_t read = counts ? at->read : added_up_to(&c, at->delivered);
    if (c.length == 0)
        read = (int64_t)added;
    *lag = (int64_t)(added - (uint64_t)read);
    if (g->stream->call->replica->has_peers) /* merges can leave the counters wrong */
        *lag = (int64_t)(c.length - db_stream_up_to(g->stream, at->delivered));
    return read != -1;
}

/* --- walks ----------------------------------------------------------------------------------- */

static struct bytes pending_name(const uint8_t *group_key, struct xid id,
                                 uint8_t at[XPENDING_NAME_BYTES])
{
    memcpy(at, group_key, XGROUP_KEY_BYTES);
    xid_write(id, at + XGROUP_KEY_BYTES);
    return bytes_of(at, XPENDING_NAME_BYTES);
}

static struct db_walk walk_from(const struct db_group *g, enum record_kind kind, struct bytes name)
{
    uint8_t next_key[XGROUP_KEY_BYTES];
    uint64_t number = __builtin_bswap64(get_u64(g->key));
    put_u64(next_key, __builtin_bswap64(number + 1));
    struct parts parts = parts_beside(elements_parts(g->stream), kind);
    uint64_t first = parts_before_name(&parts, name);
    uint64_t end = number == UINT64_MAX
                       ? parts_count(&parts)
                       : parts_before_name(&parts, bytes_of(next_key, sizeof next_key));
    return elements_walk(&parts, (struct db_range){first, end}, false);
}

struct db_walk db_consumer_walk(const struct db_group *g)
{
    return walk_from(g, RECORD_XCONSUMER, bytes_of(g->key, sizeof g->key));
}

struct db_walk db_pending_walk(const struct db_group *g, const struct bytes *consumer,
                               struct xid from)
{
    uint8_t name[XPENDING_NAME_BYTES], owner[XOWNER_NAME_BYTES + 1] = {};
    if (consumer == nullptr)
        return walk_from(g, RECORD_XPENDING, pending_name(g->key, from, name));
    uint64_t key = xconsumer_key(*consumer);
    struct parts owners = parts_beside(elements_parts(g->stream), RECORD_XOWNER);
    uint64_t first =
        parts_before_name(&owners, xowner_name(pending_name(g->key, from, name), key, owner));
    xowner_name(pending_name(g->key, XID_MAX, name), key, owner);
    /* With one more byte, the name comes after the greatest id. */
    uint64_t end = parts_before_name(&owners, bytes_of(owner, sizeof owner));
    return elements_walk(&owners, (struct db_range){first, end}, false);
}

/* Returns a walk over only the last parts of another one. */
static struct db_walk walk_last(struct db_walk w, uint64_t count)
{
    uint64_t end = w.inside.walk.rank + w.left;
    return elements_walk(&w.inside.parts, (struct db_range){end - count, end}, false);
}

bool db_consumer_next(struct db_walk *w, struct bytes *name, struct xconsumer *times)
{
    struct db_element part;
    if (!db_elements_next(w, &part))
        return false;
    *name = bytes_after(part.name, XGROUP_KEY_BYTES);
    *times = xconsumer_read(part.value);
    return true;
}

bool db_pending_next(struct db_walk *w, struct xid *id, struct xpending *pending)
{
    struct db_element part;
    if (!db_elements_next(w, &part))
        return false;
    struct part found = {.value = part.value};
    *id = xid_read(part.name.data + part.name.size - XID_BYTES);
    if (w->inside.parts.kind == RECORD_XOWNER) {
        uint8_t name[XPENDING_NAME_BYTES];
        struct parts all = parts_beside(&w->inside.parts, RECORD_XPENDING);
        CHECK(parts_find(&all, pending_name(part.name.data, *id, name), &found));
    }
    *pending = xpending_read(found.value);
    return true;
}

/* --- pending entries ------------------------------------------------------------------------- */

bool db_pending_get(const struct db_group *g, struct xid id, struct xpending *pending)
{
    uint8_t name[XPENDING_NAME_BYTES];
    struct bytes value;
    if (!find_beside(g, RECORD_XPENDING, pending_name(g->key, id, name), &value))
        return false;
    *pending = xpending_read(value);
    return true;
}

bool db_pending_put(const struct db_group *g, struct xid id, const struct xpending *pending)
{
    uint8_t name[XPENDING_NAME_BYTES];
    struct buffer value;
    buffer_init(&value, g->stream->call->replica->allocator);
    xpending_append(&value, pending);
    bool written = elements_have_memory(g->stream, !buffer_failed(&value)) &&
                   elements_write(g->stream, RECORD_XPENDING, pending_name(g->key, id, name),
                                  buffer_bytes(&value));
    buffer_close(&value);
    return written;
}

bool db_pending_remove(const struct db_group *g, struct xid id)
{
    uint8_t name[XPENDING_NAME_BYTES];
    return elements_erase(g->stream, RECORD_XPENDING, pending_name(g->key, id, name));
}

/* The cells of a pending entry: its own, and that in the index of owners. */
static uint64_t pending_memory_bytes(struct bytes consumer)
{
    return XPENDING_NAME_BYTES + XPENDING_HEAD_BYTES + consumer.size + XOWNER_NAME_BYTES +
           PARTS_HEAD_BYTES;
}

struct bulk db_pending_bulk(const struct db_group *g, struct bytes consumer, uint64_t count,
                            bool are_new)
{
    uint64_t record =
        g->stream->key.size + XPENDING_NAME_BYTES + XPENDING_HEAD_BYTES + consumer.size;
    uint64_t memory = count * pending_memory_bytes(consumer);
    return (struct bulk){.records = count,
                         .record_bytes = count * record,
                         .removed_bytes = memory,
                         .added_bytes = are_new ? memory : 0,
                         .cells = count * (are_new ? 2 : 4)};
}

void db_pending_count_removals(struct bulk *b, struct db_elements *s, uint64_t most)
{
    struct parts all = parts_beside(elements_counted(s), RECORD_XPENDING);
    struct parts_walk w = parts_walk(&all, 0);
    struct part first; /* stands for all */
    uint64_t count = most < all.count ? most : all.count;
    if (!parts_next(&w, &first))
        return;
    b->records += count;
    b->tombstones += count;
    b->cells += count;
    b->record_bytes += count * (s->key.size + XPENDING_NAME_BYTES);
    b->removed_bytes += count * pending_memory_bytes(xpending_read(first.value).consumer);
}

/* Checks that the pending entries of a consumer can go at once; if it is NULL, all of them, and all consumers. */
static bool admits_clearing(const struct db_group *g, const struct bytes *consumer)
{
    struct db_element part;
    struct db_walk w = db_pending_walk(g, consumer, XID_ZERO);
    struct bulk b = {.added_bytes = w.left * (COPY_HEAD_BYTES + XPENDING_NAME_BYTES)};
    db_pending_count_removals(&b, g->stream, w.left);
    for (w = db_consumer_walk(g); consumer == nullptr && db_elements_next(&w, &part);)
        elements_count_removals(&b, g->stream, 1, &part);
    return elements_admit_bulk(g->stream, &b,
                               "first remove the pending entries in steps, with XPENDING and XACK");
}

/* Removes the pending entries of a consumer, or of all if it is NULL. Returns how many, or -1 after an error reply. */
static int64_t clear_pending(const struct db_group *g, const struct bytes *consumer)
{
    uint8_t name[XPENDING_NAME_BYTES];
    struct buffer names;
    struct xpending pending;
    struct xid id;
    struct db_walk w = db_pending_walk(g, consumer, XID_ZERO);
    int64_t count = (int64_t)w.left;
    buffer_init(&names, g->stream->call->replica->allocator);
    while (db_pending_next(&w, &id, &pending))
        db_copies_add(&names, pending_name(g->key, id, name), 0);
    return elements_erase_copies(g->stream, RECORD_XPENDING, &names) ? count : -1;
}

/* --- all groups ------------------------------------------------------------------------------ */

struct xid db_groups_delivered(struct db_elements *s)
{
    struct xid least = XID_MAX;
    struct db_element group;
    for (struct db_walk w = walk_groups(s); db_elements_next(&w, &group);) {
        struct xid delivered = xgroup_read(group.value).delivered;
        if (xid_compare(delivered, least) < 0)
            least = delivered;
    }
    return least;
}

/* Walks to the next group in which the id is pending, and sets g->key. False at the end. */
static bool next_with_pending(struct db_walk *groups, struct xid id, struct db_group *g)
{
    struct db_element group;
    struct xpending pending;
    while (db_elements_next(groups, &group)) {
        xgroup_key(group.name, g->key);
        if (db_pending_get(g, id, &pending))
            return true;
    }
    return false;
}

bool db_groups_have_pending(struct db_elements *s, struct xid id)
{
    struct db_walk groups = walk_groups(s);
    return next_with_pending(&groups, id, &(struct db_group){.stream = s});
}

bool db_groups_remove_pending(struct db_elements *s, struct xid id)
{
    uint8_t name[XPENDING_NAME_BYTES];
    struct db_group g = {.stream = s};
    struct buffer names;
    buffer_init(&names, s->call->replica->allocator);
    for (struct db_walk groups = walk_groups(s); next_with_pending(&groups, id, &g);)
        db_copies_add(&names, pending_name(g.key, id, name), 0);
    return elements_erase_copies(s, RECORD_XPENDING, &names);
}

/* --- consumers ------------------------------------------------------------------------------- */

bool db_consumer_is_valid(struct command_call *call, struct bytes name)
{
    if (name.size <= XCONSUMER_NAME_BYTES_MAX)
        return true;
    reply_error(call->reply, "name of %zu bytes; a consumer takes at most %u", name.size,
                XCONSUMER_NAME_BYTES_MAX);
    return false;
}

static struct bytes consumer_name(const struct db_group *g, struct bytes name,
                                  uint8_t at[CONSUMER_PART_BYTES])
{
    CHECK(name.size <= XCONSUMER_NAME_BYTES_MAX);
    memcpy(at, g->key, XGROUP_KEY_BYTES);
    if (name.size > 0)
        memcpy(at + XGROUP_KEY_BYTES, name.data, name.size);
    return bytes_of(at, XGROUP_KEY_BYTES + name.size);
}

bool db_consumer_exists(const struct db_group *g, struct bytes name)
{
    uint8_t at[CONSUMER_PART_BYTES];
    struct bytes seen;
    return find_beside(g, RECORD_XCONSUMER, consumer_name(g, name, at), &seen);
}

bool db_consumer_touch(const struct db_group *g, struct bytes name, bool is_active)
{
    struct command_call *call = g->stream->call;
    uint64_t now_ms = call->now.wall_ms;
    uint8_t at[CONSUMER_PART_BYTES], value[XCONSUMER_BYTES_MAX];
    struct bytes whole = consumer_name(g, name, at), old;
    bool known = find_beside(g, RECORD_XCONSUMER, whole, &old);
    struct xconsumer times = known ? xconsumer_read(old) : (struct xconsumer){0, -1};
    if (known && (is_active ? times.active_ms == (int64_t)now_ms
                            : now_ms - times.seen_ms < XCONSUMER_SEEN_STEP_MS))
        return true;
    times.seen_ms = now_ms;
    if (is_active)
        times.active_ms = (int64_t)now_ms;
    if (!elements_write(g->stream, RECORD_XCONSUMER, whole, xconsumer_write(&times, value)))
        return false;
    if (!known)
        command_notify(call, EVENT_STREAM, "xgroup-createconsumer", g->stream->key);
    return true;
}

bool db_consumer_create(const struct db_group *g, struct bytes name)
{
    uint64_t bytes = PARTS_HEAD_BYTES + XGROUP_KEY_BYTES + name.size + XCONSUMER_BYTES_MAX;
    return db_admits_memory(g->stream->call, g->stream->key, bytes, 0) &&
           db_consumer_touch(g, name, false);
}

/* An entry that another node delivered at the same time can be pending without its consumer. */
int64_t db_consumer_remove(const struct db_group *g, struct bytes name)
{
    uint8_t at[CONSUMER_PART_BYTES];
    bool found = db_consumer_exists(g, name);
    int64_t pending = admits_clearing(g, &name) ? clear_pending(g, &name) : -1;
    if (pending >= 0 && found &&
        !elements_erase(g->stream, RECORD_XCONSUMER, consumer_name(g, name, at)))
        return -1;
    return pending;
}

/* --- creating and destroying ----------------------------------------------------------------- */

/* Removes the consumers and pending entries of a group, or replies with an error. */
static bool clear_group(const struct db_group *g)
{
    struct db_elements *s = g->stream;
    struct xstate state = db_stream_state(s);
    struct db_element part;
    struct buffer names;
    if (!admits_clearing(g, nullptr))
        return false;
    /* A stream without entries needs a part that outlasts its groups. */
    if ((db_elements_count(s) == 0 && !db_stream_put_state(s, &state)) ||
        clear_pending(g, nullptr) < 0)
        return false;
    buffer_init(&names, s->call->replica->allocator);
    for (struct db_walk w = db_consumer_walk(g); db_elements_next(&w, &part);)
        db_copies_add(&names, part.name, 0);
    return elements_erase_copies(s, RECORD_XCONSUMER, &names);
}

/* Another node may have used an earlier group of this name while this node destroyed it. */
bool db_group_create(const struct db_group *g)
{
    struct command_call *call = g->stream->call;
    return elements_admit_size(call, g->name, bytes_text("")) &&
           db_admits_memory(call, g->stream->key, PARTS_HEAD_BYTES + g->name.size + XGROUP_BYTES,
                            0) &&
           clear_group(g) && db_group_put(g);
}

bool db_group_destroy(const struct db_group *g)
{
    return clear_group(g) && elements_erase(g->stream, RECORD_XGROUP, g->name);
}

/* --- sorted names ---------------------------------------------------------------------------- */

static int compare_names(const void *left, const void *right)
{
    return bytes_compare(*(const struct bytes *)left, *(const struct bytes *)right);
}

bool db_names_of_groups(struct db_names *names, struct db_elements *s)
{
    struct db_element part;
    buffer_init(&names->memory, s->call->replica->allocator);
    for (struct db_walk w = walk_groups(s); db_elements_next(&w, &part);)
        buffer_append(&names->memory, bytes_of(&part.name, sizeof part.name));
    names->sorted = (const void *)names->memory.data;
    names->count = buffer_size(&names->memory) / sizeof(struct bytes);
    if (names->count > 1)
        qsort(names->memory.data, names->count, sizeof(struct bytes), compare_names);
    return elements_have_memory(s, !buffer_failed(&names->memory));
}

/* --- the owners of pending entries ----------------------------------------------------------- */

bool db_owners_count(struct db_owners *owners, const struct db_group *g)
{
    static_assert(offsetof(struct db_owner, name) == 0, "for compare_names()");
    struct xpending pending;
    struct xid id;
    struct db_walk w = db_pending_walk(g, nullptr, XID_ZERO);
    *owners = (struct db_owners){.pending = w.left};
    buffer_init(&owners->memory, g->stream->call->replica->allocator);
    if (owners->pending == 0)
        return true;
    struct db_walk last = walk_last(w, 1);
    db_pending_next(&w, &owners->first, &pending);
    db_pending_next(&last, &owners->last, &pending);
    w = walk_from(g, RECORD_XOWNER, bytes_of(g->key, sizeof g->key));
    while (db_pending_next(&w, &id, &pending)) { /* only the first entry of each consumer */
        struct db_owner owner = {pending.consumer, db_pending_walk(g, &pending.consumer, id).left};
        buffer_append(&owners->memory, bytes_of(&owner, sizeof owner));
        w = walk_last(w, w.left + 1 - owner.pending);
    }
    owners->sorted = (const void *)owners->memory.data;
    owners->count = buffer_size(&owners->memory) / sizeof(struct db_owner);
    if (owners->count > 1)
        qsort(owners->memory.data, owners->count, sizeof(struct db_owner), compare_names);
    return elements_have_memory(g->stream, !buffer_failed(&owners->memory));
}
