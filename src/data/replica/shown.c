/* Follows the keys of a backup, and adds up the shares of counters. */
#include "kv/data/shown.h"

#include "../tree/tally.h"

#include <errno.h>

void shown_init(struct shown *s, struct allocator *allocator)
{
    *s = (struct shown){.is_number = false};
    buffer_init(&s->name, allocator);
    buffer_init(&s->tally, allocator);
    buffer_init(&s->base, allocator);
    buffer_init(&s->key, allocator);
}

void shown_close(struct shown *s)
{
    buffer_close(&s->name);
    buffer_close(&s->tally);
    buffer_close(&s->base);
    buffer_close(&s->key);
}

/* --- keys ---------------------------------------------------------------------------------- */

/* A key begins with its own record or its expiry part, if it has one. Its other parts follow. */
int shown_follow(struct shown *s, const struct record *rec)
{
    struct bytes key = buffer_bytes(&s->key);
    struct expiry x;
    if (rec->flush || rec->kind == RECORD_CLUSTER || (rec->kind != RECORD_KEY && rec->tombstone))
        return SHOWN_SAME_KEY;
    bool same = key.size > 0 && key.data[0] == rec->database &&
                bytes_equal(bytes_after(key, 1), rec->key) &&
                (rec->kind != RECORD_KEY || s->after_expiry);
    s->after_expiry = rec->kind == RECORD_EXPIRY;
    if (!same) {
        buffer_truncate(&s->key, 0);
        buffer_append(&s->key, bytes_of(&rec->database, 1));
        buffer_append(&s->key, rec->key);
        s->expires_ms = rec->kind == RECORD_KEY ? rec->expires_ms : 0;
        s->expiry_stamp = s->expires_ms != 0 ? rec->stamp : 0;
    }
    s->holds = kind_held_with(same ? s->holds : RECORD_KEY, rec->kind);
    if (rec->kind == RECORD_EXPIRY && record_since(rec) >= s->expiry_stamp) {
        expiry_read(&x, rec->value);
        s->expires_ms = x.expires_ms;
    }
    return buffer_failed(&s->key) ? -ENOMEM : same ? SHOWN_SAME_KEY : SHOWN_NEW_KEY;
}

bool shown_is_visible(const struct shown *s, const struct record *rec, uint64_t wall_ms)
{
    return !rec->tombstone && rec->kind != RECORD_EXPIRY && rec->kind != RECORD_CLUSTER &&
           (s->expires_ms == 0 || s->expires_ms > wall_ms);
}

/* --- values -------------------------------------------------------------------------------- */

/* s->name is the database (1), the kind (1), the size of the key (2), the key and the part. */
#define SHOWN_NAME_HEAD 4u

/* What was added to a key belongs to its own value. */
static uint8_t kind_of_value(const struct record *rec)
{
    return rec->kind == RECORD_COUNT ? RECORD_KEY : rec->kind;
}

static struct record named_value(const struct shown *s)
{
    struct bytes name = buffer_bytes(&s->name);
    size_t key_bytes = get_u16(name.data + 2);
    return (struct record){.key = bytes_of(name.data + SHOWN_NAME_HEAD, key_bytes),
                           .part = bytes_after(name, SHOWN_NAME_HEAD + key_bytes),
                           .database = name.data[0],
                           .kind = name.data[1]};
}

static bool is_same_value(const struct shown *s, const struct record *rec)
{
    if (buffer_size(&s->name) == 0)
        return false;
    struct record named = named_value(s);
    return named.database == rec->database && named.kind == kind_of_value(rec) &&
           bytes_equal(named.key, rec->key) && bytes_equal(named.part, rec->part);
}

/* Begins with 0 if the record is not about the same value as the one before. False if out of memory. */
static bool begin_value(struct shown *s, const struct record *rec)
{
    uint8_t head[SHOWN_NAME_HEAD] = {rec->database, kind_of_value(rec)};
    if (is_same_value(s, rec))
        return true;
    s->is_number = true;
    s->deadline_ms = s->ended = s->written_stamp = s->written_ms = 0;
    buffer_truncate(&s->tally, 0);
    buffer_truncate(&s->base, 0);
    buffer_truncate(&s->name, 0);
    put_u16(head + 2, (uint16_t)rec->key.size);
    buffer_append(&s->name, bytes_of(head, sizeof head));
    buffer_append(&s->name, rec->key);
    buffer_append(&s->name, rec->part);
    return !buffer_failed(&s->name);
}

