/* Copies keys for RENAME, COPY, MOVE and SWAPDB. */
#include "elements_inside.h"
#include "key_record.h"
#include "kv/base/check.h"
#include "kv/data/bulk_merge.h"
#include "kv/data/listing.h"
#include "kv/db/keyspace.h"

#include <errno.h>

/* --- records that wait to be written ------------------------------------------------------- */

/* What a copy keeps of a record. Its key, the name of its part and its value follow. */
struct copied {
    uint64_t expires_ms;
    uint32_t key_bytes, part_bytes, value_bytes;
    uint8_t database, kind;
    bool tombstone;
};

static inline uint8_t *copying_put(uint8_t *at, struct bytes bytes)
{
    if (bytes.size > 0)
        memcpy(at, bytes.data, bytes.size);
    return at + bytes.size;
}

/* Appends a record to `copy`, to be written later. Its bytes may belong to the store. */
static inline void copying_add(struct buffer *copy, const struct record *rec)
{
    bool has_name = rec->kind != RECORD_KEY && rec->kind != RECORD_ITEM;
    struct bytes part = has_name ? rec->part : bytes_of(nullptr, 0);
    struct copied head = {.expires_ms = rec->expires_ms,
                          .key_bytes = (uint32_t)rec->key.size,
                          .part_bytes = (uint32_t)part.size,
                          .value_bytes = (uint32_t)rec->value.size,
                          .database = rec->database,
                          .kind = rec->kind,
                          .tombstone = rec->tombstone};
    size_t size = sizeof head + rec->key.size + part.size + rec->value.size;
    uint8_t *at = buffer_reserve(copy, size);
    if (at == nullptr)
        return;
    memcpy(at, &head, sizeof head);
    copying_put(copying_put(copying_put(at + sizeof head, rec->key), part), rec->value);
    buffer_added(copy, size);
}

/* The next part of a key to be copied. A stream has parts of several kinds. */
struct progress {
    uint8_t kind; /* RECORD_KEY = the key's own record comes first */
    uint64_t rank;
};

/* Appends what begins a key with parts, and ends what was there. Only a string can have a value. */
static void add_beginning(struct buffer *copy, const struct record *from, const struct record *to)
{
    struct bytes value = record_is_collection(from) ? bytes_of(nullptr, 0) : from->value;
    copying_add(copy, &(struct record){.key = to->key,
                                       .value = value,
                                       .expires_ms = from->expires_ms,
                                       .database = to->database,
                                       .tombstone = value.size == 0});
}

static bool is_content(uint8_t kind, const struct record *key)
{
    const struct kind *k = &record_kinds[kind];
    return record_is_collection(key) ? k->holds == key->holds && k->format != 0
                                     : k->apply != nullptr;
}

/* A copy that is being made. */
struct copier {
    struct store *store;
    uint64_t wall_ms;
    struct record to; /* only its key and database */
    struct progress next;
    size_t most_bytes; /* of one step */
};

/* Appends the next records of a key with parts. Returns whether there are more. */
static bool add_parts(struct buffer *copy, struct copier *c, const struct record *from)
{
    struct parts all;
    struct part part;
    struct listing room;
    if (c->next.kind == RECORD_KEY)
        add_beginning(copy, from, &c->to);
    copy->failed |= !parts_of(c->store, from, from->holds, &all);
    parts_hide_due(&all, c->wall_ms);
    bool has_deadlines = parts_have_deadlines(&all);
    for (; c->next.kind <= from->holds; c->next = (struct progress){.kind = c->next.kind + 1}) {
        if (!is_content(c->next.kind, from))
            continue;
        struct parts parts = parts_beside(&all, c->next.kind);
        for (struct parts_walk w = listing_walk(&parts, c->next.rank, &room); parts_next(&w, &part);
             c->next.rank++) {
            /* With hidden fields, each further step would have to walk from the beginning. */
            if (buffer_size(copy) >= c->most_bytes && all.due_ms == 0)
                return true;
            copying_add(copy, &(struct record){
                                  .key = c->to.key,
                                  .value = part.value,
                                  .part = part.name,
                                  .expires_ms = has_deadlines ? parts_deadline(&all, part.name) : 0,
                                  .database = c->to.database,
                                  .kind = c->next.kind});
        }
    }
    return false;
}

/* Appends a key as clients see it: one record, or a beginning and its parts. */
static void copying_add_key(struct buffer *copy, const struct command_call *call,
                            const struct record *rec)
{
    if (record_has_content_parts(rec))
        add_parts(copy,
                  &(struct copier){.store = call->replica->store,
                                   .wall_ms = call->now.wall_ms,
                                   .to = *rec,
                                   .most_bytes = SIZE_MAX},
                  rec);
    else
        copying_add(copy, rec);
}

