/* Gives each record that a node writes to the observers of its hash, checks the freeing of fields, and notes excuses. */
#include "fields_internal.h"

#include "parts.h"

#include "kv/base/check.h"

#include <inttypes.h>

bool fields_has_all(const struct sim_node *n, const struct used_hash *h, bool only_of_clients)
{
    for (unsigned i = h->write_count; i-- > 0;) {
        if ((h->writes[i].of_client || !only_of_clients) && !fields_covers(n, &h->writes[i].record))
            return false;
    }
    return true;
}

static void excuse(struct sim *s, struct used_hash *h, enum excuse reason)
{
    if ((h->excuses & 1u << reason) == 0)
        sim_tell(s, "%s is excused: %s", h->name, excuses_text(reason));
    h->excuses |= 1u << reason;
}

/* Returns how many running nodes have the record. */
static uint32_t holders(const struct sim *s, const struct hash_record *x)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < s->size; i++)
        count += fields_covers(&s->nodes[i], x);
    return count;
}

/* The time that a node has confirmed still counts after it has stopped. */
static bool most_clocks_are_wrong(const struct sim *s)
{
    uint32_t count = 0;
    for (const struct sim_node *n = s->nodes; n < s->nodes + s->size; n++)
        count += n->node != nullptr ? excuses_clock_is_wrong(s, n) : n->stopped_with_wrong_clock;
    return 2 * count > s->size;
}

/* True if the node may have dropped or freed something in this turn without the confirmation of every node. */
static bool has_not_waited(const struct sim *s, const struct sim_node *n)
{
    return n->node->replica.counters.tombstones_unconfirmed != n->counted.tombstones_unconfirmed ||
           excuses_is_unawaited(s, n);
}

/* The node removes something of the hash for good. is_forced: perhaps without waiting for every node. */
static void note_removal(struct sim *s, struct used_hash *h, bool is_forced)
{
    for (unsigned i = 0; i < h->write_count; i++) {
        uint32_t count = holders(s, &h->writes[i].record);
        if (count == 0 && h->writes[i].of_client)
            excuse(s, h, EXCUSE_CRASHED);
        else if (count < s->size && is_forced)
            excuse(s, h, EXCUSE_UNAWAITED);
    }
}

/* --- records --------------------------------------------------------------------------------- */

/* The deadline of a field ends with its key, whether a node has dropped that key yet or not. */
static struct hash_view shown_after_drop(struct hash_records h, uint64_t now_ms)
{
    if (hash_is_due(&h.expiry, now_ms))
        hash_merge(&h,
                   (struct hash_record){.since = expiry_end(h.expiry.expires_ms, h.expiry.stamp)});
    return hash_shown(&h, now_ms);
}

static void check_freeing(struct sim *s, const struct used_hash *h)
{
    uint64_t now_ms = SIM_START_WALL_MS + s->now_ms;
    struct hash_view is = shown_after_drop(h->whole, now_ms),
                     was = shown_after_drop(h->unfreed, now_ms);
    if (!excused(s, CHECK_FREEING, h->excuses) && memcmp(&is, &was, sizeof is) != 0)
        sim_fail(s, 45,
                 "freeing has changed %s from %" PRIx64 " %" PRIx64 " to %" PRIx64 " %" PRIx64,
                 h->name, was.values[0], was.values[1], is.values[0], is.values[1]);
}

static void tell_record(struct sim *s, const struct sim_node *n, const struct used_hash *h,
                        const struct hash_record *x)
{
    uint64_t start = stamp_of_wall(SIM_START_WALL_MS), second = stamp_of_wall(1000);
    const char *kind = x->kind == RECORD_KEY      ? "key"
                       : x->kind == RECORD_EXPIRY ? "expiry"
                       : x->share != 0            ? "share"
                                                  : "field";
    if (s->story != nullptr)
        fprintf(s->story,
                "                    %s: %s %s %u %s %" PRIx64
                ", since %.6f, stamp %.6f, until %" PRIu64 "\n",
                n->name, h->name, kind, x->field, x->lives ? "is" : "is deleted", x->value,
                (double)(int64_t)(x->since - start) / (double)second,
                (double)(int64_t)(x->stamp - start) / (double)second, x->expires_ms);
}

/* True if the tombstone completes a client's DEL, which has ended the expiry under which the field was written. The field has
 * outlived the DEL only by its raised, odd `since`: see orphans.h. */
static bool deletes_orphan(const struct used_hash *h, const struct hash_record *x)
{
    if (x->kind != RECORD_FIELD || x->expires_ms != 0 || x->since % 2 == 0)
        return false;
    bool has_lost_expiry = false;
    for (unsigned i = 0; i < h->write_count; i++) {
        const struct hash_record *w = &h->writes[i].record;
        has_lost_expiry |= w->kind == RECORD_EXPIRY && w->lives && w->since < h->unfreed.key.since;
        if (w->kind == RECORD_FIELD && w->lives && w->field == x->field && w->share == x->share &&
            w->since == x->since)
            return has_lost_expiry;
    }
    return false;
}

