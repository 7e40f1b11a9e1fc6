/* Changes a string in place: in pieces, or as a whole if it is short and has only one writer. */
#include "kv/db/string_patch.h"

#include "key_record.h"
#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/events.h"
#include "kv/client/large.h"
#include "kv/data/piece.h"
#include "kv/peer/mesh.h"

/* The record of each piece repeats the key. If the records take this much more than the whole string, that is written
 * instead. */
#define EXCESS_BYTES_MAX (1u << 20)

struct old_piece {
    uint64_t offset;
    size_t size; /* 0 = there was none */
    uint8_t data[PIECE_BYTES];
};

bool db_patch_open(struct command_call *call, struct bytes name, struct db_patch *c)
{
    c->call = call;
    c->pieces = c->added_bytes = c->life = 0;
    c->undo = (struct buffer){.allocator = call->replica->allocator};
    c->replaces = c->torn = c->whole = c->stale = c->changed = false;
    db_find(call, name, DB_CHANGE, &c->key);
    if (!db_string_open(call, &c->key, &c->string))
        return false;
    c->size = c->string.size;
    return true;
}

void db_patch_close(struct db_patch *c)
{
    db_string_close(&c->string);
    if (c->undo.data != nullptr)
        buffer_close(&c->undo);
}

void db_patch_refuse(const struct db_patch *c)
{
    reply_error(c->call->reply, "out of memory; %s was written",
                c->torn ? "not everything" : "nothing");
}

/* Returns true if another node can change the string at the same time. */
static bool has_rivals(const struct db_patch *c)
{
    return c->call->replica->has_peers && !c->call->session->of_leader_port;
}

/* Returns the `since` with which the string began, or 0 if the key is missing. */
static uint64_t find_life(const struct db_patch *c)
{
    struct store *s = c->call->replica->store;
    struct record own;
    if (c->key.inside.holds == RECORD_KEY)
        return record_since(&c->key.inside);
    CHECK(store_find_in(s, c->call->database, c->key.name, &own));
    uint64_t oldest = own.tombstone ? store_parts_oldest(s, &own) : 0;
    oldest -= oldest % 2;
    return oldest > record_since(&own) ? oldest : record_since(&own);
}

/* The rules are in piece.h. Among the writes of leaders, the newest must win, whatever its length. And if stamps lead
 * the clock, the odd number can be the first one that outlives the expiry. */
static uint64_t since_of_piece(const struct db_patch *c, const struct record *piece,
                               uint64_t replaced)
{
    if (replaced == 0)
        replaced = store_part_since(c->call->replica->store, piece);
    uint64_t since = replaced > c->life ? replaced : c->life;
    bool may_outlive = c->key.expires_ms != 0 && since >= stamp_of_wall(c->key.expires_ms);
    return piece->value.size == PIECE_BYTES && has_rivals(c) && !may_outlive ? since | 1 : since;
}

/* value: empty = removes the piece. replaced: `since` of the old piece; 0 = unknown. False if out of memory. */
static bool put_piece(struct db_patch *c, uint64_t offset, struct bytes value, uint64_t replaced)
{
    const struct command_call *call = c->call;
    uint8_t name[PIECE_NAME_BYTES];
    struct record rec = {.key = c->key.name,
                         .value = value,
                         .part = piece_name(offset, name),
                         .database = call->database,
                         .tombstone = value.size == 0,
                         .kind = RECORD_PIECE};
    rec.since = c->life == 0 ? 0 : since_of_piece(c, &rec, replaced);
    if (replica_write_part(call->replica, call->now, &rec) != 0)
        return false;
    if (c->life == 0)
        c->life = record_since(&rec);
    return true;
}

/* Restores the pieces that were written, so that no half of an APPEND stays. */
static void undo_pieces(struct db_patch *c)
{
    struct old_piece old;
    for (size_t end = buffer_size(&c->undo); end > 0; end -= sizeof old) {
        memcpy(&old, c->undo.data + end - sizeof old, sizeof old);
        c->torn = !put_piece(c, old.offset, bytes_of(old.data, old.size), 0) || c->torn;
    }
}

