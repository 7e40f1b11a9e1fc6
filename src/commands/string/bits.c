/* Commands on the bits of values. */
#include "../shared/internal.h"
#include "kv/client/events.h"
#include "kv/client/keys.h"
#include "kv/commands/table.h"
#include "kv/db/string_patch.h"

#include <inttypes.h>
#include <stdckdint.h>

/* Maximum bytes read by one BITOP: two values of the largest size, some tenths of a second. A value
 * counts as often as its key is named. */
#define BITOP_BYTES_MAX (UINT64_C(1) << 30)

/* --- one bit -------------------------------------------------------------------------------- */

bool command_bit_offset(struct command_call *call, size_t index, unsigned field_bits,
                        uint64_t *offset)
{
    struct bytes word = call->words[index];
    uint64_t size_max = db_config(call)->max_value_bytes;
    bool counts_fields = field_bits > 0 && word.size > 0 && word.data[0] == '#';
    int64_t number;
    bool is_possible = command_parse_integer(bytes_after(word, counts_fields), &number) &&
                       number >= 0 &&
                       !ckd_mul(&number, number, counts_fields ? (int64_t)field_bits : 1) &&
                       (uint64_t)number / 8 < RECORD_VALUE_BYTES_MAX;
    if (is_possible && (uint64_t)number / 8 < size_max) {
        *offset = (uint64_t)number;
        return true;
    }
    reply_known_error(call->reply,
                      is_possible
                          ? "ERR bit offset is not an integer or out of range; raise --max-value"
                          : "ERR bit offset is not an integer or out of range",
                      "an offset in bits is a whole number from 0 to %" PRIu64 " (--max-value)",
                      size_max * 8 - 1);
    return false;
}

static bool bit_in(uint8_t byte, uint64_t offset)
{
    return (byte & 0x80u >> offset % 8) != 0;
}

static void cmd_getbit(struct command_call *call)
{
    struct db_key key;
    struct db_string s;
    uint64_t offset;
    uint8_t byte;
    if (!command_bit_offset(call, 2, 0, &offset))
        return;
    db_find(call, call->words[1], DB_READ, &key);
    if (db_string_open(call, &key, &s)) {
        db_string_read(&s, offset / 8, 1, &byte);
        reply_number(call->reply, bit_in(byte, offset));
        db_string_close(&s);
    }
}

/* Writes nothing if the bit does not change. */
static void cmd_setbit(struct command_call *call)
{
    struct db_patch c;
    uint64_t offset;
    int64_t bit;
    uint8_t byte;
    if (!command_bit_offset(call, 2, 0, &offset))
        return;
    if (!command_parse_integer(call->words[3], &bit) || bit < 0 || bit > 1) {
        reply_error(call->reply, "bit is not an integer or out of range");
        return;
    }
    if (db_patch_open(call, call->words[1], &c) && db_patch_read(&c, offset / 8, 1, &byte)) {
        bool was = bit_in(byte, offset), stays = was == bit && offset / 8 < c.size;
        set_bit(&byte, offset % 8, bit);
        if (stays || db_patch_range(&c, offset / 8, bytes_of(&byte, 1), "setbit"))
            reply_number(call->reply, was);
    }
    db_patch_close(&c);
}

/* --- ranges --------------------------------------------------------------------------------- */

/* The range of BITCOUNT and BITPOS. */
struct range {
    int64_t first, last; /* both included; < 0 = from the end */
    bool bits; /* positions are in bits, not bytes */
};

/* Reads the unit of a range (BYTE, BIT), or replies with an error. */
static bool read_unit(struct command_call *call, size_t index, struct range *r)
{
    r->bits = command_word_is(call, index, "BIT");
    if (r->bits || command_word_is(call, index, "BYTE"))
        return true;
    reply_error_syntax(call->reply);
    return false;
}

/* Converts the range to bit positions within the value. False if the range is empty. */
static bool clip(struct range *r, uint64_t value_bytes)
{
    int64_t size = (int64_t)value_bytes * (r->bits ? 8 : 1);
    int64_t first = r->first < 0 ? r->first + size : r->first;
    int64_t last = r->last < 0 ? r->last + size : r->last;
    first = first < 0 ? 0 : first;
    last = last < 0 ? 0 : last;
    last = last >= size ? size - 1 : last;
    if (first > last)
        return false;
    r->first = r->bits ? first : first * 8;
    r->last = r->bits ? last : last * 8 + 7;
    r->bits = true;
    return true;
}

