/* Divides the records of a backup's changed keys into rounds of about equal size: see flatten.h.
 *
 * Records are ordered by their key, and then as the parts of a key are in the store. A round is a range of this order, whose
 * bounds come from samples. It has either whole keys, or one section of a large key. The sections of a key follow each other. */
#ifndef KV_DISK_FLATTEN_ROUNDS_H
#define KV_DISK_FLATTEN_ROUNDS_H

#include "kv/base/buffer.h"
#include "kv/data/record.h"

#define ROUND_SAMPLES 8u /* for each round */

enum round_edge { ROUND_BEFORE_KEY = -1, ROUND_BEFORE_PART, ROUND_AFTER_KEY };

struct round_bound {
    const struct round_sample *sample; /* NULL = there is no bound */
    enum round_edge edge;
};

struct rounds {
    struct buffer samples; /* struct round_sample */
    struct round_bound from, to; /* of the current round. The last one has no `to` */
};

/* allocator: borrowed until rounds_close(). */
void rounds_init(struct rounds *r, struct allocator *allocator);
void rounds_close(struct rounds *r);

/* Before the first round: takes records at equal distances in bytes. rec: copied. Returns 0 or -ENOMEM. */
[[nodiscard]] int rounds_sample(struct rounds *r, const struct record *rec);

/* Begins the first round, or the next one. There must be a sample. */
void rounds_advance(struct rounds *r);

/* True if the current round must merge the record. Each section needs the records about its whole key, which can delete parts. */
bool rounds_include(const struct rounds *r, const struct record *rec);

/* True if an earlier section has had this record of the current round. */
bool rounds_repeat(const struct rounds *r, const struct record *rec);

#endif
