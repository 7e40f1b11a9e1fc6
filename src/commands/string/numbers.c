/* Commands that change a number. They keep the key's expiry. */
#include "../shared/internal.h"
#include "kv/client/events.h"
#include "kv/commands/table.h"
#include "kv/db/string.h"

static void numbers_add(struct command_call *call, int64_t delta)
{
    int64_t sum;
    if (db_string_add(call, call->words[1], delta, &sum)) {
        command_notify(call, EVENT_STRING, "incrby", call->words[1]);
        reply_number(call->reply, sum);
    }
}

static void cmd_incr(struct command_call *call)
{
    numbers_add(call, 1);
}

static void cmd_decr(struct command_call *call)
{
    numbers_add(call, -1);
}

static void cmd_incrby(struct command_call *call)
{
    int64_t delta;
    if (command_integer(call, 2, &delta))
        numbers_add(call, delta);
}

static void cmd_decrby(struct command_call *call)
{
    int64_t delta;
    if (!command_integer(call, 2, &delta))
        return;
    if (delta == INT64_MIN)
        reply_error(call->reply, "decrement would overflow");
    else
        numbers_add(call, -delta);
}

static void cmd_incrbyfloat(struct command_call *call)
{
    struct db_key old;
    char text[FLOAT_BYTES_MAX];
    long double number = 0, delta;
    struct db_string s;
    bool found = db_find(call, call->words[1], DB_CHANGE, &old);
    if (!db_string_open(call, &old, &s))
        return;
    size_t size = s.size < sizeof text ? (size_t)s.size : 0; /* a longer string is no number */
    db_string_read(&s, 0, size, (uint8_t *)text);
    db_string_close(&s);
    if ((found && !command_parse_float(bytes_of(text, size), &number)) ||
        !command_parse_float(call->words[2], &delta)) {
        reply_error(call->reply, "value is not a valid float");
        return;
    }
    struct bytes value = bytes_of(text, command_add_floats(call, number, delta, text));
    if (value.size > 0 && db_string_write(call, call->words[1], value, old.expires_ms)) {
        command_notify(call, EVENT_STRING, "incrbyfloat", call->words[1]);
        reply_value(call->reply, value);
    }
}

const struct command commands_numbers[] = {
    {"INCR", cmd_incr, "string", ACCESS_WRITE, .arity = 2, .keys = {KEY(1, "RW access update")},
     .flags = WRITE | READS_FIRST | GROWS | FAST, .usage = "key",
     .summary = "Adds 1 to an integer. A missing key counts as 0."},
    {"DECR", cmd_decr, "string", ACCESS_WRITE, .arity = 2, .keys = {KEY(1, "RW access update")},
     .flags = WRITE | READS_FIRST | GROWS | FAST, .usage = "key",
     .summary = "Subtracts 1 from an integer. A missing key counts as 0."},
    {"INCRBY", cmd_incrby, "string", ACCESS_WRITE, .arity = 3, .keys = {KEY(1, "RW access update")},
     .flags = WRITE | READS_FIRST | GROWS | FAST, .usage = "key number",
     .summary = "Adds a number to an integer, and returns the result."},
    {"DECRBY", cmd_decrby, "string", ACCESS_WRITE, .arity = 3, .keys = {KEY(1, "RW access update")},
     .flags = WRITE | READS_FIRST | GROWS | FAST, .usage = "key number",
     .summary = "Subtracts a number from an integer, and returns the result."},
    {"INCRBYFLOAT", cmd_incrbyfloat, "string", ACCESS_WRITE, .arity = 3,
     .keys = {KEY(1, "RW access update")}, .flags = WRITE | READS_FIRST | GROWS | FAST,
     .usage = "key number", .summary = "Adds to a floating-point number, and returns the result.",
     .claims = claims_always},
    {},
};
