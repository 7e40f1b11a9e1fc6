/* Invariant 59: no dialogue keeps a stale cache. With --with tracking, dialogues that speak RESP3 turn CLIENT TRACKING on, and
 * cache the *price*: the length of a key to which the others append. */
#include "dialogues.h"

#include "kv/client/route.h"

#define FRESH_MS 60000u

void caches_note_price(struct sim *s, struct dialogue *d, uint64_t price, bool keeps)
{
    struct dialogues *all = dialogues_of(s);
    all->price = price > all->price ? price : all->price;
    d->has_price = keeps;
    d->price = price;
}

void caches_invalidate(struct sim *s, struct dialogue *d, bool drops_all)
{
    sim_tell(s, "dialogue %u: drops %s", d->number, drops_all ? "its cache" : "the price");
    s->uses[FEATURE_TRACKING] += drops_all;
    d->has_price = false;
}

/* Another leader may serve while the entrance finds none. */
void caches_check_cut(struct sim *s, const struct dialogue *d)
{
    const bool is_at_node = d->seat < GATEWAY_SEAT;
    const struct passage *p = is_at_node ? &d->session.route->passage : &d->client.passage;
    const size_t coming = buffer_size(&d->unread) + (is_at_node ? session_unsent_bytes(&d->session)
                                                                : buffer_size(&d->client.out));
    if (d->has_price && p->state == PASSAGE_CUT && coming == 0 && !s->leader->excused)
        sim_fail(s, 59, "dialogue %u has lost its leader, and keeps its cache", d->number);
}

static const struct dialogue *first_stale(const struct sim *s)
{
    const struct dialogues *all = dialogues_of(s);
    for (uint32_t seat = 0; seat < ALL_SEATS; seat++) {
        const struct dialogue *d = all->seats[seat];
        if (d != nullptr && d->left_ms == 0 && d->has_price && d->price < all->price)
            return d;
    }
    return nullptr;
}

static bool all_are_fresh(struct sim *s)
{
    return first_stale(s) == nullptr;
}

void caches_await_fresh(struct sim *s)
{
    if (!callers_await(s, all_are_fresh, FRESH_MS) && !all_are_fresh(s) && !s->leader->excused)
        sim_fail(s, 59, "dialogue %u keeps an old price in its cache", first_stale(s)->number);
}
