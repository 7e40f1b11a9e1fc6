/* Decides which dumps of Redis come into the cluster. */
#include "rdb_once.h"

#include "kv/base/check.h"
#include "kv/data/rdb_origin.h"
#include "kv/data/replica.h"
#include "kv/peer/link.h"
#include "kv/peer/mesh.h"

#define FIRST_COUNTS  "; the dump that was read first counts, even if this one is newer"
#define HOW_TO_IMPORT "To write its keys over the data of the cluster, use simple-kv import"

/* Returns the dump before the index *at, which begins as v->count; NULL if there is none. The origins of dumps are the
 * greatest, so this looks at few entries. */
static const struct vector_entry *next_dump(const struct vector *v, uint32_t *at)
{
    while (*at > 0 && v->entries[*at - 1].origin >= RDB_ORIGINS_MIN) {
        const struct vector_entry *e = &v->entries[--*at];
        if (rdb_is_dump(e->origin, e->stamp))
            return e;
    }
    return nullptr;
}

static enum rdb_state rdb_state_of(uint64_t stamp)
{
    return (enum rdb_state)(stamp % RDB_STATES);
}

/* True if this stamp of a vector says that the node has got the records of the dump. */
static bool has_taken(uint64_t stamp)
{
    return stamp != 0 && rdb_state_of(stamp) != RDB_LEFT_OUT;
}

/* In the order in which their records win. */
static bool was_read_before(const struct vector_entry *a, const struct vector_entry *b)
{
    uint64_t of_a = rdb_records_stamp(a->stamp), of_b = rdb_records_stamp(b->stamp);
    return of_a != of_b ? of_a > of_b : a->origin > b->origin;
}

/* --- what clients have done ---------------------------------------------------------------- */

static bool has_dropped_deletes(const struct replica *r)
{
    return vector_greatest(&r->dropped, UINT64_MAX) >= RDB_STAMPS_END;
}

static bool partition_has_changes(struct store *s, uint32_t partition)
{
    struct store_cursor cursor;
    struct record rec;
    uint32_t work = 0;
    bool found = false;
    if (store_partition_stamp_max(s, partition) < RDB_STAMPS_END)
        return false;
    store_pass_begin(&cursor, s, STORE_RECORDS, partition, partition + 1);
    while (!found && store_pass_next(&cursor, &work, UINT32_MAX, &rec))
        found = rec.stamp >= RDB_STAMPS_END &&
                (rec.kind != RECORD_KEY || (rec.tombstone && !rec.flush));
    store_cursor_close(&cursor);
    return found;
}

/* True if clients have done more than set whole values, which a dump cannot disturb. Only a store in which nothing was
 * ever deleted is searched. */
static bool clients_have_changed_data(struct replica *r)
{
    bool found = has_dropped_deletes(r);
    for (uint32_t partition = 0; partition < STORE_PARTITIONS && !found; partition++)
        found = partition_has_changes(r->store, partition);
    return found;
}

/* --- the dumps of a peer ------------------------------------------------------------------- */

/* Returns NULL if the dump may come in. */
static const char *reason_to_leave_out(struct replica *r, const struct vector_entry *dump)
{
    const struct vector_entry *own;
    bool is_latest = true;
    for (uint32_t at = r->vector.count; (own = next_dump(&r->vector, &at)) != nullptr;) {
        if (own->origin == dump->origin)
            continue;
        if (!was_read_before(own, dump))
            is_latest = false;
        else if (rdb_is_same_redis(own->origin, dump->origin) && has_taken(own->stamp))
            return "the cluster has the data of the same Redis (repl-id) already" FIRST_COUNTS;
    }
    if (is_latest && rdb_state_of(dump->stamp) == RDB_FRESH && clients_have_changed_data(r))
        return "it could undo what clients have deleted or changed";
    return nullptr;
}

static int leave_out(struct link *l, const struct vector_entry *dump, const char *reason)
{
    struct replica *r = l->replica;
    uint64_t stamp = rdb_records_stamp(dump->stamp) + RDB_LEFT_OUT;
    /* Raise `dropped` first: if memory then runs out, the node only compares too much. */
    int error = vector_advance(&r->dropped, dump->origin, stamp);
    if (error == 0)
        error = vector_advance(&r->vector, dump->origin, stamp);
    if (error != 0)
        return error;
    if (r->unconfirmed_stamp < stamp)
        r->unconfirmed_stamp = stamp;
    notice_add(&r->notices, NOTICE_WARN, "the dump.rdb that %s has read is not loaded: %s. %s",
               l->member->name, reason, HOW_TO_IMPORT);
    return 0;
}

