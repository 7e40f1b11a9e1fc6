/* Each node has its own view of the flushes. The nodes that were there decide. */
#include "flushes.h"

#include "kv/data/stamp.h"

/* A catch-up may bring only some records of a FLUSHALL, whose stamps are at most so far apart. */
#define FLUSH_SPREAD_MS 1000u

/* Returns the last flush that has deleted something; NULL = none. */
static const struct rewind_flush *last_flush(const struct rewind *r)
{
    const struct rewind_flush *last = nullptr;
    results_for_each (struct rewind_flush, f, &r->flushes)
        last = f->ended > 0 ? f : last;
    return last;
}

/* Two chains can give one stamp slightly different times. b: may be NULL. */
static bool flush_is_later(const struct rewind_flush *a, const struct rewind_flush *b)
{
    return b == nullptr ||
           (a->origin == b->origin || a->ms == b->ms ? a->stamp > b->stamp : a->ms > b->ms);
}

static bool flush_has_observer(const struct shard_search *shard, const struct rewind_flush *heard)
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
    const struct rewind_flush *meant = nullptr, *last = nullptr;
    shard_for_each_chain (c, shard) {
        const struct rewind_flush *f = rewind_meant_flush(&c->rewind);
        const struct rewind_flush *own_last = last_flush(&c->rewind);
        if (f != nullptr && (flush_is_later(own_last, last) ||
                             (own_last->stamp == last->stamp && flush_is_later(meant, f)))) {
            meant = f;
            last = own_last;
        }
    }
    shard_for_each_chain (c, shard) {
        results_for_each (struct rewind_flush, f, &c->rewind.flushes) {
            if (flush_is_later(f, last) && flush_is_hearsay(f) && !flush_has_observer(shard, f)) {
                meant = f;
                last = f;
            }
        }
    }
    return meant;
}

static bool flush_is_in_journal(const struct shard_search *shard, unsigned database,
                                const struct rewind_base_flush *based)
{
    shard_for_each_chain (c, shard) {
        results_for_each (struct rewind_flush, f, &c->rewind.flushes) {
            if (flush_has(f, database) && f->stamp <= based->stamp &&
                stamp_wall_ms(based->stamp) <= stamp_wall_ms(f->stamp) + FLUSH_SPREAD_MS)
                return true;
        }
    }
    return false;
}

uint64_t flushes_find_lost(const struct shard_search *shard)
{
    uint64_t last_ms = 0;
    shard_for_each_chain (c, shard) {
        for (unsigned i = 0; i < REWIND_DATABASES; i++) {
            const struct rewind_base_flush *f = &c->rewind.base_flushes[i];
            if (f->stamp > shard->flush.stamp && !flush_is_in_journal(shard, i, f))
                last_ms = stamp_greater(last_ms, f->ms);
        }
    }
    return last_ms;
}

void flushes_mark_databases(const struct shard_search *shard, bool databases[REWIND_DATABASES])
{
    if (shard->flush.origin == 0)
        return;
    shard_for_each_chain (c, shard) {
        results_for_each (struct rewind_flush, f, &c->rewind.flushes) {
            for (unsigned i = 0; i < REWIND_DATABASES && f->stamp >= shard->flush.stamp; i++)
                databases[i] |= flush_has(f, i);
        }
    }
}

const struct rewind_flush *flushes_find_at(const struct shard_search *shard, uint64_t ms)
{
    shard_for_each_chain (c, shard) {
        results_for_each (struct rewind_flush, f, &c->rewind.flushes) {
            if (f->ms == ms && (f->ended > 0 || flush_is_hearsay(f)))
                return f;
        }
    }
    return nullptr;
}

const struct rewind_flush *flushes_find_same(const struct chain *c,
                                             const struct rewind_flush *flush)
{
    results_for_each (struct rewind_flush, f, &c->rewind.flushes) {
        if (flushes_are_same(f, flush))
            return f;
    }
    return nullptr;
}
