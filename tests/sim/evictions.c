/* The clients use one hash after the other. Each expires sooner than the one before, so volatile-ttl evicts the hash that
 * is in use, and a fragment of an earlier one stays until the check. */
#include "evictions.h"

#include "parts.h"
#include "visits.h"

#include "kv/client/evict.h"

#define USERS 16u

/* Seconds: no hash expires during a run. */
#define LIFE_S 100000000u

/* In sim.visits. */
struct user_write {
    uint64_t user;
    uint64_t origin; /* 0 = a command of it has failed */
};

bool evictions_planned(const struct sim *s)
{
    return s->plan.parts == PARTS_CACHE && s->plan.seed % 2 == 1;
}

static bool is_yes(const struct sim *s)
{
    return buffer_bytes(&s->scratch).data[0] == '1';
}

static void evict_one(struct sim *s, struct sim_node *n)
{
    struct replica *r = &n->node->replica;
    r->config.max_memory_bytes = store_data_bytes(r->store) - 1;
    r->eviction.owed_bytes = 0;
    evict_some(&n->node->clients, sim_now(s, n));
    r->config.max_memory_bytes = UINT32_MAX;
}

void evictions_step(struct sim *s, struct sim_node *n)
{
    unsigned user = (unsigned)((uint64_t)s->events * USERS / (s->plan.events + 1));
    unsigned life_s = LIFE_S / (user + 1), choice = (unsigned)random_below(&s->work, 8);
    n->node->replica.config.eviction_policy = EVICTION_VOLATILE_TTL;
    visits_ask(s, n, "EXISTS u%u\n", user);
    bool hit = is_yes(s);
    sim_tell(s, "%s: u%u: %s", n->name, user, !hit ? "fills" : choice == 0 ? "evicts" : "updates");
    if (hit && choice == 0) {
        evict_one(s, n);
        return;
    }
    /* Only an element that is written after a new expiry outlives the old one. */
    uint64_t before = n->node->replica.last_write;
    if (hit && s->plan.seed % 8 > 4) /* the hashes also have fields that expire meanwhile */
        visits_ask(s, n, "MULTI\nEXPIRE u%u %u\nHSETEX u%u PX 200 FIELDS 1 seen%u 1\nEXEC\n", user,
                   life_s, user, choice % 2);
    else if (hit)
        visits_ask(s, n, "MULTI\nEXPIRE u%u %u\nHSET u%u seen%u 1\nEXEC\n", user, life_s, user,
                   choice % 2);
    else
        visits_ask(s, n, "MULTI\nHSET u%u name n role r\nEXPIRE u%u %u\nEXEC\n", user, user,
                   life_s);
    if (n->node->replica.last_write == before)
        return;
    bool failed = strstr((const char *)buffer_bytes(&s->scratch).data, "memory") != nullptr;
    struct user_write w = {user, failed ? 0 : n->node->replica.origin};
    buffer_append(&s->visits, bytes_of(&w, sizeof w));
}

static bool still_runs(const struct sim *s, uint64_t origin)
{
    for (uint32_t i = 0; i < s->size; i++) {
        if (s->nodes[i].node->replica.origin == origin)
            return true;
    }
    return false;
}

static unsigned excuses_of(const struct sim *s, unsigned user)
{
    struct bytes all = buffer_bytes(&s->visits);
    unsigned excuses = 0;
    for (struct user_write w; all.size > 0; all = bytes_after(all, sizeof w)) {
        memcpy(&w, all.data, sizeof w);
        if (w.user == user && !still_runs(s, w.origin))
            excuses |= w.origin == 0 ? EXCUSE_BIT(TORN) : EXCUSE_BIT(WRITER_GONE);
    }
    return excuses;
}

void evictions_check(struct sim *s)
{
    static const char *const NEEDED[] = {"name", "role"};
    struct sim_node *n = &s->nodes[0];
    for (unsigned user = 0; user < USERS; user++) {
        if (excused(s, CHECK_WHOLE, excuses_of(s, user)))
            continue;
        visits_ask(s, n, "EXISTS u%u\n", user);
        for (size_t i = 0; is_yes(s) && i < sizeof NEEDED / sizeof NEEDED[0]; i++) {
            visits_ask(s, n, "HEXISTS u%u %s\n", user, NEEDED[i]);
            if (!is_yes(s))
                sim_fail(s, 33, "%s has a fragment of u%u, without its %s", n->name, user,
                         NEEDED[i]);
        }
    }
}
