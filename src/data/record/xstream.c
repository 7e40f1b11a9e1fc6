/* Writes, reads and checks the parts of a Redis stream. */
#include "kv/data/xstream.h"

#include "kv/base/hash.h"

#include <inttypes.h>
#include <stdio.h>

#define SIZE_BYTES_MAX 5u

/* It is the beginning of a size without an end, so xentry_next() stops before it. */
static const uint8_t MOVABLE_MARK[] = {XENTRY_SIZE_GOES_ON};

bool xid_increment(struct xid *id)
{
    if (xid_compare(*id, XID_MAX) == 0)
        return false;
    *id = id->sequence < UINT64_MAX ? (struct xid){id->ms, id->sequence + 1}
                                    : (struct xid){id->ms + 1, 0};
    return true;
}

struct bytes xid_text(struct xid id, char text[XID_TEXT_BYTES])
{
    int size = snprintf(text, XID_TEXT_BYTES, "%" PRIu64 "-%" PRIu64, id.ms, id.sequence);
    return bytes_of(text, (size_t)size);
}

struct bytes xstate_write(const struct xstate *state, uint8_t at[XSTATE_BYTES])
{
    xid_write(state->last, at);
    xid_write(state->deleted, at + XID_BYTES);
    put_u64(at + XSTATE_BYTES - 8, state->removed);
    return bytes_of(at, XSTATE_BYTES);
}

struct xstate xstate_read(struct bytes value)
{
    return (struct xstate){.last = xid_read(value.data),
                           .deleted = xid_read(value.data + XID_BYTES),
                           .removed = get_u64(value.data + XSTATE_BYTES - 8)};
}

struct bytes xgroup_write(const struct xgroup *group, uint8_t at[XGROUP_BYTES])
{
    xid_write(group->delivered, at);
    put_u64(at + XID_BYTES, (uint64_t)group->read);
    return bytes_of(at, XGROUP_BYTES);
}

struct xgroup xgroup_read(struct bytes value)
{
    return (struct xgroup){xid_read(value.data), (int64_t)get_u64(value.data + XID_BYTES)};
}

struct bytes xgroup_key(struct bytes name, uint8_t at[XGROUP_KEY_BYTES])
{
    put_u64(at, hash_key(name));
    return bytes_of(at, XGROUP_KEY_BYTES);
}

struct bytes xconsumer_write(const struct xconsumer *consumer, uint8_t at[XCONSUMER_BYTES_MAX])
{
    put_u64(at, consumer->seen_ms);
    put_u64(at + XCONSUMER_BYTES, (uint64_t)consumer->active_ms);
    return bytes_of(at, (uint64_t)consumer->active_ms == consumer->seen_ms ? XCONSUMER_BYTES
                                                                           : XCONSUMER_BYTES_MAX);
}

struct xconsumer xconsumer_read(struct bytes value)
{
    return (struct xconsumer){get_u64(value.data), (int64_t)get_u64(value.data + value.size - 8)};
}

void xpending_append(struct buffer *value, const struct xpending *pending)
{
    uint8_t head[XPENDING_HEAD_BYTES];
    put_u64(head, pending->delivered_ms);
    put_u64(head + 8, pending->deliveries);
    buffer_append(value, bytes_of(head, sizeof head));
    buffer_append(value, pending->consumer);
}

struct xpending xpending_read(struct bytes value)
{
    return (struct xpending){get_u64(value.data), get_u64(value.data + 8),
                             bytes_after(value, XPENDING_HEAD_BYTES)};
}

uint64_t xconsumer_key(struct bytes name)
{
    return hash_key(name);
}

struct bytes xowner_name(struct bytes pending, uint64_t consumer_key, uint8_t at[XOWNER_NAME_BYTES])
{
    memcpy(at, pending.data, XGROUP_KEY_BYTES);
    put_u64(at + XGROUP_KEY_BYTES, consumer_key);
    memcpy(at + XOWNER_NAME_BYTES - XID_BYTES, pending.data + XGROUP_KEY_BYTES, XID_BYTES);
    return bytes_of(at, XOWNER_NAME_BYTES);
}

void xentry_append(struct buffer *value, struct bytes text)
{
    uint8_t *at = buffer_reserve(value, SIZE_BYTES_MAX + text.size);
    size_t used = 0, size = text.size;
    if (at == nullptr)
        return;
    for (; size >= XENTRY_SIZE_GOES_ON; size /= XENTRY_SIZE_GOES_ON)
        at[used++] = (uint8_t)(size % XENTRY_SIZE_GOES_ON + XENTRY_SIZE_GOES_ON);
    at[used++] = (uint8_t)size;
    if (text.size > 0)
        memcpy(at + used, text.data, text.size);
    buffer_added(value, used + text.size);
}

bool xentry_next_of_any_size(struct bytes *value, struct bytes *text)
{
    uint64_t size = 0;
    for (size_t i = 0; i < SIZE_BYTES_MAX && i < value->size; i++) {
        size |= (uint64_t)(value->data[i] % XENTRY_SIZE_GOES_ON) << (7 * i);
        if (value->data[i] >= XENTRY_SIZE_GOES_ON)
            continue;
        if (size > value->size - i - 1)
            return false;
        *text = bytes_of(value->data + i + 1, (size_t)size);
        *value = bytes_after(*value, i + 1 + (size_t)size);
        return true;
    }
    return false;
}

static bool xentry_is_movable(struct bytes value)
{
    for (struct bytes text; xentry_next(&value, &text);)
        continue;
    return bytes_equal(value, bytes_of(MOVABLE_MARK, sizeof MOVABLE_MARK));
}

struct bytes xentry_without_mark(struct bytes value)
{
    return bytes_of(value.data, value.size - (xentry_is_movable(value) ? sizeof MOVABLE_MARK : 0));
}

/* --- checks ---------------------------------------------------------------------------------- */

bool xstate_is_valid(struct bytes name, const struct bytes *value)
{
    return name.size == 0 && (value == nullptr || value->size == XSTATE_BYTES);
}

bool xgroup_is_valid(struct bytes, const struct bytes *value)
{
    return value == nullptr || value->size == XGROUP_BYTES;
}

bool xconsumer_is_valid(struct bytes name, const struct bytes *value)
{
    return name.size >= XGROUP_KEY_BYTES && (value == nullptr || value->size == XCONSUMER_BYTES ||
                                             value->size == XCONSUMER_BYTES_MAX);
}

bool xpending_is_valid(struct bytes name, const struct bytes *value)
{
    return name.size == XPENDING_NAME_BYTES &&
           (value == nullptr || value->size >= XPENDING_HEAD_BYTES);
}

bool xentry_is_valid(struct bytes name, const struct bytes *value)
{
    struct bytes rest = value == nullptr ? bytes_of(nullptr, 0) : *value, text;
    size_t count = 0;
    while (xentry_next(&rest, &text))
        count++;
    return name.size == XID_BYTES &&
           (value == nullptr ||
            ((rest.size == 0 || xentry_is_movable(rest)) && count > 0 && count % 2 == 0));
}
