/* The machines whose gateways the leader keeps refusing. Any stranger can cause a row, so the table is fixed, and holds
 * nothing that the sender has written. */
#ifndef KV_CLIENT_REFUSED_GATEWAYS_H
#define KV_CLIENT_REFUSED_GATEWAYS_H

#include "kv/base/moment.h"
#include "kv/peer/tunnel.h"

#define REFUSED_GATEWAYS_MAX     8u
#define REFUSED_GATEWAY_SHOWN_MS 10000u /* of attempts, before a row shows */
#define REFUSED_GATEWAY_KEPT_MS  15000u /* of silence, before a row ends */

struct refused_gateway {
    char ip[TUNNEL_ADDRESS_BYTES]; /* "" = unused */
    uint64_t first_mono_ms, last_mono_ms;
};

/* Begins zeroed. */
struct refused_gateways {
    struct refused_gateway rows[REFUSED_GATEWAYS_MAX];
};

/* Notes an attempt from "IP:port". Ignores a new machine while all rows are live, so a crowd cannot push a gateway out. */
void refused_gateways_note(struct refused_gateways *all, const char *address, struct moment now);

/* Fills `shown` with the rows that show, borrowed, and returns their number. */
uint32_t refused_gateways_shown(const struct refused_gateways *all, struct moment now,
                                const struct refused_gateway *shown[REFUSED_GATEWAYS_MAX]);

/* Copies "IP:port" without its port. */
void gateway_ip_of(const char *address, char ip[TUNNEL_ADDRESS_BYTES]);

#endif