static struct used_hash *observe(struct sim *s, struct sim_node *n, const struct record *rec,
                                 bool of_client, bool frees)
{
    uint64_t number = 0;
    CHECK(bytes_parse_u64(bytes_after(rec->key, strlen("hash")), &number));
    struct used_hash *h = fields_at(s, (unsigned)number);
    struct hash_record x = hash_record_of(rec);
    tell_record(s, n, h, &x);
    if (excuses_clock_is_wrong(s, n) && (!frees || most_clocks_are_wrong(s)))
        excuse(s, h, EXCUSE_WRONG_CLOCK);
    if (frees)
        note_removal(s, h, has_not_waited(s, n));
    if (!frees || deletes_orphan(h, &x))
        hash_merge(&h->unfreed, x);
    hash_merge(&h->whole, x);
    /* A counter that begins after a deadline deletes the expired life, whether that was freed or not. */
    if (hash_deadline(&h->whole, x.field)->share != 0 && !h->whole.fields[x.field].lives)
        hash_merge(&h->unfreed, h->whole.fields[x.field]);
    CHECK(h->write_count < FIELDS_WRITES_MAX);
    h->writes[h->write_count++] = (struct field_write){.record = x, .of_client = of_client};
    return h;
}

void fields_observe(struct sim *s, struct sim_node *n, bool of_client)
{
    const struct backlog *backlog = &n->node->replica.backlog;
    struct buffer written;
    struct record rec;
    struct bytes freed = {}; /* the key of the last record, if that has freed a field */
    if (backlog_overtaken(backlog, &n->noted))
        CHECK(backlog_seek(backlog, backlog_floor(backlog), &n->noted));
    buffer_init(&written, &s->plain);
    backlog_read(backlog, &n->noted, UINT64_MAX, SIZE_MAX, &written);
    for (struct bytes rest = buffer_bytes(&written); rest.size > 0;) {
        rest = bytes_after(rest, (size_t)record_read(&rec, rest));
        bool frees = !of_client && (rec.kind == RECORD_FIELD ||
                                    (rec.kind == RECORD_KEY && bytes_equal(rec.key, freed)));
        freed = frees ? rec.key : (struct bytes){};
        if (rec.kind != RECORD_CLUSTER)
            check_freeing(s, observe(s, n, &rec, of_client, frees));
    }
    buffer_close(&written);
}

struct hash_record fields_drop(const struct sim *s, const struct sim_node *n,
                               const struct used_hash *h, const struct hash_records *mine)
{
    const struct hash_record *expiry = &h->whole.expiry;
    bool is_dropped = hash_is_due(expiry, sim_now(s, n).wall_ms) && fields_covers(n, expiry) &&
                      !mine->expiry.lives;
    return (struct hash_record){.since =
                                    is_dropped ? expiry_end(expiry->expires_ms, expiry->stamp) : 0};
}

void fields_prepare(struct sim *s, struct sim_node *n, struct used_hash *h,
                    const struct hash_records *mine)
{
    for (unsigned i = 0; i < h->write_count; i++) {
        if ((h->writes[i].had >> n->index & 1) != 0 && !fields_covers(n, &h->writes[i].record))
            excuse(s, h, EXCUSE_CRASHED);
    }
    if (excuses_clock_is_wrong(s, n))
        excuse(s, h, EXCUSE_WRONG_CLOCK);
    struct hash_record drop = fields_drop(s, n, h, mine);
    hash_merge(&h->whole, drop);
    hash_merge(&h->unfreed, drop);
}

/* --- what happens to nodes ------------------------------------------------------------------- */

/* True if the node lacks a tombstone or an expiry of the hash that it has had, and has nothing in its place. */
static bool has_dropped(const struct sim *s, const struct sim_node *n, const struct used_hash *h)
{
    struct hash_records mine;
    hash_load(&mine, n->node->replica.store, FIELDS_DATABASE, h->name);
    for (unsigned i = 0; i < h->write_count; i++) {
        const struct hash_record *x = &h->writes[i].record;
        const struct hash_record *there = x->kind == RECORD_FIELD ? &mine.fields[x->field]
                                          : x->kind == RECORD_KEY ? &mine.key
                                                                  : &mine.expiry;
        bool is_over =
            !x->lives || (x->kind == RECORD_EXPIRY && hash_is_due(x, sim_now(s, n).wall_ms));
        if (is_over && vector_covers(&n->node->replica.dropped, x->origin, x->stamp) &&
            stamp_greater(there->since, mine.key.since) < x->since)
            return true;
    }
    return false;
}

void fields_turn(struct sim *s, struct sim_node *n)
{
    if (s->plan.parts != PARTS_FIELDS)
        return;
    const struct counters *now = &n->node->replica.counters;
    fields_observe(s, n, false);
    bool drops = now->tombstones_dropped != n->counted.tombstones_dropped;
    bool is_forced = has_not_waited(s, n);
    n->counted = *now;
    if (!drops)
        return;
    for (unsigned i = 0; i < fields_count(s); i++) {
        struct used_hash *h = fields_at(s, i);
        if (h->excuses == 0 && (is_forced || !fields_has_all(n, h, true)) && has_dropped(s, n, h))
            note_removal(s, h, is_forced);
    }
}

void fields_stopped(struct sim *s, struct sim_node *n)
{
    fields_turn(s, n);
    n->stopped_with_wrong_clock = excuses_clock_is_wrong(s, n);
    for (unsigned i = 0; i < fields_count(s); i++) {
        struct used_hash *h = fields_at(s, i);
        for (unsigned k = 0; k < h->write_count; k++)
            h->writes[k].had |= (uint32_t)fields_covers(n, &h->writes[k].record) << n->index;
    }
}
