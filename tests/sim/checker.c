/* What holds at any moment. checker_end.c has what holds in the end. */
#include "checker_internal.h"
#include "parts.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"

#include <stdlib.h>

#define DEEP_LOOK_ONE_IN 8u /* of the looks at a node: all keys against its vector */
#define RELOAD_ONE_IN    128u /* of the looks at a node: its disk is loaded */
#define STILL_MS         500u /* without a turn: its process stands still; a tick is due every 100 ms */

/* --- what was issued ----------------------------------------------------------------------- */

int issued_compare(const struct seen *a, const struct issued *x)
{
    if (a->since != x->since)
        return a->since < x->since ? -1 : 1;
    if (a->stamp != x->stamp)
        return a->stamp < x->stamp ? -1 : 1;
    return (a->origin > x->origin) - (a->origin < x->origin);
}

static struct seen seen_issued(const struct issued *x)
{
    return (struct seen){.present = true,
                         .tombstone = x->tombstone || x->killed,
                         .since = x->since,
                         .stamp = x->stamp,
                         .origin = x->origin};
}

/* Where it is, or would be: the records of a key stand in descending order. */
static uint32_t position_of(const struct key_history *h, const struct seen *a)
{
    uint32_t low = 0, high = h->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (issued_compare(a, &h->records[middle]) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct issued *issued_find(struct checker *c, uint32_t key, uint64_t stamp, uint64_t origin)
{
    struct key_history *h = &c->keys[key];
    /* Nothing begins after its own stamp. Most begin with it. */
    const struct seen latest = {.since = stamp, .stamp = stamp, .origin = origin};
    for (uint32_t at = position_of(h, &latest); at < h->count; at++) {
        if (h->records[at].stamp == stamp && h->records[at].origin == origin)
            return &h->records[at];
    }
    return nullptr;
}

void checker_except_below(struct checker *c, uint32_t key, uint64_t stamp)
{
    if (c->unseen_below[key] < stamp)
        c->unseen_below[key] = stamp;
}

static void issued_insert(struct key_history *h, struct issued x)
{
    if (h->count == h->capacity) {
        h->capacity = h->capacity == 0 ? 64 : h->capacity * 2;
        h->records = realloc(h->records, h->capacity * sizeof *h->records);
        CHECK(h->records != nullptr);
    }
    const struct seen place = seen_issued(&x);
    uint32_t at = position_of(h, &place);
    memmove(h->records + at + 1, h->records + at, (h->count - at) * sizeof *h->records);
    h->records[at] = x;
    h->count++;
}

bool look_up(struct sim *s, const struct sim_node *n, uint32_t key, struct record *rec)
{
    return store_find(n->node->replica.store, s->checker->names[key], rec);
}

/* Notes at the records that this delete was made with them in sight. */
static void note_delete(struct key_history *h, const struct sim_node *n, uint64_t stamp)
{
    for (uint32_t i = 0; i < h->count; i++) {
        struct issued *x = &h->records[i];
        if (x->stamp < stamp && vector_covers(&n->node->replica.vector, x->origin, x->stamp)) {
            x->deleted_stamp = stamp;
            x->deleted_origin = n->config.origin;
        }
    }
}

/* Whether the record is what the client asked for. */
static bool is_as_issued(struct sim *s, const struct sim_node *n, uint32_t key,
                         const struct record *rec, enum write_kind kind, struct bytes value)
{
    const struct seen *was = &s->checker->views[n->index].now[key];
    const struct issued *x = issued_find(s->checker, key, was->stamp, was->origin);
    switch (kind) {
    case WRITE_VALUE:
        return !rec->tombstone && bytes_equal(rec->value, value);
    case WRITE_DELETE:
        return rec->tombstone;
    default: /* of what had been written before, time aside */
        return x != nullptr && (rec->tombstone || hash_key(rec->value) == x->value_hash);
    }
}

/* Returns the stamp of a delete that beats this later write only by a skew, if the node had that delete before it
 * started from an old disk. Otherwise 0. Peers can drop the tombstone, because the earlier run has confirmed it. */
static uint64_t lost_delete(struct checker *c, const struct node_view *v, uint32_t key,
                            uint64_t stamp)
{
    const struct issued *x = issued_find(c, key, v->ever[key].stamp, v->ever[key].origin);
    return v->returned && x != nullptr && x->tombstone && x->has_skew && x->stamp > stamp ? x->stamp
                                                                                          : 0;
}

/* Counts a check of a live record against the greatest one of its key, which has this stamp. */
static bool may_be_back(struct sim *s, const struct issued *x, uint64_t greatest)
{
    bool is_lost = x != nullptr && x->lost_delete != 0 && x->lost_delete == greatest;
    return excused(s, CHECK_BEATEN, is_lost ? EXCUSE_BIT(LOST_SKEW) : 0);
}

void checker_issued(struct sim *s, const struct sim_node *n, uint32_t key, uint64_t stamp,
                    enum write_kind kind, struct bytes value)
{
    struct checker *c = s->checker;
    struct node_view *v = &c->views[n->index];
    const struct issued *was = issued_find(c, key, v->now[key].stamp, v->now[key].origin);
    uint64_t origin = n->config.origin;
    struct record rec;
    if (!look_up(s, n, key, &rec) || rec.stamp != stamp || rec.origin != origin ||
        !is_as_issued(s, n, key, &rec, kind, value)) {
        sim_fail(s, 2, "%s does not hold what it has just written to k%u", n->name, key);
        return;
    }
    if (stamp <= v->last_issued || stamp <= v->greatest_seen)
        sim_fail(s, 6, "%s stamps a write %llx after it has seen %llx", n->name,
                 (unsigned long long)stamp,
                 (unsigned long long)(v->last_issued > v->greatest_seen ? v->last_issued
                                                                        : v->greatest_seen));
    for (uint32_t k = 0; k < s->plan.keys; k++) {
        if (issued_find(c, k, stamp, origin) != nullptr)
            sim_fail(s, 5, "two writes have stamp %llx of %s", (unsigned long long)stamp, n->name);
    }
    v->last_issued = stamp;
    /* A node that lost its memory and whose clock is too far behind writes what is older than deletes that
     * are gone by the rules: that, too, comes in. */
    if (stamp_wall_ms(stamp) + n->config.max_clock_drift_ms < SIM_START_WALL_MS + s->now_ms)
        checker_except_below(c, key, c->keys[key].count == 0 ? 0 : c->keys[key].records[0].stamp);
    if (rec.tombstone)
        note_delete(&c->keys[key], n, stamp);
    bool goes_on = kind == WRITE_EXPIRY && !rec.tombstone;
    /* What an old disk has brought back can be older than a delete that is gone. With a new expiry it is news to
     * the other nodes, and still older. */
    if (goes_on && issued_compare(&c->dropped[key], was) > 0)
        checker_except_below(c, key, c->dropped[key].stamp);
    issued_insert(&c->keys[key],
                  (struct issued){.since = goes_on ? was->since : stamp,
                                  .stamp = stamp,
                                  .origin = origin,
                                  .tombstone = rec.tombstone,
                                  .expires_ms = rec.expires_ms,
                                  .written_ms = s->now_ms,
                                  .has_skew = clock_has_skew(&n->node->replica.clock),
                                  .lost_delete = lost_delete(c, v, key, stamp),
                                  .value_hash = hash_key(rec.value)});
}

void checker_acked(struct sim *s, const struct sim_node *n, uint64_t stamp, uint32_t peers)
{
    struct checker *c = s->checker;
    uint32_t holders = 0, key = 0;
    struct issued *x = nullptr;
    for (; key < s->plan.keys && x == nullptr; key++)
        x = issued_find(c, key, stamp, n->config.origin);
    if (x == nullptr || peers == 0)
        return;
    key--;
    /* An impostor has the records that it has confirmed, although the checker does not read its store. */
    const struct sim_node *other = &s->nodes[SIM_NODES_MAX - 1];
    holders += other->exists && other->stranger == STRANGER_NAME;
    for (uint32_t i = 0; i < s->size; i++) {
        const struct node_view *v = &c->views[i];
        const struct sim_node *m = &s->nodes[i];
        /* One that has just ended may have confirmed what had been deleted and dropped on its way there. */
        const struct vector *claimed = m->node != nullptr ? &m->node->replica.vector : &v->before;
        bool claims = vector_covers(claimed, x->origin, stamp);
        holders += i != n->index && (issued_compare(&v->ever[key], x) >= 0 || claims);
    }
    if (holders < peers)
        sim_fail(s, 11, "%s told a client that %u nodes have its write to k%u; %u do", n->name,
                 peers, key, holders);
}

/* --- runs ---------------------------------------------------------------------------------- */

void checker_open(struct sim *s)
{
    s->checker = calloc(1, sizeof *s->checker);
    CHECK(s->checker != nullptr);
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++) {
        vector_init(&s->checker->views[i].before, &s->plain);
        vector_init(&s->checker->views[i].durable, &s->plain);
        for (uint32_t k = 0; k < SIM_NODES_MAX; k++)
            vector_init(&s->checker->views[i].owed[k], &s->plain);
    }
    vector_init(&s->checker->nothing, &s->plain);
    for (uint32_t k = 0; k < SIM_KEYS_MAX; k++) {
        workload_key(k, s->checker->text[k]);
        s->checker->names[k] = bytes_text(s->checker->text[k]);
        s->checker->partitions[k] = store_partition(s->checker->names[k]);
    }
}

void checker_close(struct sim *s)
{
    for (uint32_t k = 0; k < SIM_KEYS_MAX; k++)
        free(s->checker->keys[k].records);
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++) {
        vector_close(&s->checker->views[i].before);
        vector_close(&s->checker->views[i].durable);
        for (uint32_t k = 0; k < SIM_NODES_MAX; k++)
            vector_close(&s->checker->views[i].owed[k]);
    }
    free(s->checker);
}

