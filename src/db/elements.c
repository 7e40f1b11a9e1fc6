/* Reading and writing parts of keys. */
#include "kv/db/elements.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/events.h"
#include "kv/data/replica.h"
#include "kv/db/key.h"

#include <errno.h>

static bool parts_written(struct command_call *call, int error)
{
    if (error != 0)
        reply_error(call->reply, "out of memory; not everything was written");
    return error == 0;
}

bool command_parts(struct command_call *call, struct bytes key, enum record_kind kind,
                   struct parts *parts)
{
    *parts = (struct parts){.store = call->replica->store,
                            .kind = kind,
                            .by_name = (call->command->flags & COMMAND_BY_NAME) != 0};
    if (parts_use(parts, call->database, key, call->now.wall_ms))
        return true;
    struct record rec;
    if (command_look(call, key, &rec) && rec.holds != kind)
        command_refuse_type(call, &rec);
    else
        reply_error(call->reply, "out of memory");
    return false;
}

bool command_read_parts(struct command_call *call, struct bytes key, enum record_kind kind,
                        struct parts *parts)
{
    bool known = command_parts(call, key, kind, parts);
    if (known && parts->root == NULL)
        call->replica->counters.misses++;
    else
        call->replica->counters.hits++;
    return known;
}

bool command_admits_part(struct command_call *call, struct bytes name, struct bytes value)
{
    if (name.size > RECORD_PART_BYTES_MAX) {
        reply_error(call->reply, "name of %zu bytes; a field or member takes at most %u", name.size,
                    RECORD_PART_BYTES_MAX);
        return false;
    }
    /* The record has both, and a little more. */
    uint64_t all = RECORD_PART_HEAD + name.size + value.size;
    return command_admits_value(call, all <= RECORD_VALUE_BYTES_MAX ? value.size : all);
}

bool command_admits_parts(struct command_call *call, struct bytes key, uint64_t bytes)
{
    return command_admits_memory(call, key, bytes, 0);
}

bool command_put_part(struct command_call *call, struct bytes key, enum record_kind kind,
                      struct bytes name, struct bytes value)
{
    struct record rec = {.key = key,
                         .value = value,
                         .part = name,
                         .database = call->database,
                         .kind = (uint8_t)kind};
    return parts_written(call, replica_write_part(call->replica, call->now, &rec));
}

/* delta: see replica_add(). */
static bool parts_add(struct command_call *call, struct bytes key, enum record_kind kind,
                      struct bytes name, int64_t delta)
{
    struct record rec = {
        .key = key, .part = name, .database = call->database, .kind = (uint8_t)kind};
    if (!command_admits_part(call, name, rec.value) ||
        !command_admits_parts(call, key, PARTS_HEAD_BYTES + name.size))
        return false;
    return parts_written(call, replica_add(call->replica, call->now, &rec, delta));
}

bool command_add_to_part(struct command_call *call, struct bytes key, enum record_kind kind,
                         struct bytes name, int64_t delta)
{
    return parts_add(call, key, kind, name, delta);
}

bool command_add_to_score(struct command_call *call, struct bytes key, struct bytes member,
                          double delta)
{
    int64_t bits;
    memcpy(&bits, &delta, sizeof bits);
    return parts_add(call, key, RECORD_SCORE, member, bits);
}

bool command_push(struct command_call *call, struct bytes key, enum position_end end,
                  struct bytes value)
{
    return command_put_part(call, key, RECORD_ITEM, bytes_of(NULL, (size_t)end), value);
}

/* Returns the position of the item with this rank. It is valid until another item is read. */
static struct bytes position_at(struct parts *list, uint64_t rank)
{
    struct part item;
    struct parts_walk w = parts_walk(list, rank);
    CHECK(parts_next(&w, &item));
    return item.name;
}

bool command_insert(struct command_call *call, struct bytes key, struct parts *list, uint64_t rank,
                    struct bytes value)
{
    struct replica *r = call->replica;
    struct buffer left, position;
    if (rank == 0 || rank == parts_count(list))
        return command_push(call, key, rank == 0 ? POSITION_LEFT : POSITION_RIGHT, value);
    buffer_init(&left, r->allocator);
    buffer_init(&position, r->allocator);
    buffer_append(&left, position_at(list, rank - 1));
    if (!buffer_failed(&left))
        position_between(buffer_bytes(&left), position_at(list, rank), r->clock.stamps.last,
                         r->origin, &position);
    bool room = !buffer_failed(&left) && !buffer_failed(&position);
    if (!room)
        reply_error(call->reply, "out of memory");
    bool written = room && command_put_part(call, key, RECORD_ITEM, buffer_bytes(&position), value);
    buffer_close(&left);
    buffer_close(&position);
    return written;
}

