/* The growable byte buffer. */
#include "kv/base/buffer.h"

#include "kv/base/check.h"

#include <stdarg.h>
#include <stdio.h>

#define BUFFER_BYTES_MIN 256

void buffer_init(struct buffer *b, struct allocator *allocator)
{
    *b = (struct buffer){.allocator = allocator};
}

void buffer_close(struct buffer *b)
{
    allocator_free(b->allocator, b->data);
    buffer_init(b, b->allocator);
}

/* Moves the contents to the front if there is room, or else at least doubles the capacity. */
static bool buffer_make_room(struct buffer *b, size_t size)
{
    size_t used = buffer_size(b);
    if (b->start > 0 && b->capacity - used >= size && b->start >= used) {
        memcpy(b->data, b->data + b->start, used);
        b->start = 0;
        b->end = used;
        return true;
    }
    if (size > SIZE_MAX / 2 - b->end)
        return false;
    size_t capacity = b->capacity < BUFFER_BYTES_MIN ? BUFFER_BYTES_MIN : b->capacity * 2;
    if (capacity < b->end + size)
        capacity = b->end + size;
    uint8_t *data = allocator_resize(b->allocator, b->data, capacity);
    if (data == nullptr)
        return false;
    b->data = data;
    b->capacity = capacity;
    return true;
}

uint8_t *buffer_grow(struct buffer *b, size_t size)
{
    if (b->failed)
        return nullptr;
    if (!buffer_make_room(b, size)) {
        b->failed = true;
        return nullptr;
    }
    return b->data + b->end;
}

void buffer_append(struct buffer *b, struct bytes bytes)
{
    if (bytes.size == 0)
        return;
    uint8_t *at = buffer_reserve(b, bytes.size);
    if (at == nullptr)
        return;
    memcpy(at, bytes.data, bytes.size);
    b->end += bytes.size;
}

void buffer_append_u64(struct buffer *b, uint64_t number)
{
    uint8_t digits[BYTES_DIGITS_MAX];
    buffer_append(b, bytes_of(digits, bytes_print_u64(number, digits)));
}

void buffer_append_i64(struct buffer *b, int64_t number)
{
    if (number < 0)
        buffer_append_text(b, "-");
    buffer_append_u64(b, number < 0 ? 0 - (uint64_t)number : (uint64_t)number);
}

void buffer_printf(struct buffer *b, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    int size = vsnprintf(nullptr, 0, format, arguments);
    va_end(arguments);
    CHECK(size >= 0);
    uint8_t *at = buffer_reserve(b, (size_t)size + 1);
    if (at == nullptr)
        return;
    va_start(arguments, format);
    vsnprintf((char *)at, (size_t)size + 1, format, arguments);
    va_end(arguments);
    b->end += (size_t)size;
}

void buffer_consume(struct buffer *b, size_t size)
{
    CHECK(size <= buffer_size(b));
    b->start += size;
    if (b->start == b->end)
        b->start = b->end = 0;
}

void buffer_truncate(struct buffer *b, size_t size)
{
    CHECK(size <= buffer_size(b));
    b->end = b->start + size;
}

void buffer_move(struct buffer *into, struct buffer *from)
{
    buffer_close(into);
    *into = *from;
    buffer_init(from, from->allocator);
}

/* Returns false if out of memory, with both unchanged. */
static bool buffer_take_over(struct buffer *into, struct buffer *from, size_t size)
{
    struct buffer rest;
    size_t kept = buffer_size(into);
    buffer_init(&rest, from->allocator);
    buffer_append(&rest, bytes_after(buffer_bytes(from), size));
    if (buffer_failed(&rest) ||
        (from->capacity - from->end < kept && !buffer_make_room(from, kept))) {
        buffer_close(&rest);
        return false;
    }
    uint8_t *data = from->data + from->start;
    memmove(data + kept, data, size);
    memcpy(data, into->data + into->start, kept);
    from->end = from->start + kept + size;
    buffer_move(into, from);
    buffer_move(from, &rest);
    return true;
}

void buffer_transfer(struct buffer *into, struct buffer *from, size_t size)
{
    CHECK(size <= buffer_size(from) && size <= into->capacity - into->end);
    bool is_most = size > buffer_size(into) + (buffer_size(from) - size);
    if (is_most && !buffer_failed(from) && buffer_take_over(into, from, size))
        return;
    buffer_append(into, bytes_of(buffer_bytes(from).data, size));
    buffer_consume(from, size);
}

struct bytes buffer_join(struct buffer *pending, struct bytes arrived)
{
    if (buffer_size(pending) == 0)
        return arrived;
    buffer_append(pending, arrived);
    return buffer_bytes(pending);
}

void buffer_keep_rest(struct buffer *pending, struct bytes joined, size_t parsed)
{
    CHECK(parsed <= joined.size);
    if (buffer_size(pending) > 0) {
        buffer_consume(pending, parsed);
        if (buffer_size(pending) == 0 && !buffer_failed(pending))
            buffer_close(pending);
    } else {
        buffer_append(pending, bytes_after(joined, parsed));
    }
}
