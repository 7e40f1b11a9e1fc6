/* Helpers for commands on keys: times, reading and writing. */
#include "kv/db/key.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/events.h"
#include "kv/data/piece.h"
#include "kv/data/replica.h"
#include "kv/data/type.h"
#include "kv/peer/mesh.h"
#include "kv/peer/versions.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

/* 100 years. A greater number is probably in milliseconds. */
#define EXPIRE_SECONDS_MAX INT64_C(3162240000)

#define OUT_OF_MEMORY_TEXT "out of memory; nothing was written"

#define NOT_INTEGER_TEXT "ERR value is not an integer or out of range"

/* Maximum bytes of a client's word in an error. */
#define SHOWN_BYTES_MAX 40u

/* --- time ---------------------------------------------------------------------------------- */

static const char *const EXPECTED[] = {
    [COMMAND_SECONDS] = "a whole number of seconds, at most 3162240000, was expected",
    [COMMAND_MILLISECONDS] = "a whole number of milliseconds was expected",
    [COMMAND_UNIX_SECONDS] = "a Unix time in seconds was expected",
    [COMMAND_UNIX_MILLISECONDS] = "a Unix time in milliseconds was expected",
};
_Static_assert(EXPIRE_SECONDS_MAX == 3162240000, "the text above names the number");

static const char *const TOO_EARLY[] = {
    [COMMAND_SECONDS] = "a value can only expire after 1 second or more",
    [COMMAND_MILLISECONDS] = "a value can only expire after 1 millisecond or more",
    [COMMAND_UNIX_SECONDS] = "a value can only expire at a Unix time above 0",
    [COMMAND_UNIX_MILLISECONDS] = "a value can only expire at a Unix time above 0",
};

/* Writes Redis' error for an invalid time to `text`. */
static void invalid_time(const struct command_call *call, char *text, size_t size)
{
    char name[COMMAND_NAME_BYTES_MAX + 1] = "";
    bytes_lower(bytes_text(call->command->name), name);
    snprintf(text, size, "ERR invalid expire time in '%s' command", name);
}

static void refuse_time(struct command_call *call, size_t index, enum command_time time,
                        const char *known)
{
    struct bytes word = call->words[index];
    reply_known_error(call->reply, known, "%s, not '%.*s'", EXPECTED[time],
                      (int)(word.size < SHOWN_BYTES_MAX ? word.size : SHOWN_BYTES_MAX),
                      (const char *)word.data);
}

static int64_t values_now_ms(const struct command_call *call)
{
    return (int64_t)call->now.wall_ms;
}

static bool is_absolute(enum command_time time)
{
    return time == COMMAND_UNIX_SECONDS || time == COMMAND_UNIX_MILLISECONDS;
}

bool command_time(struct command_call *call, size_t index, enum command_time time, int64_t *when_ms)
{
    char known[64];
    int64_t number;
    int64_t unit = time == COMMAND_SECONDS || time == COMMAND_UNIX_SECONDS ? 1000 : 1;
    int64_t base = is_absolute(time) ? 0 : values_now_ms(call);
    int64_t most = time == COMMAND_SECONDS ? EXPIRE_SECONDS_MAX : (INT64_MAX - base) / unit;
    if (!command_parse_integer(call->words[index], &number)) {
        refuse_time(call, index, time, NOT_INTEGER_TEXT);
        return false;
    }
    if (number > most || number < INT64_MIN / unit) {
        invalid_time(call, known, sizeof known);
        refuse_time(call, index, time, known);
        return false;
    }
    *when_ms = number * unit + base;
    return true;
}

bool command_expiry(struct command_call *call, size_t index, enum command_time time,
                    uint64_t *expires_ms)
{
    char known[64];
    int64_t when_ms;
    if (!command_time(call, index, time, &when_ms))
        return false;
    if (when_ms <= (is_absolute(time) ? 0 : values_now_ms(call))) {
        invalid_time(call, known, sizeof known);
        reply_known_error(call->reply, known, "%s", TOO_EARLY[time]);
        return false;
    }
    *expires_ms = (uint64_t)when_ms;
    return true;
}

bool command_database(struct command_call *call, size_t index, uint8_t *database)
{
    int64_t number;
    if (!command_integer(call, index, &number))
        return false;
    if (number < INT32_MIN || number > INT32_MAX)
        reply_error(call->reply, "value is out of range, value must between %d and %d", INT32_MIN,
                    INT32_MAX);
    else if (number < 0 || number >= call->replica->config.databases)
        reply_error(call->reply, "DB index is out of range");
    else
        *database = (uint8_t)number;
    return number >= 0 && number < call->replica->config.databases;
}

/* --- writing ------------------------------------------------------------------------------- */

bool db_admits_value(struct command_call *call, uint64_t value_bytes)
{
    if (value_bytes <= call->replica->config.max_value_bytes)
        return true;
    reply_known_error(call->reply, "ERR string exceeds maximum allowed size (proto-max-bulk-len)",
                      "value of %" PRIu64 " bytes; a value takes at most %" PRIu64 " (--max-value)",
                      value_bytes, call->replica->config.max_value_bytes);
    return false;
}