static bool refresh(struct db_patch *c)
{
    if (!c->stale)
        return true;
    c->stale = false;
    db_string_close(&c->string);
    db_find(c->call, c->key.name, DB_CHANGE, &c->key);
    if (db_string_open(c->call, &c->key, &c->string))
        return true;
    undo_pieces(c);
    return false;
}

/* --- the plan -------------------------------------------------------------------------------- */

void db_patch_plan(struct db_patch *c, uint64_t offset, uint64_t size)
{
    uint64_t end = offset + size, first = offset - offset % PIECE_BYTES;
    c->size = end > c->size ? end : c->size;
    if (size == 0)
        return;
    c->pieces += (end - first + PIECE_BYTES - 1) / PIECE_BYTES;
    if (c->call->replica->config.max_memory_bytes == 0)
        return;
    for (uint64_t at = first; at < end; at += PIECE_BYTES) {
        uint64_t has = db_string_piece(&c->string, at).size;
        uint64_t needs = end - at < PIECE_BYTES ? end - at : PIECE_BYTES;
        c->added_bytes += has == 0 ? PARTS_HEAD_BYTES + PIECE_NAME_BYTES : 0;
        c->added_bytes += needs > has ? needs - has : 0;
    }
}

/* Pieces overlay only a plain value, and no counter or HyperLogLog. */
static bool is_plain(const struct db_patch *c)
{
    return c->key.inside.holds == RECORD_KEY || c->key.inside.holds == RECORD_PIECE;
}

static uint64_t piece_record_bytes(const struct db_patch *c)
{
    return RECORD_HEADER_BYTES + RECORD_PART_HEAD + PIECE_NAME_BYTES + PIECE_BYTES +
           c->key.name.size;
}

/* However short the string is here, another node may just be making it longer. A whole value would delete that. */
static bool takes_pieces(const struct db_patch *c)
{
    return (c->size > PIECE_SHORT_STRING_BYTES || (has_rivals(c) && is_plain(c))) &&
           c->pieces * piece_record_bytes(c) <= c->size + EXCESS_BYTES_MAX;
}

static bool begin_whole(struct db_patch *c)
{
    struct command_call *call = c->call;
    struct buffer copy;
    if (!db_string_admits(call, c->key.name, c->size, c->key.expires_ms) ||
        (c->size <= LARGE_VALUE_BYTES && !large_admits_rewrite(call, c->size)))
        return false;
    buffer_init(&copy, call->replica->allocator);
    uint8_t *data = buffer_reserve(&copy, (size_t)c->size);
    if (data == nullptr) {
        db_patch_refuse(c);
        return false;
    }
    db_string_read(&c->string, 0, (size_t)c->size, data);
    buffer_added(&copy, (size_t)c->size);
    c->changed = c->size > c->string.size;
    db_string_close(&c->string);
    c->string =
        (struct db_string){.size = c->size, .inside = {.base = buffer_bytes(&copy), .copy = copy}};
    c->whole = true;
    return true;
}

/* Not db_admits_memory(): pieces replace nothing of the key's own value, however large it is. */
static bool admits_pieces(const struct db_patch *c)
{
    struct command_call *call = c->call;
    if (c->added_bytes == 0 || call->in_exec || replica_admits_bytes(call->replica, c->added_bytes))
        return true;
    command_refuse_memory(call, c->added_bytes);
    return false;
}

/* Each piece is a record of its own, and the pieces that it replaces are kept for undo_pieces(). */
static bool admits_many_pieces(const struct db_patch *c)
{
    uint64_t bytes = c->pieces * piece_record_bytes(c);
    if (c->pieces * PIECE_BYTES <= LARGE_VALUE_BYTES)
        return large_admits_patch(c->call, c->size, bytes);
    uint64_t has_bytes = c->key.type == DB_NONE ? 0 : db_memory_bytes(c->call, &c->key);
    return large_admits_data(c->call, has_bytes + c->added_bytes) &&
           large_admits_rewrite(c->call, bytes);
}

bool db_patch_begin(struct db_patch *c)
{
    struct command_call *call = c->call;
    if (c->replaces || !takes_pieces(c))
        return begin_whole(c);
    if (!db_admits_value(call, c->size) || !admits_many_pieces(c) || !admits_pieces(c))
        return false;
    if (c->pieces > 1 &&
        buffer_reserve(&c->undo, (size_t)c->pieces * sizeof(struct old_piece)) == nullptr) {
        db_patch_refuse(c);
        return false;
    }
    if (!is_plain(c)) {
        struct record rec =
            db_new_record(call, c->key.name, c->string.inside.base, c->key.expires_ms);
        c->stale = true;
        if (!db_rewrite_record(call, &rec) || !refresh(c))
            return false;
    }
    c->life = find_life(c);
    return true;
}

