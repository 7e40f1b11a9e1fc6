/* DUMP and RESTORE: one key in the format of Redis, for tools that copy keys between servers. */
#include "kv/client/events.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/db/elements.h"
#include "kv/db/key.h"
#include "kv/db/string.h"
#include "kv/rdb/read_value.h"
#include "kv/rdb/write.h"

#include <errno.h>
#include <inttypes.h>

/* --- DUMP ------------------------------------------------------------------------------------ */

/* False after replying with an error. */
static bool dump_string(struct command_call *call, const struct record *key, struct rdb_writer *w)
{
    struct buffer string;
    bool copied = string_copy_whole(call, key, &string);
    if (copied)
        rdb_writer_add(w, RECORD_KEY, bytes_of(NULL, 0), buffer_bytes(&string));
    buffer_close(&string);
    return copied;
}

/* False after replying with an error. */
static bool dump_elements(struct command_call *call, const struct record *key, struct rdb_writer *w)
{
    struct parts all;
    struct part part;
    if (!parts_of(call->replica->store, key, key->holds, &all)) {
        reply_error(call->reply, "out of memory");
        return false;
    }
    for (enum record_kind kind = RECORD_KEY; kind <= RECORD_KIND_MAX; kind++) {
        if (record_kinds[kind].holds != key->holds)
            continue;
        struct parts parts = parts_beside(&all, kind);
        for (struct parts_walk walk = parts_walk(&parts, 0); parts_next(&walk, &part);)
            rdb_writer_add(w, (uint8_t)kind, part.name, part.value);
    }
    return true;
}

static void dump_key(struct command_call *call)
{
    struct record key;
    struct rdb_writer w;
    struct buffer payload;
    if (!command_read(call, call->words[1], &key)) {
        reply_missing(call->reply);
        return;
    }
    rdb_writer_init(&w, call->replica->allocator);
    buffer_init(&payload, call->replica->allocator);
    bool read = (record_is_collection(&key) ? dump_elements : dump_string)(call, &key, &w);
    if (read)
        rdb_writer_payload(&w, &payload);
    rdb_writer_close(&w);
    if (buffer_failed(&payload))
        reply_error(call->reply, "out of memory");
    else if (buffer_size(&payload) > command_reply_bytes_max(call))
        command_refuse_reply(call);
    else if (read)
        reply_value(call->reply, buffer_bytes(&payload));
    buffer_close(&payload);
}

/* --- RESTORE --------------------------------------------------------------------------------- */

/* The entries of a stream share their field names in a payload, but not in the store. So a few bytes could ask for any
 * amount of memory and time. */
#define RESTORED_BYTES_MAX              (UINT64_C(256) << 20)
#define RESTORED_BYTES_PER_PAYLOAD_BYTE 128u

#define FREQUENCY_MAX 255

/* An error of a sink that has already replied. */
#define ANSWERED (-ECANCELED)

struct restoring {
    struct command_call *call;
    bool replaces, is_absolute;
    uint64_t expires_ms; /* 0 = never */
    uint64_t bytes; /* that the value takes in memory */
    bool begun; /* something was written */
};

/* Checks the number after IDLETIME or FREQ, or replies with an error. Neither has an effect. */
static bool restore_hint_is_valid(struct command_call *call, size_t index, bool is_idle_time)
{
    int64_t number;
    if (!command_integer(call, index, &number))
        return false;
    if (number >= 0 && (is_idle_time || number <= FREQUENCY_MAX))
        return true;
    reply_error(call->reply, is_idle_time ? "Invalid IDLETIME value, must be >= 0"
                                          : "Invalid FREQ value, must be >= 0 and <= 255");
    return false;
}

/* False after replying with an error. */
static bool read_restore_options(struct restoring *r)
{
    struct command_call *call = r->call;
    bool has_idle_time = false, has_frequency = false;
    for (size_t i = 4; i < call->word_count; i++) {
        bool has_more = i + 1 < call->word_count;
        if (command_word_is(call, i, "REPLACE")) {
            r->replaces = true;
        } else if (command_word_is(call, i, "ABSTTL")) {
            r->is_absolute = true;
        } else if (command_word_is(call, i, "IDLETIME") && has_more && !has_frequency) {
            has_idle_time = true;
            if (!restore_hint_is_valid(call, ++i, true))
                return false;
        } else if (command_word_is(call, i, "FREQ") && has_more && !has_idle_time) {
            has_frequency = true;
            if (!restore_hint_is_valid(call, ++i, false))
                return false;
        } else {
            reply_error_syntax(call->reply);
            return false;
        }
    }
    return true;
}

/* False after replying with an error. */
static bool restore_may_take_key(struct command_call *call)
{
    struct record old;
    if (command_refuse_rmw(call))
        return false;
    if (!command_use(call, call->words[1], &old))
        return true;
    reply_coded_error(call->reply, "BUSYKEY", "Target key name already exists.");
    return false;
}

