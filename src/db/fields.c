/* Reads and writes the deadlines of fields. */
#include "kv/db/fields.h"

#include "elements_inside.h"
#include "kv/client/clients.h"
#include "kv/data/deadlines.h"
#include "kv/data/replica.h"

static struct record field_record(const struct db_elements *e, struct bytes name)
{
    return (struct record){
        .key = e->key, .part = name, .database = e->call->database, .kind = RECORD_FIELD};
}

/* Their pages fit the first cache. */
#define FIELDS_AHEAD 16u

void db_fields_look_ahead(const struct db_elements *e, size_t index, struct db_range words,
                          size_t step)
{
    struct bytes keys[FIELDS_AHEAD], names[FIELDS_AHEAD];
    size_t count = 0;
    if (index == words.first || (index - words.first) % (FIELDS_AHEAD * step) != 0)
        return;
    for (; count < FIELDS_AHEAD && index < words.end; count++, index += step) {
        keys[count] = e->key;
        names[count] = e->call->words[index];
    }
    store_prefetch(e->call->replica->store, e->call->database, keys, names, count);
}

uint64_t db_field_deadline(struct db_elements *e, struct bytes name)
{
    return parts_deadline(elements_parts(e), name);
}

bool db_field_put(struct db_elements *e, struct bytes name, struct bytes value, uint64_t expires_ms)
{
    struct record rec = field_record(e, name);
    rec.value = value;
    rec.expires_ms = expires_ms;
    return elements_admit(e, name, value) && elements_write_record(e, &rec);
}

/* Returns the `since` of this node's share if it has begun without the field's deadlines, or else 0. A delete can then remove
 * these, and leave the share. */
static uint64_t since_of_later_share(const struct command_call *call,
                                     const struct stored_field *field)
{
    struct record share = field->own, mine;
    uint64_t since = stamp_greater(field->deadline.since, field->deadline_shares_since);
    share.share = replica_share(call->replica);
    if (store_find_share(call->replica->store, &share, &mine) && mine.since > since)
        return mine.since;
    return 0;
}

static bool uncover_share(struct db_elements *e, struct bytes name)
{
    struct command_call *call = e->call;
    struct record rec = field_record(e, name);
    struct stored_field field;
    if (store_earliest_deadline(call->replica->store) > call->now.wall_ms)
        return true;
    store_find_field(call->replica->store, &rec, &field);
    if (!record_expired(&field.deadline, call->now.wall_ms) ||
        since_of_later_share(call, &field) == 0)
        return true;
    return elements_have_memory(e, replica_end_due_field(call->replica, call->now, &rec) == 0);
}

static bool uncover_key(struct db_elements *e, struct bytes name)
{
    struct record rec = field_record(e, name);
    struct stored_field field;
    if (elements_parts(e)->root != nullptr)
        return true;
    store_find_field(e->call->replica->store, &rec, &field);
    rec.since = stamp_greater(field.own.since, field.shares_since);
    /* An increment from just before the expiry would return, too, if another node has replaced the expiry. */
    rec.share = replica_share(e->call->replica);
    if (field.deadline.expires_ms <= e->call->now.wall_ms &&
        store_find_share(e->call->replica->store, &rec, &(struct record){}))
        rec.since = STAMP_MAX;
    return elements_have_memory(
        e, replica_life_arrives(e->call->replica, e->call->now, &rec, nullptr) == 0);
}

bool db_field_uncover(struct db_elements *e, struct bytes name)
{
    return uncover_key(e, name) && uncover_share(e, name);
}

/* Returns the `since` for a counter's deadline, or 0 if the field's own record can take the deadline. A delete must not
 * remove the deadline and leave a share, which would never expire. */
static uint64_t since_of_counter(const struct command_call *call, const struct stored_field *field)
{
    if (field->deadline.expires_ms <= call->now.wall_ms)
        return field->shares_since;
    return stamp_greater(since_of_later_share(call, field), field->deadline_shares_since);
}

/* value: may be in the store. */
static bool write_own_record(struct db_elements *e, struct record *rec, struct bytes value)
{
    struct buffer copy;
    struct bulk b = {.records = 1,
                     .record_bytes = value.size,
                     .removed_bytes = value.size,
                     .added_bytes = 2 * value.size};
    if (!elements_admit_bulk(e, &b, "split the value among several fields"))
        return false;
    buffer_init(&copy, db_allocator(e->call));
    buffer_append(&copy, value);
    rec->value = buffer_bytes(&copy);
    bool done = elements_have_memory(e, !buffer_failed(&copy)) && elements_write_record(e, rec);
    buffer_close(&copy);
    return done;
}

bool db_field_expire(struct db_elements *e, struct bytes name, uint64_t expires_ms)
{
    struct command_call *call = e->call;
    struct record rec = field_record(e, name), share = rec;
    struct stored_field field;
    uint8_t deadline[RECORD_SHARE_BYTES];
    store_find_field(call->replica->store, &rec, &field);
    rec.expires_ms = expires_ms != 0 ? expires_ms : RECORD_FIELD_NEVER;
    share.share = record_deadline_share(replica_share(call->replica));
    share.since = since_of_counter(call, &field);
    if (share.since == 0) {
        rec.since = field.own.since;
        return write_own_record(e, &rec, field.own.value);
    }
    put_u64(deadline, rec.expires_ms);
    share.value = bytes_of(deadline, sizeof deadline);
    return elements_have_memory(e, replica_end_due_field(call->replica, call->now, &rec) == 0) &&
           elements_write_record(e, &share);
}

bool db_field_remove_due(struct db_elements *e, struct bytes name)
{
    struct record rec = field_record(e, name);
    struct stored_field field;
    if (elements_parts(e)->due_ms == 0 || !e->call->replica->has_peers)
        return true;
    store_find_field(e->call->replica->store, &rec, &field);
    if (!record_expired(&field.deadline, e->call->now.wall_ms))
        return true;
    e->call->replica->request.deletes_due = true;
    bool done = elements_erase(e, RECORD_FIELD, name);
    e->call->replica->request.deletes_due = false;
    return done;
}
