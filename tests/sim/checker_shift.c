/* Stamps that a node has moved back, since its clock had been ahead of time: what was issued with them is
 * known by other names from now on. Who else holds such a record moves it by itself, or not yet. */
#include "checker_internal.h"

#include "kv/base/check.h"

static uint64_t shifted_expiry(uint64_t expires_ms, const struct stamp_shift *shift)
{
    uint64_t by_ms = shift->keeps_expiries ? 0 : stamp_wall_ms(shift->by);
    return expires_ms == 0 ? 0 : expires_ms > by_ms ? expires_ms - by_ms : 1;
}

/* Nothing begins after its own stamp. */
static uint64_t shifted_since(const struct stamp_shift *shift, uint64_t since, uint64_t stamp)
{
    since = stamp_shifted(shift, since);
    return since < stamp ? since : stamp;
}

/* Notes a record under its new stamp, too. What the node has promised to a client goes with it. */
static void add_moved(struct checker *c, const struct sim_node *n, uint32_t key,
                      struct issued moved)
{
    const struct stamp_shift *shift = &n->node->replica.clock.done;
    moved.was_stamp = moved.stamp;
    moved.was_origin = moved.origin;
    moved.stamp = stamp_shifted(shift, moved.stamp);
    moved.since = shifted_since(shift, moved.since, moved.stamp);
    moved.origin = shift->origin;
    moved.expires_ms = shifted_expiry(moved.expires_ms, shift);
    moved.deleted_stamp = 0; /* no node has deleted it under its new stamp */
    moved.promised = moved.promised && moved.promised_by == n->index;
    /* Several may come to lie right above the floor. */
    if (issued_find(c, key, moved.stamp, moved.origin) == NULL)
        issued_insert(&c->keys[key], moved);
}

/* What the node has; and what it has seen beaten, as its disk may still have that. */
static void move_issued(struct checker *c, const struct sim_node *n, uint32_t key)
{
    const struct stamp_shift *shift = &n->node->replica.clock.done;
    const struct node_view *v = &c->views[n->index];
    const struct key_history *h = &c->keys[key];
    const struct issued *pending_text = issued_find(c, key, v->now[key].stamp, v->now[key].origin);
    if (pending_text != NULL && pending_text->stamp > shift->after)
        add_moved(c, n, key, *pending_text);
    /* In descending order: what is added comes behind. */
    for (uint32_t i = 0; i < h->count; i++) {
        if (h->records[i].stamp > shift->after && h->records[i].origin != shift->origin &&
            issued_compare(&v->greatest[key], &h->records[i]) >= 0)
            add_moved(c, n, key, h->records[i]);
    }
}

static void move_seen(struct seen *seen, const struct stamp_shift *shift)
{
    if (seen->stamp <= shift->after)
        return;
    seen->stamp = stamp_shifted(shift, seen->stamp);
    seen->since = shifted_since(shift, seen->since, seen->stamp);
    seen->origin = shift->origin;
}

/* What the node has promised to clients under the old stamps is there under new ones, or beaten. */
static void end_promises(struct key_history *h, const struct sim_node *n,
                         const struct stamp_shift *shift)
{
    for (uint32_t i = 0; i < h->count; i++) {
        struct issued *x = &h->records[i];
        if (x->promised_by == n->index && x->stamp > shift->after && x->origin != shift->origin)
            x->promised = false;
    }
}

/* Records come in again that are older than deletes which are gone: if such a delete was made ahead of time; or if
 * it was not known when the clock went wrong, and what was right has moved, too. */
static void except_older(struct sim *s, uint32_t key, bool unsure)
{
    struct checker *c = s->checker;
    uint64_t now = stamp_of_wall(SIM_START_WALL_MS + s->now_ms);
    if (c->dropped[key].stamp > now)
        checker_except_below(c, key, c->dropped[key].stamp);
    if (unsure)
        checker_except_below(c, key, now);
}

void checker_shifted(struct sim *s, struct sim_node *n, uint64_t agreed)
{
    struct checker *c = s->checker;
    struct node_view *v = &c->views[n->index];
    const struct stamp_shift *shift = &n->node->replica.clock.done;
    /* If the last right stamp is in the future, it is unknown when the clock went wrong. If most clocks are behind, it
     * is so by them. */
    uint64_t right_ms = SIM_START_WALL_MS + s->now_ms, own_ms = sim_now(s, n).wall_ms;
    uint64_t now_ms = own_ms < right_ms ? own_ms : right_ms;
    bool unsure = agreed > stamp_of_wall(now_ms + n->config.max_clock_drift_ms);
    CHECK(shift->origin == n->node->replica.origin);
    for (uint32_t k = 0; k < s->plan.keys; k++) {
        checker_see_covered(s, n, k);
        move_issued(c, n, k);
        move_seen(&v->now[k], shift);
        move_seen(&v->greatest[k], shift);
        end_promises(&c->keys[k], n, shift);
        if (s->leader == NULL)
            except_older(s, k, unsure);
    }
    for (uint32_t i = 0; i < SIM_CLIENTS_MAX; i++)
        n->clients[i].stamp = stamp_shifted(shift, n->clients[i].stamp);
    v->last_issued = stamp_shifted(shift, v->last_issued);
    v->greatest_seen = stamp_shifted(shift, v->greatest_seen);
    CHECK(vector_copy(&v->before, &n->node->replica.vector) == 0);
    checker_note_durable(s, n);
    n->config.origin = shift->origin;
    sim_tell(s, "%s: moves its stamps back by %llu ms, and goes on as another run", n->name,
             (unsigned long long)stamp_wall_ms(shift->by));
}