/* Takes the next record of a copy. Its bytes are borrowed. False at the end. */
static bool copying_next(struct bytes *copy, struct record *rec)
{
    struct copied head;
    if (copy->size == 0)
        return false;
    memcpy(&head, copy->data, sizeof head);
    const uint8_t *key = copy->data + sizeof head, *part = key + head.key_bytes;
    *rec = (struct record){.key = bytes_of(key, head.key_bytes),
                           .value = bytes_of(part + head.part_bytes, head.value_bytes),
                           .expires_ms = head.expires_ms,
                           .database = head.database,
                           .kind = head.kind,
                           .tombstone = head.tombstone};
    if (head.kind == RECORD_ITEM) /* is pushed to the new list */
        rec->part = bytes_of(nullptr, POSITION_RIGHT);
    else if (head.kind != RECORD_KEY)
        rec->part = bytes_of(part, head.part_bytes);
    *copy = bytes_after(*copy, sizeof head + head.key_bytes + head.part_bytes + head.value_bytes);
    return true;
}

/* --- the memory of a copy ------------------------------------------------------------------ */

/* Adds the records of the parts of a key, under a name of so many bytes. Returns true if some of its fields are hidden. */
static bool copying_count_parts(struct bulk *b, const struct command_call *call,
                                const struct record *from, size_t name_bytes)
{
    struct parts all;
    struct part part;
    (void)parts_of(call->replica->store, from, from->holds, &all); /* add_parts() reports it */
    parts_hide_due(&all, call->now.wall_ms);
    size_t head_bytes = name_bytes + (parts_have_deadlines(&all) ? RECORD_EXPIRY_BYTES : 0);
    for (uint8_t kind = RECORD_KEY; kind <= from->holds; kind++) {
        if (!is_content(kind, from))
            continue;
        struct parts parts = parts_beside(&all, kind);
        parts.only_ids = true;
        for (struct parts_walk w = parts_walk(&parts, 0); parts_next(&w, &part); b->records++)
            b->record_bytes += head_bytes + part.name.size + part.value.size;
    }
    return all.due_ms != 0;
}

/* Returns the size of the buffer in which all these records would wait. */
static uint64_t copying_buffer_bytes(const struct bulk *b)
{
    return b->records * sizeof(struct copied) + b->record_bytes;
}

/* --- RENAME, COPY and MOVE ----------------------------------------------------------------- */

/* A write can move the parts that are being read, so they pass through a buffer of about this size. */
#define BATCH_BYTES (64u << 10)

/* Copies a key with parts, or replies with an error. */
static bool copy_parts(struct command_call *call, struct bytes name,
                       const struct db_destination *to)
{
    /* Elements that other nodes have added later than any that is copied stay in the old key. */
    struct record gone = {.key = name,
                          .since = stamp_following(call->replica->clock.stamps.last),
                          .database = call->database,
                          .tombstone = true};
    struct copier copier = {.store = call->replica->store,
                            .wall_ms = call->now.wall_ms,
                            .to = {.key = to->name, .database = to->database},
                            .most_bytes = BATCH_BYTES};
    struct record rec;
    struct buffer batch;
    int error = 0;
    buffer_init(&batch, call->replica->allocator);
    store_begin_bulk(call->replica->store, BULK_IN_TURN);
    for (bool more = true; more && error == 0;) {
        CHECK(command_look(call, name, &rec));
        buffer_truncate(&batch, 0);
        more = add_parts(&batch, &copier, &rec);
        error = buffer_failed(&batch) ? -ENOMEM : 0;
        for (struct bytes rest = buffer_bytes(&batch); error == 0 && copying_next(&rest, &rec);)
            error = replica_write_copy(call->replica, call->now, &rec);
    }
    buffer_close(&batch);
    replica_end_bulk(call->replica, replica_writer(call->replica));
    if (error == 0 && to->moves)
        error = replica_write_copy(call->replica, call->now, &gone);
    if (error != 0)
        reply_error(call->reply, "%s; the copy is incomplete", replica_error_text(error));
    return error == 0;
}

/* Copies a string, or replies with an error. */
static bool copy_value(struct command_call *call, const struct db_key *key,
                       const struct db_destination *to)
{
    struct record rec = db_new_record(call, to->name, key->inside.value, key->expires_ms);
    rec.database = to->database;
    return db_rewrite_record(call, &rec) && (!to->moves || db_delete_quietly(call, key->name) == 1);
}

bool db_copy(struct command_call *call, const struct db_key *key, const struct db_destination *to)
{
    if (key->type == DB_STRING && !db_is_patched(key))
        return (to->moves ||
                db_string_admits(call, to->name, key->inside.value.size, key->expires_ms)) &&
               copy_value(call, key, to);
    uint64_t bytes = db_memory_bytes(call, key);
    size_t own_bytes = key->inside.value.size;
    struct bulk b = {.records = 1, .record_bytes = own_bytes, .added_bytes = bytes + own_bytes};
    if (copying_count_parts(&b, call, &key->inside, to->name.size))
        b.added_bytes += copying_buffer_bytes(&b);
    return bulk_admits(call, &b,
                       key->type == DB_STRING ? "copy the string in steps, with GETRANGE and APPEND"
                                              : ELEMENTS_COPY_IN_STEPS) &&
           (to->moves || db_admits_memory(call, to->name, bytes, key->expires_ms)) &&
           copy_parts(call, key->name, to);
}