static int judge_dump(struct link *l, const struct vector_entry *dump)
{
    struct replica *r = l->replica;
    uint64_t own = vector_get(&r->vector, dump->origin);
    if (own >= dump->stamp || !has_taken(dump->stamp))
        return 0;
    if (has_taken(own)) /* if only the state differs, no delta is needed for it */
        return own == rdb_records_stamp(dump->stamp)
                   ? vector_advance(&r->vector, dump->origin, dump->stamp)
                   : 0;
    const char *reason = reason_to_leave_out(r, dump);
    return reason == nullptr ? 0 : leave_out(l, dump, reason);
}

int rdb_once_judge(struct link *l, const struct vector *theirs)
{
    const struct vector_entry *dump;
    int error = 0;
    for (uint32_t at = theirs->count; error == 0 && (dump = next_dump(theirs, &at)) != nullptr;)
        error = judge_dump(l, dump);
    return error;
}

static bool has_same_redis(const struct vector *v, const struct vector_entry *dump)
{
    const struct vector_entry *other;
    for (uint32_t at = v->count; (other = next_dump(v, &at)) != nullptr;) {
        if (has_taken(other->stamp) && rdb_is_same_redis(other->origin, dump->origin))
            return true;
    }
    return false;
}

static void warn_of_own_dump(struct link *l, bool is_replaced)
{
    struct replica *r = l->replica;
    r->lacks_own_dump = r->lacks_own_dump || !is_replaced;
    notice_add(&r->notices, NOTICE_WARN,
               "the dump.rdb that this node has read is not loaded: %s has %s. %s", l->member->name,
               is_replaced ? "the data of the same Redis (repl-id) already" FIRST_COUNTS
                           : "newer writes that the dump could undo",
               HOW_TO_IMPORT);
}

int rdb_once_delta_begins(struct link *l, const struct vector *theirs)
{
    struct replica *r = l->replica;
    const struct vector_entry *own;
    for (uint32_t at = r->vector.count; (own = next_dump(&r->vector, &at)) != nullptr;) {
        uint64_t stamp = vector_get(theirs, own->origin);
        if (!has_taken(own->stamp) || stamp <= rdb_records_stamp(own->stamp) + RDB_IN_USE)
            continue;
        if (has_taken(stamp))
            notice_add(
                &r->notices, NOTICE_INFO,
                "the dump.rdb that this node has read is not loaded: %s has the same keys "
                "already, from a dump that was read earlier, even if this one has newer values",
                l->member->name);
        else
            warn_of_own_dump(l, has_same_redis(theirs, own));
    }
    return rdb_once_judge(l, theirs);
}

int rdb_once_receive(struct replica *r, struct moment now, const struct record *rec)
{
    uint64_t own = vector_get(&r->vector, rec->origin);
    if (!has_taken(own) || own >= rec->stamp || !has_dropped_deletes(r))
        return replica_receive(r, rec);
    /* The beginning of a collection would remove this node's elements, which show what clients have not deleted. */
    if (rec->tombstone && rec->kind == RECORD_KEY)
        return 0;
    bool was_here = store_has_live(r->store, rec);
    int error = replica_receive(r, rec);
    if (error != 0 || was_here || !store_has_live(r->store, rec))
        return error;
    struct record gone = *rec;
    gone.tombstone = true;
    gone.value = bytes_of(nullptr, 0);
    gone.expires_ms = 0;
    gone.since = rec->stamp;
    return replica_write(r, now, &gone);
}

/* --- the dumps of this node ---------------------------------------------------------------- */

static const struct vector_entry *fresh_dump(const struct vector *v)
{
    const struct vector_entry *dump;
    for (uint32_t at = v->count; (dump = next_dump(v, &at)) != nullptr;) {
        if (rdb_state_of(dump->stamp) == RDB_FRESH)
            return dump;
    }
    return nullptr;
}

bool rdb_once_has_fresh(const struct replica *r)
{
    return fresh_dump(&r->vector) != nullptr;
}

static bool has_met_all_peers(const struct members *members)
{
    uint32_t met = 0;
    for (uint32_t i = 0; i < members->count; i++)
        met += member_is_active(members->list[i]) && members->list[i]->origin != 0;
    return met > 0 && met >= members_expected(members);
}

void rdb_once_serve(struct mesh *mesh)
{
    struct replica *r = mesh->replica;
    const struct vector_entry *dump;
    while ((dump = fresh_dump(&r->vector)) != nullptr &&
           (r->last_write != 0 || r->log.last != 0 || has_met_all_peers(&mesh->members)))
        CHECK(vector_advance(&r->vector, dump->origin, dump->stamp + RDB_IN_USE) == 0);
}
