/* Commands that change a number. They keep the key's expiry. */
#include "../shared/internal.h"
#include "kv/client/command.h"
#include "kv/client/events.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/db/elements.h"
#include "kv/db/key.h"
#include "kv/db/string.h"

/* Like command_look_old(), but old->value is the whole string, perhaps in `text`. It is empty if the string is too long
 * for a number. */
static bool look_number(struct command_call *call, struct record *old, char text[FLOAT_BYTES_MAX])
{
    struct string_view s;
    if (!command_look_old(call, old))
        return false;
    if (!string_has_parts(old))
        return true;
    if (!string_open(call, old, &s))
        return false;
    old->value = bytes_of(text, s.size < FLOAT_BYTES_MAX ? (size_t)s.size : 0);
    string_read(&s, 0, old->value.size, (uint8_t *)text);
    string_close(&s);
    return true;
}

/* --- whole numbers ------------------------------------------------------------------------- */

static bool write_number(struct command_call *call, int64_t number, uint64_t expires_ms)
{
    uint8_t text[1 + BYTES_DIGITS_MAX] = "-";
    bool negative = number < 0;
    size_t size = negative + bytes_print_u64(negative ? 0 - (uint64_t)number : (uint64_t)number,
                                             text + negative);
    return command_write(call, call->words[1], bytes_of(text, size), expires_ms);
}

/* A node with peers writes only what it has added itself. So no increment on another node is lost. */
static void numbers_add(struct command_call *call, int64_t delta)
{
    struct record old;
    char text[FLOAT_BYTES_MAX];
    int64_t number = 0;
    if (!look_number(call, &old, text))
        return;
    if (old.value.data != NULL && !command_parse_integer(old.value, &number)) {
        reply_error_not_integer(call->reply);
        return;
    }
    if ((delta < 0 && number < INT64_MIN - delta) || (delta > 0 && number > INT64_MAX - delta)) {
        reply_error(call->reply, "increment or decrement would overflow");
        return;
    }
    number += delta;
    if (call->replica->has_peers && !string_has_parts(&old)
            ? command_add_to_part(call, call->words[1], RECORD_COUNT, bytes_of(NULL, 0), delta)
            : write_number(call, number, old.expires_ms)) {
        command_notify(call, EVENT_STRING, "incrby", call->words[1]);
        reply_number(call->reply, number);
    }
}

static void increment(struct command_call *call)
{
    numbers_add(call, 1);
}

static void decrement(struct command_call *call)
{
    numbers_add(call, -1);
}

static void increment_by(struct command_call *call)
{
    int64_t delta;
    if (command_integer(call, 2, &delta))
        numbers_add(call, delta);
}

static void decrement_by(struct command_call *call)
{
    int64_t delta;
    if (!command_integer(call, 2, &delta))
        return;
    if (delta == INT64_MIN)
        reply_error(call->reply, "decrement would overflow");
    else
        numbers_add(call, -delta);
}

/* --- floating point ------------------------------------------------------------------------ */

static void increment_by_float(struct command_call *call)
{
    struct record old;
    char text[FLOAT_BYTES_MAX];
    long double number = 0, delta;
    if (!look_number(call, &old, text))
        return;
    if ((old.value.data != NULL && !command_parse_float(old.value, &number)) ||
        !command_parse_float(call->words[2], &delta)) {
        reply_error(call->reply, "value is not a valid float");
        return;
    }
    struct bytes value = bytes_of(text, command_add_floats(call, number, delta, text));
    if (value.size > 0 && command_write(call, call->words[1], value, old.expires_ms)) {
        command_notify(call, EVENT_STRING, "incrbyfloat", call->words[1]);
        reply_value(call->reply, value);
    }
}

const struct command commands_numbers[] = {
    {"INCR", increment, "string", ACCESS_WRITE, .arity = 2, .keys = {KEY(1, "RW access update")},
     .flags = WRITE | READS_FIRST | GROWS | FAST, .usage = "key",
     .summary = "add 1 to a whole number; a missing one is 0"},
    {"DECR", decrement, "string", ACCESS_WRITE, .arity = 2, .keys = {KEY(1, "RW access update")},
     .flags = WRITE | READS_FIRST | GROWS | FAST, .usage = "key",
     .summary = "subtract 1 from a whole number"},
    {"INCRBY", increment_by, "string", ACCESS_WRITE, .arity = 3,
     .keys = {KEY(1, "RW access update")}, .flags = WRITE | READS_FIRST | GROWS | FAST,
     .usage = "key number", .summary = "add to a whole number; answers the sum"},
    {"DECRBY", decrement_by, "string", ACCESS_WRITE, .arity = 3,
     .keys = {KEY(1, "RW access update")}, .flags = WRITE | READS_FIRST | GROWS | FAST,
     .usage = "key number", .summary = "subtract from a whole number; answers the difference"},
    {"INCRBYFLOAT", increment_by_float, "string", ACCESS_WRITE, .arity = 3,
     .keys = {KEY(1, "RW access update")}, .flags = WRITE | READS_FIRST | GROWS | FAST,
     .usage = "key number", .summary = "add to a number; answers the sum"},
    {0},
};
