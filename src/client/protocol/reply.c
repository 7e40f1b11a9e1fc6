/* Writes replies for the line protocol and RESP directly to the output buffer. Only the line count
 * of a list is inserted later, when it is known. */
#include "kv/client/reply.h"

#include "kv/base/check.h"
#include "kv/base/decimal.h"
#include "line.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#define REASON_BYTES_MAX 512

/* A line count with \n and NUL, and the \n after a value. */
#define LINES_BYTES_MAX 24

static bool is_line(const struct reply *r)
{
    return r->form == REPLY_LINE;
}

/* --- lists, as lines ----------------------------------------------------------------------- */

/* Writes the number of lines in the outermost list. Returns the size. */
static size_t print_count(const struct reply *r, char number[LINES_BYTES_MAX])
{
    return (size_t)snprintf(number, LINES_BYTES_MAX, "%" PRIu64 "\n", r->lines);
}

/* Inserts the number of lines before the list. */
static void end_outermost(struct reply *r)
{
    char number[LINES_BYTES_MAX];
    size_t digits = print_count(r, number);
    if (buffer_reserve(r->out, digits) == nullptr)
        return;
    uint8_t *begin = r->out->data + r->out->start + r->begun;
    memmove(begin + digits, begin, buffer_size(r->out) - r->begun);
    memcpy(begin, number, digits);
    buffer_added(r->out, digits);
}

/* Counts a complete element, and closes the lists that it completes. lines: of the element. */
static void element_done(struct reply *r, uint64_t lines)
{
    if (r->depth == 0)
        return;
    r->lines += lines;
    while (r->depth > 0 && --r->left[r->depth - 1] == 0)
        r->depth--;
    if (r->depth == 0)
        end_outermost(r);
}

static void remove_count(struct reply *r)
{
    char number[LINES_BYTES_MAX];
    size_t digits = print_count(r, number);
    uint8_t *begin = r->out->data + r->out->start + r->begun;
    memmove(begin, begin + digits, buffer_size(r->out) - r->begun - digits);
}

static void begin_lines(struct reply *r, uint64_t count)
{
    if (count == 0) {
        if (r->depth == 0)
            buffer_append_text(r->out, "0\n");
        element_done(r, 0);
        return;
    }
    if (r->depth == 0) {
        r->begun = buffer_size(r->out);
        r->lines = 0;
    }
    CHECK(r->depth < REPLY_DEPTH_MAX);
    r->left[r->depth++] = count;
}

static void end_line(struct reply *r)
{
    buffer_append_text(r->out, "\n");
    element_done(r, 1);
}

static void line_of_text(struct reply *r, const char *text)
{
    buffer_append_text(r->out, text);
    end_line(r);
}

/* --- RESP ---------------------------------------------------------------------------------- */

/* Type, digits and \r\n. */
#define LENGTH_BYTES_MAX (1 + BYTES_DIGITS_MAX + 2)

/* Returns the size. Formats by hand for speed, because most replies run this. */
static inline size_t print_length(uint8_t *at, char type, uint64_t number)
{
    size_t size;
    at[0] = (uint8_t)type;
    if (number < 10) {
        at[1] = (uint8_t)('0' + number);
        size = 2;
    } else if (number < 100) {
        at[1] = (uint8_t)('0' + (unsigned)number / 10);
        at[2] = (uint8_t)('0' + (unsigned)number % 10);
        size = 3;
    } else {
        size = 1 + bytes_print_u64(number, at + 1);
    }
    memcpy(at + size, "\r\n", 2);
    return size + 2;
}

static void append_length(struct buffer *out, char type, uint64_t number)
{
    uint8_t *at = buffer_reserve(out, LENGTH_BYTES_MAX);
    if (at != nullptr)
        buffer_added(out, print_length(at, type, number));
}

/* The most that a bulk string takes besides its value. */
#define BULK_BYTES_MORE (LENGTH_BYTES_MAX + 2)

/* Returns the size. */
static inline size_t print_bulk(uint8_t *at, struct bytes value)
{
    size_t head = print_length(at, '$', value.size);
    bytes_copy(value, at + head);
    memcpy(at + head + value.size, "\r\n", 2);
    return head + value.size + 2;
}

static void append_bulk(struct buffer *out, struct bytes value)
{
    uint8_t *at = buffer_reserve(out, BULK_BYTES_MORE + value.size);
    if (at != nullptr)
        buffer_added(out, print_bulk(at, value));
}

static void append_bulks(struct buffer *out, const struct bytes *values, size_t count)
{
    size_t most = count * BULK_BYTES_MORE;
    for (size_t i = 0; i < count; i++)
        most += values[i].size;
    uint8_t *begin = buffer_reserve(out, most), *at = begin;
    if (begin == nullptr)
        return;
    for (size_t i = 0; i < count; i++)
        at += print_bulk(at, values[i]);
    buffer_added(out, (size_t)(at - begin));
}

