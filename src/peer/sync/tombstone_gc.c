/* The search for tombstones to drop: partition by partition, a few entries at a time. */
#include "kv/peer/tombstone_gc.h"

#include "../members/renewals.h"
#include "kv/base/check.h"
#include "kv/data/headroom.h"
#include "kv/data/replica.h"
#include "kv/data/walk.h"
#include "kv/peer/link.h"
#include "kv/peer/mesh.h"

/* Entries checked per call, so that a call stays short. */
#define GC_ENTRIES 600u

/* New tombstones that one turn makes up for. A single command, or the load from the disk, can leave millions. */
#define HURRY_TOMBSTONES_MAX 8192u

/* Entries that a turn checks for each new tombstone, even if it finds none to drop. */
#define HURRY_ENTRIES 16u

/* Pages of a key that are freed with its drop. */
#define FREE_PAGES 256u

/* A client's write can take about so many times its encoded size in the store. */
#define BYTES_PER_REQUESTED 2u

/* Time between two such searches while few tombstones come and none can go. */
#define HURRY_PAUSE_MS 5u

/* Stamps that limit what a call may drop; 0 = nothing. */
struct collection {
    uint64_t confirmed; /* below it, drop what all members have confirmed */
    uint64_t forced; /* below it, drop everything: too much memory is used */
    uint64_t old; /* below it, tombstones are older than clocks may differ */
    uint64_t stranded; /* below it, drop what no vector will ever cover */
    bool early; /* see may_go_early() */
    struct moment now;
    uint64_t gone; /* tombstones and expiries, in this call */
    uint64_t shared; /* see shared_stamp(); UINT64_MAX = not computed yet */
};

enum verdict { STAYS, GOES, GOES_STRANDED, GOES_UNCONFIRMED, GOES_FOR_ROOM };

static uint64_t stamp_before(const struct mesh *mesh, struct moment now, uint64_t age_ms)
{
    uint64_t stamp_ms = now.wall_ms + mesh->replica->clock.lead_ms;
    return stamp_ms > age_ms ? (stamp_ms - age_ms) << STAMP_COUNTER_BITS : 0;
}

/* A member that has a tombstone writes nothing any more that the tombstone beats. So what it has confirmed
 * counts once everything is here that it had by then: its own records, and those of a run that has crashed,
 * which perhaps only this member still has. If there is no memory, it counts later. */
static void note_agreed(const struct replica *r, struct member *m)
{
    /* Twice: what was awaited, and what the member has confirmed since. */
    for (int i = 0; i < 2 && vector_covers_vector(&r->vector, &m->awaited); i++) {
        if (vector_merge(&m->agreed, &m->awaited) != 0 ||
            vector_copy(&m->awaited, &m->confirmed) != 0)
            return;
    }
}

/* A key that has expired hides parts that were written in time, and an EXPIRE that was given in time can bring
 * them back. Both can still be on their way until everything is here that the member had by then. */
static bool has_heard_until(const struct member *m, const struct record *tombstone)
{
    return tombstone->expires_ms == 0 ||
           vector_covers(&m->agreed, m->origin, record_ended(tombstone));
}

static bool confirmed_by(const struct member *m, const struct record *tombstone)
{
    return vector_covers(member_kept(m), tombstone->origin, tombstone->stamp) &&
           vector_covers(&m->agreed, tombstone->origin, tombstone->stamp) &&
           has_heard_until(m, tombstone);
}

static bool confirmed_by_all(const struct mesh *mesh, const struct record *tombstone)
{
    const struct vector *own =
        mesh->replica->config.keeps_disk ? &mesh->replica->durable : &mesh->replica->vector;
    if (!vector_covers(own, tombstone->origin, tombstone->stamp))
        return false;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (m->forgotten_ms == 0 && !confirmed_by(m, tombstone))
            return false;
    }
    return true;
}

