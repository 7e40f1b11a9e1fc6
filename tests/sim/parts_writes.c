/* Knows what was written to keys with parts. From this and the vector of a node, says what a client of that node may
 * read. */
#include "parts_internal.h"

#include "stories.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/data/score.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

static const char *const NAMES[KEY_ALL + 1] = {"n0", "n1", "h0", "h1", "s0", "s1",      "z0",
                                               "z1", "l0", "l1", "q0", "x0", "all keys"};

uint32_t parts_first(const struct sim *s)
{
    return s->plan.parts == PARTS_SETS ? KEY_SET : KEY_COUNTER;
}

uint32_t parts_end(const struct sim *s)
{
    return s->plan.parts == PARTS_HASHES ? KEY_SET : KEY_ALL;
}

const char *parts_name(uint32_t key)
{
    return NAMES[key];
}

enum record_kind parts_kind(uint32_t key)
{
    return key == KEY_MIXED    ? RECORD_MEMBER
           : key >= KEY_LIST   ? RECORD_ITEM
           : key >= KEY_SORTED ? RECORD_SCORE
           : key >= KEY_SET    ? RECORD_MEMBER
           : key >= KEY_HASH   ? RECORD_FIELD
                               : RECORD_COUNT;
}

/* Returns the key's number; KEY_ALL for a record of the database, and more for others. */
static uint32_t key_of(const struct record *rec)
{
    uint32_t k = 0;
    while (k < KEY_ALL && !bytes_equal(rec->key, bytes_text(NAMES[k])))
        k++;
    return rec->database != PARTS_DATABASE || (k == KEY_ALL && rec->key.size > 0) ? KEY_ALL + 1 : k;
}

static uint32_t partition_of(uint32_t key)
{
    return key == KEY_ALL ? STORE_FLUSH_PARTITION
                          : store_partition_in(PARTS_DATABASE, bytes_text(NAMES[key]));
}

void part_writes_add(struct part_writes *to, const struct part_write *w)
{
    if (to->count == to->capacity) {
        to->capacity = to->capacity * 2 + 64;
        to->list = realloc(to->list, to->capacity * sizeof *to->list);
        CHECK(to->list != nullptr);
    }
    to->list[to->count++] = *w;
}

static int64_t number_of(const struct record *rec)
{
    char digits[24] = "";
    struct bytes text = rec->value;
    if (text.size == 0)
        return 0;
    if (rec->kind == RECORD_SCORE)
        return llround(score_read(text) * 10);
    memcpy(digits, text.data, text.size < sizeof digits ? text.size : sizeof digits - 1);
    return strtoll(digits, nullptr, 10);
}

static void add_record(struct part_writes *to, const struct record *rec)
{
    bool share = rec->kind != RECORD_KEY && rec->share != 0;
    bool is_expiry = rec->kind == RECORD_EXPIRY && !rec->tombstone;
    struct record of = *rec;
    of.share = 0;
    part_writes_add(to, &(struct part_write){
                            .key = key_of(rec),
                            .identity = record_identity(rec),
                            .of = record_identity(&of),
                            .since = record_since(rec),
                            .stamp = rec->stamp,
                            .expires_ms = is_expiry ? get_u64(rec->value.data) : rec->expires_ms,
                            .begun = is_expiry ? get_u64(rec->value.data + 8) : record_since(rec),
                            .origin = rec->origin,
                            .number = share || is_expiry ? 0 : number_of(rec),
                            .kind = rec->kind,
                            .tombstone = rec->tombstone,
                            .share = share,
                            .first = rec->first});
}

void part_writes_read(const struct sim_node *n, struct part_writes *to)
{
    for (uint32_t k = 0; k <= KEY_ALL; k++) {
        struct store_cursor c;
        struct record rec;
        store_cursor_open(&c, n->node->replica.store, partition_of(k));
        while (store_cursor_next(&c, &rec)) {
            if (key_of(&rec) == k && !store_cursor_pauses(&rec))
                add_record(to, &rec);
        }
        store_cursor_close(&c);
    }
}

/* The store would not do: it no longer has a record that a later one has replaced. */
void part_writes_read_new(struct sim *s, struct sim_node *n, struct part_writes *to)
{
    const struct backlog *backlog = &n->node->replica.backlog;
    struct buffer written;
    struct record rec;
    if (backlog_overtaken(backlog, &n->noted))
        CHECK(backlog_seek(backlog, backlog_floor(backlog), &n->noted));
    buffer_init(&written, &s->plain);
    backlog_read(backlog, &n->noted, UINT64_MAX, SIZE_MAX, &written);
    for (struct bytes rest = buffer_bytes(&written); rest.size > 0;) {
        rest = bytes_after(rest, (size_t)record_decode(&rec, rest));
        if (key_of(&rec) <= KEY_ALL)
            add_record(to, &rec);
    }
    buffer_close(&written);
}

