/* An append-only file has arrays as clients send them. Between them can be annotations: lines that begin with #. */
#include "kv/formats/aof_reader.h"

#include "kv/data/record.h"

#include <errno.h>

#define AOF_READ_BYTES (1u << 20)

/* Redis writes only short ones, such as "#TS:1700000000". */
#define ANNOTATION_BYTES_MAX (64u << 10)

void aof_reader_init(struct aof_reader *r, FILE *file, uint64_t offset, struct allocator *allocator)
{
    *r = (struct aof_reader){.file = file, .in_offset = offset, .offset = offset};
    buffer_init(&r->in, allocator);
    buffer_init(&r->command.words, allocator);
}

void aof_reader_close(struct aof_reader *r)
{
    buffer_close(&r->in);
    buffer_close(&r->command.words);
}

/* Returns 0, or an error of aof_reader_next(). */
static int read_more(struct aof_reader *r)
{
    uint8_t *at = buffer_reserve(&r->in, AOF_READ_BYTES);
    if (at == nullptr)
        return -ENOMEM;
    size_t size = fread(at, 1, AOF_READ_BYTES, r->file);
    buffer_added(&r->in, size);
    return size > 0 ? 0 : ferror(r->file) ? -EIO : -ENODATA;
}

/* Returns the size of the command or annotation at the front, 0 if it is incomplete, or an error. */
static int64_t parse_entry(struct aof_reader *r, struct bytes from)
{
    static const struct resp_limits LIMITS = {
        .words_max = INT32_MAX, .word_bytes_max = RECORD_VALUE_BYTES_MAX, .bytes_max = INT64_MAX};
    if (from.size == 0)
        return 0;
    if (from.data[0] == '#') {
        bool is_long = from.size >= ANNOTATION_BYTES_MAX;
        const uint8_t *end = memchr(from.data, '\n', is_long ? ANNOTATION_BYTES_MAX : from.size);
        return end != nullptr ? end - from.data + 1 : is_long ? -EBADMSG : 0;
    }
    int64_t size = from.data[0] == '*' ? resp_read(&r->command, from, &LIMITS) : -EBADMSG;
    return size > 0 && resp_word_count(&r->command) == 0 ? -EBADMSG : size;
}

/* Reads the command or annotation at *at in r->in, and moves *at past it. An annotation has no words. */
static int read_entry(struct aof_reader *r, size_t *at)
{
    resp_reset(&r->command);
    for (;;) {
        int64_t size = parse_entry(r, bytes_after(buffer_bytes(&r->in), *at));
        *at += size > 0 ? (size_t)size : 0;
        int error = size == 0 ? read_more(r) : size < 0 ? (int)size : 0;
        if (size != 0 || error != 0)
            return error;
    }
}

static bool command_is(const struct aof_reader *r, const char *name)
{
    return resp_word_count(&r->command) == 1 &&
           bytes_equal_ignoring_case(resp_words(&r->command)[0], bytes_text(name));
}

/* After MULTI: reads ahead to EXEC. */
static int find_exec(struct aof_reader *r)
{
    int error = 0;
    for (r->whole = r->taken; error == 0 && !command_is(r, "EXEC");)
        error = read_entry(r, &r->whole);
    if (error == -EBADMSG)
        r->offset = r->in_offset + r->whole;
    return error;
}

static bool is_skipped(const struct aof_reader *r)
{
    return resp_word_count(&r->command) == 0 || command_is(r, "MULTI") || command_is(r, "EXEC");
}

int aof_reader_next(struct aof_reader *r)
{
    int error = 0;
    do {
        bool in_transaction = r->taken < r->whole;
        if (!in_transaction) {
            buffer_consume(&r->in, r->taken);
            r->in_offset += r->taken;
            r->taken = r->whole = 0;
        }
        r->offset = r->in_offset + r->taken;
        error = read_entry(r, &r->taken);
        if (error == 0 && !in_transaction && command_is(r, "MULTI"))
            error = find_exec(r);
    } while (error == 0 && is_skipped(r));
    if (error == -ENODATA && buffer_size(&r->in) == 0)
        return 0;
    return error == 0 ? 1 : error;
}
