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
    return s->plan.parts == PARTS_SETS ? KEY_ALL : KEY_SET;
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
        CHECK(to->list != NULL);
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
    return strtoll(digits, NULL, 10);
}

void part_writes_read(const struct sim_node *n, uint64_t origin, uint64_t after,
                      struct part_writes *to)
{
    for (uint32_t k = 0; k <= KEY_ALL; k++) {
        struct store_cursor c;
        struct record rec;
        store_cursor_open(&c, n->node->replica.store, partition_of(k));
        while (store_cursor_next(&c, &rec)) {
            if (key_of(&rec) != k || rec.stamp <= after || (origin != 0 && rec.origin != origin))
                continue;
            bool share = rec.kind != RECORD_KEY && rec.share != 0;
            struct record of = rec;
            of.share = 0;
            part_writes_add(to, &(struct part_write){.key = k,
                                                     .identity = record_identity(&rec),
                                                     .of = record_identity(&of),
                                                     .since = record_since(&rec),
                                                     .stamp = rec.stamp,
                                                     .expires_ms = rec.expires_ms,
                                                     .origin = rec.origin,
                                                     .number = share ? 0 : number_of(&rec),
                                                     .kind = rec.kind,
                                                     .tombstone = rec.tombstone,
                                                     .share = share});
        }
        store_cursor_close(&c);
    }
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
    const struct part_write *best = NULL, *other = NULL;
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        bool about = identity != 0 ? x->identity == identity
                                   : x->kind == RECORD_KEY && (x->key == key || x->key == KEY_ALL);
        const struct part_write **of = !about || covers(n, x) ? &best : &other;
        if (about && (*of == NULL || part_writes_compare(x, *of) > 0))
            *of = x;
    }
    *sure = *sure && (other == NULL || (best != NULL && part_writes_compare(other, best) < 0));
    return best;
}

uint64_t part_writes_end(const struct part_write *base)
{
    uint64_t end = stamp_of_wall(base->expires_ms);
    return end > base->stamp ? end : base->stamp + 1;
}

/* Returns `since` of the oldest parts that live; 0 = all do. After an expiry, only those are left that began later. */
static uint64_t life_of(const struct part_write *base, uint64_t wall_ms)
{
    if (base == NULL || base->expires_ms == 0 || base->expires_ms > wall_ms)
        return base == NULL ? 0 : base->since;
    return part_writes_end(base);
}

/* A node that does not know of an expiry can write a part after it. Others hide this part, too, and may drop it: this
 * is not mended yet. */
static bool may_be_hidden(const struct sim *s, uint32_t key, const struct part_write *base,
                          uint64_t wall_ms)
{
    uint64_t life = life_of(base, wall_ms);
    for (uint32_t i = 0; i < s->parts->count && base != NULL && life > base->since; i++) {
        const struct part_write *x = &s->parts->list[i];
        if (x->key == key && x->kind != RECORD_KEY && x->stamp >= life)
            return true;
    }
    return false;
}

struct shown part_writes_shown(const struct sim *s, const struct sim_node *n, uint32_t key,
                               uint64_t part)
{
    struct shown is = {.sure = true};
    const struct part_write *base = greatest(s, n, key, 0, &is.sure), *own = base;
    uint64_t wall_ms = sim_now(s, n).wall_ms, life = life_of(base, wall_ms);
    bool ending = base != NULL && base->expires_ms > wall_ms &&
                  base->expires_ms < wall_ms + CLOCKS_MS && plan_has(&s->plan, FAULT_SKEW);
    is.sure = is.sure && !ending && !may_be_hidden(s, key, base, wall_ms);
    if (key >= KEY_HASH) {
        own = greatest(s, n, key, part, &is.sure);
        own = own != NULL && own->since < life ? NULL : own;
        life = own != NULL ? own->since : life;
    }
    if (own != NULL && !own->tombstone && own->since >= life) {
        is.exists = is.may_exist = true;
        is.least = is.most = own->number;
    }
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        if (!x->share || x->of != part || x->since < life)
            continue;
        is.most += x->number;
        is.may_exist = true;
        if (covers(n, x)) {
            is.least += x->number;
            is.exists = true;
        }
    }
    return is;
}

/* --- what a node writes -------------------------------------------------------------------- */

/* A write wins against all that its node has, and ends with the key if that will expire. */
void part_writes_check_new(struct sim *s, const struct sim_node *n, const struct part_write *w)
{
    bool sure = true, goes_on = false;
    const struct part_write *base = greatest(s, n, w->key, 0, &sure);
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        bool ends = x->kind == RECORD_KEY && (x->key == w->key || x->key == KEY_ALL);
        if (!covers(n, x))
            continue;
        goes_on = goes_on || x->identity == w->identity || x->identity == w->of;
        if (!ends && x->identity != w->identity)
            continue;
        if (w->kind == RECORD_KEY || !ends ? part_writes_compare(w, x) <= 0 : w->since < x->since)
            sim_fail(s, 22, "%s wrote to %s what loses against an older write that it had", n->name,
                     parts_name(w->key));
    }
    if (w->kind != RECORD_KEY && w->tombstone && sure) {
        struct shown had = part_writes_shown(s, n, w->key, w->identity);
        if (had.sure && !had.may_exist)
            sim_fail(s, 23, "%s has removed from %s what was not there", n->name,
                     parts_name(w->key));
    }
    if (base == NULL || !sure || base->expires_ms == 0 || w->way != WAY_ADDS)
        return;
    bool expired = base->expires_ms <= sim_now(s, n).wall_ms;
    if (expired && w->kind == RECORD_KEY && w->since > part_writes_end(base) &&
        !may_be_hidden(s, w->key, base, sim_now(s, n).wall_ms))
        sim_fail(s, 22, "%s ends what others may have written to %s since it has expired", n->name,
                 parts_name(w->key));
    if (!expired && !goes_on && w->kind != RECORD_KEY && w->since >= part_writes_end(base))
        sim_fail(s, 23, "%s wrote a part of %s that will outlive its expiry", n->name,
                 parts_name(w->key));
}
