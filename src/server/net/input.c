/* Collects the clients' input of one turn. */
#include "kv/server/input.h"

#include "kv/base/check.h"

char *input_room(struct input *in)
{
    return in->buffer + in->used;
}

bool input_add(struct input *in, struct conn *c, size_t size, bool has_more)
{
    CHECK(in->count < STORE_PREFETCH_MAX && !in->running);
    in->pieces[in->count++] = (struct input_piece){
        .conn = c, .bytes = bytes_of(input_room(in), size), .has_more = has_more};
    in->used += size;
    in->senders++;
    in->bytes += size;
    return in->count == STORE_PREFETCH_MAX || in->used > INPUT_GATHERED_BYTES;
}

void input_drop(struct input *in, const struct conn *c)
{
    for (size_t i = 0; i < in->count; i++) {
        if (in->pieces[i].conn == c)
            in->pieces[i].conn = nullptr;
    }
}
