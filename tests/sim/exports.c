/* Chooses the moments at which a node's exports are compared with its data. */
#include "exports.h"

#include "export_check.h"

#include "kv/base/hash.h"

/* A comparison is made in one of so many turns, and in fewer if the node has many keys. */
#define EXPORT_ONE_IN 300u
#define TURNS_PER_KEY 10u

/* A backup waits for the requests of a leader, and has none that are not committed. A clock that was set back has hidden
 * keys that are not due yet. */
static bool shows_what_it_would_save(const struct sim *s, const struct sim_node *n)
{
    const struct replica *r = &n->node->replica;
    return clients_state(&n->node->clients) == NODE_UP && !replica_is_paused(r) &&
           !r->log.is_open && s->allocator.fail_one_in == 0 &&
           store_swept_until_ms(r->store) <= sim_now(s, n).wall_ms;
}

void exports_turn(struct sim *s, struct sim_node *n)
{
    char difference[EXPORT_CHECK_TEXT_BYTES];
    if (!plan_uses(&s->plan, FEATURE_EXPORTS))
        return;
    const uint64_t one_in =
        EXPORT_ONE_IN + TURNS_PER_KEY * store_live_count(n->node->replica.store);
    if (hash_mix(s->events, n->index) % one_in != 0 || !shows_what_it_would_save(s, n))
        return;
    s->uses[FEATURE_EXPORTS] += export_check(n->node, sim_now(s, n), difference);
    if (difference[0] != 0)
        sim_fail(s, 57, "on %s, %s", n->name, difference);
}
