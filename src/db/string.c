/* Reads strings that may have pieces. */
#include "kv/db/string.h"

#include "kv/data/piece.h"
#include "kv/data/replica.h"
#include "kv/db/key.h"

static bool open_pieces(struct store *store, const struct record *key, struct string_view *s)
{
    struct part last;
    if (!parts_of(store, key, RECORD_PIECE, &s->pieces))
        return false;
    if (s->pieces.count == 0)
        return true;
    parts_last(&s->pieces, &last);
    if (piece_offset(last.name) + last.value.size > s->size)
        s->size = piece_offset(last.name) + last.value.size;
    return true;
}

/* The parts of other kinds, such as those of a HyperLogLog, make short strings. */
static bool open_copy(struct replica *r, const struct record *key, struct string_view *s)
{
    buffer_init(&s->copy, r->allocator);
    parts_whole_string(r->store, key, &s->copy);
    s->base = buffer_bytes(&s->copy);
    s->size = s->base.size;
    return !buffer_failed(&s->copy);
}

bool string_open(struct command_call *call, const struct record *key, struct string_view *s)
{
    *s = (struct string_view){.base = key->value, .size = key->value.size};
    if (!string_has_parts(key))
        return command_is_string(call, key);
    if (key->holds == RECORD_PIECE ? open_pieces(call->replica->store, key, s)
                                   : open_copy(call->replica, key, s))
        return true;
    string_close(s);
    reply_error(call->reply, "out of memory");
    return false;
}

void string_close(struct string_view *s)
{
    if (s->copy.data != NULL)
        buffer_close(&s->copy);
}

struct bytes string_piece(struct string_view *s, uint64_t offset)
{
    uint8_t name[PIECE_NAME_BYTES];
    struct part piece;
    uint64_t end = offset - offset % PIECE_BYTES + PIECE_BYTES;
    if (s->pieces.count > 0 && s->found_end != end) {
        s->found_end = end;
        s->found = parts_find(&s->pieces, piece_name(offset, name), &piece) ? piece.value
                                                                            : bytes_of(NULL, 0);
    }
    return s->found;
}

/* --- walks ----------------------------------------------------------------------------------- */

static void find_next_piece(struct string_walk *w)
{
    struct part part;
    while (w->pieces.parts != NULL && parts_next(&w->pieces, &part)) {
        w->piece = (struct string_span){piece_offset(part.name), part.value};
        if (w->piece.offset + part.value.size > w->at)
            return;
    }
    w->piece.offset = UINT64_MAX;
}

struct string_walk string_walk(struct string_view *s, uint64_t offset, uint64_t end)
{
    uint8_t name[PIECE_NAME_BYTES];
    uint64_t first = offset - offset % PIECE_BYTES;
    struct string_walk w = {.string = s, .at = offset, .end = end};
    /* To find one piece by its name is faster than by its rank. */
    if (end - first <= PIECE_BYTES) {
        struct bytes piece = string_piece(s, offset);
        w.piece = (struct string_span){first + piece.size > offset ? first : UINT64_MAX, piece};
        return w;
    }
    if (s->pieces.count > 0)
        w.pieces = parts_walk(&s->pieces, parts_before_name(&s->pieces, piece_name(offset, name)));
    find_next_piece(&w);
    return w;
}

bool string_next(struct string_walk *w, struct string_span *span)
{
    struct bytes base = w->string->base, rest;
    uint64_t at = w->at, end = w->end;
    if (at >= end)
        return false;
    bool in_piece = at >= w->piece.offset;
    if (in_piece) {
        rest = bytes_after(w->piece.bytes, (size_t)(at - w->piece.offset));
    } else {
        end = end < w->piece.offset ? end : w->piece.offset;
        rest = at < base.size ? bytes_after(base, (size_t)at) : bytes_of(NULL, (size_t)(end - at));
    }
    rest.size = rest.size < end - at ? rest.size : (size_t)(end - at);
    *span = (struct string_span){at, rest};
    w->at += rest.size;
    if (in_piece && w->at < w->end)
        find_next_piece(w);
    return true;
}

/* --- copies and replies ---------------------------------------------------------------------- */

void string_read(struct string_view *s, uint64_t offset, size_t size, uint8_t *to)
{
    struct string_span span;
    for (struct string_walk w = string_walk(s, offset, offset + size); string_next(&w, &span);) {
        if (span.bytes.data == NULL)
            memset(to + (span.offset - offset), 0, span.bytes.size);
        else
            memcpy(to + (span.offset - offset), span.bytes.data, span.bytes.size);
    }
}

/* Reserves some bytes more, for the end of a reply: to grow for them would double the buffer. */
static void append_range(struct buffer *to, struct string_view *s, uint64_t offset, size_t size)
{
    uint8_t *at = buffer_reserve(to, size + 32);
    if (at == NULL)
        return;
    string_read(s, offset, size, at);
    buffer_added(to, size);
}

void string_reply(struct command_call *call, struct string_view *s, uint64_t offset, size_t size)
{
    struct reply *r = call->reply;
    if (s->pieces.count == 0) {
        reply_value(r, bytes_of(size == 0 ? NULL : s->base.data + offset, size));
    } else if (r->form != REPLY_LINE) {
        reply_begin_value(r, size);
        append_range(r->out, s, offset, size);
        reply_end_value(r);
    } else { /* an empty value ends the line, and counts it in a list */
        append_range(r->out, s, offset, size);
        reply_value(r, bytes_of(NULL, 0));
    }
}

void string_reply_whole(struct command_call *call, const struct record *key)
{
    struct string_view s;
    if (!string_open(call, key, &s))
        return;
    string_reply(call, &s, 0, (size_t)s.size);
    string_close(&s);
}

bool string_copy_whole(struct command_call *call, const struct record *key, struct buffer *copy)
{
    buffer_init(copy, call->replica->allocator);
    parts_whole_string(call->replica->store, key, copy);
    if (buffer_failed(copy))
        reply_error(call->reply, "out of memory; nothing was written");
    return !buffer_failed(copy);
}