static void append_null(struct reply *r, const char *resp2)
{
    buffer_append_text(r->out, r->form == REPLY_RESP3 ? "_\r\n" : resp2);
}

/* --- one element --------------------------------------------------------------------------- */

void reply_ok(struct reply *r)
{
    if (is_line(r))
        line_of_text(r, "OK");
    else
        buffer_append_text(r->out, "+OK\r\n");
}

void reply_status(struct reply *r, const char *text)
{
    if (is_line(r)) {
        line_of_text(r, text);
        return;
    }
    buffer_append_text(r->out, "+");
    buffer_append_text(r->out, text);
    buffer_append_text(r->out, "\r\n");
}

void reply_known_status(struct reply *r, const char *known, const char *people)
{
    reply_status(r, is_line(r) ? people : known);
}

void reply_pong(struct reply *r)
{
    /* Load balancers' checks for Redis look for the +; redis-benchmark also looks for \r\n. */
    reply_known_status(r, "PONG", r->returns ? "+PONG\r" : "+PONG");
}

void reply_goodbye(struct reply *r)
{
    reply_known_status(r, "OK", r->returns ? "+OK\r" : "+OK");
}

void reply_value(struct reply *r, struct bytes value)
{
    if (is_line(r)) {
        /* Reserve room for line end and line count, too: growing later could double the buffer. */
        buffer_reserve(r->out, value.size + LINES_BYTES_MAX);
        buffer_append(r->out, value);
        end_line(r);
    } else {
        append_bulk(r->out, value);
    }
}

void reply_values(struct reply *r, const struct bytes *values, size_t count)
{
    for (size_t i = 0; is_line(r) && i < count; i++)
        reply_value(r, values[i]);
    if (!is_line(r))
        append_bulks(r->out, values, count);
}

void reply_begin_value(struct reply *r, uint64_t size)
{
    if (!is_line(r))
        append_length(r->out, '$', size);
}

void reply_end_value(struct reply *r)
{
    buffer_append_text(r->out, is_line(r) ? "\n" : "\r\n");
}

void reply_value_text(struct reply *r, const char *text)
{
    reply_value(r, bytes_text(text));
}

void reply_key(struct reply *r, struct bytes key)
{
    if (is_line(r)) {
        line_append_key(r->out, key);
        end_line(r);
    } else {
        append_bulk(r->out, key);
    }
}

void reply_missing(struct reply *r)
{
    if (is_line(r))
        line_of_text(r, "NOT_FOUND");
    else
        append_null(r, "$-1\r\n");
}

void reply_missing_list(struct reply *r)
{
    if (is_line(r))
        line_of_text(r, "NOT_FOUND");
    else
        append_null(r, "*-1\r\n");
}

void reply_number(struct reply *r, int64_t number)
{
    if (is_line(r)) {
        buffer_append_i64(r->out, number);
        end_line(r);
    } else if (number >= 0) {
        append_length(r->out, ':', (uint64_t)number);
    } else {
        buffer_append_text(r->out, ":");
        buffer_append_i64(r->out, number);
        buffer_append_text(r->out, "\r\n");
    }
}

void reply_digits(struct reply *r, struct bytes digits)
{
    if (r->form != REPLY_RESP3) {
        reply_value(r, digits);
        return;
    }
    buffer_append_text(r->out, ",");
    buffer_append(r->out, digits);
    buffer_append_text(r->out, "\r\n");
}

void reply_double(struct reply *r, double number)
{
    uint8_t digits[DECIMAL_BYTES_MAX];
    reply_digits(r, bytes_of(digits, decimal_print(number, digits)));
}

/* --- several ------------------------------------------------------------------------------- */

static void reply_begin(struct reply *r, char type, uint64_t count)
{
    if (is_line(r))
        begin_lines(r, count);
    else
        append_length(r->out, type, count);
}

void reply_list(struct reply *r, uint64_t count)
{
    reply_begin(r, '*', count);
}

void reply_set(struct reply *r, uint64_t count)
{
    reply_begin(r, r->form == REPLY_RESP3 ? '~' : '*', count);
}

void reply_push(struct reply *r, uint64_t count)
{
    reply_begin(r, r->form == REPLY_RESP3 ? '>' : '*', count);
}

void reply_map(struct reply *r, uint64_t count)
{
    if (r->form == REPLY_RESP3)
        reply_begin(r, '%', count);
    else
        reply_begin(r, '*', 2 * count);
}

static void append_text_lines(struct reply *r, struct bytes lines)
{
    uint64_t count = 0;
    for (size_t i = 0; i < lines.size; i++)
        count += lines.data[i] == '\n';
    if (r->depth == 0) {
        buffer_append_u64(r->out, count);
        buffer_append_text(r->out, "\n");
    }
    buffer_append(r->out, lines);
    element_done(r, count);
}