/* Returns true if a delta being served still needs the tombstone: see tombstone_gc.h. */
static bool is_promised(const struct mesh *mesh, uint32_t partition, const struct record *rec)
{
    list_for_each (item, &mesh->links) {
        if (delta_out_promises(container_of(item, struct link, all), partition, rec))
            return true;
    }
    return false;
}

/* Returns true if a snapshot or backup being written still needs the tombstone. */
static bool is_awaited(const struct mesh *mesh, const struct record *rec)
{
    list_for_each (item, &mesh->replica->walks) {
        const struct walk *w = container_of(item, struct walk, all);
        if (walk_awaits(w, mesh->pass.partition, rec->stamp))
            return true;
    }
    return false;
}

/* The age of a tombstone stands for older writes that may still be on their way. None can come from a member that has
 * confirmed the tombstone. An absent member can have such writes, but then waiting does not help. */
static bool may_go_early(const struct mesh *mesh, const struct record *rec)
{
    if (rec->expires_ms != 0 || !vector_covers(&mesh->replica->vector, rec->origin, rec->stamp))
        return false;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        if (mesh_hears(m) && !vector_covers(&m->agreed, rec->origin, rec->stamp))
            return false;
    }
    return !is_promised(mesh, mesh->pass.partition, rec);
}

static bool exceeds_limit(const struct mesh *mesh, uint64_t bytes)
{
    uint64_t limit = headroom_tombstone_bytes(&mesh->replica->config);
    return limit != 0 && bytes > limit;
}

static bool is_over_limit(const struct mesh *mesh)
{
    return exceeds_limit(mesh, replica_surplus_bytes(mesh->replica));
}

/* Returns the part of the clients' writes for which dropping the key makes room. */
static uint64_t price_of(const struct mesh *mesh, const struct record *expired)
{
    return store_key_bytes(mesh->replica->store, expired) / BYTES_PER_REQUESTED;
}

/* A member may have renewed the key. A minority gives it up only for its own clients, so a node without clients never does. */
static enum verdict judge_renewable(const struct mesh *mesh, const struct record *rec,
                                    enum renewal renewal)
{
    const struct replica *r = mesh->replica;
    if (replica_expired_excess(r) == 0 || !is_over_limit(mesh) || store_has_removed(r->store) ||
        is_promised(mesh, mesh->pass.partition, rec))
        return STAYS;
    return renewal == RENEWAL_BY_MINORITY ||
                   r->requested_bytes >= mesh->pass.paid_bytes + price_of(mesh, rec)
               ? GOES_FOR_ROOM
               : STAYS;
}

/* An expiry must not hide the parts of a later life for as long as a member is away. */
static bool is_due_unconfirmed(const struct mesh *mesh, const struct record *expired,
                               const struct collection *c)
{
    struct store *store = mesh->replica->store;
    bool is_overdue = record_ended(expired) + stamp_of_wall(LINK_SILENCE_MS) < c->old;
    return exceeds_limit(mesh, store_tombstone_bytes(store)) ||
           (is_overdue && store_parts_newest(store, expired) >= record_end(expired));
}

static enum verdict tombstone_gc_judge(const struct mesh *mesh, const struct record *rec,
                                       const struct collection *c)
{
    if (is_awaited(mesh, rec))
        return STAYS;
    bool is_expired = rec->expires_ms != 0;
    if (is_expired && record_ended(rec) >= c->old)
        return STAYS;
    enum renewal renewal = is_expired ? renewals_unheard(mesh, c->now, rec) : RENEWAL_NONE;
    if (renewal != RENEWAL_NONE)
        return judge_renewable(mesh, rec, renewal);
    if (record_ended(rec) < c->confirmed && confirmed_by_all(mesh, rec))
        return GOES;
    if (c->early && may_go_early(mesh, rec))
        return c->confirmed != 0 && confirmed_by_all(mesh, rec) ? GOES : GOES_UNCONFIRMED;
    if (record_ended(rec) < c->stranded &&
        !vector_covers(&mesh->replica->vector, rec->origin, rec->stamp))
        return GOES_STRANDED;
    bool is_due = is_expired ? is_due_unconfirmed(mesh, rec, c) : record_ended(rec) < c->forced;
    return is_due && !is_promised(mesh, mesh->pass.partition, rec) ? GOES_UNCONFIRMED : STAYS;
}

