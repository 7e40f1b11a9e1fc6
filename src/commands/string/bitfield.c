/* BITFIELD: integers of 1 to 64 bits at any bit offset of a value, in big-endian order. */
#include "../shared/internal.h"
#include "kv/commands/table.h"
#include "kv/db/string_patch.h"

#include <stdckdint.h>

#define TYPE_TEXT                                                                                  \
    "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."

/* --- parsing -------------------------------------------------------------------------------- */

enum overflow { OVERFLOW_WRAP, OVERFLOW_SAT, OVERFLOW_FAIL };

enum field_operation { FIELD_GET, FIELD_SET, FIELD_INCRBY };

struct field {
    bool is_signed;
    unsigned bits; /* 1..64; at most 63 when unsigned */
    uint64_t offset; /* of the first bit */
};

struct step {
    enum field_operation operation;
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

/* 64 bits at any bit offset span 9 bytes. */
#define FIELD_BYTES_MAX 9u

/* Returns how many bytes have bits of the field. */
static size_t field_bytes(const struct field *f)
{
    return (size_t)(f->offset % 8 + f->bits + 7) / 8;
}

/* near: begins with the first byte of the field. */
static int64_t read_number(const uint8_t near[FIELD_BYTES_MAX], const struct field *f)
{
    size_t skip = (size_t)(f->offset % 8);
    uint64_t bits = __builtin_bswap64(get_u64(near)) << skip | (uint64_t)near[8] >> (8 - skip);
    /* Relies on an arithmetic right shift of negative numbers, as in GCC and Clang. */
    return f->is_signed ? (int64_t)bits >> (64 - f->bits) : (int64_t)(bits >> (64 - f->bits));
}

static void write_number(uint8_t near[FIELD_BYTES_MAX], const struct field *f, int64_t number)
{
    for (unsigned i = 0; i < f->bits; i++)
        set_bit(near, f->offset % 8 + i, (uint64_t)number >> (f->bits - 1 - i) & 1);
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
    bool beyond = ckd_add(&sum, step->operation == FIELD_INCRBY ? old : 0, step->number);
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

static void read_fields(struct command_call *call, const struct plan *plan)
{
    struct db_key key;
    struct db_string s;
    struct step step = {.overflow = OVERFLOW_WRAP};
    db_find(call, call->words[1], DB_READ, &key);
    if (!db_string_open(call, &key, &s))
        return;
    reply_list(call->reply, plan->count);
    for (size_t index = 2; next_step(call, &index, &step) == 1;) {
        uint8_t near[FIELD_BYTES_MAX] = {};
        db_string_read(&s, step.field.offset / 8, field_bytes(&step.field), near);
        reply_number(call->reply, read_number(near, &step.field));
    }
    db_string_close(&s);
}

/* Runs a step and replies to it. False if out of memory. *event: set unless the step only reads or is refused. */
static bool run_step(struct db_patch *c, const struct step *step, const char **event)
{
    const struct field *f = &step->field;
    struct reply *reply = c->call->reply;
    uint8_t near[FIELD_BYTES_MAX] = {};
    int64_t number;
    if (!db_patch_read(c, f->offset / 8, field_bytes(f), near))
        return false;
    int64_t old = read_number(near, f);
    if (step->operation == FIELD_GET) {
        reply_number(reply, old);
    } else if (new_number(step, old, &number)) {
        *event = "setbit";
        write_number(near, f, number);
        if (number != old && !db_patch_write(c, f->offset / 8, bytes_of(near, field_bytes(f))))
            return false;
        reply_number(reply, step->operation == FIELD_SET ? old : number);
    } else {
        reply_missing(reply);
    }
    return true;
}

/* If memory runs out, an error replaces the whole list. */
static void run_steps(struct db_patch *c, uint64_t count)
{
    struct command_call *call = c->call;
    struct step step = {.overflow = OVERFLOW_WRAP};
    struct reply_mark before = reply_mark(call->reply);
    const char *event = nullptr;
    bool done = true;
    call->reply->counts = nullptr; /* the error of a step is taken back */
    reply_list(call->reply, count);
    for (size_t index = 2; done && next_step(call, &index, &step) == 1;)
        done = run_step(c, &step, &event);
    if (done && db_patch_end(c, event)) {
        call->reply->counts = before.reply.counts;
        return;
    }
    reply_take_back(call->reply, &before);
    db_patch_refuse(c);
}

/* Like Redis, extends a short value to the end of the last field even if no field changes. */
static void write_fields(struct command_call *call, const struct plan *plan)
{
    struct db_patch c;
    struct step step = {.overflow = OVERFLOW_WRAP};
    if (!db_patch_open(call, call->words[1], &c))
        return;
    for (size_t index = 2; next_step(call, &index, &step) == 1;) {
        if (step.operation != FIELD_GET)
            db_patch_plan(&c, step.field.offset / 8, field_bytes(&step.field));
    }
    if (db_patch_begin(&c))
        run_steps(&c, plan->count);
    db_patch_close(&c);
}

static void cmd_bitfield(struct command_call *call)
{
    struct plan plan;
    if (!read_plan(call, &plan))
        return;
    if (plan.size == 0)
        read_fields(call, &plan);
    else if (!command_refuse_rmw(call))
        write_fields(call, &plan);
}

static void cmd_bitfield_ro(struct command_call *call)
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
    {"BITFIELD", cmd_bitfield, "bitmap", ACCESS_WRITE, .arity = -2,
     .keys = {KEY(1, "RW access update variable_flags")}, .flags = WRITE | GROWS,
     .usage = "key [GET|SET|INCRBY type offset [number]|OVERFLOW WRAP|SAT|FAIL ...]",
     .summary = "Reads and changes integers of 1 to 64 bits within a string.",
     .claims = claims_of_bitfield},
    {"BITFIELD_RO", cmd_bitfield_ro, "bitmap", ACCESS_READ, .arity = -2,
     .keys = {KEY(1, "RO access")}, .flags = READONLY | FAST, .usage = "key [GET type offset ...]",
     .summary = "Reads integers of 1 to 64 bits within a string."},
    {},
};
