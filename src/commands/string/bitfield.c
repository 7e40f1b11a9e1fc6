/* BITFIELD: integers of 1 to 64 bits at any bit offset of a value, in big-endian order. */
#include "../shared/internal.h"
#include "kv/commands/table.h"
#include "kv/commands/values.h"
#include "kv/data/replica.h"

#define TYPE_TEXT                                                                                  \
    "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."

/* --- parsing -------------------------------------------------------------------------------- */

enum overflow { OVERFLOW_WRAP, OVERFLOW_SAT, OVERFLOW_FAIL };

enum operation { FIELD_GET, FIELD_SET, FIELD_INCRBY };

struct field {
    bool is_signed;
    unsigned bits; /* 1..64; at most 63 when unsigned */
    uint64_t offset; /* of the first bit */
};

struct step {
    enum operation operation;
    enum overflow overflow; /* set by the last OVERFLOW before the step */
    struct field field;
    int64_t number; /* to set or add */
};

static bool read_overflow(struct command_call *call, size_t index, enum overflow *overflow)
{
    if (command_word_is(call, index, "WRAP"))
        *overflow = OVERFLOW_WRAP;
    else if (command_word_is(call, index, "SAT"))
        *overflow = OVERFLOW_SAT;
    else if (command_word_is(call, index, "FAIL"))
        *overflow = OVERFLOW_FAIL;
    else {
        reply_error(call->reply, "Invalid OVERFLOW type specified");
        return false;
    }
    return true;
}

/* Reads a type ("i16", "u8") and the offset after it, or replies with an error. */
static bool read_field(struct command_call *call, size_t index, struct field *f)
{
    struct bytes type = call->words[index];
    int64_t bits = 0;
    f->is_signed = type.size > 0 && type.data[0] == 'i';
    if ((!f->is_signed && (type.size == 0 || type.data[0] != 'u')) ||
        !command_parse_integer(bytes_after(type, 1), &bits) || bits < 1 ||
        bits > (f->is_signed ? 64 : 63)) {
        reply_error(call->reply, TYPE_TEXT);
        return false;
    }
    f->bits = (unsigned)bits;
    return command_bit_offset(call, index + 1, f->bits, &f->offset);
}

/* Reads the operation at words[*index] and moves *index past it, or replies with an error. */
static bool bitfield_read_operation(struct command_call *call, size_t *index, struct step *step)
{
    size_t at = *index, left = call->word_count - at - 1;
    if (command_word_is(call, at, "GET") && left >= 2) {
        step->operation = FIELD_GET;
    } else if (command_word_is(call, at, "SET") && left >= 3) {
        step->operation = FIELD_SET;
    } else if (command_word_is(call, at, "INCRBY") && left >= 3) {
        step->operation = FIELD_INCRBY;
    } else {
        reply_error_syntax(call->reply);
        return false;
    }
    bool writes = step->operation != FIELD_GET;
    *index += writes ? 4 : 3;
    return read_field(call, at + 1, &step->field) &&
           (!writes || command_integer(call, at + 3, &step->number));
}

/* Reads the next step. Returns 1, 0 at the end, or -1 after replying with an error.
 *
 * Commands read their steps twice: to check them all, then to run them. So no list is allocated. */
static int next_step(struct command_call *call, size_t *index, struct step *step)
{
    while (*index + 1 < call->word_count && command_word_is(call, *index, "OVERFLOW")) {
        if (!read_overflow(call, *index + 1, &step->overflow))
            return -1;
        *index += 2;
    }
    if (*index == call->word_count)
        return 0;
    return bitfield_read_operation(call, index, step) ? 1 : -1;
}

/* --- fields --------------------------------------------------------------------------------- */

/* Bits after the end of the value are 0. */
static int64_t read_number(struct bytes value, const struct field *f)
{
    uint8_t near[9] = {0}; /* 64 bits at any bit offset span 9 bytes */
    size_t at = (size_t)(f->offset / 8), skip = (size_t)(f->offset % 8);
    size_t there = at < value.size ? value.size - at : 0;
    if (there > 0)
        memcpy(near, value.data + at, there < sizeof near ? there : sizeof near);
    uint64_t bits = __builtin_bswap64(get_u64(near)) << skip | (uint64_t)near[8] >> (8 - skip);
    /* Relies on an arithmetic right shift of negative numbers, as in GCC and Clang. */
    return f->is_signed ? (int64_t)bits >> (64 - f->bits) : (int64_t)(bits >> (64 - f->bits));
}

static void write_number(uint8_t *data, const struct field *f, int64_t number)
{
    for (unsigned i = 0; i < f->bits; i++)
        set_bit(data, f->offset + i, (uint64_t)number >> (f->bits - 1 - i) & 1);
}

/* Truncates the number to the size of the field. */
static int64_t wrapped(const struct field *f, int64_t number)
{
    uint64_t high = (uint64_t)number << (64 - f->bits);
    return f->is_signed ? (int64_t)high >> (64 - f->bits) : (int64_t)(high >> (64 - f->bits));
}