bool parts_are_in(uint32_t partition)
{
    uint32_t k = 0;
    while (k < KEY_ALL && partition_of(k) != partition)
        k++;
    return k < KEY_ALL;
}

uint32_t parts_keys(const struct sim_node *n)
{
    uint32_t live = 0;
    for (uint32_t k = 0; k < KEY_ALL; k++) {
        struct store_cursor c;
        struct record rec;
        store_cursor_open(&c, n->node->replica.store, partition_of(k));
        while (store_cursor_next_key(&c, &rec))
            live += !rec.tombstone && key_of(&rec) == k;
        store_cursor_close(&c);
    }
    return live;
}

/* --- what a node must show ----------------------------------------------------------------- */

int part_writes_compare(const struct part_write *a, const struct part_write *b)
{
    if (a->since != b->since)
        return a->since < b->since ? -1 : 1;
    if ((a->key == KEY_ALL) != (b->key == KEY_ALL)) /* FLUSHDB ends only what is older */
        return a->key == KEY_ALL ? -1 : 1;
    if (a->stamp != b->stamp)
        return a->stamp < b->stamp ? -1 : 1;
    return (a->origin > b->origin) - (a->origin < b->origin);
}

static bool covers(const struct sim_node *n, const struct part_write *w)
{
    return vector_covers(&n->node->replica.vector, w->origin, w->stamp);
}

/* The greatest record of the key, or of the part, that the vector covers. *sure: becomes false if the node may have a
 * greater one. */
static const struct part_write *greatest(const struct sim *s, const struct sim_node *n,
                                         uint32_t key, uint64_t identity, bool *sure)
{
    const struct part_write *best = nullptr, *other = nullptr;
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        bool about = identity != 0 ? x->identity == identity
                                   : x->kind == RECORD_KEY && (x->key == key || x->key == KEY_ALL);
        const struct part_write **of = !about || covers(n, x) ? &best : &other;
        if (about && (*of == nullptr || part_writes_compare(x, *of) > 0))
            *of = x;
    }
    *sure =
        *sure && (other == nullptr || (best != nullptr && part_writes_compare(other, best) < 0));
    return best;
}

uint64_t part_writes_end(const struct part_write *base)
{
    uint64_t end = stamp_of_wall(base->expires_ms);
    return end > base->stamp ? end : base->stamp + 1;
}

/* Returns the record whose expiry counts: the expiry part if it lives, and otherwise `base`. */
static const struct part_write *expiry_of(const struct sim *s, const struct sim_node *n,
                                          uint32_t key, const struct part_write *base, bool *sure)
{
    const struct record rec = {
        .key = bytes_text(NAMES[key]), .database = PARTS_DATABASE, .kind = RECORD_EXPIRY};
    const struct part_write *part = greatest(s, n, key, record_identity(&rec), sure);
    return part != nullptr && !part->tombstone && (base == nullptr || part->since >= base->since)
               ? part
               : base;
}

static bool is_expired(const struct part_write *w, uint64_t wall_ms)
{
    return w != nullptr && w->expires_ms != 0 && w->expires_ms <= wall_ms;
}

/* True if the node has a later expiry or delete that was written for the same life of the key. */
static bool is_replaced(const struct sim *s, const struct sim_node *n, const struct part_write *old)
{
    for (uint32_t i = s->parts->count; i > 0; i--) {
        const struct part_write *x = &s->parts->list[i - 1];
        bool about = (x->key == old->key || x->key == KEY_ALL) &&
                     (x->kind == RECORD_KEY || x->kind == RECORD_EXPIRY);
        if (about && x->begun < part_writes_end(old) && part_writes_compare(x, old) > 0 &&
            covers(n, x))
            return true;
    }
    return false;
}

bool part_writes_is_renewed(const struct sim *s, const struct part_write *expiry)
{
    for (uint32_t i = s->parts->count; i > 0; i--) {
        const struct part_write *x = &s->parts->list[i - 1];
        if (x->key == expiry->key && x->kind == RECORD_EXPIRY && !x->tombstone && !x->maybe_lost &&
            x->stamp < stamp_of_wall(expiry->expires_ms) && x->since > expiry->stamp)
            return true;
    }
    return false;
}

/* Returns the end of the last life that has expired, even if a later life has another expiry now. The node has dropped
 * the older parts, or deleted them, or shows them until the delete of another node arrives. */
static uint64_t expired_before(const struct sim *s, const struct sim_node *n, uint32_t key,
                               uint64_t life)
{
    uint64_t wall_ms = sim_now(s, n).wall_ms + (plan_has(&s->plan, FAULT_SKEW) ? CLOCKS_MS : 0);
    for (uint32_t i = s->parts->count; i > 0; i--) {
        const struct part_write *x = &s->parts->list[i - 1];
        if (x->key == key && is_expired(x, wall_ms) && part_writes_end(x) > life &&
            !is_replaced(s, n, x))
            life = part_writes_end(x);
    }
    return life;
}

