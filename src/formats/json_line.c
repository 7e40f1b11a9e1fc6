/* Follows the strings and braces of a line while it reads the line. */
#include "kv/formats/json_line.h"

#include "kv/disk/segment.h"

#include <errno.h>

/* A shorter line always reaches the parser, which describes a fault better. */
#define LINE_STEP_BYTES 4096u
#define LINE_PER_VALUE  8u /* an escape takes up to six bytes */

/* Windows writes it at the beginning of a text. If files were joined, it is also in other lines. */
#define ORDER_MARK "\xef\xbb\xbf"

struct line_shape {
    bool has_text, in_string, in_escape;
    int64_t depth; /* of braces */
    int64_t string_bytes; /* of the last string; an escape counts as one */
    const char *fault; /* NULL = none so far */
};

static void follow_string(struct line_shape *s, uint8_t c)
{
    s->string_bytes += !s->in_escape ? 1 : c == 'u' ? -4 : 0;
    s->in_string = s->in_escape || c != '"';
    s->in_escape = !s->in_escape && c == '\\';
}

static void follow_byte(struct line_shape *s, uint8_t c)
{
    if (c == '\0') {
        s->fault = "this is no JSON object: it has a NUL byte";
    } else if (s->in_string) {
        follow_string(s, c);
    } else if (c != ' ' && c != '\t' && c != '\r' && c != '\n') {
        if (s->depth == 0 && s->has_text)
            s->fault = "expected a line break after each JSON object";
        else if (s->depth == 0 && c == '[')
            s->fault = "this is a JSON array; convert it to JSON lines with: jq -c '.[]'";
        else if (s->depth == 0 && c != '{')
            s->fault = "this is no JSON object: it does not begin with {";
        s->has_text = true;
        s->depth += (c == '{') - (c == '}');
        s->in_string = c == '"';
        s->string_bytes = 0;
    }
}

static bool line_begins(struct bytes line, const char *with, size_t size)
{
    return line.size >= size && memcmp(line.data, with, size) == 0;
}

/* Returns NULL unless the first line shows another kind of file. */
static const char *name_other_format(struct bytes line)
{
    if (line_begins(line, "\xff\xfe", 2) || line_begins(line, "\xfe\xff", 2))
        return "this is UTF-16; save the file as UTF-8, or convert it with: iconv -f UTF-16 -t "
               "UTF-8";
    if (line_begins(line, SEGMENT_MAGIC, SEGMENT_MAGIC_BYTES))
        return "this is a backup; use restore, not import";
    return nullptr;
}

/* Returns true if the line goes on. */
static bool read_line_step(FILE *in, struct buffer *line, struct line_shape *s)
{
    uint8_t step[LINE_STEP_BYTES];
    size_t size = 0;
    int c = 0;
    while (size < sizeof step && c != '\n' && (c = getc_unlocked(in)) != EOF)
        step[size++] = (uint8_t)c;
    struct bytes text = bytes_of(step, size);
    if (buffer_size(line) == 0 && line_begins(text, ORDER_MARK, strlen(ORDER_MARK)))
        text = bytes_after(text, strlen(ORDER_MARK));
    for (size_t i = 0; i < text.size && s->fault == nullptr; i++)
        follow_byte(s, text.data[i]);
    buffer_append(line, text);
    return c != '\n' && c != EOF && !buffer_failed(line);
}

/* Returns NULL, or why it has given up before the end of the line. */
static const char *read_whole_line(FILE *in, struct json_line_limits limits, struct buffer *line,
                                   struct line_shape *s)
{
    const size_t base64_bytes_max = (limits.value_bytes + 2) / 3 * 4;
    buffer_truncate(line, 0);
    while (read_line_step(in, line, s)) {
        if (s->fault != nullptr)
            return s->fault;
        if (s->in_string && s->string_bytes > (int64_t)base64_bytes_max)
            return "a text has no end, or is longer than any value can be";
        if (buffer_size(line) / LINE_PER_VALUE > limits.value_bytes)
            return "the line is too long; split a large collection into several lines";
        if (buffer_size(line) > limits.memory_bytes)
            return "the line has no end, or is too long for the memory limit of this program";
    }
    return nullptr;
}

int json_line_read(FILE *in, struct json_line_limits limits, struct buffer *line, uint64_t *number,
                   const char **fault)
{
    while (!feof(in)) {
        struct line_shape shape = {};
        ++*number;
        *fault = read_whole_line(in, limits, line, &shape);
        if (ferror(in) || buffer_failed(line))
            return ferror(in) ? -EIO : -ENOMEM;
        const char *other = *number == 1 ? name_other_format(buffer_bytes(line)) : nullptr;
        if (other != nullptr)
            *fault = other;
        if (*fault != nullptr)
            return -EINVAL;
        if (shape.has_text || shape.fault != nullptr)
            return 1;
    }
    return 0;
}