/* Notes the value without the shares. False if out of memory. */
static bool shown_set_base(struct shown *s, const struct record *rec)
{
    int64_t number;
    s->is_number =
        rec->kind == RECORD_SCORE || rec->value.size == 0 || bytes_parse_i64(rec->value, &number);
    buffer_truncate(&s->base, 0);
    if (s->is_number)
        buffer_append(&s->base, rec->value);
    return !buffer_failed(&s->base);
}

/* False if out of memory. */
static bool shown_add_share(struct shown *s, const struct record *rec)
{
    static const uint8_t no_shares[TALLY_AT_TEXT + BYTES_DIGITS_MAX] = {[TALLY_AT_FORM] =
                                                                            TALLY_FORM_MAX};
    size_t share_bytes = tally_share_bytes(TALLY_FORM_MAX);
    if (buffer_size(&s->tally) == 0)
        buffer_append(&s->tally, bytes_of(no_shares, sizeof no_shares));
    if (buffer_reserve(&s->tally, share_bytes) == nullptr)
        return false;
    uint8_t *tally = s->tally.data + s->tally.start;
    unsigned count = tally_count(buffer_bytes(&s->tally));
    if (count == TALLY_SHARES_MAX)
        return true;
    tally_put_share(tally, count,
                    &(struct share){.id = record_is_deadline_share(rec) ? TALLY_DEADLINE : 0,
                                    .since = record_since(rec),
                                    .sum = get_u64(rec->value.data)});
    put_u16(tally, (uint16_t)(count + 1));
    buffer_added(&s->tally, share_bytes);
    return true;
}

static struct bytes shown_sum(struct shown *s, uint8_t kind)
{
    tally_sum(s->tally.data + s->tally.start, kind, buffer_bytes(&s->base));
    return tally_shown(buffer_bytes(&s->tally));
}

/* rec: a field's own record, or a deadline share, which comes before it. */
static void shown_note_deadline(struct shown *s, const struct record *rec, uint64_t wall_ms)
{
    struct record deadline = *rec;
    if (rec->share != 0)
        deadline.expires_ms = get_u64(rec->value.data);
    if (deadline.expires_ms == 0 || rec->stamp < s->written_stamp ||
        (rec->stamp == s->written_stamp && deadline.expires_ms < s->written_ms))
        return;
    s->written_stamp = rec->stamp;
    s->written_ms = deadline.expires_ms;
    bool is_due = record_expired(&deadline, wall_ms);
    s->ended = is_due ? record_end(&deadline) : 0;
    s->deadline_ms = is_due ? 0 : record_deadline(&deadline);
}

int shown_next(struct shown *s, const struct record *rec, uint64_t wall_ms, struct bytes *value)
{
    bool is_share = rec->share != 0;
    if (!begin_value(s, rec))
        return -ENOMEM;
    if (rec->kind == RECORD_FIELD && (!is_share || record_is_deadline_share(rec)))
        shown_note_deadline(s, rec, wall_ms);
    if (!is_share && s->ended != 0)
        return 0;
    if (!(is_share ? shown_add_share(s, rec) : shown_set_base(s, rec)))
        return -ENOMEM;
    bool is_sum = s->is_number && buffer_size(&s->tally) > 0;
    s->waits = is_sum && rec->kind == RECORD_FIELD;
    *value = is_sum ? shown_sum(s, rec->kind) : rec->value;
    return is_sum ? !s->waits : !is_share;
}

bool shown_take_counter(struct shown *s, const struct record *next, struct record *field)
{
    if (!s->waits || (next != nullptr && is_same_value(s, next)))
        return false;
    s->waits = false;
    bool is_left = false;
    for (unsigned i = 0; i < tally_count(buffer_bytes(&s->tally)); i++) {
        if (tally_share(buffer_bytes(&s->tally), i).since >= s->ended)
            is_left = true;
        else
            tally_put_share(s->tally.data + s->tally.start, i, &(struct share){.sum = 0});
    }
    *field = named_value(s);
    field->value = shown_sum(s, RECORD_FIELD);
    field->expires_ms = s->deadline_ms;
    return is_left;
}
