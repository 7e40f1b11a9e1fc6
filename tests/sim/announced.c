/* Listens between a node's store and its clients, because the event itself does not say which expiry it means. */
#include "announced.h"

#include "parts.h"

#include "kv/base/check.h"
#include "kv/base/hash.h"
#include "kv/base/hash_set.h"
#include "kv/data/event_classes.h"

#include <inttypes.h>
#include <stdlib.h>

struct announced {
    struct sim *sim;
    struct sim_node *node;
    struct key_changes listener; /* the node's own */
    struct hash_set expiries; /* of keys, with their times */
    uint64_t boot_ms; /* the node's wall clock minus the simulator's time, at the last expiry */
};

unsigned announced_classes(const struct sim *s)
{
    const bool checks = plan_uses(&s->plan, FEATURE_EVENTS) && s->plan.parts == PARTS_NONE;
    return checks ? EVENT_KEYEVENT | EVENT_EXPIRED : 0;
}

/* A key comes back if the clock by which it has expired is set back. Then it expires again. */
static void forget_after_step_back(struct announced *a)
{
    const uint64_t boot_ms = sim_now(a->sim, a->node).wall_ms - a->sim->now_ms;
    if (boot_ms < a->boot_ms) {
        hash_set_close(&a->expiries);
        hash_set_init(&a->expiries, &a->sim->plain);
    }
    a->boot_ms = boot_ms;
}

static void note_change(void *owner, enum key_change change, const struct record *rec)
{
    struct announced *a = owner;
    const struct buffer *notes = &a->node->node->clients.expired;
    const size_t before = buffer_size(notes);
    a->listener.report(a->listener.owner, change, rec);
    if (change != CHANGE_EXPIRED || buffer_size(notes) == before)
        return;
    struct record write = {}; /* two writes can have the same expiry */
    (void)store_find_in(a->node->node->replica.store, rec->database, rec->key, &write);
    const uint64_t expiry =
        hash_mix(hash_mix(record_hash(rec->database, rec->key), rec->expires_ms),
                 write.stamp ^ write.origin);
    sim_tell(a->sim, "%s: announces that %.*s has expired at %" PRIu64, a->node->name,
             (int)rec->key.size, (const char *)rec->key.data, rec->expires_ms);
    a->sim->uses[FEATURE_EVENTS]++;
    forget_after_step_back(a);
    if (hash_set_has(&a->expiries, expiry))
        sim_fail(a->sim, 58, "%s announces twice that %.*s has expired", a->node->name,
                 (int)rec->key.size, (const char *)rec->key.data);
    CHECK(hash_set_add(&a->expiries, expiry) == 0);
}

void announced_open(struct sim *s, struct sim_node *n)
{
    if (announced_classes(s) == 0)
        return;
    struct key_changes *changes = &n->node->replica.changes;
    struct announced *a = n->announced = malloc(sizeof *a);
    CHECK(a != nullptr);
    *a = (struct announced){.sim = s, .node = n, .listener = *changes};
    hash_set_init(&a->expiries, &s->plain);
    changes->report = note_change;
    changes->owner = a;
}

void announced_close(struct sim_node *n)
{
    if (n->announced != nullptr)
        hash_set_close(&n->announced->expiries);
    free(n->announced);
    n->announced = nullptr;
}
