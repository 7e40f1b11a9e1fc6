/* Finds the parts that would stay without the expiry under which they were written. */
#include "orphans.h"

#include "kv/data/replica.h"
#include "sync.h"

#include <errno.h>

/* True if the part was written under an expiry, but has a greater `since`: see since_under() in replica_parts.c. */
static bool is_raised(const struct record *part)
{
    return part->kind != RECORD_KEY && part->kind != RECORD_EXPIRY && part->kind != RECORD_PIECE &&
           !part->tombstone && record_since(part) % 2 != 0;
}

/* names: for copies, because the write frees the part. */
static int delete_orphan(struct replica *r, struct moment now, const struct record *part,
                         struct buffer *names)
{
    buffer_truncate(names, 0);
    buffer_append(names, part->key);
    buffer_append(names, part->part);
    if (buffer_failed(names))
        return -ENOMEM;
    struct record gone = {.key = bytes_of(buffer_bytes(names).data, part->key.size),
                          .part = bytes_after(buffer_bytes(names), part->key.size),
                          .share = part->share,
                          .since = record_since(part),
                          .database = part->database,
                          .tombstone = true,
                          .kind = part->kind};
    return replica_write(r, now, &gone);
}

/* end: the least `since` that outlives the delete or the expiry. */
typedef bool orphan_test(const struct mesh *mesh, const struct record *part, uint64_t end);

/* Deletes the parts of the key that pass the test, or those of the database for a flush. Returns 1 if there were some,
 * 0 if not, or an error. */
static int delete_orphans(struct mesh *mesh, struct moment now, const struct record *of,
                          orphan_test *is_orphan, uint64_t end)
{
    struct replica *r = mesh->replica;
    struct store_cursor c;
    struct record part;
    struct buffer names;
    uint32_t work = 0;
    int outcome = 0;
    if (of->flush)
        store_pass_begin(&c, r->store, STORE_RECORDS, 0, STORE_PARTITIONS);
    else
        store_cursor_open_parts(&c, r->store, of->database, of->key, 0);
    buffer_init(&names, r->allocator);
    while (outcome >= 0 && store_pass_next(&c, &work, UINT32_MAX, &part)) {
        if (part.database != of->database || !is_orphan(mesh, &part, end))
            continue;
        int error = delete_orphan(r, now, &part, &names);
        outcome = error != 0 ? error : 1;
    }
    buffer_close(&names);
    store_cursor_close(&c);
    return outcome;
}

/* --- a delete arrives ---------------------------------------------------------------------- */

static bool loses_expiry(struct store *s, const struct record *key, uint64_t end)
{
    struct expiry x;
    return store_find_expiry(s, key, &x) && x.expires_ms != 0 && x.since < end;
}

/* A run that is linked gets the delete, too. Its part can be under a newer expiry, which has not arrived here yet. */
static bool outlives_delete(const struct mesh *mesh, const struct record *part, uint64_t end)
{
    return is_raised(part) && record_since(part) >= end && !run_is_linked(mesh, part->origin) &&
           loses_expiry(mesh->replica->store, part, end);
}

static bool may_leave_orphans(struct store *s, const struct record *rec, uint64_t end)
{
    if (rec->flush)
        return end > store_flushed(s, rec->database) && store_part_count(s) != 0 &&
               store_database(s, rec->database).expiring != 0;
    return store_parts_newest(s, rec) >= end && loses_expiry(s, rec, end);
}

int orphans_before_delete(struct mesh *mesh, struct moment now, const struct record *rec)
{
    uint64_t end = record_since(rec);
    /* Before a confirmed drop, all older deletes have arrived. */
    if (end > mesh->replica->unconfirmed_stamp ||
        !may_leave_orphans(mesh->replica->store, rec, end))
        return 0;
    int outcome = delete_orphans(mesh, now, rec, outlives_delete, end);
    return outcome < 0 ? outcome : 0;
}

/* --- a repeated expiry arrives ------------------------------------------------------------- */

/* A part under an expiry has an older `since` than its stamp. So does a share that goes on, but by rule 3, its expiry would
 * be here. */
static bool is_of_later_life(const struct record *part, const struct record *expiry)
{
    return record_since(part) > record_since(expiry) && !is_raised(part) &&
           (record_since(part) == part->stamp || part->share != 0) &&
           part->origin != expiry->origin;
}

static bool has_later_life(const struct replica *r, const struct record *expiry)
{
    struct store_cursor c;
    struct record part;
    uint32_t work = 0;
    bool found = false;
    store_cursor_open_parts(&c, r->store, expiry->database, expiry->key, 0);
    while (!found && store_pass_next(&c, &work, UINT32_MAX, &part))
        found = is_of_later_life(&part, expiry);
    store_cursor_close(&c);
    return found;
}

/* True if the record is new, and repeats an expiry that this node has had. */
static bool repeats_known_expiry(const struct replica *r, const struct record *rec)
{
    struct expiry x;
    expiry_read(&x, rec->value);
    return x.dependency_stamp >= record_since(rec) &&
           vector_covers(&r->vector, x.dependency_origin, x.dependency_stamp) &&
           !vector_covers(&r->vector, rec->origin, rec->stamp);
}

