/* Each node has its own view of the flushes. The nodes that were there decide. */
#include "flushes.h"

#include "kv/data/stamp.h"

/* A catch-up may bring only some records of a FLUSHALL, whose stamps are at most so far apart. */
#define FLUSH_SPREAD_MS 1000u

/* Returns the stamp of the last flush that has deleted something; 0 = none. */
static uint64_t last_flush_stamp(const struct rewind *r)
{
    uint64_t stamp = 0;
    results_for_each (struct rewind_flush, f, &r->flushes)
        stamp = f->ended > 0 ? f->stamp : stamp;
    return stamp;
}

static bool flush_has_witness(const struct shard_search *shard, const struct rewind_flush *heard)
{
    uint64_t ms = stamp_wall_ms(heard->stamp);
    shard_for_each_chain (c, shard) {
        results_for_each (struct rewind_flush, f, &c->rewind.flushes) {
            if (!flush_is_hearsay(f) && f->origin == heard->origin && f->stamp <= heard->stamp &&
                ms <= stamp_wall_ms(f->stamp) + FLUSH_SPREAD_MS)
                return true;
        }
    }
    return false;
}

/* Of the chains with the last flush, the one that has seen most of a series decides. A later flush counts instead if no
 * chain shows that it has deleted nothing. */
const struct rewind_flush *flushes_find_meant(const struct shard_search *shard)
{
    const struct rewind_flush *meant = NULL;
    uint64_t last = 0;
    shard_for_each_chain (c, shard) {
        const struct rewind_flush *f = rewind_meant_flush(&c->rewind);
        uint64_t stamp = last_flush_stamp(&c->rewind);
        if (f != NULL &&
            (meant == NULL || stamp > last || (stamp == last && f->stamp < meant->stamp))) {
            meant = f;
            last = stamp;
        }
    }
    shard_for_each_chain (c, shard) {
        results_for_each (struct rewind_flush, f, &c->rewind.flushes) {
            if (f->stamp > last && flush_is_hearsay(f) && !flush_has_witness(shard, f)) {
                meant = f;
                last = f->stamp;
            }
        }
    }
    return meant;
}

const struct rewind_flush *flushes_find_at(const struct shard_search *shard, uint64_t ms)
{
    shard_for_each_chain (c, shard) {
        results_for_each (struct rewind_flush, f, &c->rewind.flushes) {
            if (stamp_wall_ms(f->stamp) == ms && (f->ended > 0 || flush_is_hearsay(f)))
                return f;
        }
    }
    return NULL;
}

const struct rewind_flush *flushes_find_same(const struct chain *c,
                                             const struct rewind_flush *flush)
{
    results_for_each (struct rewind_flush, f, &c->rewind.flushes) {
        if (flushes_are_same(f, flush))
            return f;
    }
    return NULL;
}
