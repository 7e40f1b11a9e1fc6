/* Tries the members while another one leads, and tells the leader which it cannot reach. README.md has the rules. */
#include "gateway_internal.h"

#define REACH_RETRY_MS   5000u
#define REACH_RECHECK_MS 60000u /* a new machine can have the address of the old one */

uint64_t reach_dial_due(const struct gateway_carrier *c)
{
    if (!c->gateway->leader->is_named || !(c->is_named || c->is_given) || carrier_is_twin(c))
        return MOMENT_NEVER;
    const bool has_answered = c->reach == GATEWAY_GREETS || c->reach == GATEWAY_REFUSES;
    return c->due_mono_ms + (has_answered ? REACH_RECHECK_MS : REACH_RETRY_MS);
}

void reach_note_miss(struct gateway_carrier *c, const char *reason)
{
    struct gateway *g = c->gateway;
    char address[ADDRESS_TEXT_BYTES];
    if (carrier_has_tunnels(c))
        return;
    address_text(c->host, c->port, address);
    if (c->reach != GATEWAY_MISSED && c->is_named && gateway_has_leader(g) && g->leader->is_named)
        notice_add(&g->notices, NOTICE_INFO, "no answer from the member at %s: %s", address,
                   reason);
    c->reach = GATEWAY_MISSED;
}

/* An address that answers, and that the leader does not name, may lead to any member. */
static bool reach_has_alias(const struct gateway *g)
{
    for (const struct gateway_carrier *c = g->carriers; c < g->carriers + g->carrier_count; c++) {
        if (c->is_given && !c->is_member && c->reach == GATEWAY_GREETS)
            return true;
    }
    return !g->leader->is_named;
}

static bool reach_misses(const struct gateway *g, struct bytes host, uint16_t port)
{
    for (const struct gateway_carrier *c = g->carriers; c < g->carriers + g->carrier_count; c++) {
        if (c->reach == GATEWAY_MISSED && c->is_named && carrier_is_at(c, host, port))
            return !carrier_is_twin(c);
    }
    return false;
}

static void reach_put_self(const struct gateway *g, struct buffer *out)
{
    for (size_t i = 0; i < 3; i++)
        frame_put_u16(out, g->config.version[i]);
    frame_put_u16(out, g->has_said_goodbye ? GREETING_GOODBYE : GREETING_STAYS);
    if (g->has_said_goodbye)
        return;
    frame_put_u64(out, g->heard_mono_ms - g->config.started_mono_ms);
    if (g->config.ca_mark != nullptr)
        frame_put_u32(out, *g->config.ca_mark);
}

/* missed: indexes into the places of `news`. */
static void reach_put_report(struct gateway *g, const struct greeting *news, const size_t *missed,
                             size_t count)
{
    struct buffer *out = &g->leader->out;
    if ((count == 0 && !g->config.reports_itself) ||
        (news != nullptr && buffer_size(out) / 2 >= GREETING_UNSENT_BYTES))
        return;
    const size_t begun = frame_begin(out);
    frame_put_u16(out, (uint16_t)count);
    for (size_t i = 0; i < count; i++) {
        frame_put_text(out, news->places[missed[i]].host);
        frame_put_u16(out, news->places[missed[i]].port);
    }
    if (g->config.reports_itself)
        reach_put_self(g, out);
    frame_end(out, begun, FRAME_HEARTBEAT);
}

void reach_report(struct gateway *g, const struct greeting *news)
{
    size_t missed[GREETING_PLACES_MAX] = {}, count = 0;
    for (size_t i = 0; news != nullptr && i < news->place_count; i++) {
        if (reach_misses(g, news->places[i].host, news->places[i].port))
            missed[count++] = i;
    }
    reach_put_report(g, news, missed, count > 0 && reach_has_alias(g) ? 0 : count);
}

void gateway_say_goodbye(struct gateway *g)
{
    g->has_said_goodbye = true;
    if (g->leader != nullptr)
        reach_report(g, nullptr);
}

/* A leader that follows a long time without one expects no gateways. */
bool gateway_owes_goodbye(const struct gateway *g, struct moment now)
{
    if (g->is_dismissed || g->is_retired || g->counts.leaders == 0)
        return false;
    return g->leader != nullptr || now.mono_ms - g->leaderless_mono_ms < g->election_ms;
}
