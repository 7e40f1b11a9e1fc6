/* Splits the line protocol into lines, words and quoted strings. */
#include "line.h"

#include <errno.h>

struct bytes line_last(struct bytes from)
{
    bool returns = from.size > 0 && from.data[from.size - 1] == '\r';
    return bytes_of(from.data, from.size - returns);
}

size_t line_next(struct bytes from, size_t searched, struct bytes *line)
{
    if (searched >= from.size)
        return 0;
    const uint8_t *end = memchr(from.data + searched, '\n', from.size - searched);
    if (end == nullptr)
        return 0;
    size_t size = (size_t)(end - from.data);
    *line = line_last(bytes_of(from.data, size));
    return size + 1;
}

static bool line_is_space(uint8_t c)
{
    return c == ' ' || c == '\t';
}

static size_t skip_spaces(struct bytes line, size_t at)
{
    while (at < line.size && line_is_space(line.data[at]))
        at++;
    return at;
}

static size_t skip_word(struct bytes line, size_t at)
{
    while (at < line.size && !line_is_space(line.data[at]))
        at++;
    return at;
}

struct bytes line_first_word(struct bytes line)
{
    size_t start = skip_spaces(line, 0);
    struct bytes word = bytes_after(line, start);
    word.size = skip_word(line, start) - start;
    return word;
}

size_t line_second_words(struct bytes from, struct bytes *words, size_t max)
{
    struct bytes line;
    size_t count = 0, taken;
    while (count < max && (taken = line_next(from, 0, &line)) > 0) {
        size_t start = skip_spaces(line, skip_word(line, skip_spaces(line, 0)));
        words[count] = bytes_after(line, start);
        words[count].size = skip_word(line, start) - start;
        count++;
        from = bytes_after(from, taken);
    }
    return count;
}

int line_hex_digit(uint8_t c)
{
    if (c >= '0' && c <= '9')
        return c - '0';
    if (c >= 'a' && c <= 'f')
        return c - 'a' + 10;
    return c >= 'A' && c <= 'F' ? c - 'A' + 10 : -1;
}

/* Reads the escape whose backslash is at `at`. Returns its size, or 0 if it is malformed. */
static size_t line_read_escape(struct bytes line, size_t at, uint8_t *byte)
{
    if (at + 1 >= line.size)
        return 0;
    uint8_t kind = line.data[at + 1];
    if (kind == '"' || kind == '\\') {
        *byte = kind;
        return 2;
    }
    if (kind != 'x' || at + 3 >= line.size)
        return 0;
    int high = line_hex_digit(line.data[at + 2]), low = line_hex_digit(line.data[at + 3]);
    if (high < 0 || low < 0)
        return 0;
    *byte = (uint8_t)(high * 16 + low);
    return 4;
}

/* As in Redis, \' is the only escape within single quotes. Returns the size of the byte or escape at `at`. */
static size_t line_read_literal(struct bytes line, size_t at, uint8_t *byte)
{
    const bool is_escape = line.data[at] == '\\' && at + 1 < line.size && line.data[at + 1] == '\'';
    *byte = line.data[at + is_escape];
    return is_escape ? 2 : 1;
}

static bool line_is_quote(uint8_t c)
{
    return c == '"' || c == '\'';
}

/* Copies the quoted string that begins at `at` to scratch, which must have enough room. Returns the
 * index after the closing quote, or 0 if the string is malformed. */
static size_t line_read_quoted(struct bytes line, size_t at, struct buffer *scratch,
                               struct bytes *word)
{
    uint8_t *out = scratch->data + scratch->end;
    size_t size = 0;
    const uint8_t quote = line.data[at++];
    while (at < line.size && line.data[at] != quote) {
        size_t taken = 1;
        out[size] = line.data[at];
        if (quote == '\'')
            taken = line_read_literal(line, at, &out[size]);
        else if (line.data[at] == '\\')
            taken = line_read_escape(line, at, &out[size]);
        if (taken == 0)
            return 0;
        size++;
        at += taken;
    }
    if (at >= line.size || (at + 1 < line.size && !line_is_space(line.data[at + 1])))
        return 0;
    buffer_added(scratch, size);
    *word = bytes_of(out, size);
    return at + 1;
}

