/* Compares a partition with what a delta has sent and listed of it.
 *
 * The sender has merged every record that its vector covers. If such a record is live here, but was
 * neither sent nor listed, a newer delete has removed it there. So this node replaces it by a
 * tombstone with the same stamp and origin, through the normal merge. */
#include "sync.h"

#include "fragments.h"
#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/peer/expiry.h"
#include "kv/peer/tombstone_gc.h"
#include "orphans.h"

#include <errno.h>
#include <stdlib.h>

static int compare_entries(const void *a, const void *b)
{
    const struct list_entry *x = a, *y = b;
    return (x->key_hash > y->key_hash) - (x->key_hash < y->key_hash);
}

/* Returns the entry of the key, or NULL. */
static const struct list_entry *find_entry(const struct list_entry *entries, size_t count,
                                           uint64_t key_hash)
{
    size_t low = 0, high = count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (entries[middle].key_hash < key_hash)
            low = middle + 1;
        else
            high = middle;
    }
    return low < count && entries[low].key_hash == key_hash ? &entries[low] : nullptr;
}

/* Returns true if the record, or the key to which it belongs, may have expired by the clock of the sender. */
static bool is_expiring(const struct link *l, const struct record *rec)
{
    uint64_t soon_ms = clock_latest_ms(&l->replica->clock) + l->replica->config.max_clock_drift_ms;
    struct expiry x;
    store_find_expiry(l->replica->store, rec, &x);
    return record_expired(rec, soon_ms) || (x.expires_ms != 0 && x.expires_ms <= soon_ms);
}

/* Returns true if only a fault can explain that the sender lacks a record that both vectors cover.
 * Other explanations are an unconfirmed drop, and an expiry. */
static bool is_divergence(const struct link *l, const struct record *rec)
{
    return !l->delta_in.behind && !is_expiring(l, rec) &&
           record_since(rec) > l->replica->unconfirmed_stamp &&
           vector_covers(&l->delta_in.asked, rec->origin, rec->stamp);
}

/* Returns true if this is a key's own record with an expiry that ends parts of the key. */
static bool expires_parts(const struct link *l, const struct record *rec)
{
    return rec->kind == RECORD_KEY && rec->expires_ms != 0 &&
           store_parts_newest(l->replica->store, rec) != 0;
}

/* The sender no longer has this expiry: it has dropped the expired key, or a delete has ended the expiry. In the second
 * case, the key can have newer parts, which must not expire here. The expiry goes last, so that no client sees an
 * expired part again. */
static void delete_expiry_later(struct link *l, const struct record *rec)
{
    struct record gone = *rec;
    gone.tombstone = true;
    gone.value = bytes_of(nullptr, 0);
    uint8_t *at = buffer_reserve(&l->delta_in.expiries, record_bytes(&gone));
    if (at == nullptr) {
        link_fail_merge(l, -ENOMEM);
        return;
    }
    record_encode(&gone, at);
    buffer_added(&l->delta_in.expiries, record_bytes(&gone));
}

/* Returns true if parts of the expired key can still arrive, which the sender has dropped with it. They would show without
 * the expiry. After a complete delta, this node discards them, because it takes over the vector. */
static bool awaits_expired_parts(const struct link *l, const struct record *key)
{
    const struct replica *r = l->replica;
    const struct vector *had = &l->delta_in.vector;
    struct expiry x;
    /* After an unconfirmed drop, the expiry may be a deleted one, which must not end a later life. */
    if (!l->delta_in.scrub || !store_find_expiry(r->store, key, &x) || x.expires_ms == 0 ||
        x.expires_ms > l->now.wall_ms || x.since <= r->unconfirmed_stamp)
        return false;
    for (uint32_t i = 0; i < had->count; i++) {
        uint64_t here = vector_get(&r->vector, had->entries[i].origin);
        if (here < had->entries[i].stamp &&
            here < clock_stamp_at(&r->clock, x.expires_ms + r->config.max_clock_drift_ms))
            return true;
    }
    return false;
}

static void delete_expiries(struct link *l)
{
    struct buffer *expiries = &l->delta_in.expiries;
    struct record gone;
    while (buffer_size(expiries) > 0 && l->state != LINK_CLOSED) {
        int64_t size = record_decode(&gone, buffer_bytes(expiries));
        CHECK(size > 0);
        int error =
            awaits_expired_parts(l, &gone) ? 0 : orphans_remove_expiry(l->mesh, l->now, &gone);
        if (error != 0)
            link_fail_merge(l, error);
        buffer_consume(expiries, (size_t)size);
    }
}

