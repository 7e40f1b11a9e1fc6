/* Invariants 41 and 42: what clients read of a hash whose fields expire. */
#include "fields_internal.h"

#include "requests.h"

#include "kv/data/deadlines.h"

#include <inttypes.h>
#include <stdlib.h>

#define SOON_MS 60000u

/* Returns the next word of the replies as a number; 0 for nil, -1 and -2. */
static uint64_t take_number(const char **at)
{
    int64_t number = strtoll(*at, nullptr, 10);
    *at += strcspn(*at, " ");
    *at += **at != 0;
    return number < 0 ? 0 : (uint64_t)number;
}

static bool ask_view(struct sim *s, struct sim_node *n, const char *key, struct hash_view *view)
{
    char commands[160];
    snprintf(commands, sizeof commands,
             "HMGET %s 0 1;HPEXPIRETIME %s FIELDS 2 0 1;HLEN %s;EXISTS %s;HVALS %s", key, key, key,
             key, key);
    const char *replies = requests_ask(s, n, commands), *at = replies;
    if (replies == nullptr)
        return false;
    *view = (struct hash_view){};
    uint64_t unlisted = 0;
    for (unsigned f = 0; f < HASH_FIELDS; f++) {
        bool is_zero = *at == '0';
        unlisted += view->values[f] = take_number(&at);
        view->values[f] |= is_zero ? HASH_ZERO : 0;
    }
    for (unsigned f = 0; f < HASH_FIELDS; f++)
        view->deadlines_ms[f] = take_number(&at);
    uint64_t count = take_number(&at), exists = take_number(&at);
    while (*at != 0)
        unlisted -= take_number(&at);
    if (count != hash_view_count(view) || exists != (count != 0) || unlisted != 0)
        sim_fail(s, 41, "%s contradicts itself: %s gets %s", n->name, commands, replies);
    return true;
}

struct reading {
    struct sim *s;
    const char *node, *key;
    const struct hash_view *view;
};

static void expect(const struct reading *r, int invariant, struct hash_view wanted,
                   const char *source)
{
    for (unsigned f = 0; f < HASH_FIELDS; f++) {
        if (r->view->values[f] != wanted.values[f] ||
            r->view->deadlines_ms[f] != wanted.deadlines_ms[f])
            sim_fail(r->s, invariant,
                     "%s shows field %u of %s as %" PRIx64 " until %" PRIu64
                     "; by %s it is %" PRIx64 " until %" PRIu64,
                     r->node, f, r->key, r->view->values[f], r->view->deadlines_ms[f], source,
                     wanted.values[f], wanted.deadlines_ms[f]);
    }
}

bool fields_read(struct sim *s, struct sim_node *n, struct used_hash *h, struct hash_view *view)
{
    const struct reading r = {s, n->name, h->name, view};
    struct store *store = n->node->replica.store;
    uint64_t now_ms = sim_now(s, n).wall_ms;
    struct hash_records mine;
    struct expiry x;
    if (!ask_view(s, n, h->name, view))
        return false;
    hash_load(&mine, store, FIELDS_DATABASE, h->name);
    store_find_expiry(
        store, &(struct record){.key = bytes_text(h->name), .database = FIELDS_DATABASE}, &x);
    /* An expired key also hides the later writes of nodes that did not know its expiry, until it is dropped. */
    bool has_expired = hash_is_due(&mine.expiry, now_ms), is_early = x.is_hidden && !has_expired;
    if (!is_early)
        expect(&r, 41, has_expired ? (struct hash_view){} : hash_shown(&mine, now_ms),
               "its records");
    if (h->commands == 0 || !fields_has_all(n, h, true))
        return true;
    unsigned excuses =
        h->excuses | (is_early || excuses_clock_is_wrong(s, n) ? EXCUSE_BIT(WRONG_CLOCK) : 0);
    if (!has_expired && fields_has_all(n, h, false) && !excused(s, CHECK_FIELD_READ, excuses)) {
        struct hash_records whole = h->whole;
        hash_merge(&whole, fields_drop(s, n, h, &mine));
        expect(&r, 41, hash_shown(&whole, now_ms), "all writes");
    }
    if (fields_is_serial(h) && now_ms >= h->command_ms[h->commands - 1] &&
        !excused(s, CHECK_LIKE_REDIS, excuses))
        expect(&r, 42, plain_hash_at(h->plain, now_ms).view, "Redis");
    return true;
}

static bool has_due_fields(const struct sim *s, const struct sim_node *n)
{
    struct store *store = n->node->replica.store;
    uint64_t soon_ms = sim_now(s, n).wall_ms + SOON_MS;
    struct stored_field field;
    struct store_cursor c;
    struct record rec;
    uint32_t work = 0;
    bool found = false;
    if (store_earliest_deadline(store) > soon_ms)
        return false;
    store_pass_begin(&c, store, STORE_RECORDS, 0, STORE_PARTITIONS);
    while (!found && store_pass_next(&c, &work, UINT32_MAX, &rec)) {
        if (rec.kind != RECORD_FIELD)
            continue;
        store_find_field(store, &rec, &field);
        found =
            record_expired(&field.deadline, soon_ms) &&
            vector_covers(&n->node->replica.vector, field.deadline.origin, field.deadline.stamp);
    }
    store_cursor_close(&c);
    return found;
}

bool fields_are_freed(struct sim *s)
{
    for (const struct sim_node *n = s->nodes; n < s->nodes + s->size; n++) {
        if (n->node != nullptr && has_due_fields(s, n))
            return false;
    }
    return true;
}

void fields_check(struct sim *s)
{
    for (unsigned i = 0; i < fields_count(s); i++) {
        struct used_hash *h = fields_at(s, i);
        struct hash_view first, view;
        bool has_first = s->nodes->node != nullptr && fields_read(s, s->nodes, h, &first);
        for (struct sim_node *n = s->nodes + 1; has_first && n < s->nodes + s->size; n++) {
            if (n->node != nullptr && fields_read(s, n, h, &view) && s->settled)
                expect(&(struct reading){s, n->name, h->name, &view}, 41, first, s->nodes->name);
        }
    }
}