/* --- writing --------------------------------------------------------------------------------- */

bool db_patch_read(struct db_patch *c, uint64_t offset, size_t size, uint8_t *to)
{
    if (!refresh(c))
        return false;
    db_string_read(&c->string, offset, size, to);
    return true;
}

/* bytes: all within one piece. The piece ends with the last byte that was ever written to it. */
static bool write_piece(struct db_patch *c, uint64_t offset, struct bytes bytes)
{
    uint8_t piece[PIECE_BYTES];
    struct old_piece old;
    size_t skip = (size_t)(offset % PIECE_BYTES), size = skip + bytes.size;
    if (!refresh(c))
        return false;
    struct bytes found = db_string_piece(&c->string, offset);
    old.offset = offset - skip;
    old.size = found.size;
    if (found.size < skip)
        db_string_read(&c->string, old.offset, skip, piece);
    if (found.size > 0)
        memcpy(piece, found.data, found.size);
    if (c->pieces > 1)
        memcpy(old.data, piece, found.size);
    memcpy(piece + skip, bytes.data, bytes.size);
    if (!put_piece(c, offset, bytes_of(piece, size > old.size ? size : old.size),
                   c->string.inside.found.since)) {
        undo_pieces(c);
        db_patch_refuse(c);
        return false;
    }
    if (c->pieces > 1)
        buffer_append(&c->undo, bytes_of(&old, sizeof old));
    c->stale = c->changed = true;
    if (offset + bytes.size > c->string.size)
        c->string.size = offset + bytes.size;
    return true;
}

bool db_patch_write(struct db_patch *c, uint64_t offset, struct bytes bytes)
{
    if (c->whole) {
        if (bytes.size > 0)
            memcpy(c->string.inside.copy.data + offset, bytes.data, bytes.size);
        c->changed = true;
        return true;
    }
    while (bytes.size > 0) {
        size_t room = PIECE_BYTES - (size_t)(offset % PIECE_BYTES);
        size_t size = bytes.size < room ? bytes.size : room;
        if (!write_piece(c, offset, bytes_of(bytes.data, size)))
            return false;
        offset += size;
        bytes = bytes_after(bytes, size);
    }
    return true;
}

bool db_patch_end(struct db_patch *c, const char *event)
{
    struct command_call *call = c->call;
    if (c->string.size < c->size && !write_piece(c, c->size - 1, bytes_of("", 1)))
        return false;
    if (!c->changed)
        return true;
    if (c->whole &&
        db_string_put(call, c->key.name, c->string.inside.base, c->key.expires_ms) != 0) {
        db_patch_refuse(c);
        return false;
    }
    if (event != nullptr)
        command_notify(call, EVENT_STRING, event, c->key.name);
    return true;
}

bool db_patch_range(struct db_patch *c, uint64_t offset, struct bytes bytes, const char *event)
{
    db_patch_plan(c, offset, bytes.size);
    return db_patch_begin(c) && db_patch_write(c, offset, bytes) && db_patch_end(c, event);
}

/* If two nodes begin a text at once, one must win whole: the shorter text would leave a gap in the pieces of the longer
 * one. And the first piece would only repeat a value that is shorter than a piece. */
static bool begins_text(const struct db_patch *c)
{
    return c->key.inside.holds == RECORD_KEY && c->size < PIECE_BYTES;
}

bool db_patch_append(struct db_patch *c, struct bytes bytes, const char *event)
{
    uint8_t last;
    c->replaces = begins_text(c);
    if (bytes.size > 0 || c->size == 0 || c->replaces)
        return db_patch_range(c, c->size, bytes, event);
    /* As in Redis, an empty text is a write, too. Only a record reaches the watches and trackers of all nodes. */
    return db_patch_read(c, c->size - 1, 1, &last) &&
           db_patch_range(c, c->size - 1, bytes_of(&last, 1), event);
}
