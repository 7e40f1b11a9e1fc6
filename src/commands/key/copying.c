/* Copies keys for RENAME, COPY, MOVE and SWAPDB. */
#include "kv/commands/copying.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/commands/values.h"
#include "kv/data/replica.h"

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

static void add_part(struct buffer *copy, const struct record *key, const struct part *part)
{
    copying_add(copy, &(struct record){.key = key->key,
                                       .value = part->value,
                                       .part = part->name,
                                       .database = key->database,
                                       .kind = key->holds});
}

/* Appends what begins a key with parts: it has no value, and ends what was there. */
static void add_beginning(struct buffer *copy, const struct record *key)
{
    copying_add(copy, &(struct record){.key = key->key,
                                       .expires_ms = key->expires_ms,
                                       .database = key->database,
                                       .tombstone = true});
}

void copying_add_key(struct buffer *copy, struct store *s, const struct record *rec)
{
    struct parts parts;
    struct part part;
    if (!record_is_collection(rec)) {
        copying_add(copy, rec);
        return;
    }
    add_beginning(copy, rec);
    copy->failed |= !parts_of(s, rec, rec->holds, &parts);
    for (struct parts_walk walk = parts_walk(&parts, 0); parts_next(&walk, &part);)
        add_part(copy, rec, &part);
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

/* Fills `batch` with the parts of words[1] from *rank on, as parts of the new key. Returns whether there are more. */
static bool collect(const struct command_call *call, const struct destination *to, uint64_t *rank,
                    struct buffer *batch)
{
    struct record old;
    struct parts parts;
    struct part part;
    CHECK(command_look(call, call->words[1], &old));
    struct record key = old;
    key.key = to->key;
    key.database = to->database;
    buffer_truncate(batch, 0);
    if (*rank == 0)
        add_beginning(batch, &key);
    batch->failed |= !parts_of(call->replica->store, &old, old.holds, &parts);
    struct parts_walk walk = parts_walk(&parts, *rank);
    for (; buffer_size(batch) < BATCH_BYTES && parts_next(&walk, &part); ++*rank)
        add_part(batch, &key, &part);
    return *rank < parts_count(&parts);
}

/* Copies a collection, or replies with an error. */
static bool copy_parts(struct command_call *call, const struct destination *to)
{
    /* Elements that other nodes have added later than any that is copied stay in the old key. */
    struct record gone = {.key = call->words[1],
                          .since = call->replica->clock.stamps.last + 1,
                          .database = call->database,
                          .tombstone = true};
    struct record rec;
    struct buffer batch;
    uint64_t rank = 0;
    int error = 0;
    buffer_init(&batch, call->replica->allocator);
    for (bool more = true; more && error == 0;) {
        more = collect(call, to, &rank, &batch);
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
    if (!(record_is_collection(rec) ? copy_parts(call, to) : copy_value(call, rec, to)))
        return;
    if (to->says_ok)
        reply_ok(call->reply);
    else
        reply_number(call->reply, 1);
}