/* Computes the field's new number. False if it does not fit and OVERFLOW is FAIL. */
static bool new_number(const struct step *step, int64_t old, int64_t *number)
{
    const struct field *f = &step->field;
    int64_t most = INT64_MAX >> (f->is_signed ? 64 - f->bits : 63 - f->bits);
    int64_t least = f->is_signed ? -most - 1 : 0, sum;
    bool beyond =
        __builtin_add_overflow(step->operation == FIELD_INCRBY ? old : 0, step->number, &sum);
    bool above = beyond ? step->number > 0 : sum > most, below = beyond ? !above : sum < least;
    *number = sum;
    if (!above && !below)
        return true;
    if (step->overflow == OVERFLOW_WRAP)
        *number = wrapped(f, sum);
    else /* Like Redis, SET on an unsigned field reads a negative number as a large one. */
        *number = above || (!f->is_signed && step->operation == FIELD_SET) ? most : least;
    return step->overflow != OVERFLOW_FAIL;
}

/* --- the command ---------------------------------------------------------------------------- */

struct plan {
    uint64_t count, size; /* steps; value bytes that written fields need, 0 = reads only */
};

static bool read_plan(struct command_call *call, struct plan *plan)
{
    struct step step = {.overflow = OVERFLOW_WRAP};
    size_t index = 2;
    int outcome;
    *plan = (struct plan){.count = 0};
    while ((outcome = next_step(call, &index, &step)) == 1) {
        uint64_t end = (step.field.offset + step.field.bits + 7) / 8;
        if (step.operation != FIELD_GET && end > plan->size)
            plan->size = end;
        plan->count++;
    }
    return outcome == 0;
}

/* Runs the steps and replies to each. Returns whether a field has changed.
 *
 * data  the bytes of `value`, to be changed in place; NULL if no step writes */
static bool run_steps(struct command_call *call, uint64_t count, struct bytes value, uint8_t *data)
{
    struct step step = {.overflow = OVERFLOW_WRAP};
    size_t index = 2;
    int64_t number;
    bool changed = false;
    reply_list(call->reply, count);
    while (next_step(call, &index, &step) == 1) {
        int64_t old = read_number(value, &step.field);
        if (step.operation == FIELD_GET) {
            reply_number(call->reply, old);
        } else if (new_number(&step, old, &number)) {
            write_number(data, &step.field, number);
            changed = changed || number != old;
            reply_number(call->reply, step.operation == FIELD_SET ? old : number);
        } else {
            reply_missing(call->reply);
        }
    }
    return changed;
}

static void read_fields(struct command_call *call, const struct plan *plan)
{
    struct record rec;
    bool found = command_read(call, call->words[1], &rec);
    if (!found || command_is_string(call, &rec))
        run_steps(call, plan->count, found ? rec.value : bytes_of(NULL, 0), NULL);
}

/* Like Redis, extends a short value to the end of the last field even if no field changes. */
static void write_fields(struct command_call *call, const struct plan *plan)
{
    struct record old;
    struct buffer copy;
    struct reply_mark before = reply_mark(call->reply);
    if (!command_look_old(call, &old))
        return;
    bool grows = plan->size > old.value.size;
    if (command_copy_to_change(call, &old, grows ? plan->size : old.value.size, &copy)) {
        struct bytes value = buffer_bytes(&copy);
        if ((run_steps(call, plan->count, value, copy.data) || grows) &&
            command_put(call, call->words[1], value, old.expires_ms) != 0) {
            reply_take_back(call->reply, &before);
            reply_error(call->reply, "out of memory; nothing was written");
        }
    }
    buffer_close(&copy);
}

static void use_fields(struct command_call *call)
{
    struct plan plan;
    if (!read_plan(call, &plan))
        return;
    if (plan.size == 0)
        read_fields(call, &plan);
    else if (!command_refuse_rmw(call))
        write_fields(call, &plan);
}

static void use_fields_only_to_read(struct command_call *call)
{
    struct plan plan;
    if (!read_plan(call, &plan))
        return;
    if (plan.size == 0)
        read_fields(call, &plan);
    else
        reply_error(call->reply, "BITFIELD_RO only supports the GET subcommand");
}

const struct command commands_bitfield[] = {
    {"BITFIELD", use_fields, "bitmap", ACCESS_WRITE, .arity = -2,
     .keys = {KEY(1, "RW access update variable_flags")}, .flags = WRITE | GROWS,
     .usage = "key [GET|SET|INCRBY type offset [number]|OVERFLOW WRAP|SAT|FAIL ...]",
     .summary = "read and change integers of 1 to 64 bits within the value"},
    {"BITFIELD_RO", use_fields_only_to_read, "bitmap", ACCESS_READ, .arity = -2,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | FAST, .usage = "key [GET type offset ...]",
     .summary = "the same as BITFIELD, with GET alone"},
    {0},
};