static void walk_range(struct db_string *s, const struct range *r, struct db_string_walk *w)
{
    db_string_walk(s, (uint64_t)r->first / 8, (uint64_t)r->last / 8 + 1, w);
}

/* Returns the bits of a clipped range that are in the span, counted from the span's first bit. */
static struct range range_in(const struct db_span *span, const struct range *r)
{
    int64_t begin = (int64_t)span->offset * 8, last = (int64_t)span->bytes.size * 8 - 1;
    return (struct range){.first = r->first > begin ? r->first - begin : 0,
                          .last = r->last - begin < last ? r->last - begin : last};
}

/* Without an instruction for it, the compiler calls a function of its own for each word. */
[[gnu::always_inline]] static inline int64_t count_ones_in(struct bytes b)
{
    int64_t count = 0;
    size_t i = 0;
    for (; b.size - i >= 64; i += 64) {
#pragma GCC unroll 8
        for (size_t word = 0; word < 8; word++)
            count += __builtin_popcountll(get_u64(b.data + i + 8 * word));
    }
    for (; b.size - i >= 8; i += 8)
        count += __builtin_popcountll(get_u64(b.data + i));
    for (; i < b.size; i++)
        count += __builtin_popcountll(b.data[i]);
    return count;
}

#ifdef __x86_64__
/* The first processors of this kind do not have the instruction. */
[[gnu::target("popcnt")]] static int64_t count_ones_by_popcnt(struct bytes b)
{
    return count_ones_in(b);
}
#endif

static int64_t count_ones(struct bytes b)
{
#ifdef __x86_64__
    if (__builtin_cpu_supports("popcnt"))
        return count_ones_by_popcnt(b);
#endif
    return count_ones_in(b);
}

static int64_t count_in_string(struct db_string *s, const struct range *r)
{
    struct db_string_walk w;
    struct db_span span;
    int64_t count = 0;
    uint8_t outside[2] = {}; /* the bits of the first and last byte outside the range */
    for (walk_range(s, r, &w); db_string_next(&w, &span);) {
        if (span.bytes.data == nullptr)
            continue;
        count += count_ones(span.bytes);
        if (span.offset == (uint64_t)r->first / 8)
            outside[0] = (uint8_t)(span.bytes.data[0] & ~(0xffu >> r->first % 8));
        if (span.offset + span.bytes.size > (uint64_t)r->last / 8)
            outside[1] = (uint8_t)(span.bytes.data[span.bytes.size - 1] & 0x7fu >> r->last % 8);
    }
    return count - count_ones(bytes_of(outside, sizeof outside));
}

/* Like Redis, checks the other words only if the key exists. */
static void cmd_bitcount(struct command_call *call)
{
    struct range r = {.last = -1};
    struct db_key key;
    struct db_string s;
    size_t words = call->word_count;
    if (words == 3 || words > 5) {
        reply_error_syntax(call->reply);
        return;
    }
    if (words > 3 && (!command_integer(call, 2, &r.first) || !command_integer(call, 3, &r.last)))
        return;
    if (words == 5 && !read_unit(call, 4, &r))
        return;
    if (!db_find(call, call->words[1], DB_READ, &key)) {
        reply_number(call->reply, 0);
        return;
    }
    if (!db_check_type(call, &key, DB_STRING) || !db_string_open(call, &key, &s))
        return;
    bool reversed = r.first < 0 && r.last < 0 && r.first > r.last;
    reply_number(call->reply, !reversed && clip(&r, s.size) ? count_in_string(&s, &r) : 0);
    db_string_close(&s);
}

/* Returns the position of the first bit in the range that equals `bit`, or -1. */
static int64_t find_bit(struct bytes value, const struct range *r, bool bit)
{
    const uint8_t other = bit ? 0 : 0xff; /* a byte without `bit` */
    const uint64_t others = bit ? 0 : UINT64_MAX;
    int64_t at = r->first / 8, end = r->last / 8;
    unsigned found = (value.data[at] ^ other) & 0xffu >> r->first % 8;
    if (found == 0) {
        at++;
        while (end - at >= 8 && get_u64(value.data + at) == others)
            at += 8;
        while (at < end && value.data[at] == other)
            at++;
        found = at <= end ? value.data[at] ^ other : 0;
    }
    if (found == 0)
        return -1;
    int64_t position = at * 8 + __builtin_clz(found) - (int)(8 * sizeof found - 8);
    return position <= r->last ? position : -1;
}

