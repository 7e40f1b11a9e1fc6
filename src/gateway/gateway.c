/* Creates the gateway, and runs its ticks. */
#include "gateway_internal.h"

/* As on a node with the default options. The first greeting replaces them. */
#define FIRST_LEADER_TIMEOUT_MS 2000u
#define FIRST_ELECTION_MS       9000u

struct gateway *gateway_new(const struct gateway_config *config, struct allocator *allocator,
                            struct moment now)
{
    struct gateway *g = allocator_zalloc(allocator, sizeof *g);
    if (g == NULL)
        return NULL;
    g->config = *config;
    g->allocator = allocator;
    list_init(&g->clients);
    list_init(&g->ready);
    list_init(&g->waiting);
    list_init(&g->changed);
    random_init(&g->random, get_u64(config->secret));
    g->leader_timeout_ms = FIRST_LEADER_TIMEOUT_MS;
    g->election_ms = FIRST_ELECTION_MS;
    g->tick_mono_ms = g->leaderless_mono_ms = now.mono_ms;
    g->drop_mono_ms = MOMENT_NEVER;
    return g;
}

void gateway_free(struct gateway *g)
{
    CHECK(list_is_empty(&g->clients));
    for (uint32_t i = 0; i < g->line_count; i++) {
        tunnels_cut_all(&g->lines[i].tunnels);
        buffer_close(&g->lines[i].in);
        buffer_close(&g->lines[i].out);
    }
    allocator_free(g->allocator, g);
}

static void warn_of_no_leader(struct gateway *g, struct moment now)
{
    char reason[NOTICE_TEXT_BYTES];
    if (g->carrier != NULL || g->has_warned || !lines_are_hopeless(g, now, now.mono_ms))
        return;
    lines_describe(g, now, true, reason);
    notice_add(&g->notices, NOTICE_WARN, "no leader: %s. The gateway refuses clients", reason);
    g->has_warned = true;
}

uint64_t gateway_tick(struct gateway *g, struct moment now)
{
    if (now.mono_ms - g->tick_mono_ms >= NODE_TICK_MS) {
        g->tick_mono_ms = now.mono_ms;
        lines_tick(g, now);
        gateway_clients_tick(g, now);
        warn_of_no_leader(g, now);
    }
    uint64_t tick_ms = g->tick_mono_ms + NODE_TICK_MS, dial_ms = lines_next_due(g);
    return dial_ms < tick_ms ? dial_ms : tick_ms;
}

bool gateway_is_busy(const struct gateway *g)
{
    for (uint32_t i = 0; i < g->line_count; i++) {
        const struct gateway_line *l = &g->lines[i];
        if (tunnels_have_output(&l->tunnels) && l->unsent == 0 && buffer_size(&l->out) == 0)
            return true;
    }
    return !list_is_empty(&g->changed) || !list_is_empty(&g->ready) ||
           (g->waiting_is_due && !list_is_empty(&g->waiting));
}

bool gateway_is_healthy(const struct gateway *g, struct moment now, char text[NOTICE_TEXT_BYTES])
{
    char address[ADDRESS_TEXT_BYTES], other[ADDRESS_TEXT_BYTES], reason[NOTICE_TEXT_BYTES];
    const struct gateway_line *worst = lines_worst(g);
    /* A busy leader is no reason to take the gateway out of service, until its clients get errors. */
    if (g->carrier == NULL || (g->is_silent && now.mono_ms - g->heard_mono_ms >= g->election_ms)) {
        lines_describe(g, now, true, reason);
        snprintf(text, NOTICE_TEXT_BYTES, "no leader: %.300s", reason);
        return false;
    }
    address_text(g->carrier->host, g->carrier->port, address);
    snprintf(text, NOTICE_TEXT_BYTES, "the leader is at %s", address);
    if (worst != NULL && worst->trouble == GATEWAY_MISFIT) {
        address_text(worst->host, worst->port, other);
        snprintf(text, NOTICE_TEXT_BYTES, "the leader is at %.44s; cannot use %.44s: %s", address,
                 other, worst->problem);
    }
    return true;
}