/* Returns true if a member was forgotten: tombstones are then dropped without its confirmation. */
static bool somebody_is_forgotten(const struct mesh *mesh)
{
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        if (mesh->members.list[i]->forgotten_ms != 0)
            return true;
    }
    for (uint32_t i = 0; i < mesh->members.address_count; i++) {
        if (mesh->members.addresses[i]->forgotten)
            return true;
    }
    return false;
}

/* Returns false if the tombstone stays: by the verdict, or because memory has run out. */
static bool drop(struct mesh *mesh, const struct record *rec, enum verdict verdict)
{
    struct replica *r = mesh->replica;
    CHECK(rec->tombstone);
    if (verdict == STAYS)
        return false;
    /* No vector will ever cover a stranded one, so every later delta would compare lists. */
    if (verdict != GOES_STRANDED && vector_advance(&r->dropped, rec->origin, rec->stamp) != 0)
        return false;
    if ((verdict != GOES || somebody_is_forgotten(mesh)) && r->unconfirmed_stamp < rec->stamp)
        r->unconfirmed_stamp = rec->stamp;
    uint64_t price = verdict == GOES_FOR_ROOM ? price_of(mesh, rec) : 0;
    if (replica_drop(r, rec) != 0)
        return false;
    if (verdict == GOES_FOR_ROOM) {
        mesh->pass.paid_bytes += price;
        r->counters.expired_forced++;
        store_free_removed(r->store, FREE_PAGES); /* until then, the pages count as data */
    }
    r->counters.tombstones_unconfirmed += verdict != GOES;
    r->counters.tombstones_dropped++;
    return true;
}

/* --- expiries of empty keys ---------------------------------------------------------------- */

/* Returns a stamp up to which every member has what any member has written. This node has all that they had by then. */
static uint64_t shared_stamp(const struct mesh *mesh)
{
    uint64_t least = STAMP_MAX;
    for (uint32_t i = 0; i < mesh->members.count; i++) {
        const struct member *m = mesh->members.list[i];
        for (uint32_t k = 0; k <= mesh->members.count && m->forgotten_ms == 0; k++) {
            const struct member *of = k < mesh->members.count ? mesh->members.list[k] : NULL;
            uint64_t stamp =
                vector_get(&m->agreed, of != NULL ? of->origin : mesh->replica->origin);
            if ((of == NULL || of->forgotten_ms == 0) && stamp < least)
                least = stamp;
        }
    }
    return least;
}

/* The expiry of an empty key is there for elements that a member adds before it knows that the key is empty. Once no
 * such element can come, this node deletes the expiry. Returns true if it has. */
static bool clear_left_over(struct mesh *mesh, const struct record *rec, struct collection *c)
{
    struct replica *r = mesh->replica;
    struct expiry x;
    struct buffer key;
    if (c->shared == UINT64_MAX)
        c->shared = shared_stamp(mesh);
    if (rec->stamp >= c->confirmed || rec->stamp > c->shared || r->joining || r->outbox.blocked ||
        !store_find_expiry(r->store, rec, &x) ||
        (x.expires_ms != 0 && x.expires_ms <= c->now.wall_ms + r->config.max_clock_drift_ms))
        return false; /* an expiry that is so close goes by itself */
    buffer_init(&key, r->allocator);
    buffer_append(&key, rec->key);
    struct record copy = {.key = buffer_bytes(&key), .database = rec->database};
    bool cleared = !buffer_failed(&key) && replica_clear_expiry(r, c->now, &copy) == 0;
    buffer_close(&key);
    return cleared;
}

/* --- the search ---------------------------------------------------------------------------- */

