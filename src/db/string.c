/* Reads and writes strings, which may have pieces or shares. */
#include "kv/db/string.h"

#include "key_record.h"
#include "kv/client/bulk.h"
#include "kv/client/large.h"
#include "kv/client/session.h"
#include "kv/data/piece.h"

#include <stdckdint.h>

/* The copy itself, and that in the reply or in the payload of DUMP. */
#define COPIES_UNTIL_REPLY 2u

static bool open_pieces(struct store *store, const struct record *key, struct db_string *s)
{
    struct part last;
    if (!parts_of(store, key, RECORD_PIECE, &s->inside.pieces))
        return false;
    if (s->inside.pieces.count == 0)
        return true;
    parts_last(&s->inside.pieces, &last);
    if (piece_offset(last.name) + last.value.size > s->size)
        s->size = piece_offset(last.name) + last.value.size;
    return true;
}

/* The parts of other kinds, such as those of a HyperLogLog, make short strings. */
static bool open_copy(struct store *store, const struct record *key, struct db_string *s)
{
    parts_whole_string(store, key, &s->inside.copy);
    s->inside.base = buffer_bytes(&s->inside.copy);
    s->size = s->inside.base.size;
    return !buffer_failed(&s->inside.copy);
}

bool db_string_open(struct command_call *call, const struct db_key *key, struct db_string *s)
{
    *s = (struct db_string){.size = key->inside.value.size,
                            .inside.base = key->inside.value,
                            .inside.copy.allocator = call->replica->allocator};
    if (!db_is_patched(key))
        return db_check_type(call, key, DB_STRING);
    if ((key->inside.holds == RECORD_PIECE ? open_pieces : open_copy)(call->replica->store,
                                                                      &key->inside, s))
        return true;
    db_string_close(s);
    reply_error(call->reply, "out of memory");
    return false;
}

void db_string_close(struct db_string *s)
{
    if (s->inside.copy.data != nullptr)
        buffer_close(&s->inside.copy);
}

struct bytes db_string_piece(struct db_string *s, uint64_t offset)
{
    uint8_t name[PIECE_NAME_BYTES];
    uint64_t end = offset - offset % PIECE_BYTES + PIECE_BYTES;
    if (s->inside.pieces.count > 0 && s->inside.found_end != end) {
        s->inside.found_end = end;
        if (!parts_find(&s->inside.pieces, piece_name(offset, name), &s->inside.found))
            s->inside.found = (struct part){};
    }
    return s->inside.found.value;
}

/* --- walks ----------------------------------------------------------------------------------- */

void db_string_walk(struct db_string *s, uint64_t offset, uint64_t end, struct db_string_walk *w)
{
    uint8_t name[PIECE_NAME_BYTES];
    uint64_t first = offset - offset % PIECE_BYTES;
    w->string = s;
    w->at = offset;
    w->end = end;
    w->pieces.parts = nullptr;
    w->next = w->count = 0;
    /* To find one piece by its name is faster than by its rank. */
    if (end - first <= PIECE_BYTES)
        w->ahead[w->count++] = (struct parts_piece){first, db_string_piece(s, offset)};
    else if (s->inside.pieces.count > 0)
        w->pieces = parts_walk(&s->inside.pieces,
                               parts_before_name(&s->inside.pieces, piece_name(offset, name)));
}

/* Returns false if there are no more pieces. */
static bool read_ahead(struct db_string_walk *w)
{
    uint64_t most = (w->end - 1) / PIECE_BYTES - w->at / PIECE_BYTES + 1;
    if (w->pieces.parts == nullptr)
        return false;
    w->next = 0;
    w->count = parts_next_pieces(&w->pieces, w->ahead,
                                 most < DB_STRING_PIECES_AHEAD ? most : DB_STRING_PIECES_AHEAD);
    return w->count > 0;
}

/* Returns the first piece that ends after w->at, or NULL. */
static const struct parts_piece *next_piece(struct db_string_walk *w)
{
    for (; w->next < w->count || read_ahead(w); w->next++) {
        const struct parts_piece *piece = &w->ahead[w->next];
        if (piece->offset + piece->bytes.size > w->at)
            return piece;
    }
    return nullptr;
}