/* False after replying with an error. */
static bool read_restore_expiry(struct restoring *r)
{
    int64_t ttl;
    if (!command_integer(r->call, 2, &ttl))
        return false;
    if (ttl < 0) {
        reply_error(r->call->reply, "Invalid TTL value, must be >= 0");
        return false;
    }
    return ttl == 0 ||
           command_expiry(r->call, 2,
                          r->is_absolute ? COMMAND_UNIX_MILLISECONDS : COMMAND_MILLISECONDS,
                          &r->expires_ms);
}

/* The first pass: checks a record against the limits. */
static int restore_check(void *context, struct record *rec)
{
    struct restoring *r = context;
    struct command_call *call = r->call;
    uint64_t most = RESTORED_BYTES_MAX + RESTORED_BYTES_PER_PAYLOAD_BYTE * call->words[3].size;
    if (rec->kind == RECORD_KEY) {
        r->bytes = rec->value.size;
        return command_admits_value(call, rec->value.size) ? 0 : ANSWERED;
    }
    if (!command_admits_part(call, rec->part, rec->value))
        return ANSWERED;
    r->bytes += PARTS_HEAD_BYTES + rec->part.size + rec->value.size;
    if (r->bytes <= most)
        return 0;
    reply_error(call->reply,
                "the payload unpacks to more than %" PRIu64
                " bytes; copy the key in several steps, or use ./kv-cli.sh import",
                most);
    return ANSWERED;
}

/* The second pass: writes a record. The first one ends what the key has held. */
static int restore_write(void *context, struct record *read)
{
    struct restoring *r = context;
    struct command_call *call = r->call;
    struct record rec = {.key = call->words[1], .database = call->database};
    if (read->kind == RECORD_KEY)
        return command_put(call, rec.key, read->value, r->expires_ms);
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
    rec.part = read->kind == RECORD_ITEM ? bytes_of(NULL, POSITION_RIGHT) : read->part;
    rec.value = read->value;
    return replica_write_copy(call->replica, call->now, &rec);
}

/* Passes the records of the payload to `take`, or replies with an error. */
static bool restore_pass(struct restoring *r, int (*take)(void *context, struct record *rec))
{
    struct command_call *call = r->call;
    const char *why = "";
    int error = rdb_read_payload(call->words[3], call->replica->allocator,
                                 &(struct rdb_sink){.take = take, .context = r}, &why);
    if (error == -EBADMSG)
        reply_error(call->reply, "Bad data format");
    else if (error == -ENOTSUP || error == -E2BIG)
        reply_error(call->reply, "Bad data format: simple-kv cannot store %s", why);
    else if (error != 0 && error != ANSWERED)
        reply_error(call->reply, "%s; %s",
                    error == -ENOMEM ? "out of memory" : "the disk takes no writes",
                    r->begun ? "the key is incomplete" : "nothing was written");
    return error == 0;
}

/* A value that has already expired only removes the one that it replaces. */
static void restore_expired(const struct restoring *r)
{
    struct command_call *call = r->call;
    int deleted = r->replaces ? command_delete(call, call->words[1]) : 0;
    if (deleted > 0)
        command_notify(call, EVENT_GENERIC, "del", call->words[1]);
    if (deleted >= 0)
        reply_ok(call->reply);
}

/* Reads the payload twice, so that a bad one changes nothing. */
static void restore_key(struct command_call *call)
{
    struct restoring r = {.call = call};
    if (!read_restore_options(&r) || (!r.replaces && !restore_may_take_key(call)) ||
        !read_restore_expiry(&r))
        return;
    if (!rdb_payload_is_intact(call->words[3])) {
        reply_error(call->reply, "DUMP payload version or checksum are wrong");
        return;
    }
    if (!restore_pass(&r, restore_check))
        return;
    if (r.expires_ms != 0 && r.expires_ms <= call->now.wall_ms) {
        restore_expired(&r);
    } else if (command_admits_memory(call, call->words[1], r.bytes, r.expires_ms) &&
               restore_pass(&r, restore_write)) {
        command_notify(call, EVENT_GENERIC, "restore", call->words[1]);
        reply_ok(call->reply);
    }
}

const struct command commands_dump_restore[] = {
    {"DUMP", dump_key, "generic", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | LONG | SLOW, .usage = "key",
     .summary = "the value in the format of Redis, for RESTORE"},
    {"RESTORE", restore_key, "generic", ACCESS_WRITE, .arity = -4, .keys = {KEY(1, "OW update")},
     .flags = WRITE | GROWS | SLOW,
     .usage = "key ms payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ number]",
     .summary =
         "write a reply of DUMP. Without arguments: take this connection over and write what "
         "a backup sent on it holds",
     .info = "+@dangerous", .alone = &command_restore_backup},
    {0},
};
