/* Makes values as clients see them out of the records of a backup. A number that was incremented has several
 * records: its own, and a share for each node that has added to it. */
#ifndef KV_DATA_SHOWN_H
#define KV_DATA_SHOWN_H

#include "kv/base/buffer.h"
#include "kv/data/record.h"

struct shown {
    struct buffer name; /* of what is added up: database, kind, key and part */
    struct buffer tally; /* its shares, as the store has them; empty = there are none */
    struct buffer base; /* the number before all shares */
    bool is_number;
    uint64_t deadline_ms; /* of the field that is added up; 0 = none */
    uint64_t ended; /* if that field is due: its shares with a smaller `since` do not count */
    uint64_t written_stamp, written_ms; /* its last deadline so far, which may have passed */
    bool waits; /* the field has shares, and shown_take_counter() has not returned it yet */
    struct buffer key; /* whose records are being read: database and key; empty = none yet */
    uint64_t expires_ms; /* of this key; 0 = never */
    uint64_t expiry_stamp; /* of its own record, if that has an expiry; else 0 */
    uint8_t holds; /* what it holds by its records so far: enum record_kind */
    bool after_expiry; /* the last record was an expiry part */
};

void shown_init(struct shown *s, struct allocator *allocator);
void shown_close(struct shown *s);

enum shown_step { SHOWN_SAME_KEY, SHOWN_NEW_KEY };

/* Takes each record of a backup first, and keeps s->expires_ms and s->holds up to date.
 * Returns enum shown_step, or -ENOMEM. */
[[nodiscard]] int shown_follow(struct shown *s, const struct record *rec);

/* Returns true if clients see the record that shown_follow() has just taken. */
bool shown_is_visible(const struct shown *s, const struct record *rec, uint64_t wall_ms);

/* Takes the next visible record. All records of a value follow each other, in any order.
 *
 * *value   out: what clients see of all records so far; valid until the next call
 * Returns  1; 0 if there is nothing to show yet; or -ENOMEM. Sets s->deadline_ms. */
[[nodiscard]] int shown_next(struct shown *s, const struct record *rec, uint64_t wall_ms,
                             struct bytes *value);

/* A field with shares is shown only after its last record, which may say that it is due. Call this before each
 * shown_follow(), and with next = NULL at the end. Returns true with such a field, which is valid until shown_next(). */
bool shown_take_counter(struct shown *s, const struct record *next, struct record *field);

#endif