static struct seen seen_of(struct checker *c, uint32_t key, bool found, const struct record *rec)
{
    if (!found)
        return (struct seen){};
    const struct issued *x = issued_find(c, key, rec->stamp, rec->origin);
    return (struct seen){.present = true,
                         .tombstone = rec->tombstone,
                         .swept = rec->tombstone && rec->expires_ms != 0,
                         .since = x != nullptr ? x->since : rec->stamp,
                         .stamp = rec->stamp,
                         .origin = rec->origin};
}

void checker_stopped(struct sim *s, struct sim_node *n)
{
    struct node_view *v = &s->checker->views[n->index];
    memset(v->now, 0, sizeof v->now);
    parts_stopped(s, n);
    /* In its last turn, it may have confirmed records that the checker has not seen yet. */
    CHECK(vector_copy(&v->before, &n->node->replica.vector) == 0);
}

/* --- one key of one node has changed ------------------------------------------------------- */

/* The greatest record of the key that a vector says is here, or was seen beaten. */
static const struct issued *greatest_covered(const struct sim *s, const struct vector *by,
                                             uint32_t key)
{
    const struct key_history *h = &s->checker->keys[key];
    for (uint32_t i = 0; i < h->count; i++) {
        if (vector_covers(by, h->records[i].origin, h->records[i].stamp))
            return &h->records[i];
    }
    return nullptr;
}

