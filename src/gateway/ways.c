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

/* --- the best way ---------------------------------------------------------------------------- */

/* The leader's death also breaks a relay, so the next term forgives it. */
static const struct gateway_carrier *nearest_unless_shunned(const struct gateway *g, uint64_t term)
{
    const bool is_shunned =
        term == g->ways.shunned_term && g->tick_mono_ms < g->ways.shunned_mono_ms;
    return is_shunned ? NULL : nearest_find(g);
}

/* Any other relay only adds a hop, and a machine that can fail. */
static bool relay_is_wanted(const struct gateway_carrier *c, const struct greeting *news)
{
    return news->delegates && !news->relay_stops &&
           carriers_share_address(c, nearest_unless_shunned(c->gateway, news->term));
}

static void choose_wanted(struct gateway *g)
{
    char address[ADDRESS_TEXT_BYTES];
    const struct gateway_carrier *c = nearest_unless_shunned(g, g->term);
    g->ways.wanted = NULL;
    if (c == NULL || !g->ways.delegates || g->ways.relay_stops)
        return;
    address_text(c->host, c->port, address);
    if (strcmp(address, g->leader_address) != 0)
        g->ways.wanted = c;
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
    const struct gateway *g = c->gateway;
    /* At the start, the nearest node connects before there is another to compare it with. */
    const bool may_be_wanted = g->config.prefers_nearest && g->ways.delegates &&
                               (g->cluster[0] == 0 || carriers_share_address(c, nearest_find(g)));
    return may_be_wanted || patience_is_over(c, now) ? GREETING_RELAYS : GREETING_VERSION;
}

bool ways_accept(const struct gateway_carrier *c, struct moment now, const struct greeting *news)
{
    return !c->is_relayed || relay_is_wanted(c, news) ||
           (news->term == c->gateway->hinted_term && patience_is_over(c, now));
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
    const bool has_wanted = g->config.prefers_nearest && g->ways.delegates;
    g->ways.delegates = false;
    if (g->ways.search != GATEWAY_TAKES_ANY)
        return has_wanted;
    g->ways.search = GATEWAY_LACKS_RELAYS;
    return true;
}

bool ways_tick(struct gateway *g, struct moment now)
{
    choose_wanted(g);
    if (g->ways.search != GATEWAY_AWAITS_BEST ||
        now.mono_ms - g->ways.passed_mono_ms < patience_ms(g))
        return false;
    g->ways.search = GATEWAY_TAKES_ANY;
    return true;
}

/* --- the way in use -------------------------------------------------------------------------- */

bool ways_note_greeting(struct gateway *g, const struct greeting *news)
{
    const bool must_leave = news->relay_stops && !g->ways.relay_stops;
    g->ways.delegates = news->delegates;
    g->ways.relay_stops = news->relay_stops;
    if (must_leave)
        g->ways.return_mono_ms = 0;
    choose_wanted(g);
    return must_leave;
}

bool ways_is_detour(const struct gateway *g)
{
    return g->leader->is_relayed && !carriers_share_address(g->leader, g->ways.wanted);
}

void ways_note_taken(struct gateway *g, struct moment now)
{
    const uint64_t timeouts =
        g->ways.broken != NULL ? RETURN_AFTER_FAULT_TIMEOUTS : RETURN_SOON_TIMEOUTS;
    /* If the HELLO of the next way overtook this one's, the leader would close the wrong carrier. */
    g->ways.return_mono_ms =
        now.mono_ms + (ways_is_detour(g) ? timeouts * g->leader_timeout_ms : patience_ms(g));
    g->ways.search = GATEWAY_UNANSWERED;
    g->ways.broken = NULL;
    if (g->ways.offer == g->leader)
        g->ways.offer = NULL;
}

void ways_note_finished(const struct gateway_carrier *c, bool is_planned)
{
    struct gateway *g = c->gateway;
    if (c == g->ways.offer)
        g->ways.offer = NULL;
    if (c != g->leader)
        return;
    const bool is_fault = !is_planned && !g->ways.relay_stops;
    g->ways.relay_stops = false;
    g->ways.broken = is_fault ? c : NULL;
    if (is_fault && c->is_relayed) {
        g->ways.shunned_term = g->term;
        g->ways.shunned_mono_ms =
            g->tick_mono_ms + RETURN_AFTER_FAULT_TIMEOUTS * g->leader_timeout_ms;
    }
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
    return gateway_has_leader(g) && g->tick_mono_ms >= g->ways.return_mono_ms &&
           (g->leader->is_relayed || g->ways.wanted != NULL) &&
           !carriers_share_address(g->leader, g->ways.wanted);
}

bool ways_seek_at(const struct gateway_carrier *c)
{
    const struct gateway *g = c->gateway;
    return ways_seek_best(g) &&
           (g->leader->is_relayed ? c->is_given || c->is_named : c == g->ways.wanted);
}

bool ways_keep_offer(struct gateway_carrier *c, struct moment now, const struct greeting *news)
{
    struct gateway *g = c->gateway;
    choose_wanted(g);
    if (!ways_seek_best(g) || news->term != g->term || g->ways.offer != NULL)
        return false;
    if (c->is_relayed ? !relay_is_wanted(c, news) : !g->leader->is_relayed)
        return false;
    g->ways.offer = c;
    g->ways.offered_mono_ms = now.mono_ms;
    return true;
}

uint64_t ways_offer_due(const struct gateway *g)
{
    return g->ways.offer != NULL ? g->ways.offered_mono_ms + OFFER_MS + 1 : MOMENT_NEVER;
}