static int delete_now(struct link *l, const struct record *rec, bool expiring)
{
    struct buffer *names = &l->delta_in.names;
    struct record gone = *rec;
    gone.tombstone = true;
    /* With its expiry, the tombstone hides the parts. But it would not end the value before its time. */
    if (!expiring || !(record_expired(rec, l->now.wall_ms) || expires_parts(l, rec)))
        gone.expires_ms = 0;
    gone.value = bytes_of(nullptr, 0);
    /* Copy them: the merge frees the entry that contains them. */
    buffer_truncate(names, 0);
    buffer_append(names, rec->key);
    if (rec->kind != RECORD_KEY)
        buffer_append(names, rec->part);
    if (buffer_failed(names)) {
        buffer_close(names);
        return -ENOMEM;
    }
    gone.key = bytes_of(buffer_bytes(names).data, rec->key.size);
    gone.part = bytes_after(buffer_bytes(names), rec->key.size);
    int outcome = replica_merge(l->replica, &gone, false);
    if (outcome == STORE_MERGED)
        tombstone_gc_compared(l->mesh, &gone);
    return outcome;
}

static void compare_delete_record(struct link *l, const struct record *rec)
{
    CHECK(!rec->tombstone);
    bool divergence = is_divergence(l, rec), expiring = is_expiring(l, rec);
    int outcome = fragments_before_delete(l, rec);
    if (outcome == 0 && (rec->kind == RECORD_EXPIRY || (!expiring && expires_parts(l, rec))))
        delete_expiry_later(l, rec);
    if (outcome == 0 && rec->kind != RECORD_EXPIRY)
        outcome = delete_now(l, rec, expiring);
    if (outcome < 0) {
        link_fail_merge(l, outcome);
        return;
    }
    l->delta_in.deleted += !expiring;
    l->delta_in.diverged += divergence;
    l->replica->counters.divergence_repaired += divergence;
}

/* If the sender has deleted a value with pieces, those that were written meanwhile must end on all nodes, as by the
 * tombstone that was dropped. Otherwise they would stay, with zeros before them. False if `rec` is not of such a value. */
static bool end_string(struct link *l, const struct record *rec)
{
    struct buffer *name = &l->delta_in.names;
    struct store_cursor c;
    struct record own, part = {.kind = RECORD_EXPIRY};
    uint32_t work = 0;
    if ((rec->kind != RECORD_KEY && rec->kind != RECORD_PIECE) ||
        !store_find_in(l->replica->store, rec->database, rec->key, &own) || own.tombstone ||
        record_since(rec) >= stamp_following(record_since(&own)) ||
        store_parts_newest(l->replica->store, rec) == 0 || is_divergence(l, rec) ||
        is_expiring(l, rec))
        return false;
    store_cursor_open_parts(&c, l->replica->store, rec->database, rec->key, 0);
    for (bool more = true; more && part.kind == RECORD_EXPIRY;)
        more = store_pass_next(&c, &work, UINT32_MAX, &part);
    store_cursor_close(&c);
    if (part.kind != RECORD_PIECE)
        return false;
    buffer_truncate(name, 0);
    buffer_append(name, rec->key);
    struct record gone = {.key = buffer_bytes(name),
                          .database = rec->database,
                          .since = stamp_following(record_since(&own)),
                          .tombstone = true};
    int error = buffer_failed(name) ? -ENOMEM : replica_write(l->replica, l->now, &gone);
    if (error != 0)
        link_fail_merge(l, error);
    l->delta_in.deleted += error == 0;
    return true;
}

/* The same for the increments under the deadline of a field. */
static bool end_counter(struct link *l, const struct record *rec)
{
    int outcome = is_divergence(l, rec) ? 0 : expiry_end_counter(l->replica, l->now, rec);
    if (outcome < 0)
        link_fail_merge(l, outcome);
    return outcome != 0;
}

/* Returns the same as record_compare() for two records with values. */
static int compare_listed(const struct list_entry *e, const struct record *rec)
{
    uint64_t since = record_since(rec);
    if (e->since != since)
        return e->since > since ? 1 : -1;
    if (e->stamp != rec->stamp)
        return e->stamp > rec->stamp ? 1 : -1;
    if (e->origin == LIST_ORIGIN_EXPIRED)
        return 0;
    return (e->origin > rec->origin) - (e->origin < rec->origin);
}

/* Returns true if an unconfirmed drop may have removed a tombstone that beats what began at `since`. A
 * write that the tombstone beats, too, may then have arrived, and taken the place of the deleted record. */
static bool may_be_deleted(const struct link *l, uint64_t since)
{
    return l->delta_in.behind || since <= l->replica->unconfirmed_stamp;
}

/* Returns true if only a clock that was ahead has turned the value into this tombstone, and the sender still has it. */
static bool has_expired_early(const struct link *l, const struct record *tombstone,
                              const struct list_entry *e)
{
    return e != nullptr && e->origin == tombstone->origin && e->stamp == tombstone->stamp &&
           !record_expired(tombstone, l->now.wall_ms);
}