/* A node that does not know of an expiry can write a part after it. Others hide this part, too, until they drop the
 * expired key. */
static bool may_be_hidden(const struct sim *s, uint32_t key, const struct part_write *expiry,
                          uint64_t wall_ms)
{
    for (uint32_t i = 0; i < s->parts->count && is_expired(expiry, wall_ms); i++) {
        const struct part_write *x = &s->parts->list[i];
        if (x->key == key && x->kind != RECORD_KEY && x->stamp >= part_writes_end(expiry))
            return true;
    }
    return false;
}

/* True if a SET, DEL or flush that is not newer than the share has ended an expiry of its key. */
static bool has_lost_expiry(const struct sim *s, const struct part_write *share)
{
    uint64_t expiry = UINT64_MAX, end = 0;
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        if (x->key == share->key && x->expires_ms != 0 && x->since < expiry)
            expiry = x->since;
        if ((x->key == share->key || x->key == KEY_ALL) && x->kind == RECORD_KEY &&
            x->since <= share->since)
            end = stamp_greater(end, x->since);
    }
    return expiry < end;
}

/* An odd `since` marks a share that belongs to an older expiry. If a delete ends this expiry, a node writes a tombstone
 * for the share: see orphans.h. */
static bool is_deleted_orphan(const struct sim *s, const struct part_write *share)
{
    for (uint32_t i = 0; i < s->parts->count && share->since % 2 != 0; i++) {
        const struct part_write *x = &s->parts->list[i];
        if (x->tombstone && x->identity == share->identity && part_writes_compare(x, share) >= 0)
            return has_lost_expiry(s, share);
    }
    return false;
}

struct shown part_writes_shown(const struct sim *s, const struct sim_node *n, uint32_t key,
                               uint64_t part)
{
    struct shown is = {.sure = true};
    const struct part_write *base = greatest(s, n, key, 0, &is.sure), *own = base;
    const struct part_write *expiry = expiry_of(s, n, key, base, &is.sure);
    uint64_t wall_ms = sim_now(s, n).wall_ms, life = base == nullptr ? 0 : base->since;
    if (is_expired(expiry, wall_ms)) /* only parts that began later are left */
        life = part_writes_end(expiry);
    bool ending = !is_expired(expiry, wall_ms) && is_expired(expiry, wall_ms + CLOCKS_MS - 1) &&
                  plan_has(&s->plan, FAULT_SKEW);
    /* If SET and EXPIRE have met, the next sweep deletes the value by its own expiry. */
    bool has_two = expiry != base && is_expired(base, wall_ms + CLOCKS_MS) && !base->tombstone;
    is.sure = is.sure && !ending && !has_two && !may_be_hidden(s, key, expiry, wall_ms);
    uint64_t sure_life = expired_before(s, n, key, life);
    if (key >= KEY_HASH) {
        own = greatest(s, n, key, part, &is.sure);
        own = own != nullptr && own->since < life ? nullptr : own;
        life = own != nullptr ? own->since : life;
    }
    if (own != nullptr && !own->tombstone && own->since >= life) {
        is.sure = is.sure && own->since >= sure_life;
        is.exists = is.may_exist = true;
        is.least = is.most = own->number;
    }
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        if (!x->share || x->of != part || x->since < life)
            continue;
        is.most += x->number;
        is.may_exist = true;
        if (covers(n, x) && x->since >= sure_life && !is_deleted_orphan(s, x)) {
            is.least += x->number;
            is.exists = true;
        }
    }
    return is;
}

/* --- what a node writes -------------------------------------------------------------------- */

/* True if the node has dropped this record of a key, or one that has replaced it. */
static bool has_dropped(const struct sim *s, const struct sim_node *n, const struct part_write *w)
{
    for (const struct part_write *x = s->parts->list; x < s->parts->list + s->parts->count; x++) {
        if (x->identity == w->identity && part_writes_compare(x, w) >= 0 &&
            vector_covers(&n->node->replica.dropped, x->origin, x->stamp))
            return true;
    }
    return false;
}

/* The writer of a new key repeats another node's delete of the expiry, or of the expired life. The key may have been deleted
 * since. A node can have the older tombstone of the key only if the later one was dropped. */
static bool repeats_clearing(const struct sim *s, const struct sim_node *n,
                             const struct part_write *w, const struct part_write *later)
{
    for (const struct part_write *x = s->parts->list; x < s->parts->list + s->parts->count; x++) {
        if (x->identity == w->identity && x->tombstone && x->since == w->since)
            return w->tombstone && (w->kind == RECORD_EXPIRY ||
                                    (w->kind == RECORD_KEY && has_dropped(s, n, later)));
    }
    return false;
}