static inline struct record new_record(const struct command_call *call, struct bytes key,
                                       struct bytes value, uint64_t expires_ms)
{
    return (struct record){
        .key = key, .value = value, .expires_ms = expires_ms, .database = call->database};
}

/* Of the value, only the size is used. */
static bool admits_memory(struct command_call *call, const struct record *rec)
{
    /* MULTI has checked this for all commands together: half a transaction would be wrong. */
    if (call->in_exec || call->replica->config.max_memory_bytes == 0 ||
        replica_admits_memory(call->replica, rec))
        return true;
    command_refuse_memory(call,
                          store_entry_bytes(rec->key.size, rec->value.size, rec->expires_ms != 0));
    return false;
}

static bool admits_record(struct command_call *call, const struct record *rec)
{
    return db_admits_value(call, rec->value.size) && admits_memory(call, rec);
}

bool command_admits(struct command_call *call, struct bytes key, uint64_t value_bytes,
                    uint64_t expires_ms)
{
    struct record rec = new_record(call, key, bytes_of(NULL, (size_t)value_bytes), expires_ms);
    return admits_record(call, &rec);
}

bool db_admits_memory(struct command_call *call, struct bytes key, uint64_t value_bytes,
                      uint64_t expires_ms)
{
    struct record rec = new_record(call, key, bytes_of(NULL, (size_t)value_bytes), expires_ms);
    return admits_memory(call, &rec);
}

/* Returns 1 if the key was deleted, 0 if there was none, or -ENOMEM. A write of the key can be on its way from a peer. */
static int delete_key(struct command_call *call, struct bytes key)
{
    struct record rec;
    bool found = command_look(call, key, &rec);
    if (!found && !call->replica->has_peers)
        return 0;
    rec = (struct record){.key = key, .database = call->database, .tombstone = true};
    int error = replica_write(call->replica, call->now, &rec);
    return error != 0 ? error : found;
}

static int put_record(struct command_call *call, struct record *rec)
{
    /* An expired record would take memory and count as a key until it is swept. */
    if (record_expired(rec, call->now.wall_ms))
        return delete_key(call, rec->key) < 0 ? -ENOMEM : 0;
    return replica_write(call->replica, call->now, rec);
}

int command_put(struct command_call *call, struct bytes key, struct bytes value,
                uint64_t expires_ms)
{
    struct record rec = new_record(call, key, value, expires_ms);
    return put_record(call, &rec);
}

static bool put_or_answer(struct command_call *call, struct record *rec)
{
    if (put_record(call, rec) == 0)
        return true;
    reply_error(call->reply, OUT_OF_MEMORY_TEXT);
    return false;
}

bool command_put_or_answer(struct command_call *call, struct bytes key, struct bytes value,
                           uint64_t expires_ms)
{
    struct record rec = new_record(call, key, value, expires_ms);
    return put_or_answer(call, &rec);
}

bool command_write(struct command_call *call, struct bytes key, struct bytes value,
                   uint64_t expires_ms)
{
    struct record rec = new_record(call, key, value, expires_ms);
    return admits_record(call, &rec) && put_or_answer(call, &rec);
}

bool db_keep(struct command_call *call, struct bytes bytes, struct buffer *copy)
{
    buffer_init(copy, call->replica->allocator);
    buffer_append(copy, bytes);
    if (buffer_failed(copy))
        reply_error(call->reply, OUT_OF_MEMORY_TEXT);
    return !buffer_failed(copy);
}

bool command_rewrite(struct command_call *call, struct bytes key, struct bytes value,
                     uint64_t expires_ms)
{
    struct buffer copy;
    bool written = db_keep(call, value, &copy) &&
                   command_put_or_answer(call, key, buffer_bytes(&copy), expires_ms);
    buffer_close(&copy);
    return written;
}

/* Writes the key's own record again, with another expiry. Its life goes on, so its parts stay. */
static bool change_own_expiry(struct command_call *call, const struct record *own,
                              uint64_t expires_ms)
{
    struct buffer copy;
    struct record rec = new_record(call, call->words[1], own->value, expires_ms);
    rec.since = record_since(own);
    bool copied = db_keep(call, own->value, &copy);
    rec.value = buffer_bytes(&copy);
    bool written = copied && put_or_answer(call, &rec);
    buffer_close(&copy);
    return written;
}

/* Returns true if a long value need not be written again with a new expiry part: it was with an earlier one. That is
 * not enough while a member may not know of the parts, and may put an expiry into the key's own record. */
static bool long_value_stays(const struct mesh *mesh, const struct record *own)
{
    if (own->value.size <= PIECE_SHORT_STRING_BYTES || own->expires_ms != 0 || own->since == 0)
        return false;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (m->forgotten_ms == 0 && !vector_covers(&m->agreed, own->origin, own->stamp))
            return false;
    }
    return true;
}

static bool is_everywhere(const struct mesh *mesh, const struct record *rec)
{
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (m->forgotten_ms == 0 && !vector_covers(&m->confirmed, rec->origin, rec->stamp))
            return false;
    }
    return true;
}