int seen_compare(const struct seen *a, const struct seen *b)
{
    if (a->since != b->since)
        return a->since < b->since ? -1 : 1;
    if (a->stamp != b->stamp)
        return a->stamp < b->stamp ? -1 : 1;
    if (a->origin != b->origin)
        return a->origin < b->origin ? -1 : 1;
    return (int)a->tombstone - (int)b->tombstone;
}

uint64_t checker_latest_ms(const struct sim *s)
{
    uint64_t latest = 0;
    /* An impostor's clock, too, can let a record expire. */
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++) {
        const struct sim_node *n = &s->nodes[i];
        uint64_t now = sim_now(s, n).wall_ms;
        if (i >= s->size && n->stranger != STRANGER_NAME)
            continue;
        latest = now > latest ? now : latest;
    }
    latest = s->checker->latest_wall_ms > latest ? s->checker->latest_wall_ms : latest;
    s->checker->latest_wall_ms = latest;
    return latest;
}

bool has_expired(const struct sim *s, const struct issued *x)
{
    uint64_t latest_ms = checker_latest_ms(s);
    return x->expires_ms != 0 && x->expires_ms <= latest_ms;
}

/* A live record became a tombstone without a client: it has expired, or something beat it elsewhere. */
static void check_made_tombstone(struct sim *s, const struct sim_node *n, uint32_t key,
                                 struct issued *x)
{
    const struct key_history *h = &s->checker->keys[key];
    bool beaten = x != &h->records[0];
    if (!has_expired(s, x) && !beaten && !x->killed)
        sim_fail(s, 4, "%s deleted k%u, which nobody asked for", n->name, key);
    x->killed = true;
}