bool db_string_next(struct db_string_walk *w, struct db_span *span)
{
    struct bytes base = w->string->inside.base, rest;
    uint64_t at = w->at, end = w->end;
    if (at >= end)
        return false;
    const struct parts_piece *piece = next_piece(w);
    if (piece != nullptr && at >= piece->offset) {
        rest = bytes_after(piece->bytes, (size_t)(at - piece->offset));
    } else {
        end = piece != nullptr && piece->offset < end ? piece->offset : end;
        rest =
            at < base.size ? bytes_after(base, (size_t)at) : bytes_of(nullptr, (size_t)(end - at));
    }
    rest.size = rest.size < end - at ? rest.size : (size_t)(end - at);
    *span = (struct db_span){at, rest};
    w->at += rest.size;
    return true;
}

/* --- copies and replies ---------------------------------------------------------------------- */

void db_string_read(struct db_string *s, uint64_t offset, size_t size, uint8_t *to)
{
    struct db_span span;
    struct db_string_walk w;
    for (db_string_walk(s, offset, offset + size, &w); db_string_next(&w, &span);) {
        if (span.bytes.data == nullptr)
            memset(to + (span.offset - offset), 0, span.bytes.size);
        else
            memcpy(to + (span.offset - offset), span.bytes.data, span.bytes.size);
    }
}

bool db_string_whole(struct db_string *s, struct bytes *whole)
{
    *whole = s->inside.base;
    if (s->inside.pieces.count == 0)
        return true;
    uint8_t *data = buffer_reserve(&s->inside.copy, (size_t)s->size);
    if (data != nullptr)
        db_string_read(s, 0, (size_t)s->size, data);
    *whole = bytes_of(data, (size_t)s->size);
    return data != nullptr;
}

/* Reserves some bytes more, for the end of a reply: to grow for them would double the buffer. */
static void append_range(struct buffer *to, struct db_string *s, uint64_t offset, size_t size)
{
    uint8_t *at = buffer_reserve(to, size + 32);
    if (at == nullptr)
        return;
    db_string_read(s, offset, size, at);
    buffer_added(to, size);
}

void db_string_reply_range(struct command_call *call, struct db_string *s, uint64_t offset,
                           size_t size)
{
    struct reply *r = call->reply;
    if (!large_admits_copies(call, size, 1))
        return;
    if (s->inside.pieces.count == 0) {
        reply_value(r, bytes_of(size == 0 ? nullptr : s->inside.base.data + offset, size));
    } else if (r->form != REPLY_LINE) {
        reply_begin_value(r, size);
        append_range(r->out, s, offset, size);
        reply_end_value(r);
    } else { /* an empty value ends the line, and counts it in a list */
        append_range(r->out, s, offset, size);
        reply_value(r, bytes_of(nullptr, 0));
    }
}

/* Not inlined: its variables would slow down the reply of every plain string. */
[[gnu::noinline]] static void reply_any(struct command_call *call, const struct db_key *key,
                                        bool may_send)
{
    struct db_string s;
    if (may_send && key->type == DB_STRING && !db_is_patched(key) &&
        session_begin_value(call, &key->inside))
        return;
    if (db_string_open(call, key, &s)) {
        db_string_reply_range(call, &s, 0, (size_t)s.size);
        db_string_close(&s);
    }
}

void db_string_reply(struct command_call *call, const struct db_key *key)
{
    if (key->type == DB_NONE)
        reply_missing(call->reply);
    else if (key->inside.holds == RECORD_KEY || key->inside.holds == RECORD_COUNT)
        reply_value(call->reply, key->inside.value);
    else
        reply_any(call, key, false);
}

void db_string_send(struct command_call *call, const struct db_key *key)
{
    if (key->inside.value.size < STORE_PIN_BYTES_MIN)
        db_string_reply(call, key);
    else
        reply_any(call, key, true);
}

bool db_string_copy(struct command_call *call, const struct db_key *key, struct buffer *copy)
{
    struct db_string s;
    buffer_init(copy, call->replica->allocator);
    if (!db_string_open(call, key, &s))
        return false;
    db_string_close(&s);
    if (!large_admits_copies(call, s.size, COPIES_UNTIL_REPLY))
        return false;
    parts_whole_string(call->replica->store, &key->inside, copy);
    if (buffer_failed(copy))
        reply_error(call->reply, DB_NOTHING_WRITTEN_TEXT);
    return !buffer_failed(copy);
}

