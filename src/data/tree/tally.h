/* A tally: the value of a part that has been incremented.
 *
 * Each node that increments a number writes only its own share: the sum of its increments. So no increment
 * is lost, whatever the others do meanwhile. Clients see the number that the part had before, its base,
 * plus all shares.
 *
 *     +-------+-----------+------+-------------------+------+
 *     | count | text size | text | id, origin, stamp, | base |
 *     |       |           |      | since, sum × count |      |
 *     +-------+-----------+------+--------------------+------+
 *         2         1        20        32 each
 *
 * The text is what clients see. If the base is no whole number, they see the base, and the shares do not
 * count. The score of a member (RECORD_SCORE) is no text, but has the form of score.h; its shares are doubles. */
#ifndef KV_DATA_TALLY_H
#define KV_DATA_TALLY_H

#include "kv/base/bytes.h"

#define TALLY_HEAD_BYTES  23u
#define TALLY_SHARE_BYTES 32u
#define TALLY_SHARES_MAX  UINT16_MAX

struct share {
    uint32_t id; /* index of the run that began it */
    uint32_t origin; /* index of the run that changed it last */
    uint64_t stamp, since;
    uint64_t sum; /* of the increments, modulo 2^64 */
};

static inline unsigned tally_count(struct bytes tally)
{
    return get_u16(tally.data);
}

static inline size_t tally_bytes(unsigned count, size_t base_bytes)
{
    return TALLY_HEAD_BYTES + count * TALLY_SHARE_BYTES + base_bytes;
}

static inline struct bytes tally_base(struct bytes tally)
{
    return bytes_after(tally, tally_bytes(tally_count(tally), 0));
}

static inline struct share tally_share(struct bytes tally, unsigned i)
{
    const uint8_t *at = tally.data + tally_bytes(i, 0);
    return (struct share){get_u32(at), get_u32(at + 4), get_u64(at + 8), get_u64(at + 16),
                          get_u64(at + 24)};
}

/* Returns the sum of a share as its record has it. */
static inline struct bytes tally_sum_bytes(struct bytes tally, unsigned i)
{
    return bytes_of(tally.data + tally_bytes(i + 1, 0) - sizeof(uint64_t), sizeof(uint64_t));
}

static inline void tally_put_share(uint8_t *tally, unsigned i, const struct share *share)
{
    uint8_t *at = tally + tally_bytes(i, 0);
    put_u32(at, share->id);
    put_u32(at + 4, share->origin);
    put_u64(at + 8, share->stamp);
    put_u64(at + 16, share->since);
    put_u64(at + 24, share->sum);
}

/* Returns what clients see; for a key itself, empty if its value is no number. */
struct bytes tally_shown(struct bytes tally);

/* Adds up, after the shares or the base have changed. kind: of the part. base: the number before all shares;
 * empty = 0. That of a key itself is not in the tally. */
void tally_sum(uint8_t *tally, uint8_t kind, struct bytes base);

/* Returns the score of a member: its base, and the shares that began at `since` or later. */
double tally_score(struct bytes tally, struct bytes base, uint64_t since);

/* Returns what clients see without the base, and without the shares that began before `since`. text: BYTES_DIGITS_MAX */
struct bytes tally_shown_since(struct bytes tally, uint8_t kind, uint64_t since, uint8_t *text);

/* Returns the sum of a share to which `delta` is added. */
uint64_t tally_add(uint8_t kind, uint64_t sum, uint64_t delta);

/* Removes shares that began before `since`. Returns the new size. */
size_t tally_trim(uint8_t *tally, size_t size, uint64_t since);

#endif