void reply_text(struct reply *r, struct bytes lines)
{
    if (is_line(r)) {
        append_text_lines(r, lines);
    } else if (r->form == REPLY_RESP2) {
        append_bulk(r->out, lines);
    } else {
        append_length(r->out, '=', lines.size + 4);
        buffer_append_text(r->out, "txt:");
        buffer_append(r->out, lines);
        buffer_append_text(r->out, "\r\n");
    }
}

void reply_info(struct reply *r, struct bytes lines)
{
    size_t count = 0, size = lines.size;
    if (is_line(r)) {
        append_text_lines(r, lines);
        return;
    }
    for (struct bytes rest = lines; rest.size > 0; count++)
        bytes_take_until(&rest, '\n');
    append_length(r->out, r->form == REPLY_RESP3 ? '=' : '$',
                  size + count + (r->form == REPLY_RESP3 ? strlen("txt:") : 0));
    if (r->form == REPLY_RESP3)
        buffer_append_text(r->out, "txt:");
    uint8_t *at = size == 0 ? nullptr : buffer_reserve(r->out, size + count);
    while (at != nullptr && lines.size > 0) {
        const struct bytes line = bytes_take_until(&lines, '\n');
        bytes_copy(line, at);
        bytes_copy(bytes_text("\r\n"), at + line.size);
        at += line.size + 2;
        buffer_added(r->out, line.size + 2);
    }
    buffer_append_text(r->out, "\r\n");
}

/* --- taking back --------------------------------------------------------------------------- */

struct reply_mark reply_mark(const struct reply *r)
{
    return (struct reply_mark){.reply = *r, .size = buffer_size(r->out)};
}

void reply_take_back(struct reply *r, const struct reply_mark *mark)
{
    /* The last element of a list has also inserted the line count, which is before the mark. */
    if (is_line(r) && mark->reply.depth > 0 && r->depth == 0 && !buffer_failed(r->out))
        remove_count(r);
    buffer_truncate(r->out, mark->size);
    *r = mark->reply;
}

/* --- errors -------------------------------------------------------------------------------- */

/* Keeps the error on one line, as it may quote bytes from a client. */
static void reply_clean(const struct reply *r, char *reason)
{
    for (char *c = reason; *c != 0; c++) {
        if (is_line(r) && (unsigned char)*c < ' ')
            *c = '?';
        else if (*c == '\r' || *c == '\n')
            *c = ' ';
    }
}

/* code: begins with the error's code, which the line protocol does not show. NULL = `reason` does. */
static void append_error(struct reply *r, const char *code, char *reason)
{
    reply_clean(r, reason);
    r->errors++;
    if (r->counts != nullptr)
        error_counts_add(r->counts, code != nullptr ? code : reason);
    buffer_append_text(r->out, is_line(r) ? "ERROR " : "-");
    if (!is_line(r) && code != nullptr) {
        buffer_append_text(r->out, code);
        buffer_append_text(r->out, " ");
    }
    buffer_append_text(r->out, reason);
    if (is_line(r))
        end_line(r);
    else
        buffer_append_text(r->out, "\r\n");
}

void reply_error(struct reply *r, const char *format, ...)
{
    char reason[REASON_BYTES_MAX];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(reason, sizeof reason, format, arguments);
    va_end(arguments);
    append_error(r, "ERR", reason);
}

void reply_coded_error(struct reply *r, const char *code, const char *format, ...)
{
    char reason[REASON_BYTES_MAX];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(reason, sizeof reason, format, arguments);
    va_end(arguments);
    append_error(r, code, reason);
}

void reply_known_error(struct reply *r, const char *known, const char *format, ...)
{
    char reason[REASON_BYTES_MAX];
    va_list arguments;
    if (is_line(r)) {
        va_start(arguments, format);
        vsnprintf(reason, sizeof reason, format, arguments);
        va_end(arguments);
        append_error(r, known, reason);
    } else {
        snprintf(reason, sizeof reason, "%s", known);
        append_error(r, nullptr, reason);
    }
}

void reply_error_syntax(struct reply *r)
{
    reply_error(r, "syntax error");
}

void reply_error_not_integer(struct reply *r)
{
    reply_error(r, "value is not an integer or out of range");
}

/* --- counting errors -------------------------------------------------------------------------- */

void error_counts_add(struct error_counts *counts, const char *text)
{
    struct error_count *list = counts->list;
    struct error_count added = {.count = 0};
    size_t i = 0;
    snprintf(added.code, sizeof added.code, "%.*s", (int)strcspn(text, " "), text);
    while (i < counts->used && strcmp(list[i].code, added.code) < 0)
        i++;
    if (i == counts->used || strcmp(list[i].code, added.code) != 0) {
        if (counts->used == ERROR_CODES_MAX)
            return;
        memmove(list + i + 1, list + i, (counts->used++ - i) * sizeof *list);
        list[i] = added;
    }
    list[i].count++;
}

uint64_t error_counts_sum(const struct error_counts *counts)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < counts->used; i++)
        sum += counts->list[i].count;
    return sum;
}