/* The odd `since` wins against each repetition, and loses against each later EXPIRE. */
int orphans_before_expiry(struct replica *r, struct moment now, const struct record *rec)
{
    struct expiry here;
    struct record own;
    struct record gone = {.key = rec->key,
                          .since = record_since(rec) + 1,
                          .database = rec->database,
                          .tombstone = true,
                          .kind = RECORD_EXPIRY};
    if (rec->tombstone || gone.since > r->unconfirmed_stamp || !repeats_known_expiry(r, rec))
        return 0;
    /* A value, a later tombstone or flush, or another expiry decides by the usual merge. */
    if (!store_find_in(r->store, rec->database, rec->key, &own) || !own.tombstone ||
        record_since(&own) >= gone.since || store_part_since(r->store, &gone) >= gone.since ||
        store_flushed(r->store, rec->database) >= gone.since ||
        store_find_expiry(r->store, rec, &here))
        return 0;
    return has_later_life(r, rec) ? replica_write(r, now, &gone) : 0;
}

/* --- an expired key is dropped ------------------------------------------------------------- */

/* Without the cover of the vector, the part would come back from a node that has it without the expiry. */
static bool outlives_drop(const struct mesh *mesh, const struct record *part, uint64_t end)
{
    return part->kind != RECORD_EXPIRY && record_since(part) < end &&
           !vector_covers(&mesh->replica->vector, part->origin, part->stamp);
}

int orphans_before_drop(struct mesh *mesh, struct moment now, const struct record *expired)
{
    if (store_parts_newest(mesh->replica->store, expired) == 0)
        return 0;
    return delete_orphans(mesh, now, expired, outlives_drop, record_end(expired));
}

/* --- a comparison -------------------------------------------------------------------------- */

/* Finds the expiry in the record. False if another one counts for the key. */
static bool find_lost_expiry(struct store *s, const struct record *gone, struct expiry *x)
{
    if (store_find_expiry(s, gone, x))
        return x->stamp == gone->stamp && x->origin == gone->origin;
    /* The comparison has deleted the value that had it. */
    *x = (struct expiry){.expires_ms = gone->expires_ms,
                         .since = record_since(gone),
                         .stamp = gone->stamp,
                         .origin = gone->origin,
                         .begun = record_since(gone)};
    return true;
}

bool orphans_is_later(const struct record *part, const struct expiry *x)
{
    return record_since(part) >= stamp_following(x->since) && !is_raised(part);
}

/* True if the key has elements, and all belong to the life of the expiry. Makes one of them the dependency. Any other
 * element is of a later life, which this expiry must not end. */
static bool has_only_orphans(struct store *s, const struct record *key, struct expiry *x)
{
    struct store_cursor c;
    struct record part;
    uint32_t work = 0;
    bool found = false, later = store_find_in(s, key->database, key->key, &part) &&
                                record_since(&part) >= stamp_following(x->since);
    store_cursor_open_parts(&c, s, key->database, key->key, 0);
    while (!later && store_pass_next(&c, &work, UINT32_MAX, &part)) {
        if (part.kind == RECORD_EXPIRY)
            continue;
        found = true;
        later = orphans_is_later(&part, x);
        x->dependency_origin = part.origin;
        x->dependency_stamp = part.stamp;
    }
    store_cursor_close(&c);
    return found && !later;
}

/* The other nodes' vectors cover the old record, so only a new one reaches them. */
static int write_expiry_again(struct replica *r, struct moment now, const struct record *key,
                              const struct expiry *x)
{
    uint8_t value[EXPIRY_DEPENDENT_BYTES];
    struct record rec = {.key = key->key,
                         .value = expiry_write_dependent(x, value),
                         .since = x->since,
                         .database = key->database,
                         .kind = RECORD_EXPIRY};
    return replica_write(r, now, &rec);
}

/* Nodes that have the orphans without the expiry delete them in the next scrub. */
static int drop_expired_key(struct mesh *mesh, struct moment now, const struct record *key,
                            const struct expiry *x)
{
    struct record expired = {.key = key->key,
                             .stamp = x->stamp,
                             .origin = x->origin,
                             .expires_ms = x->expires_ms,
                             .since = x->since,
                             .database = key->database,
                             .tombstone = true};
    if (vector_advance(&mesh->replica->dropped, x->origin, x->stamp) != 0)
        return -ENOMEM;
    int outcome = orphans_before_drop(mesh, now, &expired);
    return outcome < 0 ? outcome : replica_drop(mesh->replica, &expired);
}

/* Leaves no tombstone. That of a part would beat the older expiry of an unseen write, and the write would stay forever. That
 * of the key's own record would lose against this record. */
static int drop_expiry(struct replica *r, const struct record *gone)
{
    struct record tombstone = *gone, own;
    tombstone.expires_ms = 0;
    if (gone->kind == RECORD_KEY)
        return store_find_in(r->store, gone->database, gone->key, &own) && own.expires_ms != 0
                   ? replica_drop(r, &tombstone)
                   : 0;
    if (vector_advance(&r->dropped, gone->origin, gone->stamp) != 0)
        return -ENOMEM;
    int outcome = replica_merge(r, &tombstone, false);
    return outcome == STORE_MERGED ? replica_drop(r, &tombstone) : outcome < 0 ? outcome : 0;
}

int orphans_remove_expiry(struct mesh *mesh, struct moment now, const struct record *gone)
{
    struct replica *r = mesh->replica;
    struct expiry x;
    if (!find_lost_expiry(r->store, gone, &x) || x.expires_ms == 0 ||
        !has_only_orphans(r->store, gone, &x))
        return drop_expiry(r, gone);
    if (x.is_hidden || x.expires_ms <= now.wall_ms)
        return drop_expired_key(mesh, now, gone, &x);
    /* For orphans_before_expiry(). Rule 5 needs no dependency for an element of the expiry's own writer. */
    if (x.dependency_origin == replica_writer(r)) {
        x.dependency_origin = x.origin;
        x.dependency_stamp = x.stamp;
    }
    int error = write_expiry_again(r, now, gone, &x);
    return error == 0 && gone->kind == RECORD_KEY ? drop_expiry(r, gone) : error;
}