/* Also true for the bytes of other letters than ASCII. */
static bool line_is_alphanumeric(uint8_t c)
{
    return c >= 0x80 || (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z');
}

/* Returns the index of the quote that closes the one at `at`, or text.size. The quote of "it's" closes nothing. */
static size_t line_find_closing_quote(struct bytes text, size_t at)
{
    const uint8_t quote = text.data[at];
    for (at++; at < text.size; at += text.data[at] == '\\' ? 2 : 1) {
        if (text.data[at] == quote &&
            (at + 1 == text.size || !line_is_alphanumeric(text.data[at + 1])))
            return at;
    }
    return text.size;
}

/* Returns the index of a quote that follows punctuation and that the word does not close, as in x='a; or word.size. */
static size_t line_find_open_quote(struct bytes word)
{
    for (size_t at = 1; at < word.size; at++) {
        if (!line_is_quote(word.data[at]) || line_is_alphanumeric(word.data[at - 1]))
            continue;
        const size_t closing = line_find_closing_quote(word, at);
        if (closing == word.size)
            return at;
        at = closing;
    }
    return word.size;
}

/* True if a later word closes a quote of this one, which is the start of `rest`.
 * is_unclosed: for ' and ", an earlier search has failed. So a line is searched at most twice. */
static bool line_cuts_quotes(struct bytes word, struct bytes rest, bool is_unclosed[2])
{
    const size_t at = line_find_open_quote(word);
    if (at == word.size || is_unclosed[word.data[at] == '"'])
        return false;
    is_unclosed[word.data[at] == '"'] = true;
    return line_find_closing_quote(rest, at) < rest.size;
}

int line_split(struct bytes line, size_t rest_index, struct bytes *words, struct buffer *scratch)
{
    size_t count = 0, at = 0;
    bool is_unclosed[2] = {};
    buffer_truncate(scratch, 0);
    for (;;) {
        size_t word_end = at;
        at = skip_spaces(line, at);
        if (count > 0 && count == rest_index && word_end < line.size) {
            words[count++] = bytes_of(line.data + word_end + 1, line.size - word_end - 1);
            return (int)count;
        }
        if (at >= line.size)
            return (int)count;
        if (count == LINE_WORDS_MAX)
            return -E2BIG;
        if (line_is_quote(line.data[at])) {
            /* Reserve room for the whole line: if scratch grew later, earlier words would move. */
            if (buffer_reserve(scratch, line.size - at) == nullptr)
                return -ENOMEM;
            at = line_read_quoted(line, at, scratch, &words[count++]);
            if (at == 0)
                return -EBADMSG;
        } else {
            size_t end = skip_word(line, at);
            words[count++] = bytes_of(line.data + at, end - at);
            if (line_cuts_quotes(words[count - 1], bytes_after(line, at), is_unclosed))
                return -EILSEQ;
            at = end;
        }
    }
}

static bool needs_quotes(struct bytes key)
{
    if (key.size == 0 || line_is_quote(key.data[0]) || line_find_open_quote(key) < key.size)
        return true;
    for (size_t i = 0; i < key.size; i++) {
        if (key.data[i] <= ' ' || key.data[i] == 0x7f)
            return true;
    }
    return false;
}

void line_append_key(struct buffer *out, struct bytes key)
{
    static const char hex[] = "0123456789abcdef";
    if (!needs_quotes(key)) {
        buffer_append(out, key);
        return;
    }
    buffer_append_text(out, "\"");
    for (size_t i = 0; i < key.size; i++) {
        uint8_t c = key.data[i];
        char escape[5] = {'\\', 'x', hex[c >> 4], hex[c & 15], 0};
        if (c == '"' || c == '\\')
            buffer_append(out, bytes_of((const uint8_t[]){'\\', c}, 2));
        else if (c < ' ' || c == 0x7f)
            buffer_append_text(out, escape);
        else
            buffer_append(out, bytes_of(&c, 1));
    }
    buffer_append_text(out, "\"");
}

bool line_has_control_bytes(struct bytes word)
{
    for (size_t i = 0; i < word.size; i++) {
        if (word.data[i] < ' ' || word.data[i] == 0x7f)
            return true;
    }
    return false;
}
