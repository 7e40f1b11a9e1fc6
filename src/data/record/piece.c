/* Checks pieces, and puts a string together from them. */
#include "kv/data/piece.h"

/* The size of the largest string. */
#define STRING_BYTES_MAX (512u << 20)

bool piece_is_valid(struct bytes name, const struct bytes *value)
{
    return name.size == PIECE_NAME_BYTES && piece_offset(name) % PIECE_BYTES == 0 &&
           piece_offset(name) < STRING_BYTES_MAX &&
           (value == nullptr || (value->size >= 1 && value->size <= PIECE_BYTES));
}

void piece_apply(struct buffer *string, struct bytes name, struct bytes value)
{
    size_t offset = (size_t)piece_offset(name), size = buffer_size(string);
    size_t more = offset + value.size > size ? offset + value.size - size : 0;
    uint8_t *end = buffer_reserve(string, more);
    if (end == nullptr)
        return;
    memset(end, 0, more);
    buffer_added(string, more);
    memcpy(string->data + string->start + offset, value.data, value.size);
}
