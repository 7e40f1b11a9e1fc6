/* A queue of bytes in pieces. Unlike a buffer, it never moves its contents, and frees memory as it is consumed. */
#ifndef KV_BASE_BYTE_QUEUE_H
#define KV_BASE_BYTE_QUEUE_H

#include "kv/base/allocator.h"
#include "kv/base/bytes.h"

struct byte_piece;

struct byte_queue {
    struct allocator *allocator;
    struct byte_piece *first, *last; /* NULL = the queue is empty */
};

/* Allocates nothing. allocator: borrowed for the queue's life. */
void byte_queue_init(struct byte_queue *q, struct allocator *allocator);
void byte_queue_close(struct byte_queue *q);

/* Appends a copy of the bytes, all in one piece. Returns 0, or -ENOMEM with the queue unchanged. */
int byte_queue_append(struct byte_queue *q, struct bytes bytes);

/* Returns the rest of the first piece, borrowed until byte_queue_consume(). Empty if the queue is. */
struct bytes byte_queue_front(const struct byte_queue *q);

/* Removes `size` bytes, at most those of byte_queue_front(). */
void byte_queue_consume(struct byte_queue *q, size_t size);

#endif
