/* SWAPDB: exchanges the keys of two databases. */
#include "kv/client/shards.h"
#include "kv/commands/table.h"
#include "kv/db/keyspace.h"

static bool swapdb_read_number(struct command_call *call, size_t index, const char *error,
                               int64_t *number)
{
    bool read = command_parse_integer(call->words[index], number) && *number >= INT32_MIN &&
                *number <= INT32_MAX;
    if (!read)
        reply_error(call->reply, "%s", error);
    return read;
}

static void cmd_swapdb(struct command_call *call)
{
    int64_t first, second, count = db_config(call)->databases;
    if (shards_forbid(call, "SWAPDB") ||
        !swapdb_read_number(call, 1, "invalid first DB index", &first) ||
        !swapdb_read_number(call, 2, "invalid second DB index", &second))
        return;
    if (first < 0 || second < 0 || first >= count || second >= count)
        reply_error(call->reply, "DB index is out of range");
    else if (first == second || db_swap(call, (uint8_t)first, (uint8_t)second))
        reply_ok(call->reply);
}

const struct command commands_swapdb[] = {
    {"SWAPDB", cmd_swapdb, "server", ACCESS_ADMIN, .arity = 3, .flags = WRITE | SLOW | ALL_KEYS,
     .usage = "database database", .summary = "Exchanges the keys of two databases.",
     .info = "+fast +@keyspace +@fast +@dangerous -@slow", .claims = claims_always},
    {},
};
