/* What a start does for the files of 0.1.0. */
#include "format3.h"

#include "kv/data/replica.h"

int format3_make_way(struct storage *s, const struct record *rec)
{
    const struct recovery *r = &s->recovery;
    struct store *store = s->replica->store;
    struct record own;
    if (r->header.kind != SEGMENT_JOURNAL || r->pass != RECOVERY_LOAD || rec->flush ||
        record_since(rec) > r->unconfirmed_stamp ||
        !store_find_in(store, rec->database, rec->key, &own) || !own.tombstone ||
        record_since(&own) <= record_since(rec) ||
        !vector_covers(&r->dropped, own.origin, own.stamp))
        return 0;
    return store_drop(store, &own);
}

/* 0.1.0 has put the time of expiry into the dropped vector when it dropped an expired key. */
uint64_t format3_drop_again(struct storage *s, uint32_t partition)
{
    struct replica *r = s->replica;
    uint64_t settled = vector_greatest(&r->dropped, UINT64_MAX);
    uint32_t keys = 0;
    struct store_cursor c;
    struct record rec;
    store_pass_begin(&c, r->store, STORE_KEYS, partition, partition + 1);
    while (store_part_count(r->store) > 0 && store_pass_next(&c, &keys, UINT32_MAX, &rec)) {
        if (rec.holds == 0 || rec.expires_ms == 0 || record_ended(&rec) > settled ||
            !vector_covers(&r->dropped, rec.origin, rec.stamp) ||
            store_parts_newest(r->store, &rec) < record_end(&rec))
            continue;
        rec.tombstone = true;
        rec.value = bytes_of(nullptr, 0);
        (void)replica_drop(r, &rec); /* if out of memory, tombstone_gc() does it later */
    }
    store_cursor_close(&c);
    return keys;
}

/* A run has dropped no tombstone of its own that the vector does not cover. */
bool format3_heal_dropped(struct storage *s)
{
    struct recovery *r = &s->recovery;
    const struct clock *c = &s->replica->clock;
    uint64_t latest = stamp_of_wall(c->started.wall_ms);
    latest = (c->stamps.last > latest ? c->stamps.last : latest) + stamp_span(c->drift_max_ms);
    vector_lower_to(&r->dropped, latest, &r->vector);
    return vector_lower_to(&r->dropped_all, latest, &r->vector);
}