/* Finds an element of the key. Returns true if a member may get it only after this node's next write. */
static bool find_witness(const struct mesh *mesh, const struct record *key, struct record *element)
{
    const struct replica *r = mesh->replica;
    struct store_cursor c;
    uint32_t work = 0;
    bool found = false;
    if (mesh->members.count < 2 || !versions_know(mesh, RECORD_FORMAT))
        return false;
    store_cursor_open_parts(&c, r->store, key->database, key->key, 0);
    while (!found && store_pass_next(&c, &work, UINT32_MAX, element))
        found = element->kind != RECORD_EXPIRY;
    store_cursor_close(&c);
    return found && element->origin != r->origin && !is_everywhere(mesh, element);
}

bool command_change_expiry(struct command_call *call, const struct record *old, uint64_t expires_ms)
{
    struct replica *r = call->replica;
    struct record key = new_record(call, call->words[1], bytes_of(NULL, 0), expires_ms), own;
    struct expiry x;
    if (record_expired(&key, call->now.wall_ms))
        return db_delete_quietly(call, key.key) >= 0;
    store_find_expiry(r->store, &key, &x);
    if (old->holds != 0 || x.is_part) {
        struct record element;
        bool witnessed = find_witness(call->clients->mesh, &key, &element);
        if (replica_set_expiry(r, call->now, &key, witnessed ? &element : NULL) != 0) {
            reply_error(call->reply, OUT_OF_MEMORY_TEXT);
            return false;
        }
        CHECK(store_find_in(r->store, call->database, key.key, &own));
        if (x.is_part && long_value_stays(call->clients->mesh, &own))
            return true;
        /* The value that the parts change must not expire by its own record, here or on another node. */
        return own.tombstone || change_own_expiry(call, &own, 0);
    }
    CHECK(store_find_in(r->store, call->database, key.key, &own));
    return change_own_expiry(call, &own, expires_ms);
}

int db_delete_quietly(struct command_call *call, struct bytes key)
{
    int outcome = delete_key(call, key);
    if (outcome < 0)
        reply_error(call->reply, "out of memory; a key was not deleted");
    return outcome;
}

int db_delete(struct command_call *call, struct bytes name)
{
    int outcome = db_delete_quietly(call, name);
    if (outcome > 0)
        command_notify(call, EVENT_GENERIC, "del", name);
    return outcome;
}

const struct node_config *db_config(const struct command_call *call)
{
    return &call->replica->config;
}

struct allocator *db_allocator(const struct command_call *call)
{
    return call->replica->allocator;
}

struct random *db_random(const struct command_call *call)
{
    return &call->replica->random;
}

bool db_find(const struct command_call *call, struct bytes name, enum db_purpose purpose,
             struct db_key *key)
{
    struct replica *r = call->replica;
    struct record rec;
    bool found = (purpose & DB_CHANGE) != 0
                     ? store_use(r->store, call->database, name, call->now.wall_ms, &rec)
                     : store_get_in(r->store, call->database, name, call->now.wall_ms, &rec);
    if ((purpose & DB_INSPECT) != 0)
        ++*(found ? &r->counters.hits : &r->counters.misses);
    if (!found) {
        *key = (struct db_key){.name = name, .type = DB_NONE};
        return false;
    }
    key->name = name;
    key->type = record_is_collection(&rec) ? (enum db_type)rec.holds : DB_STRING;
    key->expires_ms = rec.expires_ms;
    key->inside.base = rec.value;
    key->inside.holds = rec.holds;
    return true;
}

const char *db_type_name(enum db_type type)
{
    return type == DB_NONE ? "none" : type_of_kind((uint8_t)type)->name;
}

void db_refuse_type(struct command_call *call, enum db_type type)
{
    reply_known_error(call->reply,
                      "WRONGTYPE Operation against a key holding the wrong kind of value",
                      "the key holds a %s", db_type_name(type));
}

/* --- reading ------------------------------------------------------------------------------- */

bool command_use(const struct command_call *call, struct bytes key, struct record *rec)
{
    return store_use(call->replica->store, call->database, key, call->now.wall_ms, rec);
}

const char *command_type(const struct record *rec)
{
    return type_of_kind(rec->holds)->name;
}

void command_refuse_type(struct command_call *call, const struct record *rec)
{
    db_refuse_type(call, (enum db_type)rec->holds);
}

bool command_look_old(struct command_call *call, struct record *old)
{
    if (command_use(call, call->words[1], old))
        return command_is_string(call, old);
    *old = (struct record){.key = call->words[1]};
    return true;
}

static bool count_read(const struct command_call *call, bool found)
{
    if (found)
        call->replica->counters.hits++;
    else
        call->replica->counters.misses++;
    return found;
}

bool command_read(const struct command_call *call, struct bytes key, struct record *rec)
{
    return count_read(call, command_use(call, key, rec));
}

bool command_inspect(const struct command_call *call, struct bytes key, struct record *rec)
{
    return count_read(call, command_look(call, key, rec));
}
