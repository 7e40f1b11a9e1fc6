/* Frees the hash fields that are due, a few at a time. verdict.c says which may go. Also deletes the counters whose
 * deadline is gone. */
#include "kv/peer/expiry.h"

#include "kv/data/deadlines.h"
#include "kv/data/replica.h"
#include "verdict.h"

#include <errno.h>

/* Keys and fields that a step looks at. */
#define DUE_STEP_ENTRIES 400U

/* Other nodes give the writer of a field so much time to free it, so that it mostly gets only one tombstone. */
#define WRITER_FIRST_MS 1000U

static bool is_own_turn(const struct replica *r, const struct record *due, uint64_t until_ms)
{
    return !r->has_peers || due->origin == r->origin || due->origin == r->log.term ||
           due->expires_ms + WRITER_FIRST_MS <= until_ms;
}

/* Such a field goes with its key. Its own tombstone would also delete increments of the key's next life. But a key
 * whose expiry no vector covers can stay for long. */
static bool has_ended_with_key(struct replica *r, const struct record *due, uint64_t now_ms)
{
    struct expiry x;
    return store_find_expiry(r->store, due, &x) && vector_covers(&r->vector, x.origin, x.stamp) &&
           x.expires_ms != 0 && x.expires_ms <= now_ms &&
           expiry_end(x.expires_ms, x.stamp) < record_end(due) &&
           record_since(due) < expiry_end(x.expires_ms, x.stamp);
}

/* Unlike a client's write, this leaves an expired key as it is: a renewal of the key may be on its way. */
static int write_freeing(struct replica *r, struct moment now, struct record *gone)
{
    struct record shown,
        key = {
            .key = gone->key, .since = gone->since, .database = gone->database, .tombstone = true};
    bool is_missing = store_all_due(r->store, gone, now.wall_ms) != 0;
    int error = replica_write(r, now, gone);
    /* As with HDEL, the last field takes a string with it that another node has written. */
    if (error == 0 && is_missing &&
        store_get_in(r->store, key.database, key.key, now.wall_ms, &shown))
        error = replica_write(r, now, &key);
    return error;
}

/* An absent member may have written the field before its deadline. As with an expired key, such a write stays: the
 * tombstone deletes only what this node has. */
static uint64_t since_unconfirmed(struct store *s, const struct record *due)
{
    struct stored_field field;
    store_find_field(s, due, &field);
    return field.hidden_since + 1;
}

/* gone: its names point into the store. names: room for a copy, because the write moves the field. */
static bool copy_names(struct record *gone, struct buffer *names)
{
    buffer_truncate(names, 0);
    buffer_append(names, gone->key);
    buffer_append(names, gone->part);
    if (buffer_failed(names))
        return false;
    gone->key = bytes_of(buffer_bytes(names).data, gone->key.size);
    gone->part = bytes_after(buffer_bytes(names), gone->key.size);
    return true;
}

static bool free_field(struct replica *r, struct moment now, const struct record *due,
                       bool is_confirmed, struct buffer *names)
{
    struct record gone = field_tombstone(due);
    if (!is_confirmed)
        gone.since = since_unconfirmed(r->store, due);
    return copy_names(&gone, names) && write_freeing(r, now, &gone) == 0;
}

/* Returns false if the field stays: by the verdict, or because memory has run out. */
static bool judge_and_free(struct mesh *mesh, const struct record *due, const struct collection *c,
                           struct buffer *names)
{
    struct replica *r = mesh->replica;
    enum verdict verdict = verdict_of_field(mesh, due, c);
    r->counts_expired = r->counts_expired || verdict == STAYS_AS_DATA;
    if (verdict == STAYS || verdict == STAYS_AS_DATA)
        return false;
    uint64_t price = verdict == GOES_FOR_ROOM ? verdict_price(mesh, due) : 0;
    if (!free_field(r, c->now, due, verdict == GOES, names))
        return false;
    mesh->pass.paid_bytes += price;
    r->counters.tombstones_unconfirmed += verdict != GOES;
    r->counters.expired_forced += verdict == GOES_FOR_ROOM;
    return true;
}

bool expiry_free_fields(struct mesh *mesh, struct moment now)
{
    struct replica *r = mesh->replica;
    if (store_earliest_deadline(r->store) > mesh->sweep.goal_ms || r->joining ||
        r->outbox.blocked || !replica_take_store(r))
        return false;
    struct collection c = verdict_plan(mesh, now);
    uint64_t until_ms = verdict_fields_until_ms(mesh, &c), budget = DUE_STEP_ENTRIES;
    uint64_t freed = 0, spared = 0;
    struct record due;
    struct buffer names;
    buffer_init(&names, r->allocator);
    until_ms = until_ms < mesh->sweep.goal_ms ? until_ms : mesh->sweep.goal_ms;
    while (store_next_due(r->store, until_ms, &budget, &due)) {
        if (is_own_turn(r, &due, until_ms) && !has_ended_with_key(r, &due, now.wall_ms) &&
            judge_and_free(mesh, &due, &c, &names)) {
            freed++;
        } else {
            store_spare_due(r->store);
            spared++;
        }
    }
    buffer_close(&names);
    return budget == 0 && (freed > 0 || spared == 0);
}

/* Whatever has deleted the deadline had a greater `since`, so it would have deleted these shares, too. */
int expiry_end_counter(struct replica *r, struct moment now, const struct record *lost)
{
    struct stored_field field;
    struct buffer names;
    if (lost->kind != RECORD_FIELD || (lost->expires_ms == 0 && !record_is_deadline_share(lost)))
        return 0;
    store_find_field(r->store, lost, &field);
    bool is_deadline = field.deadline.stamp == lost->stamp || record_is_deadline_share(lost);
    if (!field.has_increments || !is_deadline || record_deadline(&field.deadline) == 0)
        return 0;
    struct record gone = field_tombstone(&field.deadline);
    gone.since = record_since(lost) + 1;
    gone.expires_ms = 0;
    buffer_init(&names, r->allocator);
    int error = copy_names(&gone, &names) ? replica_write(r, now, &gone) : -ENOMEM;
    buffer_close(&names);
    return error == 0 ? 1 : error;
}
