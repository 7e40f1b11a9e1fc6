/* LCS: the longest common subsequence of two values.
 *
 * The textbook table has a row for each byte of the first value and a column for each byte of the
 * second. A cell holds the LCS length of the two prefixes. Along a row, the length grows by 0 or 1
 * per cell, so one bit per cell is enough: 0 = it grows. 64 cells are computed at a time: see
 * Crochemore et al., "A fast and practical bit-vector algorithm for the longest common subsequence
 * problem", 2001. Backtracking through the same bits finds the subsequence. */
#include "kv/client/command.h"
#include "kv/commands/table.h"
#include "kv/db/string.h"

/* Maximum cells, with a row and a column of zeros: Redis' default. The table takes up to 64 MiB.
 * Filling it takes tens of ms, or hundreds if one value has only a few bytes. */
#define LCS_CELLS_MAX (UINT64_C(1) << 27)

#define BYTE_VALUES 256u

struct table {
    struct bytes a, b;
    size_t words; /* 64-bit words per row */
    size_t row_bytes; /* bytes per row in `rows` */
    uint64_t *row; /* owned; the last row computed */
    uint64_t *matches; /* owned; a row per distinct byte of a: 1 = b has it here */
    uint8_t *rows; /* owned; all rows; NULL = only the length is needed */
    size_t length;
};

/* --- the table ------------------------------------------------------------------------------ */

/* Fills t->matches. first: out; the row of each byte in it, NULL if a does not have the byte. */
static bool lcs_find_matches(struct table *t, struct allocator *allocator,
                             uint64_t *first[BYTE_VALUES])
{
    size_t count = 0;
    bool seen[BYTE_VALUES] = {false};
    for (size_t i = 0; i < t->a.size; i++) {
        count += !seen[t->a.data[i]];
        seen[t->a.data[i]] = true;
    }
    t->matches = allocator_zalloc(allocator, count * t->words * sizeof *t->matches);
    if (t->matches == nullptr)
        return false;
    uint64_t *next = t->matches;
    for (size_t byte = 0; byte < BYTE_VALUES; byte++) {
        first[byte] = seen[byte] ? next : nullptr;
        next += seen[byte] ? t->words : 0;
    }
    for (size_t j = 0; j < t->b.size; j++) {
        if (first[t->b.data[j]] != nullptr)
            first[t->b.data[j]][j / 64] |= UINT64_C(1) << j % 64;
    }
    return true;
}

static void make_next_row(uint64_t *row, const uint64_t *matches, size_t words)
{
    uint64_t carry = 0;
    for (size_t i = 0; i < words; i++) {
        uint64_t old = row[i], sum = old + (old & matches[i]), total = sum + carry;
        carry = sum < old || total < sum;
        row[i] = total | (old & ~matches[i]);
    }
}

static size_t count_growth(const struct table *t)
{
    size_t length = 0;
    for (size_t j = 0; j < t->b.size; j++)
        length += (t->row[j / 64] >> j % 64 & 1) == 0;
    return length;
}

/* Neither value may be empty. False when out of memory. The caller always calls close_table(). */
static bool fill(struct table *t, struct allocator *allocator, bool keeps_rows)
{
    uint64_t *first[BYTE_VALUES];
    t->words = (t->b.size + 63) / 64;
    t->row_bytes = (t->b.size + 7) / 8;
    t->row = allocator_alloc(allocator, t->words * sizeof *t->row);
    if (keeps_rows)
        t->rows = allocator_alloc(allocator, t->a.size * t->row_bytes);
    if (t->row == nullptr || (keeps_rows && t->rows == nullptr) ||
        !lcs_find_matches(t, allocator, first))
        return false;
    memset(t->row, 0xff, t->words * sizeof *t->row);
    for (size_t i = 0; i < t->a.size; i++) {
        make_next_row(t->row, first[t->a.data[i]], t->words);
        if (keeps_rows)
            memcpy(t->rows + i * t->row_bytes, t->row, t->row_bytes);
    }
    t->length = count_growth(t);
    return true;
}

static void close_table(struct table *t, struct allocator *allocator)
{
    allocator_free(allocator, t->row);
    allocator_free(allocator, t->matches);
    allocator_free(allocator, t->rows);
}

/* --- backtracking --------------------------------------------------------------------------- */

/* How far backtracking has come: the sizes of the prefixes still to search. */
struct place {
    size_t a, b;
};

/* A run of equal bytes. */
struct match {
    size_t a, b, size; /* offsets in both values; length */
};

static bool grows_at(const struct table *t, const struct place *at)
{
    const uint8_t *row = t->rows + (at->a - 1) * t->row_bytes;
    return (row[(at->b - 1) / 8] >> (at->b - 1) % 8 & 1) == 0;
}

/* Finds the last match before `at`, and moves `at` to its start. False if there is none. Of several
 * longest subsequences, follows the same one as Redis. */
static bool previous_match(const struct table *t, struct place *at, struct match *m)
{
    const uint8_t *a = t->a.data, *b = t->b.data;
    while (at->a > 0 && at->b > 0 && a[at->a - 1] != b[at->b - 1]) {
        if (grows_at(t, at))
            at->a--;
        else
            at->b--;
    }
    size_t end = at->a;
    for (; at->a > 0 && at->b > 0 && a[at->a - 1] == b[at->b - 1]; at->a--)
        at->b--;
    *m = (struct match){.a = at->a, .b = at->b, .size = end - at->a};
    return m->size > 0;
}

