/* Journals what a flush has deleted before it arrived. */
#include "kv/data/flushed_writes.h"

#include "kv/data/rdb_origin.h"
#include "kv/data/replica_log.h"
#include "kv/data/restore_entry.h"

#define UNSEEN_KEY "U"

/* Not 16: a reader takes any note of that size for a position in the log. */
#define UNSEEN_BYTES 24U

/* The entry of an idle peer is up to a heartbeat behind, so every restart leaves a shorter span. */
#define UNSEEN_MS 2000U

static int append(struct replica *r, const struct record *rec)
{
    const int error = outbox_reserve(&r->outbox, record_bytes(rec));
    if (error == 0)
        (void)outbox_append(&r->outbox, rec);
    return error;
}

/* Some records stay outside all vectors, such as those of a dead node. Each scrub can repeat them, so they are not new. */
static bool is_new(const struct replica *r, const struct record *rec, const struct vector *delta)
{
    return !vector_covers(&r->vector, rec->origin, rec->stamp) &&
           (delta == nullptr || vector_covers(delta, rec->origin, rec->stamp));
}

int flushed_writes_keep(struct replica *r, const struct record *rec, const struct vector *delta)
{
    if (record_since(rec) >= store_flushed(r->store, rec->database) ||
        rec->kind == RECORD_CLUSTER || rec->flush || rec->evicted)
        return 0;
    const bool is_for_disk = r->outbox.open && rec->origin != r->log.noted_term;
    return is_for_disk && is_new(r, rec, delta) ? append(r, rec) : 0;
}

bool flushed_writes_may_be_in(struct unseen_span span, uint64_t stamp)
{
    return stamp_elapsed_ms(span.after, span.through < stamp ? span.through : stamp) > UNSEEN_MS;
}

/* Only the entry of a run follows a clock. If the node has never heard of the run, that may have begun after the flush. */
static bool is_known_run(const struct vector_entry *known)
{
    return known->stamp != 0 && !oplog_is_term(known->origin) && !restore_is_entry(known) &&
           !rdb_is_dump(known->origin, known->stamp);
}

static int append_note(struct replica *r, uint64_t origin, struct unseen_span span)
{
    uint8_t value[UNSEEN_BYTES];
    put_u64(value, origin);
    put_u64(value + 8, span.after);
    put_u64(value + 16, span.through);
    return append(r, &(struct record){.key = bytes_text(UNSEEN_KEY),
                                      .value = bytes_of(value, sizeof value),
                                      .stamp = 1,
                                      .origin = REPLICA_NOTE_ORIGIN});
}

int flushed_writes_note_unseen(struct replica *r, const struct vector *delta)
{
    uint64_t last_flush = 0;
    int error = 0;
    for (uint32_t i = 0; i < STORE_DATABASES && r->outbox.open; i++)
        last_flush = stamp_greater(last_flush, store_flushed(r->store, (uint8_t)i));
    for (uint32_t i = 0; i < delta->count && error == 0; i++) {
        const struct vector_entry *e = &delta->entries[i];
        const struct vector_entry known = {e->origin, vector_get(&r->vector, e->origin)};
        const struct unseen_span span = {known.stamp, e->stamp};
        if (is_known_run(&known) && flushed_writes_may_be_in(span, last_flush))
            error = append_note(r, e->origin, span);
    }
    return error;
}

bool flushed_writes_read_note(const struct record *note, struct unseen_span *span)
{
    if (!bytes_equal(note->key, bytes_text(UNSEEN_KEY)) || note->value.size != UNSEEN_BYTES)
        return false;
    *span = (struct unseen_span){get_u64(note->value.data + 8), get_u64(note->value.data + 16)};
    return true;
}