/* A key without parts of its kind loses what another node has put there as another type. Its expiry stays for what other
 * nodes add meanwhile. */
static int forget_key(struct command_call *call, struct bytes key)
{
    struct record rec = {.key = key, .database = call->database, .tombstone = true}, other;
    if (command_look(call, key, &other))
        return replica_write(call->replica, call->now, &rec);
    if (call->replica->has_peers)
        return 0;
    return replica_clear_expiry(call->replica, call->now, &rec);
}

bool command_remove_part(struct command_call *call, struct bytes key, enum record_kind kind,
                         struct bytes name)
{
    struct record found;
    struct record rec = {.key = key,
                         .part = name,
                         .database = call->database,
                         .tombstone = true,
                         .kind = (uint8_t)kind};
    int error = replica_write_part(call->replica, call->now, &rec);
    if (error == 0 && (!command_look(call, key, &found) || found.holds != kind))
        error = forget_key(call, key);
    return parts_written(call, error);
}

bool command_begin_parts(struct command_call *call, struct bytes key)
{
    struct record rec = {.key = key, .database = call->database, .tombstone = true};
    return parts_written(call, replica_write(call->replica, call->now, &rec));
}

/* --- the words of a call ------------------------------------------------------------------- */

static struct bytes value_after(const struct command_call *call, size_t name, size_t step)
{
    return step == 2 ? call->words[name + 1] : bytes_of(NULL, 0);
}

static bool admits_words(struct command_call *call, size_t step)
{
    uint64_t bytes = 0;
    for (size_t i = 2; i < call->word_count; i += step) {
        struct bytes name = call->words[i], value = value_after(call, i, step);
        if (!command_admits_part(call, name, value))
            return false;
        bytes += PARTS_HEAD_BYTES + name.size + value.size;
    }
    return command_admits_parts(call, call->words[1], bytes);
}

int64_t command_put_words(struct command_call *call, struct parts *parts, size_t step)
{
    const struct store *s = call->replica->store;
    if (!admits_words(call, step))
        return -1;
    uint64_t before = store_parts_added(s);
    for (size_t i = 2; i < call->word_count; i += step) {
        if (!command_put_part(call, call->words[1], parts->kind, call->words[i],
                              value_after(call, i, step)))
            return -1;
        /* In a key that has expired, the first one is new, even if another node has written it since. */
        if (i == 2 && parts->root == NULL)
            before = store_parts_added(s) - 1;
    }
    return (int64_t)(store_parts_added(s) - before);
}

void command_remove_words(struct command_call *call, enum record_kind kind, enum event_class class,
                          const char *event)
{
    struct parts parts;
    struct part part;
    struct bytes key = call->words[1];
    int64_t removed = 0;
    if (!command_parts(call, key, kind, &parts))
        return;
    for (size_t i = 2; i < call->word_count; i++) {
        if (!parts_find(&parts, call->words[i], &part))
            continue;
        if (!command_remove_part(call, key, kind, call->words[i]) ||
            !command_parts(call, key, kind, &parts))
            return;
        removed++;
    }
    if (removed > 0)
        command_notify_removal(call, class, event, key);
    reply_number(call->reply, removed);
}

bool command_store_nothing(struct command_call *call, struct bytes key)
{
    int outcome = command_delete(call, key);
    if (outcome > 0)
        command_notify(call, EVENT_GENERIC, "del", key);
    return outcome >= 0;
}

/* --- copies -------------------------------------------------------------------------------- */

void copied_add(struct buffer *copy, struct bytes name)
{
    uint8_t *at = buffer_reserve(copy, sizeof(uint32_t) + name.size);
    if (at == NULL)
        return;
    put_u32(at, (uint32_t)name.size);
    if (name.size > 0)
        memcpy(at + sizeof(uint32_t), name.data, name.size);
    buffer_added(copy, sizeof(uint32_t) + name.size);
}

bool copied_next(struct bytes *copy, struct bytes *name)
{
    if (copy->size == 0)
        return false;
    *name = bytes_of(copy->data + sizeof(uint32_t), get_u32(copy->data));
    *copy = bytes_after(*copy, sizeof(uint32_t) + name->size);
    return true;
}

/* --- all parts ----------------------------------------------------------------------------- */

void command_all_parts(struct command_call *call, struct parts *parts,
                       const struct reply_mark *begin,
                       void (*reply)(struct reply *r, const struct part *part))
{
    struct parts_walk w = parts_walk(parts, 0);
    struct part part;
    while (parts_next(&w, &part)) {
        reply(call->reply, &part);
        if (command_refuse_long_reply(call, begin))
            return;
    }
}
