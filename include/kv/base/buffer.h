/* A growable byte buffer. Bytes are appended at the end and consumed from the front.
 *
 * After a failed allocation, appends do nothing and buffer_failed() is true. So a caller that
 * appends many small pieces needs only one check, at the end. */
#ifndef KV_BASE_BUFFER_H
#define KV_BASE_BUFFER_H

#include "kv/base/allocator.h"
#include "kv/base/bytes.h"

struct buffer {
    struct allocator *allocator;
    uint8_t *data; /* owned; NULL while capacity is 0 */
    size_t start; /* the first byte not yet consumed */
    size_t end; /* one past the last byte */
    size_t capacity; /* bytes allocated */
    bool failed;
};

/* Allocates nothing. allocator: borrowed for the buffer's life. */
void buffer_init(struct buffer *b, struct allocator *allocator);

/* Frees the memory and resets a failure. The buffer is then empty and can be used again. */
void buffer_close(struct buffer *b);

static inline size_t buffer_size(const struct buffer *b)
{
    return b->end - b->start;
}
static inline bool buffer_failed(const struct buffer *b)
{
    return b->failed;
}
/* Returns the contents, borrowed until the buffer changes. */
static inline struct bytes buffer_bytes(const struct buffer *b)
{
    return bytes_of(b->data == nullptr ? nullptr : b->data + b->start, buffer_size(b));
}

/* The slow path of buffer_reserve(). */
uint8_t *buffer_grow(struct buffer *b, size_t size);

/* Reserves `size` bytes at the end. Returns where to write them, or NULL on failure. After writing,
 * call buffer_added(). Inline, because it runs for every word of every command. */
static inline uint8_t *buffer_reserve(struct buffer *b, size_t size)
{
    if (b->failed || b->data == nullptr || b->capacity - b->end < size)
        return buffer_grow(b, size);
    return b->data + b->end;
}
static inline void buffer_added(struct buffer *b, size_t size)
{
    b->end += size;
}

/* Appends a copy of the bytes. */
void buffer_append(struct buffer *b, struct bytes bytes);
static inline void buffer_append_text(struct buffer *b, const char *text)
{
    buffer_append(b, bytes_text(text)); /* inlined, so the compiler knows the length of a literal */
}
void buffer_append_u64(struct buffer *b, uint64_t number);
void buffer_append_i64(struct buffer *b, int64_t number);
[[gnu::format(printf, 2, 3)]] void buffer_printf(struct buffer *b, const char *format, ...);

/* Removes `size` bytes, at most buffer_size(), from the front. */
void buffer_consume(struct buffer *b, size_t size);

/* Removes everything after the first `size` bytes. */
void buffer_truncate(struct buffer *b, size_t size);

/* Returns what a stream parser must parse: the rest in `pending`, then `arrived`. If nothing is
 * pending, returns `arrived` itself, without a copy. Borrowed until buffer_keep_rest(). */
struct bytes buffer_join(struct buffer *pending, struct bytes arrived);

/* After buffer_join(): keeps what follows the first `parsed` bytes of `joined` in `pending`. */
void buffer_keep_rest(struct buffer *pending, struct bytes joined, size_t parsed);

/* Replaces the contents of `into` by those of `from`, which is then empty. */
void buffer_move(struct buffer *into, struct buffer *from);

/* Moves the first `size` bytes of `from` to the end of `into`, which must have reserved them. If they are most of what both have,
 * `into` takes the memory of `from`, so that they are never there twice. Both must have the same allocator. */
void buffer_transfer(struct buffer *into, struct buffer *from, size_t size);

#endif