static void check_origin_of(struct sim *s, const struct sim_node *n, uint32_t key,
                            const struct record *rec)
{
    struct issued *x = issued_find(s->checker, key, rec->stamp, rec->origin);
    if (x == nullptr)
        sim_fail(s, 4, "%s holds a record of k%u that no client wrote", n->name, key);
    else if (rec->tombstone && !x->tombstone)
        check_made_tombstone(s, n, key, x);
    else if (rec->tombstone != x->tombstone || rec->expires_ms != x->expires_ms ||
             (!rec->tombstone && hash_key(rec->value) != x->value_hash))
        sim_fail(s, 5, "%s holds k%u with another content than was written", n->name, key);
}

static void check_growth(struct sim *s, const struct sim_node *n, uint32_t key,
                         const struct seen *is)
{
    struct node_view *v = &s->checker->views[n->index];
    const struct seen *was = &v->now[key], *greatest = &v->greatest[key];
    uint64_t stamp_ms = sim_now(s, n).wall_ms + n->node->replica.clock.skew_ms;
    /* A value comes back if a clock that was ahead has ended it. */
    if (was->swept && was->stamp == is->stamp && was->origin == is->origin) {
        v->greatest[key] = seen_compare(greatest, was) == 0 ? *is : *greatest;
        return;
    }
    if (was->present && is->since < was->since && is->stamp > was->stamp)
        sim_fail(s, 21, "%s: an EXPIRE has brought back the k%u from before a SET or DEL", n->name,
                 key);
    if (was->present && seen_compare(is, was) < 0)
        sim_fail(s, 3, "%s replaced k%u by something older", n->name, key);
    const struct issued *text = issued_find(s->checker, key, is->stamp, is->origin);
    if (!is->tombstone && !may_be_back(s, text, greatest->stamp) &&
        seen_compare(is, greatest) < 0 && greatest->since > s->checker->unseen_below[key])
        sim_fail(s, 8, "%s has k%u back, which it had seen beaten", n->name, key);
    bool same = was->present && was->stamp == is->stamp && was->origin == is->origin;
    /* A repair may bring a record that has expired. Clients do not see it, and it is swept soon. */
    bool live = !is->tombstone && (text == nullptr || !has_expired(s, text));
    if (!same && live && vector_covers(&v->before, is->origin, is->stamp))
        sim_fail(s, 8, "%s took in a record of k%u that its vector covered", n->name, key);
    if (is->origin != n->config.origin && !same &&
        stamp_wall_ms(is->stamp) > stamp_ms + n->config.max_clock_drift_ms)
        sim_fail(s, 7, "%s merged k%u from %llu ms ahead", n->name, key,
                 (unsigned long long)(stamp_wall_ms(is->stamp) - stamp_ms));
    if (!is->tombstone && is->origin != n->config.origin)
        check_stream(s, n, key, is);
    if (n->node->replica.clock.stamps.last < is->stamp)
        sim_fail(s, 6, "%s merged k%u and its clock did not follow", n->name, key);
    if (seen_compare(is, greatest) > 0)
        v->greatest[key] = *is;
    if (seen_compare(is, &v->ever[key]) > 0)
        v->ever[key] = *is;
    if (v->greatest_seen < is->stamp)
        v->greatest_seen = is->stamp;
    const struct issued *x = greatest_covered(s, &v->before, key);
    v->late[key] = x != nullptr && issued_compare(is, x) < 0;
    struct issued *came = issued_find(s->checker, key, is->stamp, is->origin);
    if (came != nullptr && v->late[key])
        came->came_late = true;
}

/* The node cannot know of records that its vector does not cover yet: they may arrive late. */
static void note_forced_drop(struct sim *s, const struct sim_node *n, uint32_t key)
{
    struct key_history *h = &s->checker->keys[key];
    const struct seen *was = &s->checker->views[n->index].now[key];
    checker_except_below(s->checker, key, was->stamp);
    for (uint32_t i = 0; i < h->count; i++) {
        struct issued *x = &h->records[i];
        if (issued_compare(was, x) < 0 ||
            vector_covers(&n->node->replica.vector, x->origin, x->stamp))
            continue;
        x->came_late = x->came_late || issued_compare(was, x) > 0;
        x->unvouched = x->unvouched || (x->promised && x->promised_by == n->index);
    }
}