static void compare_record(struct link *l, const struct record *rec, bool listed,
                           const struct list_entry *entries, size_t count)
{
    struct delta_in *d = &l->delta_in;
    bool was_here = vector_covers(&d->asked, rec->origin, rec->stamp);
    if ((rec->tombstone && rec->expires_ms == 0) || (was_here && !listed) ||
        !vector_covers(&d->vector, rec->origin, rec->stamp))
        return;
    const struct list_entry *e = find_entry(entries, count, record_identity(rec));
    if (e == nullptr && expires_parts(l, rec) && (rec->tombstone || is_expiring(l, rec)))
        delete_expiry_later(l, rec);
    if (rec->tombstone) {
        l->scrub.whole = l->scrub.whole || (d->scrub && has_expired_early(l, rec, e));
        return;
    }
    if (e == nullptr || (compare_listed(e, rec) < 0 && may_be_deleted(l, record_since(rec)))) {
        if (!end_string(l, rec) && !end_counter(l, rec))
            compare_delete_record(l, rec);
    } else if (compare_listed(e, rec) > 0 && vector_covers(&d->asked, e->origin, e->stamp) &&
               !may_be_deleted(l, e->since)) {
        /* The vector covers the newer record, but it is missing here: fetch the whole group. */
        l->scrub.whole = true;
        d->diverged++;
        l->replica->counters.divergence_repaired++;
    }
}

void compare_sort(struct link *l, size_t from)
{
    struct buffer *seen = &l->delta_in.seen;
    size_t count = (buffer_size(seen) - from) / sizeof(struct list_entry);
    if (count > 1)
        qsort(seen->data + seen->start + from, count, sizeof(struct list_entry), compare_entries);
}

/* Returns the end of the parts that were compared by themselves, if the part belongs to them; otherwise 0. */
static uint64_t compare_done(struct link *l, const struct record *part, uint64_t order)
{
    struct bytes done = buffer_bytes(&l->delta_in.done);
    struct parts_done d;
    uint64_t key_hash = done.size == 0 ? 0 : record_hash(part->database, part->key);
    for (; done.size > 0; done = bytes_after(done, sizeof d)) {
        memcpy(&d, done.data, sizeof d);
        if (d.key_hash == key_hash && d.from <= order && order < d.to)
            return d.to;
    }
    return 0;
}

static bool compare_next(struct delta_in *d, struct record *rec)
{
    return store_pass_next(&d->compare_cursor, &d->looked_at, LINK_TURN_ENTRIES, rec);
}

bool compare_parts(struct link *l)
{
    struct delta_in *d = &l->delta_in;
    struct bytes seen = bytes_after(buffer_bytes(&d->seen), d->kept);
    const struct list_entry *entries = (const struct list_entry *)(const void *)seen.data;
    struct parts_done done;
    struct record rec;
    memcpy(&done, d->done.data + d->done.end - sizeof done, sizeof done);
    while (l->state != LINK_CLOSED && compare_next(d, &rec) && d->compare_cursor.order < done.to)
        compare_record(l, &rec, d->compare_listed, entries, seen.size / sizeof *entries);
    if (l->state == LINK_CLOSED || (d->compare_cursor.open && d->compare_cursor.order < done.to))
        return false;
    compare_end(l);
    return true;
}

bool compare_partition(struct link *l, uint32_t partition, bool listed)
{
    struct delta_in *d = &l->delta_in;
    struct bytes seen = buffer_bytes(&d->seen);
    const struct list_entry *entries = (const struct list_entry *)(const void *)seen.data;
    size_t count = seen.size / sizeof *entries;
    struct record rec;
    CHECK(partition < l->delta_in.partitions); /* all of it was sent or listed */
    if (!d->compare_cursor_open)
        store_pass_begin(&d->compare_cursor, l->replica->store, STORE_RECORDS, partition,
                         partition + 1);
    d->compare_cursor_open = true;
    while (l->state != LINK_CLOSED && compare_next(d, &rec)) {
        uint64_t end = store_cursor_in_parts(&d->compare_cursor)
                           ? compare_done(l, &rec, d->compare_cursor.order)
                           : 0;
        if (end != 0)
            store_cursor_seek(&d->compare_cursor, end);
        else
            compare_record(l, &rec, listed, entries, count);
    }
    if (d->compare_cursor.open || l->state == LINK_CLOSED)
        return false;
    compare_end(l);
    delete_expiries(l);
    return true;
}

void compare_end(struct link *l)
{
    store_cursor_close(&l->delta_in.compare_cursor);
    l->delta_in.compare_cursor_open = false;
}
