/* DUMP and RESTORE: one key in the format of Redis, for tools that copy keys between servers. */
#include "../shared/arguments.h"
#include "kv/commands/table.h"
#include "kv/db/key.h"

static void cmd_dump(struct command_call *call)
{
    struct db_key key;
    if (db_find(call, call->words[1], DB_READ, &key))
        db_dump(call, &key);
    else
        reply_missing(call->reply);
}

/* --- RESTORE --------------------------------------------------------------------------------- */

#define FREQUENCY_MAX 255

struct restoring {
    struct command_call *call;
    bool replaces, is_absolute;
    uint64_t expires_ms; /* 0 = never */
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
    struct db_key old;
    if (command_refuse_rmw(call))
        return false;
    if (!db_find(call, call->words[1], DB_CHANGE, &old))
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

static void cmd_restore(struct command_call *call)
{
    struct restoring r = {.call = call};
    if (read_restore_options(&r) && (r.replaces || restore_may_take_key(call)) &&
        read_restore_expiry(&r) &&
        db_restore(call, call->words[1], call->words[3], r.expires_ms, r.replaces))
        reply_ok(call->reply);
}

const struct command commands_dump_restore[] = {
    {"DUMP", cmd_dump, "generic", ACCESS_READ, .arity = 2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | LONG | SLOW, .usage = "key",
     .summary = "Serializes a value in the format of Redis, for RESTORE."},
    {"RESTORE", cmd_restore, "generic", ACCESS_WRITE, .arity = -4, .keys = {KEY(1, "OW update")},
     .flags = WRITE | GROWS | SLOW,
     .usage = "key ms payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ number]",
     .summary = "Creates a key from the output of DUMP. Without arguments, reads a whole backup.",
     .info = "+@dangerous", .alone = &command_restore_backup, .claims = claims_unless_replacing},
    {},
};
