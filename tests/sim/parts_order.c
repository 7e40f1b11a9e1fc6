/* The order of parts: that of the items of lists, and that of the members of sorted sets by their scores. */
#include "parts_internal.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/data/score.h"

#include <stdlib.h>
#include <string.h>

bool parts_use_key(struct sim *s, struct sim_node *n, uint32_t key, struct parts *parts)
{
    struct replica *r = &n->node->replica;
    *parts = (struct parts){.store = r->store, .kind = parts_kind(key)};
    return !r->joining && !r->loading &&
           parts_use(parts, PARTS_DATABASE, bytes_text(parts_name(key)), sim_now(s, n).wall_ms);
}

/* --- lists --------------------------------------------------------------------------------- */

/* Each item of the queue has a number of its own. */
static const struct part_write *find_push(const struct sim *s, uint32_t key, uint64_t identity,
                                          int64_t number)
{
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        bool here = key == KEY_QUEUE ? x->key == key : x->identity == identity;
        if (here && !x->tombstone && x->kind == RECORD_ITEM && x->number == number)
            return x;
    }
    return nullptr;
}

/* Items that a client has pushed at one end are in the order of the pushes. Odd numbers were pushed at the left. */
static bool is_in_order(const struct part_write *a, const struct part_write *b)
{
    bool left = a->number % 2 != 0;
    if (a->origin != b->origin || left != (b->number % 2 != 0))
        return true;
    return left ? a->number > b->number : a->number < b->number;
}

/* What a client reads of a list: the items, as they were pushed. */
struct read_list {
    const struct part_write **items; /* owned */
    uint32_t count;
    uint64_t hash; /* of the items and their order */
};

static void read_items(struct sim *s, struct sim_node *n, uint32_t key, struct parts *list,
                       struct read_list *read)
{
    struct parts_walk w = parts_walk(list, 0);
    struct part item;
    *read = (struct read_list){.items = calloc(parts_count(list) + 1, sizeof(void *))};
    CHECK(read->items != nullptr);
    while (parts_next(&w, &item)) {
        struct record rec = {.key = bytes_text(parts_name(key)),
                             .part = item.name,
                             .database = PARTS_DATABASE,
                             .kind = RECORD_ITEM};
        int64_t number = 0;
        CHECK(bytes_parse_i64(item.value, &number));
        uint64_t identity = record_identity(&rec);
        const struct part_write *push = find_push(s, key, identity, number);
        read->hash = hash_mix(read->hash, hash_mix(identity, (uint64_t)number));
        if (push != nullptr)
            read->items[read->count++] = push;
        else
            sim_fail(s, 23, "%s has an item %lld in %s that no client has pushed", n->name,
                     (long long)number, parts_name(key));
    }
}

/* x: an item that was pushed, or replaced. It must be there, or not, as the records say. */
static void check_item(struct sim *s, struct sim_node *n, const struct part_write *x,
                       const struct read_list *read)
{
    struct shown is = part_writes_shown(s, n, x->key, x->identity);
    uint32_t i = 0;
    while (i < read->count && read->items[i]->identity != x->identity)
        i++;
    if (!is.sure || excused(s, CHECK_READ, parts_excuses(s, x->key)))
        return;
    if (i == read->count && is.exists)
        sim_fail(s, 22, "a client of %s does not find the item %lld in %s", n->name,
                 (long long)is.least, parts_name(x->key));
    if (i < read->count && (!is.exists || read->items[i]->number != is.least))
        sim_fail(s, 23, "a client of %s finds the item %lld in %s, which is gone", n->name,
                 (long long)read->items[i]->number, parts_name(x->key));
}

/* Also where the rules make exceptions, no item of the queue is there twice. */
static void check_order(struct sim *s, const struct sim_node *n, const struct read_list *read)
{
    for (uint32_t i = 0; i < read->count; i++) {
        for (uint32_t k = 0; k < i; k++) {
            if (read->items[k]->number == read->items[i]->number)
                sim_fail(s, 23, "%s has the item %lld twice", n->name,
                         (long long)read->items[k]->number);
            else if ((parts_excuses(s, KEY_QUEUE) & EXCUSE_BIT(WRONG_CLOCK)) == 0 &&
                     !is_in_order(read->items[k], read->items[i]))
                sim_fail(s, 23, "%s has the item %lld before %lld", n->name,
                         (long long)read->items[k]->number, (long long)read->items[i]->number);
        }
    }
}

void parts_read_list(struct sim *s, struct sim_node *n, uint32_t key, char reply[32])
{
    struct parts list;
    struct read_list read;
    reply[0] = 0;
    if (!parts_use_key(s, n, key, &list))
        return;
    read_items(s, n, key, &list, &read);
    for (uint32_t i = 0; i < s->parts->count; i++) {
        const struct part_write *x = &s->parts->list[i];
        if (x->key == key && x->kind == RECORD_ITEM && !x->tombstone)
            check_item(s, n, x, &read);
    }
    if (key == KEY_QUEUE)
        check_order(s, n, &read);
    snprintf(reply, 32, "%u items, %llx", read.count, (unsigned long long)read.hash);
    free(read.items);
}

/* (The reply can still wait for peers, or be an error if memory ended.) */
void parts_check_popped(struct sim *s, const struct sim_node *n, const struct part_write *w,
                        const char *reply)
{
    bool replied = reply[0] >= '0' && reply[0] <= '9';
    for (uint32_t i = 0; i < s->parts->count && replied && w->tombstone; i++) {
        const struct part_write *x = &s->parts->list[i];
        if (x->identity == w->identity && !x->tombstone && x->number != strtoll(reply, nullptr, 10))
            sim_fail(s, 22, "%s has removed the item %lld, and a client got %s", n->name,
                     (long long)x->number, reply);
    }
}

/* --- sorted sets --------------------------------------------------------------------------- */

void parts_check_ranks(struct sim *s, struct sim_node *n, uint32_t key)
{
    struct parts members;
    struct part ranked, member, before = {};
    if (!parts_use_key(s, n, key, &members))
        return;
    struct parts ranks = parts_by_score(&members);
    struct parts_walk w = parts_walk(&ranks, 0);
    struct parts stored = parts_beside(&members, RECORD_RANK); /* a small set has none */
    if (parts_count(&stored) != 0 && stored.count != parts_count(&members))
        sim_fail(s, 12, "%s has %llu members of %s and %llu ranks", n->name,
                 (unsigned long long)members.count, parts_name(key),
                 (unsigned long long)stored.count);
    while (parts_next(&w, &ranked)) {
        int order = before.name.data == nullptr ? -1 : bytes_compare(before.value, ranked.value);
        if (order > 0 || (order == 0 && bytes_compare(before.name, ranked.name) >= 0))
            sim_fail(s, 12, "%s has ranks of %s in a wrong order", n->name, parts_name(key));
        if (!parts_find(&members, ranked.name, &member) ||
            score_read_order(member.value) != score_read_order(ranked.value))
            sim_fail(s, 12, "%s has a rank of %.*s in %s that is not that of its score", n->name,
                     (int)ranked.name.size, (const char *)ranked.name.data, parts_name(key));
        before = ranked;
    }
}