/* The frame that makes a part an orphan can also bring its later removal. */
static bool is_removed_later(const struct sim *s, const struct sim_node *n,
                             const struct part_write *w)
{
    for (const struct part_write *x = s->parts->list; x < s->parts->list + s->parts->count; x++) {
        if (covers(n, x) && x->tombstone && x->identity == w->of && x->since > w->since)
            return w->since % 2 != 0;
    }
    return false;
}

static bool loses_against(const struct part_write *w, const struct part_write *x, bool x_ends_key)
{
    return w->kind == RECORD_KEY || !x_ends_key ? part_writes_compare(w, x) <= 0
                                                : w->since < x->since;
}

/* A write wins against all that its node has, and ends with the key if that will expire. But the tombstone of an
 * orphan deletes only that life of the part. A later life, or a later DEL, can follow in the frame that has made it an orphan. */
void part_writes_check_new(struct sim *s, const struct sim_node *n, const struct part_write *w,
                           bool of_client)
{
    bool sure = true, goes_on = false;
    const struct part_write *expiry =
        expiry_of(s, n, w->key, greatest(s, n, w->key, 0, &sure), &sure);
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        bool ends = x->kind == RECORD_KEY && (x->key == w->key || x->key == KEY_ALL);
        if (!covers(n, x))
            continue;
        goes_on = goes_on || x->identity == w->identity || x->identity == w->of;
        /* A node deletes orphans record by record, so their shares get tombstones of their own. */
        if (x->share && x->of == w->identity && x->since >= w->since &&
            (of_client || !w->tombstone))
            sim_fail(s, 23, "%s has replaced a part of %s, and its increments stay", n->name,
                     parts_name(w->key));
        bool is_later_life = !of_client && w->tombstone && w->since % 2 != 0 && x->since > w->since;
        if (is_later_life || (ends ? repeats_clearing(s, n, w, x) : x->identity != w->identity))
            continue;
        if (loses_against(w, x, ends))
            sim_fail(s, 22, "%s wrote to %s what loses against an older write that it had", n->name,
                     parts_name(w->key));
    }
    if (w->kind != RECORD_KEY && w->kind != RECORD_EXPIRY && w->tombstone && sure) {
        struct shown had = part_writes_shown(s, n, w->key, w->of);
        if (had.sure && !had.may_exist && (of_client || !is_removed_later(s, n, w)))
            sim_fail(s, 23, "%s has removed from %s what was not there", n->name,
                     parts_name(w->key));
    }
    if (expiry == nullptr || !sure || expiry->expires_ms == 0 || w->way != WAY_ADDS)
        return;
    bool expired = is_expired(expiry, sim_now(s, n).wall_ms);
    if (expired && w->kind == RECORD_KEY && w->since > part_writes_end(expiry) &&
        !may_be_hidden(s, w->key, expiry, sim_now(s, n).wall_ms))
        sim_fail(s, 22, "%s ends what others may have written to %s since it has expired", n->name,
                 parts_name(w->key));
    /* A tombstone keeps no key alive. It must win against its part, which the vector may not cover yet. */
    if (!expired && !goes_on && w->kind != RECORD_KEY && !w->tombstone &&
        w->since >= part_writes_end(expiry))
        sim_fail(s, 23, "%s wrote a part of %s that will outlive its expiry", n->name,
                 parts_name(w->key));
}

/* True if a node has dropped the expiry that `end` ends. A part that was written after it is then a new life there. */
static bool has_outlived(const struct sim *s, const struct part_write *end)
{
    bool dropped = false, later = false;
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        if (x->key != end->key)
            continue;
        later = later || (x->kind != RECORD_KEY && !x->tombstone && x->since >= end->since);
        for (uint32_t k = 0; k < s->size && x->expires_ms != 0; k++) {
            const struct node *n = s->nodes[k].node;
            dropped = dropped || (n != nullptr && part_writes_end(x) == end->since &&
                                  vector_covers(&n->replica.dropped, x->origin, x->stamp));
        }
    }
    return dropped && later;
}

/* It only clears the expiry of the key's own record, or some node has begun a later life, or given it an expiry. */
void part_writes_check_own(struct sim *s, const struct sim_node *n, const struct part_write *w)
{
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        if (x->key == w->key && (x->kind == RECORD_KEY ? x->since == w->since && x->expires_ms != 0
                                                       : (x->kind == RECORD_EXPIRY || x->first) &&
                                                             x->begun >= w->since))
            return;
    }
    if (!has_outlived(s, w) &&
        !excused(s, CHECK_WRITE, parts_excuses(s, w->key) & EXCUSE_BIT(WRONG_CLOCK)))
        sim_fail(s, 22, "%s has deleted %s, which was still in use", n->name, parts_name(w->key));
}
