/* Copies keys for RENAME, COPY, MOVE and SWAPDB. */
#include "kv/db/copying.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/data/replica.h"
#include "kv/db/key.h"

#include <errno.h>

/* --- records that wait to be written ------------------------------------------------------- */

void copying_add(struct buffer *copy, const struct record *rec)
{
    struct record added = *rec;
    added.stamp = added.origin = 1; /* a record must have them; the write sets others */
    added.since = 0;
    uint8_t *at = buffer_reserve(copy, record_bytes(&added));
    if (at == NULL)
        return;
    record_encode(&added, at);
    buffer_added(copy, record_bytes(&added));
}

/* The next part of a key to be copied. A stream has parts of several kinds. */
struct progress {
    uint8_t kind; /* RECORD_KEY = the key's own record comes first */
    uint64_t rank;
};

/* Appends what begins a key with parts, and ends what was there. Only a string can have a value. */
static void add_beginning(struct buffer *copy, const struct record *from, const struct record *to)
{
    struct bytes value = record_is_collection(from) ? bytes_of(NULL, 0) : from->value;
    copying_add(copy, &(struct record){.key = to->key,
                                       .value = value,
                                       .expires_ms = from->expires_ms,
                                       .database = to->database,
                                       .tombstone = value.size == 0});
}

static bool is_content(uint8_t kind, const struct record *key)
{
    const struct kind *k = &record_kinds[kind];
    return record_is_collection(key) ? k->holds == key->holds && k->format != 0 : k->apply != NULL;
}

/* A copy that is being made. */
struct copier {
    struct store *store;
    struct record to; /* only its key and database */
    struct progress next;
    size_t most_bytes; /* of one step */
};

/* Appends the next records of a key with parts. Returns whether there are more. */
static bool add_parts(struct buffer *copy, struct copier *c, const struct record *from)
{
    struct parts all;
    struct part part;
    if (c->next.kind == RECORD_KEY)
        add_beginning(copy, from, &c->to);
    copy->failed |= !parts_of(c->store, from, from->holds, &all);
    for (; c->next.kind <= from->holds; c->next = (struct progress){.kind = c->next.kind + 1}) {
        if (!is_content(c->next.kind, from))
            continue;
        struct parts parts = parts_beside(&all, c->next.kind);
        for (struct parts_walk w = parts_walk(&parts, c->next.rank); parts_next(&w, &part);
             c->next.rank++) {
            if (buffer_size(copy) >= c->most_bytes)
                return true;
            copying_add(copy, &(struct record){.key = c->to.key,
                                               .value = part.value,
                                               .part = part.name,
                                               .database = c->to.database,
                                               .kind = c->next.kind});
        }
    }
    return false;
}

void copying_add_key(struct buffer *copy, struct store *s, const struct record *rec)
{
    if (record_has_content_parts(rec))
        add_parts(copy, &(struct copier){.store = s, .to = *rec, .most_bytes = SIZE_MAX}, rec);
    else
        copying_add(copy, rec);
}

bool copying_next(struct bytes *copy, struct record *rec)
{
    int64_t size = copy->size == 0 ? 0 : record_decode(rec, *copy);
    *copy = bytes_after(*copy, (size_t)size);
    rec->since = 0;
    if (size > 0 && rec->kind == RECORD_ITEM) /* is pushed to the new list */
        rec->part = bytes_of(NULL, POSITION_RIGHT);
    return size > 0;
}

/* --- RENAME, COPY and MOVE ----------------------------------------------------------------- */

/* A write can move the parts that are being read, so they pass through a buffer of about this size. */
#define BATCH_BYTES (64u << 10)

/* Copies a key with parts, or replies with an error. */
static bool copy_parts(struct command_call *call, const struct destination *to)
{
    /* Elements that other nodes have added later than any that is copied stay in the old key. */
    struct record gone = {.key = call->words[1],
                          .since = stamp_following(call->replica->clock.stamps.last),
                          .database = call->database,
                          .tombstone = true};
    struct copier copier = {.store = call->replica->store,
                            .to = {.key = to->key, .database = to->database},
                            .most_bytes = BATCH_BYTES};
    struct record rec;
    struct buffer batch;
    int error = 0;
    buffer_init(&batch, call->replica->allocator);
    for (bool more = true; more && error == 0;) {
        CHECK(command_look(call, call->words[1], &rec));
        buffer_truncate(&batch, 0);
        more = add_parts(&batch, &copier, &rec);
        error = buffer_failed(&batch) ? -ENOMEM : 0;
        for (struct bytes rest = buffer_bytes(&batch); error == 0 && copying_next(&rest, &rec);)
            error = replica_write_copy(call->replica, call->now, &rec);
    }
    buffer_close(&batch);
    if (error == 0 && to->moves)
        error = replica_write_copy(call->replica, call->now, &gone);
    if (error != 0)
        reply_error(call->reply, "%s; the copy is incomplete",
                    error == -ENOMEM ? "out of memory" : "the disk takes no writes");
    return error == 0;
}

/* Copies a string, or replies with an error. */
static bool copy_value(struct command_call *call, const struct record *rec,
                       const struct destination *to)
{
    uint8_t from = call->database;
    call->database = to->database;
    bool copied = command_rewrite(call, to->key, rec->value, rec->expires_ms);
    call->database = from;
    return copied && (!to->moves || command_delete(call, call->words[1]) == 1);
}

void command_copy_key(struct command_call *call, const struct record *rec,
                      const struct destination *to)
{
    if (!(record_has_content_parts(rec) ? copy_parts(call, to) : copy_value(call, rec, to)))
        return;
    if (to->says_ok)
        reply_ok(call->reply);
    else
        reply_number(call->reply, 1);
}
