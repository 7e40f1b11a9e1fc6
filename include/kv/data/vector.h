/* A vector: for each origin, the stamp up to which this node has all records.
 *
 * V[o] = s means: of every record of origin o with a stamp up to s, this node has merged that
 * record or one that beats it. (Parker et al. 1983.)
 *
 * Byte format, sorted by origin, each origin once:
 *
 *     offset  bytes
 *          0      4  count, 0 … VECTOR_ORIGINS_MAX
 *          4     16  first entry: origin (8), stamp (8), both > 0; stamp at most STAMP_MAX
 *          …
 */
#ifndef KV_DATA_VECTOR_H
#define KV_DATA_VECTOR_H

#include "kv/base/buffer.h"

/* Every start of a node adds an origin. This is enough for years of restarts. */
#define VECTOR_ORIGINS_MAX 65536u

struct vector_entry {
    uint64_t origin;
    uint64_t stamp;
};

struct vector {
    struct allocator *allocator;
    struct vector_entry *entries; /* owned, sorted by origin */
    uint32_t count;
    uint32_t capacity;
    uint32_t advanced; /* index of the entry last raised; often the next one, too */
};

/* Allocates nothing. allocator: borrowed for the vector's life. */
void vector_init(struct vector *v, struct allocator *allocator);
void vector_close(struct vector *v);

/* Returns the stamp of an origin, or 0 if it has none. O(log origins). */
uint64_t vector_get(const struct vector *v, uint64_t origin);

static inline bool vector_covers(const struct vector *v, uint64_t origin, uint64_t stamp)
{
    return vector_get(v, origin) >= stamp;
}

/* Raises v[origin] to `stamp`, but never lowers it. Returns 0, or with v unchanged -ENOMEM, or
 * -E2BIG if v is full (VECTOR_ORIGINS_MAX). */
[[nodiscard]] int vector_advance(struct vector *v, uint64_t origin, uint64_t stamp);

/* Raises v to the maximum of both. Returns 0, or -ENOMEM or -E2BIG with v unchanged. */
[[nodiscard]] int vector_merge(struct vector *v, const struct vector *other);

/* Reserves memory, so that vector_merge(v, other) cannot fail unless v or `other` gets new origins
 * first. Returns 0, -ENOMEM or -E2BIG. */
[[nodiscard]] int vector_reserve_merge(struct vector *v, const struct vector *other);

/* Copies `other` to v. Returns 0, or -ENOMEM with v unchanged. */
[[nodiscard]] int vector_copy(struct vector *v, const struct vector *other);

/* Lowers the stamp of an origin that the vector contains. */
void vector_take_back(struct vector *v, uint64_t origin, uint64_t stamp);

/* Replaces stamps above `above` by `to`, which must not be greater. If `to` is 0, removes them. */
void vector_lower(struct vector *v, uint64_t above, uint64_t to);

/* Replaces each stamp above `above` by the stamp that `other` has for the origin, if that is lower, and otherwise by
 * `above`. Returns true if there was one. */
bool vector_lower_to(struct vector *v, uint64_t above, const struct vector *other);

/* Returns the greatest stamp that is not above `most`, or 0 if there is none. */
uint64_t vector_greatest(const struct vector *v, uint64_t most);

/* True if v[o] >= other[o] for every origin. */
bool vector_covers_vector(const struct vector *v, const struct vector *other);

/* Returns a stamp below those that `has` covers and `wanted` does not; UINT64_MAX = none. */
uint64_t vector_covered_stamp(const struct vector *has, const struct vector *wanted);

/* Appends the vector in its byte format. If this fails, buffer_failed(out) is true. */
void vector_encode(const struct vector *v, struct buffer *out);

/* Replaces v by the vector at the front of `from`. Returns its size in bytes, or with v unchanged
 * -EBADMSG if it is malformed or incomplete, or -ENOMEM. */
[[nodiscard]] int64_t vector_decode(struct vector *v, struct bytes from);

/* Adds the entries that `told` does not cover to `changes`. Returns 0, or -ENOMEM or -E2BIG with
 * only some of them added. */
[[nodiscard]] int vector_changes(const struct vector *v, const struct vector *told,
                                 struct vector *changes);

#endif
