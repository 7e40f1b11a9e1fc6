/* Finds the flush that a user means, in the chains of one shard. */
#ifndef KV_TOOLS_HISTORY_FLUSHES_H
#define KV_TOOLS_HISTORY_FLUSHES_H

#include "search.h"

/* The results are borrowed until the chains are scanned again. NULL = there is no such flush. */

/* The one that before-flush means. */
const struct rewind_flush *flushes_find_meant(const struct shard_search *shard);

/* The one with this time, as a listing prints it. */
const struct rewind_flush *flushes_find_at(const struct shard_search *shard, uint64_t ms);

/* The same flush in this chain. */
const struct rewind_flush *flushes_find_same(const struct chain *c,
                                             const struct rewind_flush *flush);

/* Returns the Unix ms of the last flush after shard->flush that only a base shows; 0 = none. */
uint64_t flushes_find_lost(const struct shard_search *shard);

/* Sets the databases of shard->flush and of all later flushes to true; none if the shard has no such flush. */
void flushes_mark_databases(const struct shard_search *shard, bool databases[REWIND_DATABASES]);

static inline bool flush_has(const struct rewind_flush *f, unsigned database)
{
    return database < REWIND_DATABASES && (f->databases[database / 64] >> database % 64 & 1) != 0;
}

static inline bool flushes_are_same(const struct rewind_flush *a, const struct rewind_flush *b)
{
    return a != nullptr && b != nullptr && a->origin == b->origin && a->stamp == b->stamp;
}

/* A catch-up begins with the flushes. So a node that was away or is new cannot know what they have deleted. */
static inline bool flush_is_hearsay(const struct rewind_flush *f)
{
    return f->ended == 0 && f->before.was_away && !f->is_committed;
}

#endif