/* Whether some delete is greater: dropped by force before a vector covered it, it still counts. */
static bool is_beaten_by_delete(const struct sim *s, uint32_t key, const struct issued *x)
{
    const struct key_history *h = &s->checker->keys[key];
    for (uint32_t i = 0; i < h->count && &h->records[i] != x; i++) {
        const struct issued *z = &h->records[i];
        if (z->since <= s->checker->unseen_below[key] &&
            (z->tombstone || z->killed || has_expired(s, z)))
            return true;
    }
    return false;
}

/* A comparison does not delete a value that has expired by the node's clock: it leaves this to the sweep. If the node's
 * vector covers the tombstone, no peer would send it anyway. */
static bool is_left_to_sweep(struct sim *s, const struct sim_node *n, uint32_t key,
                             const struct seen *tombstone)
{
    struct record rec;
    return look_up(s, n, key, &rec) && record_expired(&rec, sim_now(s, n).wall_ms) &&
           vector_covers(&n->node->replica.vector, tombstone->origin, tombstone->stamp);
}

/* The node has deleted this record, and has dropped the tombstone before the checker could see it. */
static void note_tombstone_of(struct node_view *v, uint32_t key, struct seen record)
{
    record.tombstone = true;
    if (seen_compare(&record, &v->greatest[key]) > 0)
        v->greatest[key] = record;
}

/* The node has dropped a tombstone. No member that it waits for may still need it. */
static void check_drop(struct sim *s, const struct sim_node *n, uint32_t key)
{
    struct checker *c = s->checker;
    const struct seen *was = &c->views[n->index].now[key];
    uint64_t stamp_ms = sim_now(s, n).wall_ms + n->node->replica.clock.skew_ms;
    const struct issued *x = issued_find(c, key, was->stamp, was->origin);
    /* An expired record may become a tombstone and be dropped in one go. */
    if (!was->tombstone && (x == nullptr || !has_expired(s, x))) {
        /* So may a record that a comparison has deleted, beyond --tombstone-memory. */
        bool may_drop_at_once = x != nullptr && n->config.tombstone_memory_bytes != 0;
        if (may_drop_at_once && is_beaten_by_delete(s, key, x))
            note_forced_drop(s, n, key);
        else if (may_drop_at_once && seen_compare(was, &c->dropped[key]) < 0) /* from an old disk */
            note_tombstone_of(&c->views[n->index], key, *was);
        else
            sim_fail(s, 9, "%s lost k%u, which was not deleted", n->name, key);
        return;
    }
    bool may_be_early = n->config.tombstone_memory_bytes != 0 && n->config.max_memory_bytes != 0;
    if (!may_be_early && stamp_wall_ms(was->stamp) + n->config.max_clock_drift_ms >= stamp_ms)
        sim_fail(s, 9, "%s dropped the tombstone of k%u too early", n->name, key);
    if (c->views[n->index].forces)
        note_forced_drop(s, n, key);
    if (was->since <= c->unseen_below[key])
        return;
    if (seen_compare(was, &c->dropped[key]) > 0) {
        c->dropped[key] = *was;
        c->dropped_ms[key] = s->now_ms;
    }
    for (uint32_t i = 0; i < s->size; i++) {
        const struct sim_node *m = &s->nodes[i];
        const struct member *member = members_find(&n->node->mesh.members, bytes_text(m->name));
        if (member == nullptr || member->origin != m->config.origin) {
            checker_except_returned(s, m, key);
            continue;
        }
        const struct vector *durable =
            m->node != nullptr ? &m->node->replica.durable : &c->views[i].durable;
        if (m->keeps_disk && !c->views[i].disk_void &&
            !vector_covers(durable, was->origin, was->stamp))
            sim_fail(s, 9, "%s dropped the tombstone of k%u, which is not on the disk of %s",
                     n->name, key, m->name);
        if (m->node == nullptr)
            continue;
        const struct seen *there = &c->views[i].now[key];
        /* The same record, still to expire there, will do so by itself. */
        bool same = there->stamp == was->stamp && there->origin == was->origin;
        if (there->present && !there->tombstone && !same && seen_compare(there, was) < 0 &&
            !is_left_to_sweep(s, m, key, was))
            sim_fail(s, 9, "%s dropped the tombstone of k%u, and %s still has the key", n->name,
                     key, m->name);
    }
}

