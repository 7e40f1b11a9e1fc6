/* Turns one key into the format of Redis, and back. */
#include "difference.h"
#include "elements_inside.h"
#include "key_record.h"
#include "kv/client/events.h"
#include "kv/client/large.h"
#include "kv/client/session.h"
#include "kv/rdb/read_value.h"
#include "kv/rdb/write.h"

#include <errno.h>
#include <inttypes.h>

/* False after replying with an error. */
static bool dump_string(struct command_call *call, const struct db_key *key, struct rdb_writer *w)
{
    struct buffer string;
    bool copied = db_string_copy(call, key, &string);
    if (copied)
        rdb_writer_add(w, RECORD_KEY, bytes_of(nullptr, 0), buffer_bytes(&string));
    buffer_close(&string);
    return copied;
}

/* False after replying with an error. */
static bool dump_elements(struct command_call *call, const struct db_key *key, struct rdb_writer *w)
{
    struct parts all;
    struct part part;
    struct listing room;
    if (!parts_of(call->replica->store, &key->inside, key->inside.holds, &all)) {
        reply_error(call->reply, "out of memory");
        return false;
    }
    parts_hide_due(&all, call->now.wall_ms);
    bool has_deadlines = parts_have_deadlines(&all);
    for (enum record_kind kind = RECORD_KEY; kind <= RECORD_KIND_MAX; kind++) {
        if (record_kinds[kind].holds != key->inside.holds)
            continue;
        struct parts parts = parts_beside(&all, kind);
        for (struct parts_walk walk = listing_walk(&parts, 0, &room); parts_next(&walk, &part);) {
            rdb_writer_add(w, (uint8_t)kind, part.name, part.value);
            uint64_t deadline_ms = has_deadlines ? parts_deadline(&all, part.name) : 0;
            if (deadline_ms != 0)
                rdb_writer_expire_field(w,
                                        deadline_ms - (uint64_t)db_config(call)->expiry_delay_ms);
        }
    }
    return true;
}

void db_dump(struct command_call *call, const struct db_key *key)
{
    struct rdb_writer w;
    struct buffer payload;
    rdb_writer_init(&w, db_allocator(call));
    buffer_init(&payload, db_allocator(call));
    bool read = (key->type == DB_STRING ? dump_string : dump_elements)(call, key, &w);
    payload.failed = read && !bulk_fits_scratch(call->clients, buffer_size(&w.body));
    if (read)
        rdb_writer_payload(&w, &payload);
    rdb_writer_close(&w);
    if (buffer_failed(&payload) || !bulk_fits_scratch(call->clients, buffer_size(&payload)))
        bulk_refuse_scratch(call);
    else if (!call->session->is_tool && buffer_size(&payload) > command_reply_bytes_max(call))
        command_refuse_reply(call);
    else if (read)
        reply_value(call->reply, buffer_bytes(&payload));
    buffer_close(&payload);
}

/* --- restoring ------------------------------------------------------------------------------- */

/* The entries of a stream share their field names in a payload, but not in the store. So a few bytes could ask for any
 * amount of memory and time. */
#define RESTORED_BYTES_MAX              (UINT64_C(256) << 20)
#define RESTORED_BYTES_PER_PAYLOAD_BYTE 128u

/* A compressed string up to this size is simply unpacked. */
#define UNCHECKED_BYTES (1u << 20)

/* An error of a sink that has already replied. */
#define ANSWERED (-ECANCELED)

struct restoring {
    struct command_call *call;
    struct bytes name, payload;
    uint64_t expires_ms; /* 0 = never */
    uint64_t bytes; /* that the value takes in memory */
    struct bulk bulk;
    bool has_content; /* other than fields that are due */
    bool begun; /* something was written */
    struct difference difference;
};

/* Turns the deadline of a field into that of this node. Returns false if the field is due. */
static bool restore_deadline(const struct command_call *call, struct record *rec)
{
    if (rec->expires_ms == 0)
        return true;
    rec->expires_ms = (uint64_t)config_delay_expiry(db_config(call), (int64_t)rec->expires_ms);
    return rec->expires_ms > call->now.wall_ms;
}

static bool restore_has_expired(const struct restoring *r)
{
    return r->expires_ms != 0 && r->expires_ms <= r->call->now.wall_ms;
}

/* The first pass: refuses a compressed string that cannot be stored, before it takes memory. It can be a value or a name.
 * If it holds several elements, --max-value does not limit it. */
static int restore_admit(void *context, uint64_t size, bool is_packed)
{
    const struct restoring *r = context;
    if (!is_packed && size > RECORD_PART_BYTES_MAX && !db_admits_value(r->call, size))
        return ANSWERED;
    if (!large_admits_rewrite(r->call, size) || !large_admits_data(r->call, size))
        return ANSWERED;
    bool fits = size <= UNCHECKED_BYTES || restore_has_expired(r) ||
                db_admits_memory(r->call, r->name, size, r->expires_ms);
    return fits ? 0 : ANSWERED;
}