/* --- SWAPDB -------------------------------------------------------------------------------- */

/* To the undo log, a key with parts is like so many plain ones. */
#define SWAPDB_CHANGES_WITH_PARTS 5u

/* What a further key takes in its table. */
#define SWAPDB_SLOT_BYTES 12u

/* Finds the next live key of a database. */
static bool swapdb_next(const struct command_call *call, struct store_cursor *cursor,
                        uint8_t database, struct record *rec)
{
    uint32_t work = 0;
    while (store_pass_next(cursor, &work, UINT32_MAX, rec)) {
        if (rec->database != database || rec->tombstone || record_expired(rec, call->now.wall_ms))
            continue;
        /* During a trim, the cursor does not know exactly what the key holds. */
        if (rec->holds == 0 ||
            store_get_in(call->replica->store, database, rec->key, call->now.wall_ms, rec))
            return true;
    }
    return false;
}

/* Adds what it takes to move a key to the other database. */
static void swapdb_count_key(struct bulk *b, const struct command_call *call,
                             const struct record *rec, uint8_t other)
{
    struct store *store = call->replica->store;
    struct record found;
    struct bulk key = {.records = 1, .record_bytes = rec->key.size + rec->value.size};
    bool has_parts = record_has_content_parts(rec);
    if (has_parts)
        (void)copying_count_parts(&key, call, rec, rec->key.size);
    b->records += key.records;
    b->record_bytes += key.record_bytes;
    b->keys += has_parts ? SWAPDB_CHANGES_WITH_PARTS : 1;
    b->added_bytes += copying_buffer_bytes(&key);
    /* Otherwise, the copy takes the place of what was deleted before it. */
    if (has_parts || call->replica->request.logged)
        b->added_bytes += store_key_entry_bytes(store, rec);
    if (store_find_in(store, other, rec->key, &found) && (!found.tombstone || found.holds != 0))
        return;
    b->records++;
    b->keys++;
    b->record_bytes += rec->key.size;
    b->added_bytes += store_entry_bytes(rec->key.size, 0, false) + SWAPDB_SLOT_BYTES;
}

static void swapdb_count(struct bulk *b, const struct command_call *call, uint8_t database,
                         uint8_t other)
{
    struct store_cursor cursor;
    struct record rec;
    store_pass_begin(&cursor, call->replica->store, STORE_KEYS, 0, STORE_PARTITIONS);
    while (swapdb_next(call, &cursor, database, &rec))
        swapdb_count_key(b, call, &rec, other);
}

/* Copies the live records of a database: the writes that follow free them. */
static void swapdb_copy(struct command_call *call, uint8_t database, struct buffer *copy)
{
    struct store_cursor cursor;
    struct record rec;
    store_pass_begin(&cursor, call->replica->store, STORE_KEYS, 0, STORE_PARTITIONS);
    while (swapdb_next(call, &cursor, database, &rec))
        copying_add_key(copy, call, &rec);
}

/* Deletes the copied keys that the other database does not have. */
static bool swapdb_delete(struct command_call *call, struct bytes copy, uint8_t other)
{
    struct record rec, found;
    while (copying_next(&copy, &rec)) {
        call->database = rec.database;
        if (rec.kind == RECORD_KEY &&
            !store_get_in(call->replica->store, other, rec.key, call->now.wall_ms, &found) &&
            db_delete_quietly(call, rec.key) < 0)
            return false;
    }
    return true;
}

static bool swapdb_write(struct command_call *call, struct bytes copy, uint8_t other)
{
    struct record rec;
    int error = 0;
    while (error == 0 && copying_next(&copy, &rec)) {
        rec.database = other;
        error = replica_write_copy(call->replica, call->now, &rec);
    }
    if (error != 0)
        reply_error(call->reply, "out of memory; not everything was written");
    return error == 0;
}

bool db_swap(struct command_call *call, uint8_t first, uint8_t second)
{
    struct buffer one, two;
    struct bulk b = {};
    uint8_t selected = call->database;
    swapdb_count(&b, call, first, second);
    swapdb_count(&b, call, second, first);
    if (!bulk_admits(call, &b,
                     "move the keys in steps with SCAN and MOVE, or let the clients SELECT the "
                     "other database"))
        return false;
    buffer_init(&one, call->replica->allocator);
    buffer_init(&two, call->replica->allocator);
    swapdb_copy(call, first, &one);
    swapdb_copy(call, second, &two);
    bool copied = !buffer_failed(&one) && !buffer_failed(&two);
    if (!copied)
        reply_error(call->reply, DB_NOTHING_WRITTEN_TEXT);
    bool swapped = copied && swapdb_delete(call, buffer_bytes(&one), second) &&
                   swapdb_delete(call, buffer_bytes(&two), first) &&
                   swapdb_write(call, buffer_bytes(&one), second) &&
                   swapdb_write(call, buffer_bytes(&two), first);
    call->database = selected;
    buffer_close(&one);
    buffer_close(&two);
    return swapped;
}
