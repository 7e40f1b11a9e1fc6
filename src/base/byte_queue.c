/* Keeps the pieces of a queue in a linked list. */
#include "kv/base/byte_queue.h"

#include "kv/base/check.h"

#include <errno.h>

#define PIECE_BYTES (64u << 10)

/* Longer bytes get a piece of their own size, so that little of a piece stays unused. */
#define SHORT_BYTES_MAX (PIECE_BYTES / 16)

struct byte_piece {
    struct byte_piece *next;
    size_t start, end, capacity;
    uint8_t data[];
};

void byte_queue_init(struct byte_queue *q, struct allocator *allocator)
{
    *q = (struct byte_queue){.allocator = allocator};
}

void byte_queue_close(struct byte_queue *q)
{
    while (q->first != nullptr)
        byte_queue_consume(q, byte_queue_front(q).size);
}

static int add_piece(struct byte_queue *q, size_t capacity)
{
    struct byte_piece *piece = allocator_alloc(q->allocator, sizeof *piece + capacity);
    if (piece == nullptr)
        return -ENOMEM;
    *piece = (struct byte_piece){.capacity = capacity};
    *(q->last == nullptr ? &q->first : &q->last->next) = piece;
    q->last = piece;
    return 0;
}

int byte_queue_append(struct byte_queue *q, struct bytes bytes)
{
    if (bytes.size == 0)
        return 0;
    if ((q->last == nullptr || q->last->capacity - q->last->end < bytes.size) &&
        add_piece(q, bytes.size > SHORT_BYTES_MAX ? bytes.size : PIECE_BYTES) != 0)
        return -ENOMEM;
    memcpy(q->last->data + q->last->end, bytes.data, bytes.size);
    q->last->end += bytes.size;
    return 0;
}

struct bytes byte_queue_front(const struct byte_queue *q)
{
    const struct byte_piece *piece = q->first;
    return piece == nullptr ? bytes_of(nullptr, 0)
                            : bytes_of(piece->data + piece->start, piece->end - piece->start);
}

void byte_queue_consume(struct byte_queue *q, size_t size)
{
    struct byte_piece *piece = q->first;
    CHECK(size <= byte_queue_front(q).size);
    if (piece == nullptr)
        return;
    piece->start += size;
    if (piece->start < piece->end)
        return;
    q->first = piece->next;
    if (q->first == nullptr)
        q->last = nullptr;
    allocator_free(q->allocator, piece);
}
