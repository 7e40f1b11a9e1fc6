/* Finds the member in the gateway's own zone, from the times of TCP handshakes. */
#include "gateway_internal.h"

/* Machines of one zone differ by less. */
#define NEARER_BY_US 100u

#define MEASURE_AGAIN_MS 1000u

void nearest_note_handshake(const struct gateway_carrier *c)
{
    struct gateway *g = c->gateway;
    struct gateway_handshakes last = {{c->handshake_us}};
    memcpy(last.us + 1, c->handshakes.us, sizeof last.us - sizeof *last.us);
    for (uint32_t i = 0; i < g->carrier_count && c->handshake_us != 0; i++) {
        if (carriers_share_address(&g->carriers[i], c))
            g->carriers[i].handshakes = last;
    }
}

/* Returns 0 if it is unknown. An address that the leader does not name may lead to any member. */
static uint64_t member_distance_us(const struct gateway_carrier *c)
{
    const uint32_t *us = c->handshakes.us;
    uint32_t least_us = us[0];
    for (size_t i = 1; i < GATEWAY_HANDSHAKES && us[i] != 0; i++)
        least_us = us[i] < least_us ? us[i] : least_us;
    return c->is_named || c->gateway->cluster[0] == 0 ? least_us : 0;
}

static bool is_much_nearer_than_others(const struct gateway_carrier *c)
{
    const struct gateway *g = c->gateway;
    const uint64_t own_us = member_distance_us(c);
    bool has_other = false;
    for (uint32_t i = 0; i < g->carrier_count && own_us != 0; i++) {
        const uint64_t other_us = member_distance_us(&g->carriers[i]);
        if (other_us == 0 || carriers_share_address(&g->carriers[i], c))
            continue;
        if (other_us <= 2 * own_us || other_us < own_us + NEARER_BY_US)
            return false;
        has_other = true;
    }
    return has_other;
}

const struct gateway_carrier *nearest_find(const struct gateway *g)
{
    for (uint32_t i = 0; i < g->carrier_count && g->config.prefers_nearest; i++) {
        if (is_much_nearer_than_others(&g->carriers[i]))
            return &g->carriers[i];
    }
    return nullptr;
}

/* One handshake says little: the first one may have waited for ARP. */
uint64_t nearest_dial_due(const struct gateway_carrier *c)
{
    const struct gateway *g = c->gateway;
    if (!g->config.prefers_nearest || !g->ways.delegates || !c->is_named ||
        c->handshakes.us[GATEWAY_HANDSHAKES - 1] != 0)
        return MOMENT_NEVER;
    const bool is_measurable = c->reach != GATEWAY_MISSED && c->handshake_us != 0;
    return c->due_mono_ms + (is_measurable ? MEASURE_AGAIN_MS : GATEWAY_PROBE_MS);
}
