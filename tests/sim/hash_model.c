/* The rules by which the records of a hash merge and are hidden, and the commands of Redis on a hash. */
#include "hash_model.h"

#include "kv/base/check.h"

/* --- records --------------------------------------------------------------------------------- */

struct hash_record hash_record_of(const struct record *rec)
{
    struct hash_record x = {.since = record_since(rec),
                            .stamp = rec->stamp,
                            .origin = rec->origin,
                            .share = rec->share,
                            .expires_ms = rec->expires_ms,
                            .kind = rec->kind,
                            .lives = !rec->tombstone};
    if (rec->kind == RECORD_EXPIRY && x.lives)
        x.expires_ms = get_u64(rec->value.data);
    if (rec->kind != RECORD_FIELD)
        return x;
    x.field = (uint8_t)(rec->part.data[0] - '0');
    CHECK(x.field < HASH_FIELDS);
    if (x.lives && x.share != 0 && x.share % 2 == 0)
        x.expires_ms = get_u64(rec->value.data);
    else if (x.lives && x.share != 0)
        x.value = get_u64(rec->value.data);
    else if (x.lives)
        CHECK(bytes_parse_u64(rec->value, &x.value));
    return x;
}

static bool wins(const struct hash_record *a, const struct hash_record *b)
{
    if (a->since != b->since)
        return a->since > b->since;
    return a->stamp != b->stamp ? a->stamp > b->stamp : a->origin > b->origin;
}

static struct hash_record *place_of(struct hash_records *h, const struct hash_record *x)
{
    if (x->kind != RECORD_FIELD)
        return x->kind == RECORD_KEY ? &h->key : &h->expiry;
    if (x->share == 0)
        return &h->fields[x->field];
    for (unsigned i = 0; i < h->share_count; i++) {
        if (h->shares[i].field == x->field && h->shares[i].share == x->share)
            return &h->shares[i];
    }
    CHECK(h->share_count < HASH_SHARES_MAX);
    h->shares[h->share_count] = (struct hash_record){};
    return &h->shares[h->share_count++];
}

void hash_merge(struct hash_records *h, struct hash_record x)
{
    struct hash_record *place = place_of(h, &x);
    if (wins(&x, place))
        *place = x;
    if (h->expiry.since < h->key.since)
        h->expiry = (struct hash_record){};
    for (unsigned f = 0; f < HASH_FIELDS; f++) {
        if (h->fields[f].since < h->key.since)
            h->fields[f] = (struct hash_record){};
    }
    for (unsigned i = h->share_count; i-- > 0;) {
        if (h->shares[i].since < stamp_greater(h->key.since, h->fields[h->shares[i].field].since))
            h->shares[i] = h->shares[--h->share_count];
    }
}

void hash_load(struct hash_records *h, struct store *store, uint8_t database, const char *key)
{
    struct store_cursor cursor;
    struct record rec;
    *h = (struct hash_records){};
    store_cursor_open(&cursor, store, store_partition_in(database, bytes_text(key)));
    while (store_cursor_next(&cursor, &rec)) {
        if (!store_cursor_pauses(&rec) && rec.database == database &&
            bytes_equal(rec.key, bytes_text(key)))
            hash_merge(h, hash_record_of(&rec));
    }
    store_cursor_close(&cursor);
}

uint64_t hash_stored(const struct hash_records *h, unsigned field, uint64_t since)
{
    uint64_t sum = h->fields[field].since >= since ? h->fields[field].value : 0;
    for (unsigned i = 0; i < h->share_count; i++) {
        if (h->shares[i].field == field && h->shares[i].since >= since)
            sum += h->shares[i].value;
    }
    return sum;
}

const struct hash_record *hash_deadline(const struct hash_records *h, unsigned field)
{
    const struct hash_record *last = &h->fields[field];
    for (const struct hash_record *x = h->shares; x < h->shares + h->share_count; x++) {
        bool is_later =
            x->stamp != last->stamp ? x->stamp > last->stamp : x->expires_ms > last->expires_ms;
        if (x->field == field && x->expires_ms != 0 &&
            (!last->lives || last->expires_ms == 0 || is_later))
            last = x;
    }
    return last;
}

static uint64_t hides_below(const struct hash_record *x, uint64_t now_ms)
{
    return hash_is_due(x, now_ms) ? expiry_end(x->expires_ms, x->stamp) : 0;
}

struct hash_view hash_shown(const struct hash_records *h, uint64_t now_ms)
{
    struct hash_view view = {};
    for (unsigned f = 0; f < HASH_FIELDS; f++) {
        const struct hash_record *own = hash_deadline(h, f);
        uint64_t since = stamp_greater(hides_below(own, now_ms), hides_below(&h->expiry, now_ms));
        view.values[f] = hash_stored(h, f, since);
        if (view.values[f] == 0 && own->share != 0 && own->since >= since)
            view.values[f] = HASH_ZERO;
        if (own->lives && own->since >= since && own->expires_ms != RECORD_FIELD_NEVER)
            view.deadlines_ms[f] = own->expires_ms;
    }
    return view;
}

/* --- one Redis ------------------------------------------------------------------------------- */

unsigned hash_view_count(const struct hash_view *view)
{
    unsigned count = 0;
    for (unsigned f = 0; f < HASH_FIELDS; f++)
        count += view->values[f] != 0;
    return count;
}

struct plain_hash plain_hash_at(struct plain_hash h, uint64_t now_ms)
{
    for (unsigned f = 0; f < HASH_FIELDS; f++) {
        if (h.view.values[f] == 0 ||
            (h.view.deadlines_ms[f] != 0 && h.view.deadlines_ms[f] <= now_ms))
            h.view.values[f] = h.view.deadlines_ms[f] = 0;
    }
    bool is_gone = hash_view_count(&h.view) == 0 || (h.expires_ms != 0 && h.expires_ms <= now_ms);
    return is_gone ? (struct plain_hash){} : h;
}

void plain_hash_run(struct plain_hash *h, const struct hash_command *c, uint64_t now_ms)
{
    uint64_t *value = &h->view.values[c->field], *deadline_ms = &h->view.deadlines_ms[c->field];
    *h = plain_hash_at(*h, now_ms);
    switch (c->verb) {
    case VERB_HSET:
    case VERB_HSETEX:
        *value = c->value;
        *deadline_ms = c->verb == VERB_HSETEX ? c->deadline_ms : 0;
        break;
    case VERB_HEXPIRE:
        *deadline_ms = c->deadline_ms;
        break;
    case VERB_HEXPIRE_NX:
        *deadline_ms = *deadline_ms != 0 ? *deadline_ms : c->deadline_ms;
        break;
    case VERB_HPERSIST:
        *deadline_ms = 0;
        break;
    case VERB_HDEL:
        *value = 0;
        break;
    case VERB_HINCRBY:
        *value += c->value;
        break;
    case VERB_DEL:
        *h = (struct plain_hash){};
        break;
    case VERB_EXPIRE:
        h->expires_ms = c->deadline_ms;
        break;
    case VERB_HGET:
        break;
    }
}