static void look_at_key(struct sim *s, struct sim_node *n, uint32_t key)
{
    struct node_view *v = &s->checker->views[n->index];
    struct record rec;
    bool found = look_up(s, n, key, &rec);
    const struct seen *was = &v->now[key];
    if (found == was->present && (!found || (rec.stamp == was->stamp && rec.origin == was->origin &&
                                             rec.tombstone == was->tombstone)))
        return;
    struct seen is = seen_of(s->checker, key, found, &rec);
    if (found) {
        check_origin_of(s, n, key, &rec);
        check_growth(s, n, key, &is);
    } else {
        check_drop(s, n, key);
    }
    v->now[key] = is;
    sim_trace(s, is.stamp);
    if (s->story != nullptr)
        fprintf(s->story, "                    %s: k%u is now %s %llx/%04llx\n", n->name, key,
                !found         ? "absent"
                : is.tombstone ? "deleted"
                               : "set",
                (unsigned long long)is.stamp, (unsigned long long)(is.origin >> 48));
}

/* --- the vector ---------------------------------------------------------------------------- */

/* Whether this run has seen the record beaten by what is deleted, expired and dropped since. */
static bool was_beaten(const struct sim *s, const struct sim_node *n, uint32_t key,
                       const struct issued *x)
{
    const struct seen *greatest = &s->checker->views[n->index].greatest[key];
    const struct issued *g = issued_find(s->checker, key, greatest->stamp, greatest->origin);
    bool dead = greatest->tombstone || (g != nullptr && has_expired(s, g));
    return dead && issued_compare(greatest, x) >= 0;
}

/* Whether the delete that the node's vector covers was made by somebody who had the record, and all to
 * whom it came had not yet lost that delete: else it is the one that may come in, and that they list
 * to those who compare with them, until a scrub finds it. */
static bool was_seen(const struct sim *s, const struct sim_node *n, uint32_t key)
{
    const struct seen *is = &s->checker->views[n->index].now[key];
    const struct issued *p = issued_find(s->checker, key, is->stamp, is->origin);
    return p != nullptr && p->deleted_stamp != 0 && !p->came_late &&
           vector_covers(&n->node->replica.vector, p->deleted_origin, p->deleted_stamp);
}

bool may_be_gone(const struct sim *s, const struct sim_node *n, uint32_t key,
                 const struct issued *x)
{
    return x->tombstone || x->killed || has_expired(s, x) || was_beaten(s, n, key, x) ||
           is_beaten_by_delete(s, key, x);
}

static void check_covered(struct sim *s, const struct sim_node *n, uint32_t key)
{
    const struct node_view *v = &s->checker->views[n->index];
    const struct seen *is = &v->now[key];
    const struct issued *x = greatest_covered(s, &n->node->replica.vector, key);
    if (x == nullptr || (is->present && issued_compare(is, x) >= 0))
        return;
    bool excused =
        x->since <= s->checker->unseen_below[key] && (v->late[key] || !was_seen(s, n, key));
    /* What comes back from a disk may have expired, and not have been swept yet. */
    const struct issued *pending_text = issued_find(s->checker, key, is->stamp, is->origin);
    bool live =
        is->present && !is->tombstone && (pending_text == nullptr || !has_expired(s, pending_text));
    if (live && !excused && !may_be_back(s, pending_text, x->stamp))
        sim_fail(s, x->tombstone ? 8 : 10, "%s holds an older k%u than its vector says", n->name,
                 key);
    else if (!live && !may_be_gone(s, n, key, x))
        sim_fail(s, 10, "%s does not hold k%u, which its vector covers", n->name, key);
}

/* What the vector covers has been seen, though a tombstone of it may be gone. */
static void checker_see_covered(struct sim *s, const struct sim_node *n, uint32_t key)
{
    struct node_view *v = &s->checker->views[n->index];
    const struct issued *x = greatest_covered(s, &v->before, key);
    if (x != nullptr && issued_compare(&v->greatest[key], x) < 0)
        v->greatest[key] = seen_issued(x);
}

/* What a run begins with is as true as what it comes to hold later. */
static void take_over(struct sim *s, const struct sim_node *n, uint32_t key)
{
    struct node_view *v = &s->checker->views[n->index];
    struct record rec;
    bool found = look_up(s, n, key, &rec);
    v->now[key] = v->greatest[key] = seen_of(s->checker, key, found, &rec);
    /* The previous run may have merged this in its last turn, after the last check. */
    if (seen_compare(&v->now[key], &v->ever[key]) > 0)
        v->ever[key] = v->now[key];
    if (found) {
        check_origin_of(s, n, key, &rec);
        v->greatest_seen = rec.stamp > v->greatest_seen ? rec.stamp : v->greatest_seen;
    }
    checker_see_covered(s, n, key);
}

