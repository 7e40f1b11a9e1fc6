/* Chooses the way to the leader: the direct one, or a follower as a relay. README.md has the rules. */
#include "gateway_internal.h"

/* After so many times --leader-timeout, the gateway looks for its best way again. */
#define RETURN_AFTER_FAULT_TIMEOUTS 300u
#define RETURN_SOON_TIMEOUTS        5u

/* An offer waits only briefly, because a carrier without HELLO delays the fences of other gateways. */
#define OFFER_MS NODE_TICK_MS

static uint64_t patience_ms(const struct gateway *g)
{
    return g->leader_timeout_ms / 4;
}

/* A relay only adds a hop, and a machine that can fail. */
static bool way_is_best(const struct gateway_carrier *c)
{
    return !c->is_relayed;
}

/* --- without a leader ------------------------------------------------------------------------ */

static bool patience_is_over(const struct gateway_carrier *c, struct moment now)
{
    const struct gateway *g = c->gateway;
    const uint64_t wait_ms = patience_ms(g) * (c == g->ways.broken ? 2 : 1);
    return g->ways.search == GATEWAY_TAKES_ANY && now.mono_ms - g->ways.passed_mono_ms >= wait_ms;
}

const char *ways_version(const struct gateway_carrier *c, struct moment now)
{
    return patience_is_over(c, now) ? GREETING_RELAYS : GREETING_VERSION;
}

bool ways_accept(const struct gateway_carrier *c, struct moment now, uint64_t term)
{
    return way_is_best(c) || (term == c->gateway->hinted_term && patience_is_over(c, now));
}

void ways_note_passed(struct gateway *g, struct moment now, uint64_t term)
{
    if (g->leader != NULL || (g->ways.search != GATEWAY_UNANSWERED && term == g->hinted_term))
        return;
    g->ways.search = GATEWAY_AWAITS_BEST;
    g->ways.passed_mono_ms = now.mono_ms;
}

bool ways_note_old_leader(struct gateway *g)
{
    if (g->ways.search != GATEWAY_TAKES_ANY)
        return false;
    g->ways.search = GATEWAY_LACKS_RELAYS;
    return true;
}

bool ways_tick(struct gateway *g, struct moment now)
{
    if (g->ways.search != GATEWAY_AWAITS_BEST ||
        now.mono_ms - g->ways.passed_mono_ms < patience_ms(g))
        return false;
    g->ways.search = GATEWAY_TAKES_ANY;
    return true;
}

/* --- the way in use -------------------------------------------------------------------------- */

void ways_note_taken(struct gateway *g, struct moment now)
{
    const uint64_t timeouts =
        g->ways.broken != NULL ? RETURN_AFTER_FAULT_TIMEOUTS : RETURN_SOON_TIMEOUTS;
    g->ways.return_mono_ms =
        way_is_best(g->leader) ? MOMENT_NEVER : now.mono_ms + timeouts * g->leader_timeout_ms;
    g->ways.search = GATEWAY_UNANSWERED;
    g->ways.broken = NULL;
    if (g->ways.offer == g->leader)
        g->ways.offer = NULL;
}

void ways_note_finished(const struct gateway_carrier *c)
{
    struct gateway *g = c->gateway;
    if (c == g->leader)
        g->ways.broken = c;
    if (c == g->ways.offer)
        g->ways.offer = NULL;
}

void ways_describe(const struct gateway *g, char text[WAY_TEXT_BYTES])
{
    char address[ADDRESS_TEXT_BYTES];
    address_text(g->leader->host, g->leader->port, address);
    if (g->leader->is_relayed)
        snprintf(text, WAY_TEXT_BYTES, "%.120s, relayed by %.120s", g->leader_address, address);
    else
        snprintf(text, WAY_TEXT_BYTES, "%s", address);
}

/* --- the return to the best way -------------------------------------------------------------- */

bool ways_seek_best(const struct gateway *g)
{
    return gateway_has_leader(g) && g->tick_mono_ms >= g->ways.return_mono_ms;
}

bool ways_keep_offer(struct gateway_carrier *c, struct moment now, uint64_t term)
{
    struct gateway *g = c->gateway;
    if (!ways_seek_best(g) || !way_is_best(c) || term != g->term || g->ways.offer != NULL)
        return false;
    g->ways.offer = c;
    g->ways.offered_mono_ms = now.mono_ms;
    return true;
}

bool ways_offer_holds(const struct gateway *g, struct moment now)
{
    return ways_seek_best(g) && now.mono_ms - g->ways.offered_mono_ms <= OFFER_MS;
}
