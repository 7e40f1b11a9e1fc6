/* Compares the writes in one backup with the vector of another. */
#include "ages.h"

#include "kv/data/clock.h"
#include "kv/data/libraries.h"
#include "kv/data/oplog.h"

void age_init(struct age *a, struct allocator *allocator)
{
    vector_init(&a->written, allocator);
    vector_init(&a->seen, allocator);
}

void age_close(struct age *a)
{
    if (a->seen.allocator == nullptr)
        return;
    vector_close(&a->written);
    vector_close(&a->seen);
}

int age_note_mark(struct age *a, const struct mark *m)
{
    /* Dropped tombstones were writes, too. */
    int error = mark_vectors(m, &a->seen, &a->written);
    a->is_of_node = a->seen.count > 0;
    a->begun = vector_greatest(&a->seen, STAMP_MAX);
    return error != 0 ? error : vector_merge(&a->seen, &a->written);
}

int age_note_record(struct age *a, const struct record *rec)
{
    if (rec->kind == RECORD_CLUSTER && !record_is_library(rec))
        return 0;
    uint64_t *last = &a->stamps[shard_slot_of(rec->key)];
    if (rec->kind != RECORD_CLUSTER && !rec->flush)
        *last = stamp_greater(*last, rec->stamp);
    /* The origins of a tool's file only show where it comes from, so no error about their number stops a restore. */
    int error = vector_advance(&a->written, rec->origin, rec->stamp);
    error = error != 0 ? error : vector_advance(&a->seen, rec->origin, rec->stamp);
    return a->is_of_node ? error : 0;
}

static bool shares_origin(const struct age *a, const struct age *b, bool counts_terms)
{
    for (uint32_t i = 0; i < a->seen.count; i++) {
        uint64_t origin = a->seen.entries[i].origin;
        if ((counts_terms || origin < OPLOG_TERM_MARK) && vector_get(&b->seen, origin) != 0)
            return true;
    }
    return false;
}

/* A term has only 20 random bits, so two clusters can have the same one. */
bool age_is_related(const struct age *a, const struct age *b)
{
    return a->is_of_node && b->is_of_node && shares_origin(a, b, false);
}

bool age_lacks(const struct age *a, const struct backup_slots *slots, const struct age *b)
{
    if (b->is_of_node)
        return age_is_related(a, b) && !vector_covers_vector(&a->seen, &b->written);
    /* A backup of all shards also has the writes of other clusters. */
    uint64_t last = 0;
    for (uint32_t slot = 0; slot < SHARD_SLOTS && slots->are_named; slot++)
        last = stamp_greater(last, slots->named[slot] != 0 ? b->stamps[slot] : 0);
    return a->is_of_node && shares_origin(a, b, true) && last > age_last_write(a);
}

uint64_t age_last_write(const struct age *a)
{
    return vector_greatest(&a->written, STAMP_MAX);
}

uint64_t age_last_write_unskewed(const struct age *a, uint64_t created)
{
    uint64_t last = age_last_write(a);
    bool has_skew = created != 0 && stamp_elapsed_ms(created, a->begun) > CLOCK_STEP_MS;
    uint64_t skew = has_skew ? a->begun - created : 0;
    return last > skew ? last - skew : 0;
}