void checker_started(struct sim *s, const struct sim_node *n)
{
    struct node_view *v = &s->checker->views[n->index];
    if (!n->keeps_disk)
        memset(v->late, 0, sizeof v->late);
    CHECK(vector_copy(&v->before, &n->node->replica.vector) == 0);
    v->last_issued = v->greatest_seen = v->forced = 0;
    v->started_ms = s->now_ms;
    for (uint32_t k = 0; k < s->plan.keys; k++) {
        take_over(s, n, k);
        check_covered(s, n, k);
    }
    checker_recovered(s, n);
    checker_join_started(s, n);
}

/* Notes whether the node may now drop tombstones that some member has not confirmed. */
static void note_forced(struct sim *s, const struct sim_node *n)
{
    struct node_view *v = &s->checker->views[n->index];
    uint64_t forced = n->node->replica.counters.tombstones_unconfirmed;
    /* A node that the others do not wait for can bring back what they have dropped. */
    v->forces = forced != v->forced || excuses_is_unawaited(s, n);
    v->forced = forced;
}

static void note_turn(struct sim *s, const struct sim_node *n)
{
    struct node_view *v = &s->checker->views[n->index];
    if (s->now_ms - v->ran_ms > STILL_MS)
        v->resumed_ms = s->now_ms;
    v->ran_ms = s->now_ms;
}

/* A node with the name of another one need not keep the invariants. But peers that mistake it for the other
 * one may miss a delete that it drops. */
static void look_at_impostor(struct sim *s, const struct sim_node *n)
{
    struct seen *now = s->checker->views[n->index].now;
    for (uint32_t k = 0; k < s->plan.keys; k++) {
        struct record rec;
        bool found = look_up(s, n, k, &rec);
        if (!found && now[k].present)
            note_forced_drop(s, n, k);
        now[k] = seen_of(s->checker, k, found, &rec);
    }
}

void checker_look_at_keys(struct sim *s, struct sim_node *n)
{
    if (n->node != nullptr && n->stranger == STRANGER_NAME)
        look_at_impostor(s, n);
    if (n->stranger || n->node == nullptr)
        return;
    note_forced(s, n);
    for (uint32_t k = 0; k < s->plan.keys; k++)
        look_at_key(s, n, k);
}

void checker_look(struct sim *s, struct sim_node *n)
{
    checker_look_at_keys(s, n);
    if (n->stranger || n->node == nullptr)
        return;
    note_turn(s, n);
    CHECK(vector_copy(&s->checker->views[n->index].before, &n->node->replica.vector) == 0);
    checker_note_durable(s, n);
    checker_look_at_refilling(s, n);
    checker_look_at_joining(s, n);
    /* While it is being caught up is when a vector might say too much. */
    struct node_view *v = &s->checker->views[n->index];
    bool caught_up = v->deltas != n->node->replica.counters.deltas_received;
    v->deltas = n->node->replica.counters.deltas_received;
    check_vectors(s, n);
    if (s->checker->looks % RELOAD_ONE_IN == 0)
        checker_reload(s, n);
    if (++s->checker->looks % DEEP_LOOK_ONE_IN != 0 && n->node->mesh.delta_source == nullptr &&
        !caught_up)
        return;
    for (uint32_t k = 0; k < s->plan.keys; k++)
        check_covered(s, n, k);
    check_links(s, n);
    check_sessions(s, n);
    check_digests_of_keys(s, n);
    check_stranger(s, n);
}

void checker_link_ended(struct sim *s, const char *reason)
{
    static const char *const faults[] = {"hole",        "not of its stream", "not asked for",
                                         "place",       "damaged",           "malformed",
                                         "not a frame", "expanded",          "getting one",
                                         "are allowed", "for digests"};
    for (size_t i = 0; i < sizeof faults / sizeof faults[0]; i++) {
        if (strstr(reason, faults[i]) != nullptr && strstr(reason, "--max-clock-drift") == nullptr)
            sim_fail(s, 13, "a link ended since %s", reason);
    }
}