/* --- the command ---------------------------------------------------------------------------- */

struct lcs_options {
    bool length, matches, match_lengths; /* LEN, IDX, WITHMATCHLEN */
    int64_t least; /* MINMATCHLEN */
};

static bool read_lcs_options(struct command_call *call, struct lcs_options *o)
{
    *o = (struct lcs_options){.length = false};
    for (size_t i = 3; i < call->word_count; i++) {
        if (command_word_is(call, i, "LEN")) {
            o->length = true;
        } else if (command_word_is(call, i, "IDX")) {
            o->matches = true;
        } else if (command_word_is(call, i, "WITHMATCHLEN")) {
            o->match_lengths = true;
        } else if (command_word_is(call, i, "MINMATCHLEN") && i + 1 < call->word_count) {
            if (!command_integer(call, ++i, &o->least))
                return false;
        } else {
            reply_error_syntax(call->reply);
            return false;
        }
    }
    if (o->length && o->matches)
        reply_error(call->reply, "If you want both the length and indexes, please just use IDX.");
    return !o->length || !o->matches;
}

static void reply_text_of(struct command_call *call, const struct table *t)
{
    struct place at = {t->a.size, t->b.size};
    struct match m;
    struct buffer text;
    size_t left = t->length;
    buffer_init(&text, db_allocator(call));
    uint8_t *data = buffer_reserve(&text, left);
    while (data != nullptr && left > 0 && previous_match(t, &at, &m)) {
        left -= m.size;
        memcpy(data + left, t->a.data + m.a, m.size);
    }
    if (data != nullptr)
        reply_value(call->reply, bytes_of(data, t->length));
    else
        reply_error(call->reply, "out of memory");
    buffer_close(&text);
}

static void reply_range(struct reply *r, size_t first, size_t size)
{
    reply_list(r, 2);
    reply_number(r, (int64_t)first);
    reply_number(r, (int64_t)(first + size - 1));
}

/* Lists the last match first, in the order of backtracking. */
static void reply_matches(struct reply *r, const struct table *t, const struct lcs_options *o)
{
    struct place end = {t->a.size, t->b.size}, at = end;
    struct match m;
    uint64_t count = 0;
    while (previous_match(t, &at, &m))
        count += (int64_t)m.size >= o->least;
    reply_map(r, 2);
    reply_value_text(r, "matches");
    reply_list(r, count);
    for (at = end; previous_match(t, &at, &m);) {
        if ((int64_t)m.size < o->least)
            continue;
        reply_list(r, 2u + o->match_lengths);
        reply_range(r, m.a, m.size);
        reply_range(r, m.b, m.size);
        if (o->match_lengths)
            reply_number(r, (int64_t)m.size);
    }
    reply_value_text(r, "len");
    reply_number(r, (int64_t)t->length);
}

/* False if the key holds no string. A missing key has an empty value. */
static bool lcs_read(const struct command_call *call, size_t index, struct db_key *key)
{
    return !db_find(call, call->words[index], DB_READ, key) || key->type == DB_STRING;
}

static void compare_strings(struct command_call *call, const struct lcs_options *o,
                            struct db_string *a, struct db_string *b)
{
    struct allocator *allocator = db_allocator(call);
    if ((a->size + 1) * (b->size + 1) > LCS_CELLS_MAX) {
        reply_known_error(
            call->reply,
            "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len",
            "values of %zu and %zu bytes; LCS takes those whose sizes, each plus 1, multiply to at "
            "most %llu",
            (size_t)a->size, (size_t)b->size, (unsigned long long)LCS_CELLS_MAX);
        return;
    }
    struct table t = {.length = 0};
    bool joined = db_string_whole(a, &t.a) && db_string_whole(b, &t.b);
    bool empty = t.a.size == 0 || t.b.size == 0;
    if (!joined || (!empty && !fill(&t, allocator, !o->length)))
        reply_error(call->reply, "out of memory");
    else if (o->matches)
        reply_matches(call->reply, &t, o);
    else if (o->length)
        reply_number(call->reply, (int64_t)t.length);
    else
        reply_text_of(call, &t);
    close_table(&t, allocator);
}

static void cmd_lcs(struct command_call *call)
{
    struct lcs_options o;
    struct db_key first, second;
    struct db_string a, b;
    bool strings = lcs_read(call, 1, &first);
    if (!lcs_read(call, 2, &second) || !strings) {
        reply_error(call->reply, "The specified keys must contain string values");
        return;
    }
    if (!read_lcs_options(call, &o) || !db_string_open(call, &first, &a))
        return;
    if (db_string_open(call, &second, &b))
        compare_strings(call, &o, &a, &b);
    db_string_close(&a);
    db_string_close(&b);
}

const struct command commands_lcs[] = {
    {"LCS", cmd_lcs, "string", ACCESS_READ, .arity = -3, .keys = {KEYS(1, 2, 1, "RO access")},
     .flags = READONLY | SLOW, .usage = "key key [LEN] [IDX] [MINMATCHLEN size] [WITHMATCHLEN]",
     .summary = "Returns the longest common subsequence of two strings."},
    {},
};