static void pass_begin(struct mesh *mesh)
{
    CHECK(!mesh->pass.cursor.open);
    store_pass_begin(&mesh->pass.cursor, mesh->replica->store, STORE_RECORDS, mesh->pass.partition,
                     mesh->pass.partition + 1);
    mesh->pass.least = UINT64_MAX;
    store_partition_swept(mesh->replica->store, mesh->pass.partition,
                          UINT64_MAX); /* tombstones that arrive meanwhile lower it */
}

static void pass_end(struct mesh *mesh)
{
    uint64_t come = store_partition_tombstone_min(mesh->replica->store, mesh->pass.partition);
    store_cursor_close(&mesh->pass.cursor);
    store_partition_swept(mesh->replica->store, mesh->pass.partition,
                          mesh->pass.least < come ? mesh->pass.least : come);
    mesh->pass.partition = (mesh->pass.partition + 1) % STORE_PARTITIONS;
}

/* Checks up to `budget` entries of the open partition. Returns how many it has checked. */
static uint64_t pass_step(struct mesh *mesh, struct collection *c, uint64_t budget)
{
    struct record rec;
    CHECK(mesh->pass.cursor.open);
    for (uint64_t seen = 0; seen < budget; seen++) {
        enum store_remains found = store_cursor_next_remains(&mesh->pass.cursor, &rec);
        if (found == STORE_NO_MORE) {
            pass_end(mesh);
            return seen;
        }
        if (found == STORE_NEEDED)
            continue;
        uint64_t stamp = record_ended(&rec);
        bool gone = found == STORE_LEFT_OVER ? clear_left_over(mesh, &rec, c)
                                             : drop(mesh, &rec, tombstone_gc_judge(mesh, &rec, c));
        c->gone += gone;
        if (!gone && stamp < mesh->pass.least)
            mesh->pass.least = stamp;
    }
    return budget;
}

/* Returns true if an expected node was never identified: it has confirmed no tombstone. */
static bool somebody_is_unknown(const struct mesh *mesh)
{
    uint32_t known = 0;
    for (uint32_t i = 0; i < mesh->members.count; i++)
        known += mesh->members.list[i]->forgotten_ms == 0;
    return members_expected(&mesh->members) > known;
}

static struct collection plan(const struct mesh *mesh, struct moment now)
{
    struct collection c = {.now = now, .shared = UINT64_MAX};
    uint64_t old_enough = stamp_before(mesh, now, mesh->replica->config.max_clock_drift_ms);
    c.old = old_enough;
    bool delta = mesh->deltas_out > 0 || mesh->delta_source != NULL;
    if (!delta && !somebody_is_unknown(mesh))
        c.confirmed = old_enough;
    if (!delta && mesh->replica->config.forget_after_ms != 0)
        c.stranded = stamp_before(mesh, now, mesh->replica->config.forget_after_ms);
    if (is_over_limit(mesh))
        c.forced = old_enough;
    c.early = c.forced != 0 && mesh->replica->config.max_memory_bytes != 0;
    return c;
}

/* Opens the next partition if it may have tombstones to drop, and returns 0. Otherwise skips partitions, at most `most`,
 * and returns how many. */
static uint32_t pass_skip(struct mesh *mesh, const struct collection *c, uint32_t most)
{
    struct store *store = mesh->replica->store;
    uint64_t below = c->confirmed > c->stranded ? c->confirmed : c->stranded;
    below = c->forced != 0 || store_expired_bytes(store) != 0 ? c->old : below;
    below = c->early ? STAMP_MAX : below;
    uint32_t skipped = store_partitions_without_tombstones(store, mesh->pass.partition, below);
    if (skipped == 0) {
        pass_begin(mesh);
        return 0;
    }
    skipped = skipped < most ? skipped : most;
    mesh->pass.partition = (mesh->pass.partition + skipped) % STORE_PARTITIONS;
    return skipped;
}

