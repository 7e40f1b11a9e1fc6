/* SWAPDB: exchanges the keys of two databases. */
#include "kv/client/clients.h"
#include "kv/client/command.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/db/copying.h"
#include "kv/db/key.h"

/* Copies the live records of a database, encoded: the writes that follow free them. */
static void swapdb_copy(struct command_call *call, uint8_t database, struct buffer *copy)
{
    struct store_cursor cursor;
    struct record rec;
    uint32_t work = 0;
    store_pass_begin(&cursor, call->replica->store, STORE_KEYS, 0, STORE_PARTITIONS);
    while (store_pass_next(&cursor, &work, UINT32_MAX, &rec)) {
        if (rec.database != database || rec.tombstone || record_expired(&rec, call->now.wall_ms))
            continue;
        /* During a trim, the cursor does not know exactly what the key holds. */
        if (rec.holds == 0 ||
            store_get_in(call->replica->store, database, rec.key, call->now.wall_ms, &rec))
            copying_add_key(copy, call->replica->store, &rec);
    }
}

/* Deletes the copied keys that the other database does not have. */
static bool swapdb_delete(struct command_call *call, struct bytes copy, uint8_t other)
{
    struct record rec, found;
    while (copying_next(&copy, &rec)) {
        call->database = rec.database;
        if (rec.kind == RECORD_KEY &&
            !store_get_in(call->replica->store, other, rec.key, call->now.wall_ms, &found) &&
            command_delete(call, rec.key) < 0)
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

static bool swapdb_read_number(struct command_call *call, size_t index, const char *error,
                               int64_t *number)
{
    bool read = command_parse_integer(call->words[index], number) && *number >= INT32_MIN &&
                *number <= INT32_MAX;
    if (!read)
        reply_error(call->reply, "%s", error);
    return read;
}

static void swap_databases(struct command_call *call)
{
    int64_t first, second, count = call->replica->config.databases;
    struct buffer one, two;
    if (!swapdb_read_number(call, 1, "invalid first DB index", &first) ||
        !swapdb_read_number(call, 2, "invalid second DB index", &second))
        return;
    if (first < 0 || second < 0 || first >= count || second >= count) {
        reply_error(call->reply, "DB index is out of range");
        return;
    }
    buffer_init(&one, call->replica->allocator);
    buffer_init(&two, call->replica->allocator);
    if (first != second) {
        swapdb_copy(call, (uint8_t)first, &one);
        swapdb_copy(call, (uint8_t)second, &two);
    }
    if (buffer_failed(&one) || buffer_failed(&two))
        reply_error(call->reply, "out of memory; nothing was written");
    else if (swapdb_delete(call, buffer_bytes(&one), (uint8_t)second) &&
             swapdb_delete(call, buffer_bytes(&two), (uint8_t)first) &&
             swapdb_write(call, buffer_bytes(&one), (uint8_t)second) &&
             swapdb_write(call, buffer_bytes(&two), (uint8_t)first))
        reply_ok(call->reply);
    buffer_close(&one);
    buffer_close(&two);
}

const struct command commands_swapdb[] = {
    {"SWAPDB", swap_databases, "server", ACCESS_ADMIN, .arity = 3, .flags = WRITE | SLOW | ALL_KEYS,
     .usage = "database database", .summary = "exchange the keys of two databases",
     .info = "+fast +@keyspace +@fast +@dangerous -@slow"},
    {0},
};