struct bytes db_string_peek(struct command_call *call, const struct db_key *key,
                            struct buffer *copy)
{
    buffer_init(copy, call->replica->allocator);
    if (!db_is_patched(key))
        return key->inside.value;
    parts_whole_string(call->replica->store, &key->inside, copy);
    return buffer_bytes(copy);
}

int db_string_equals(struct command_call *call, const struct db_key *key, struct bytes value)
{
    uint8_t some[4 * PIECE_BYTES];
    struct db_string s;
    if (!db_string_open(call, key, &s))
        return -1;
    bool equal = key->type != DB_NONE && s.size == value.size;
    for (size_t at = 0; equal && at < value.size; at += sizeof some) {
        size_t size = value.size - at < sizeof some ? value.size - at : sizeof some;
        db_string_read(&s, at, size, some);
        equal = memcmp(some, value.data + at, size) == 0;
    }
    db_string_close(&s);
    return equal;
}

/* --- writing --------------------------------------------------------------------------------- */

bool db_string_admits(struct command_call *call, struct bytes name, uint64_t value_bytes,
                      uint64_t expires_ms)
{
    return db_admits_value(call, value_bytes) &&
           (value_bytes <= BULK_SMALL_BYTES ||
            (large_admits_data(call, value_bytes) && large_admits_write(call, value_bytes))) &&
           db_admits_memory(call, name, value_bytes, expires_ms);
}

int db_string_put(struct command_call *call, struct bytes name, struct bytes value,
                  uint64_t expires_ms)
{
    struct record rec = db_new_record(call, name, value, expires_ms);
    return db_put_record(call, &rec);
}

bool db_string_write(struct command_call *call, struct bytes name, struct bytes value,
                     uint64_t expires_ms)
{
    if (!db_string_admits(call, name, value.size, expires_ms))
        return false;
    if (db_string_put(call, name, value, expires_ms) == 0)
        return true;
    reply_error(call->reply, DB_NOTHING_WRITTEN_TEXT);
    return false;
}

/* Reads the integer in a key, or replies with an error. */
static bool read_integer(struct command_call *call, const struct db_key *key, int64_t *number)
{
    uint8_t text[1 + BYTES_DIGITS_MAX];
    struct bytes value = key->inside.value;
    struct db_string s;
    if (!db_check_type(call, key, DB_STRING))
        return false;
    if (db_is_patched(key)) {
        if (!db_string_open(call, key, &s))
            return false;
        value = bytes_of(text, s.size <= sizeof text ? (size_t)s.size : 0);
        db_string_read(&s, 0, value.size, text);
        db_string_close(&s);
    }
    if (command_parse_integer(value, number))
        return true;
    reply_error_not_integer(call->reply);
    return false;
}

/* A node with peers writes only what it has added itself. So no increment on another node is lost. */
static bool add_share(struct command_call *call, struct bytes name, int64_t delta)
{
    struct record rec = {.key = name, .database = call->database, .kind = RECORD_COUNT};
    if (!db_admits_memory(call, name, PARTS_HEAD_BYTES, 0))
        return false;
    if (replica_add(call->replica, call->now, &rec, delta) == 0)
        return true;
    reply_error(call->reply, "out of memory; not everything was written");
    return false;
}

bool db_string_add(struct command_call *call, struct bytes name, int64_t delta, int64_t *sum)
{
    uint8_t text[1 + BYTES_DIGITS_MAX] = "-";
    struct db_key key;
    int64_t number = 0;
    if (db_find(call, name, DB_CHANGE, &key) && !read_integer(call, &key, &number))
        return false;
    if (ckd_add(sum, number, delta)) {
        reply_error(call->reply, "increment or decrement would overflow");
        return false;
    }
    if (call->replica->has_peers && !db_is_patched(&key))
        return add_share(call, name, delta);
    bool negative = *sum < 0;
    size_t size =
        negative + bytes_print_u64(negative ? 0 - (uint64_t)*sum : (uint64_t)*sum, text + negative);
    return db_string_write(call, name, bytes_of(text, size), key.expires_ms);
}