bool tombstone_gc(struct mesh *mesh, struct moment now)
{
    if (replica_expired_excess(mesh->replica) == 0 ||
        mesh->pass.paid_bytes > mesh->replica->requested_bytes)
        mesh->pass.paid_bytes = mesh->replica->requested_bytes;
    if (store_tombstone_count(mesh->replica->store) == 0)
        return false;
    for (uint32_t i = 0; i < mesh->members.count; i++)
        note_agreed(mesh->replica, mesh->members.list[i]);
    struct collection c = plan(mesh, now);
    uint64_t seen = 0;
    /* One more than there are partitions: the first visit may cover only the rest of one. */
    for (uint32_t left = STORE_PARTITIONS + 1; left > 0 && seen < GC_ENTRIES;) {
        uint32_t skipped = mesh->pass.cursor.open ? 0 : pass_skip(mesh, &c, left);
        left -= skipped == 0 ? 1 : skipped;
        if (skipped > 0)
            continue;
        seen += pass_step(mesh, &c, GC_ENTRIES - seen);
        if (c.forced != 0 && !is_over_limit(mesh))
            return false; /* below the limit again: no more unconfirmed drops */
    }
    return seen >= GC_ENTRIES && c.gone > 0;
}

/* --- many tombstones ----------------------------------------------------------------------- */

uint64_t tombstone_gc_made(const struct mesh *mesh)
{
    return store_tombstone_count(mesh->replica->store) + mesh->replica->counters.tombstones_dropped;
}

void tombstone_gc_hurry(struct mesh *mesh, struct moment now)
{
    const struct replica *r = mesh->replica;
    uint64_t made = tombstone_gc_made(mesh), dropped = r->counters.tombstones_dropped;
    uint64_t fresh = made > mesh->pass.made ? made - mesh->pass.made : 0;
    /* A search in each short turn would take most of the time of a delta. */
    if (!mesh->pass.hurries && HURRY_ENTRIES * fresh < GC_ENTRIES &&
        now.mono_ms - mesh->pass.hurried_mono_ms < HURRY_PAUSE_MS)
        return;
    fresh = fresh < HURRY_TOMBSTONES_MAX ? fresh : HURRY_TOMBSTONES_MAX;
    mesh->pass.hurried_mono_ms = now.mono_ms;
    mesh->pass.made = made;
    mesh->pass.hurries = false;
    if (r->loading || replica_is_paused(r))
        return;
    for (uint64_t seen = GC_ENTRIES; is_over_limit(mesh); seen += GC_ENTRIES) {
        bool finds = tombstone_gc(mesh, now);
        mesh->pass.hurries = finds && is_over_limit(mesh);
        /* Twice as many as have come, to make up for the turns in which none could go. */
        if (r->counters.tombstones_dropped - dropped >= 2 * fresh ||
            (!finds && seen >= HURRY_ENTRIES * fresh))
            return;
    }
}

void tombstone_gc_compared(struct mesh *mesh, const struct record *rec)
{
    const struct replica *r = mesh->replica;
    if (r->config.max_memory_bytes == 0 || !is_over_limit(mesh) || rec->expires_ms != 0 ||
        !vector_covers(&r->vector, rec->origin, rec->stamp) ||
        (rec->kind == RECORD_KEY && store_parts_newest(r->store, rec) != 0))
        return;
    /* No snapshot or backup needs it: it has the stamp of the deleted record, so their vector covers both or neither. */
    if (!is_promised(mesh, store_partition_in(rec->database, rec->key), rec) &&
        drop(mesh, rec, GOES_UNCONFIRMED))
        mesh->pass.made++; /* no search has to make up for it */
}

bool tombstone_gc_wants_news(const struct mesh *mesh)
{
    const struct replica *r = mesh->replica;
    return r->config.max_memory_bytes != 0 && r->config.tombstone_memory_bytes != 0 &&
           replica_surplus_bytes(r) > headroom_tombstone_bytes(&r->config) / 2;
}