static int64_t find_in_string(struct db_string *s, const struct range *r, bool bit)
{
    struct db_span span;
    struct db_string_walk w;
    for (walk_range(s, r, &w); db_string_next(&w, &span);) {
        struct range part = range_in(&span, r);
        int64_t in_zeros = bit ? -1 : part.first;
        int64_t position = span.bytes.data == nullptr ? in_zeros : find_bit(span.bytes, &part, bit);
        if (position >= 0)
            return (int64_t)span.offset * 8 + position;
    }
    return -1;
}

static bool read_search(struct command_call *call, struct range *r)
{
    size_t words = call->word_count;
    if (words > 6) {
        reply_error_syntax(call->reply);
        return false;
    }
    return (words < 4 || command_integer(call, 3, &r->first)) &&
           (words < 6 || read_unit(call, 5, r)) &&
           (words < 5 || command_integer(call, 4, &r->last));
}

static void cmd_bitpos(struct command_call *call)
{
    struct range r = {.last = -1};
    struct db_key key;
    struct db_string s;
    int64_t bit;
    if (!command_integer(call, 2, &bit))
        return;
    if (bit != 0 && bit != 1) {
        reply_error(call->reply, "The bit argument must be 1 or 0.");
        return;
    }
    if (!read_search(call, &r))
        return;
    if (!db_find(call, call->words[1], DB_READ, &key)) {
        reply_number(call->reply, bit == 1 ? -1 : 0);
        return;
    }
    if (!db_check_type(call, &key, DB_STRING) || !db_string_open(call, &key, &s))
        return;
    bool any = clip(&r, s.size);
    int64_t position = any ? find_in_string(&s, &r, bit) : -1;
    /* Without an end, the range continues after the value, where all bits are 0. */
    if (any && position < 0 && bit == 0 && call->word_count < 5)
        position = (int64_t)s.size * 8;
    reply_number(call->reply, position);
    db_string_close(&s);
}

/* --- BITOP ---------------------------------------------------------------------------------- */

enum operation { AND, OR, XOR, NOT, OPERATIONS };

static const char *const OPERATION_NAMES[OPERATIONS] = {"AND", "OR", "XOR", "NOT"};

/* Sizes of the values that BITOP reads. A missing key has an empty value. */
struct sources {
    size_t longest, shortest;
    uint64_t bytes; /* in total */
};

/* 128 bits, which the compiler keeps in a vector register if the processor has one. */
typedef uint64_t lanes [[gnu::vector_size(16)]];

/* Combines at most sizeof(lanes) bytes. */
static inline void apply(enum operation operation, uint8_t *data, const uint8_t *with, size_t size)
{
    lanes a = {}, b = {};
    memcpy(&a, data, size);
    memcpy(&b, with, size);
    a = operation == AND ? a & b : operation == OR ? a | b : operation == XOR ? a ^ b : ~a;
    memcpy(data, &a, size);
}

[[gnu::always_inline]] static inline void apply_all(enum operation operation, uint8_t *data,
                                                    struct bytes with)
{
    size_t i = 0;
#pragma GCC unroll 4
    for (; i < with.size / sizeof(lanes) * sizeof(lanes); i += sizeof(lanes))
        apply(operation, data + i, with.data + i, sizeof(lanes));
    if (i < with.size)
        apply(operation, data + i, with.data + i, with.size - i);
}

/* Gives each operation a loop of its own. with: data NULL = zeros. */
static void combine(enum operation operation, uint8_t *data, struct bytes with)
{
    if (with.data == nullptr) {
        if (operation == AND)
            memset(data, 0, with.size);
    } else if (operation == AND) {
        apply_all(AND, data, with);
    } else if (operation == OR) {
        apply_all(OR, data, with);
    } else if (operation == XOR) {
        apply_all(XOR, data, with);
    } else {
        apply_all(NOT, data, with);
    }
}

/* False after replying with an error, because a key holds no string, or memory has run out. */
static bool bits_measure(struct command_call *call, struct sources *s)
{
    struct db_key key;
    *s = (struct sources){.shortest = SIZE_MAX};
    for (size_t i = 3; i < call->word_count; i++) {
        keys_look_ahead(call, i);
        struct db_string string;
        db_find(call, call->words[i], DB_READ, &key);
        if (!db_string_open(call, &key, &string))
            return false;
        size_t size = (size_t)string.size;
        db_string_close(&string);
        s->longest = size > s->longest ? size : s->longest;
        s->shortest = size < s->shortest ? size : s->shortest;
        s->bytes += size;
    }
    return true;
}

