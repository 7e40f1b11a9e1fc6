#include "kv/client/refused_gateways.h"

#include <stdio.h>
#include <string.h>

void gateway_ip_of(const char *address, char ip[TUNNEL_ADDRESS_BYTES])
{
    snprintf(ip, TUNNEL_ADDRESS_BYTES, "%s", address);
    char *port = strrchr(ip, ':');
    if (port != nullptr)
        *port = '\0';
}

static bool refusal_is_live(const struct refused_gateway *r, struct moment now)
{
    return r->ip[0] != '\0' && now.mono_ms < r->last_mono_ms + REFUSED_GATEWAY_KEPT_MS;
}

void refused_gateways_note(struct refused_gateways *all, const char *address, struct moment now)
{
    struct refused_gateway fresh = {.first_mono_ms = now.mono_ms, .last_mono_ms = now.mono_ms};
    struct refused_gateway *vacant = nullptr;
    gateway_ip_of(address, fresh.ip);
    for (struct refused_gateway *r = all->rows; r < all->rows + REFUSED_GATEWAYS_MAX; r++) {
        if (!refusal_is_live(r, now)) {
            vacant = vacant != nullptr ? vacant : r;
        } else if (strcmp(r->ip, fresh.ip) == 0) {
            r->last_mono_ms = now.mono_ms;
            return;
        }
    }
    if (vacant != nullptr)
        *vacant = fresh;
}

uint32_t refused_gateways_shown(const struct refused_gateways *all, struct moment now,
                                const struct refused_gateway *shown[REFUSED_GATEWAYS_MAX])
{
    uint32_t count = 0;
    for (const struct refused_gateway *r = all->rows; r < all->rows + REFUSED_GATEWAYS_MAX; r++) {
        if (refusal_is_live(r, now) &&
            r->last_mono_ms >= r->first_mono_ms + REFUSED_GATEWAY_SHOWN_MS)
            shown[count++] = r;
    }
    return count;
}
