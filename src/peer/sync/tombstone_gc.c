/* The search for tombstones to drop: partition by partition, a few entries at a time. verdict.c judges them. */
#include "kv/peer/tombstone_gc.h"

#include "kv/base/check.h"
#include "kv/data/deadlines.h"
#include "kv/data/headroom.h"
#include "kv/data/replica.h"
#include "kv/peer/expiry.h"
#include "kv/peer/mesh.h"
#include "orphans.h"
#include "verdict.h"

/* Entries checked per call, so that a call stays short. */
#define GC_ENTRIES 600u

/* New tombstones that one turn makes up for. A single command, or the load from the disk, can leave millions. */
#define HURRY_TOMBSTONES_MAX 8192u

/* Entries that a turn checks for each new tombstone, even if it finds none to drop. */
#define HURRY_ENTRIES 16u

/* Pages of a key that are freed with its drop. */
#define FREE_PAGES 256u

/* Time between two such searches while few tombstones come and none can go. */
#define HURRY_PAUSE_MS 5u

/* A search reads a whole partition, also the tombstones that are too young. All tombstones of a queue are in one
 * partition. So the search waits until the tombstones of this much time are due. */
#define ROUND_MS 2500u

/* Returns false if the tombstone stays: by the verdict, or because memory has run out. */
static bool drop(struct mesh *mesh, const struct record *rec, enum verdict verdict)
{
    struct replica *r = mesh->replica;
    CHECK(rec->tombstone);
    r->counts_expired = r->counts_expired || verdict == STAYS_AS_DATA;
    if (verdict == STAYS || verdict == STAYS_AS_DATA)
        return false;
    /* No vector will ever cover a stranded one, so every later delta would compare lists. */
    if (verdict != GOES_STRANDED && vector_advance(&r->dropped, rec->origin, rec->stamp) != 0)
        return false;
    if ((verdict != GOES || membership_has_forgotten(&mesh->members)) &&
        r->unconfirmed_stamp < rec->stamp)
        r->unconfirmed_stamp = rec->stamp;
    uint64_t price = verdict == GOES_FOR_ROOM ? verdict_price(mesh, rec) : 0;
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

/* If an expired key first has to lose its orphans, it stays until the next search. */
static bool drop_if_due(struct mesh *mesh, const struct record *rec, const struct collection *c)
{
    enum verdict verdict = verdict_of(mesh, rec, c);
    if (verdict != STAYS && verdict != STAYS_AS_DATA && rec->kind == RECORD_KEY &&
        rec->expires_ms != 0 && rec->stamp <= mesh->replica->unconfirmed_stamp &&
        orphans_before_drop(mesh, c->now, rec) != 0)
        return false;
    return drop(mesh, rec, verdict);
}

/* Deletes the expiry of an empty key if it is due. Returns true if it has. */
static bool clear_left_over(struct mesh *mesh, const struct record *rec, struct collection *c)
{
    struct replica *r = mesh->replica;
    struct buffer key;
    if (!verdict_clears_left_over(mesh, rec, c))
        return false;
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
        bool gone =
            found == STORE_LEFT_OVER ? clear_left_over(mesh, &rec, c) : drop_if_due(mesh, &rec, c);
        c->gone += gone;
        if (!gone && stamp < mesh->pass.least)
            mesh->pass.least = stamp;
    }
    return budget;
}

/* Waiting must not bring a node to --tombstone-memory, where it would drop unconfirmed tombstones. */
static uint64_t patience(const struct replica *r)
{
    uint64_t limit = headroom_tombstone_bytes(&r->config);
    return limit == 0 || store_tombstone_bytes(r->store) < limit / 2 ? stamp_span(ROUND_MS) : 0;
}

/* Opens the next partition if it may have tombstones to drop, and returns 0. Otherwise skips partitions, at most `most`,
 * and returns how many. */
static uint32_t pass_skip(struct mesh *mesh, const struct collection *c, uint32_t most)
{
    struct store *store = mesh->replica->store;
    uint64_t below = c->confirmed > c->stranded ? c->confirmed : c->stranded;
    below = c->forced != 0 || store_expired_bytes(store) != 0 ? c->old : below;
    below = c->early ? STAMP_MAX : below;
    uint32_t skipped = store_partitions_without_tombstones(store, mesh->pass.partition, below,
                                                           patience(mesh->replica));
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
    if (replica_expired_excess(mesh->replica) == 0 || !verdict_is_over_limit(mesh))
        mesh->replica->counts_expired = false;
    if (store_tombstone_count(mesh->replica->store) == 0) {
        verdict_note_agreed(mesh); /* EXPIRE of a long string needs it, too */
        return false;
    }
    if (!replica_take_store(mesh->replica))
        return false;
    struct collection c = verdict_plan(mesh, now);
    uint64_t seen = 0;
    /* One more than there are partitions: the first visit may cover only the rest of one. */
    for (uint32_t left = STORE_PARTITIONS + 1; left > 0 && seen < GC_ENTRIES;) {
        uint32_t skipped = mesh->pass.cursor.open ? 0 : pass_skip(mesh, &c, left);
        left -= skipped == 0 ? 1 : skipped;
        if (skipped > 0)
            continue;
        seen += pass_step(mesh, &c, GC_ENTRIES - seen);
        if (c.forced != 0 && !verdict_is_over_limit(mesh))
            return false; /* below the limit again: no more unconfirmed drops */
    }
    return seen >= GC_ENTRIES && c.gone > 0;
}

/* --- many tombstones ----------------------------------------------------------------------- */

uint64_t tombstone_gc_made(const struct mesh *mesh)
{
    const struct replica *r = mesh->replica;
    return store_tombstone_count(r->store) + r->counters.tombstones_dropped +
           store_swept_fields(r->store);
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
    for (uint64_t seen = GC_ENTRIES; verdict_is_over_limit(mesh); seen += GC_ENTRIES) {
        bool finds = tombstone_gc(mesh, now), frees = expiry_free_fields(mesh, now);
        mesh->pass.hurries = (finds || frees) && verdict_is_over_limit(mesh);
        /* Twice as many as have come, to make up for the turns in which none could go. */
        if (r->counters.tombstones_dropped - dropped >= 2 * fresh ||
            (!finds && seen >= HURRY_ENTRIES * fresh))
            return;
    }
}

void tombstone_gc_compared(struct mesh *mesh, const struct record *rec)
{
    if (verdict_drops_compared(mesh, rec) && drop(mesh, rec, GOES_UNCONFIRMED))
        mesh->pass.made++; /* no search has to make up for it */
}

bool tombstone_gc_wants_news(const struct mesh *mesh)
{
    const struct replica *r = mesh->replica;
    return r->config.max_memory_bytes != 0 && r->config.tombstone_memory_bytes != 0 &&
           replica_surplus_bytes(r) > headroom_tombstone_bytes(&r->config) / 2;
}