/* Writes the result to `data`, which has room for s->longest bytes. Or replies with an error. */
static bool operate(struct command_call *call, enum operation operation, const struct sources *s,
                    uint8_t *data)
{
    /* After the end of the shortest value, the result of AND is 0. */
    size_t size = operation == AND ? s->shortest : s->longest;
    memset(data + size, 0, s->longest - size);
    for (size_t i = 3; i < call->word_count; i++) {
        struct db_key key;
        struct db_string string;
        struct db_string_walk w;
        struct db_span span;
        keys_look_ahead(call, i);
        db_find(call, call->words[i], DB_PEEK, &key);
        if (!db_string_open(call, &key, &string))
            return false;
        if (i == 3) {
            db_string_read(&string, 0, size, data);
        } else {
            for (db_string_walk(&string, 0, size, &w); db_string_next(&w, &span);)
                combine(operation, data + span.offset, span.bytes);
        }
        db_string_close(&string);
    }
    if (operation == NOT)
        combine(NOT, data, bytes_of(data, size));
    return true;
}

/* Reads the operation and checks the number of keys, or replies with an error. */
static bool bits_read_operation(struct command_call *call, enum operation *operation)
{
    for (int i = 0; i < OPERATIONS; i++) {
        if (!command_word_is(call, 1, OPERATION_NAMES[i]))
            continue;
        *operation = (enum operation)i;
        if (*operation != NOT || call->word_count == 4)
            return true;
        reply_error(call->reply, "BITOP NOT must be called with a single source key.");
        return false;
    }
    reply_error_syntax(call->reply);
    return false;
}

/* result: data NULL = there was no memory for it. */
static void write_result(struct command_call *call, struct bytes result)
{
    if (result.data == nullptr || db_string_put(call, call->words[2], result, 0) != 0) {
        reply_error(call->reply, "out of memory; nothing was written");
        return;
    }
    command_notify(call, EVENT_STRING, "set", call->words[2]);
    reply_number(call->reply, (int64_t)result.size);
}

static void cmd_bitop(struct command_call *call)
{
    enum operation operation;
    struct buffer result;
    struct bytes key = call->words[2];
    struct sources s;
    if (!bits_read_operation(call, &operation) || !bits_measure(call, &s))
        return;
    if (s.bytes > BITOP_BYTES_MAX) {
        reply_error(call->reply, "values of %" PRIu64 " bytes; BITOP takes at most %" PRIu64,
                    s.bytes, BITOP_BYTES_MAX);
        return;
    }
    if (s.longest == 0) {
        if (db_delete(call, key) >= 0)
            reply_number(call->reply, 0);
        return;
    }
    if (!db_string_admits(call, key, s.longest, 0))
        return;
    buffer_init(&result, db_allocator(call));
    uint8_t *data = buffer_reserve(&result, s.longest);
    if (data == nullptr || operate(call, operation, &s, data))
        write_result(call, bytes_of(data, s.longest));
    buffer_close(&result);
}

const struct command commands_bits[] = {
    {"GETBIT", cmd_getbit, "bitmap", ACCESS_READ, .arity = 3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | FAST, .usage = "key offset",
     .summary = "Returns one bit of a string. Bit 0 is the highest bit of the first byte."},
    {"SETBIT", cmd_setbit, "bitmap", ACCESS_WRITE, .arity = 4, .keys = {KEY(1, "RW access update")},
     .flags = WRITE | READS_FIRST | GROWS, .usage = "key offset 0|1",
     .summary = "Sets one bit of a string, and returns the old bit.", .claims = claims_always},
    {"BITCOUNT", cmd_bitcount, "bitmap", ACCESS_READ, .arity = -2, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW, .usage = "key [first last [BYTE|BIT]]",
     .summary = "Counts the bits of a string that are 1."},
    {"BITPOS", cmd_bitpos, "bitmap", ACCESS_READ, .arity = -3, .keys = {KEY(1, "RO access")},
     .flags = READONLY | SLOW, .usage = "key 0|1 [first [last [BYTE|BIT]]]",
     .summary = "Returns the position of the first bit that is 0, or of the first that is 1."},
    {"BITOP", cmd_bitop, "bitmap", ACCESS_WRITE, .arity = -4,
     .keys = {KEY(2, "OW update"), KEYS(3, -1, 1, "RO access")},
     .flags = WRITE | READS_FIRST | GROWS | SLOW, .usage = "AND|OR|XOR|NOT new-key key [key ...]",
     .summary = "Combines strings bit by bit, and stores the result.", .claims = claims_of_store},
    {},
};