/* The first pass: checks a record against the limits. */
static int restore_check(void *context, struct record *rec)
{
    struct restoring *r = context;
    struct command_call *call = r->call;
    uint64_t most = RESTORED_BYTES_MAX + RESTORED_BYTES_PER_PAYLOAD_BYTE * r->payload.size;
    difference_add(&r->difference, rec);
    if (!restore_deadline(call, rec))
        return 0;
    r->has_content = true;
    if (rec->kind == RECORD_KEY) {
        r->bytes = rec->value.size;
        return db_admits_value(call, rec->value.size) ? 0 : ANSWERED;
    }
    if (!elements_admit_size(call, rec->part, rec->value))
        return ANSWERED;
    r->bytes += PARTS_HEAD_BYTES + rec->part.size + rec->value.size;
    size_t name_bytes = rec->kind == RECORD_ITEM ? POSITION_BYTES : rec->part.size;
    elements_count_new(&r->bulk, r->name, rec->kind, name_bytes + rec->value.size);
    if (r->bytes <= most)
        return 0;
    reply_error(call->reply,
                "the payload unpacks to more than %" PRIu64
                " bytes; copy the key in several steps, or use simple-kv import",
                most);
    return ANSWERED;
}

/* The second pass: writes a record. The first one ends what the key has held. */
static int restore_write(void *context, struct record *read)
{
    struct restoring *r = context;
    struct command_call *call = r->call;
    struct record rec = {.key = r->name, .database = call->database};
    if (read->kind == RECORD_KEY)
        return db_string_put(call, rec.key, read->value, r->expires_ms);
    if (!restore_deadline(call, read))
        return 0;
    if (!r->begun) {
        struct record beginning = rec;
        beginning.expires_ms = r->expires_ms;
        beginning.tombstone = true;
        int error = replica_write_copy(call->replica, call->now, &beginning);
        if (error != 0)
            return error;
        r->begun = true;
    }
    rec.kind = read->kind;
    rec.part = read->kind == RECORD_ITEM ? bytes_of(nullptr, POSITION_RIGHT) : read->part;
    rec.value = read->value;
    rec.expires_ms = read->expires_ms;
    return replica_write_copy(call->replica, call->now, &rec);
}

/* Passes the records of the payload to the sink, or replies with an error. */
static bool restore_pass(struct restoring *r, struct rdb_sink sink)
{
    struct command_call *call = r->call;
    const char *why = "";
    sink.context = r;
    int error = rdb_read_payload(r->payload, call->replica->allocator, &sink, &why);
    if (error == -EBADMSG)
        reply_error(call->reply, "Bad data format");
    else if (error == -ENOTSUP || error == -E2BIG)
        reply_error(call->reply, "Bad data format: simple-kv cannot store %s", why);
    else if (error != 0 && error != ANSWERED)
        reply_error(call->reply, "%s; %s", replica_error_text(error),
                    r->begun ? "the key is incomplete" : "nothing was written");
    return error == 0;
}

static bool restore_key(struct restoring *r, bool replaces)
{
    struct command_call *call = r->call;
    if (!restore_pass(r, (struct rdb_sink){.take = restore_check, .admit = restore_admit}))
        return false;
    /* A value that has already expired only removes the one that it replaces. */
    if (!r->has_content || restore_has_expired(r))
        return !replaces || db_delete(call, r->name) >= 0;
    if (!db_admits_memory(call, r->name, r->bytes, r->expires_ms))
        return false;
    int outcome = difference_write(&r->difference);
    difference_close(&r->difference); /* its memory is free for the second pass */
    if (outcome == 0 && !bulk_admits(call, &r->bulk, ELEMENTS_COPY_IN_STEPS))
        return false;
    if (outcome < 0 || (outcome == 0 && !restore_pass(r, (struct rdb_sink){.take = restore_write})))
        return false;
    command_notify(call, EVENT_GENERIC, "restore", r->name);
    return true;
}

bool db_restore(struct command_call *call, struct bytes name, struct bytes payload,
                uint64_t expires_ms, bool replaces)
{
    struct restoring r = {.call = call, .name = name, .payload = payload, .expires_ms = expires_ms};
    if (!rdb_payload_is_intact(payload)) {
        reply_error(call->reply, "DUMP payload version or checksum are wrong");
        return false;
    }
    difference_init(&r.difference, call, name, expires_ms);
    bool done = restore_key(&r, replaces);
    difference_close(&r.difference);
    return done;
}
