/* The gateways whose connection has ended without a goodbye, and that have not come back in time. The leader finds them. Its
 * followers copy the rows from its report, so each node has the event, and the next leader keeps the warning. */
#ifndef KV_CLIENT_LOST_GATEWAYS_H
#define KV_CLIENT_LOST_GATEWAYS_H

#include "kv/base/moment.h"
#include "kv/peer/tunnel.h"

#define LOST_GATEWAYS_MAX        64u
#define LOST_GATEWAY_PATIENCE_MS 10000u
#define LOST_GATEWAY_KEPT_MS     900000u

enum lost_gateway_state {
    LOST_GATEWAY_UNUSED,
    LOST_GATEWAY_AWAITED, /* it may only be changing its way to the leader */
    LOST_GATEWAY_MISSING,
    LOST_GATEWAY_REPLACED /* it has returned, or another one has taken its place */
};

struct lost_gateway {
    enum lost_gateway_state state;
    char ip[TUNNEL_ADDRESS_BYTES];
    uint32_t connected; /* gateways before the loss */
    struct moment
        ended; /* zero until the next tick. A copied row has only wall_ms, until this node awaits it */
    uint64_t doubt_ms; /* it may have vanished so long before `ended` */
    uint64_t run; /* the checksum of its secret */
    uint64_t successor; /* the run that has taken its place; 0 = none */
    bool
        has_stopped_neighbour; /* since the loss, another gateway at this IP address has stopped cleanly */
};

/* Begins zeroed. */
struct lost_gateways {
    struct lost_gateway rows[LOST_GATEWAYS_MAX];
    bool has_goodbye; /* a gateway has stopped cleanly, and the followers do not know it yet */
};

/* A connected gateway, which may take the place of a lost one. */
struct gateway_heir {
    const char *address; /* "IP:port"; borrowed */
    uint64_t run;
    uint64_t started_wall_ms;
};

static inline bool lost_gateway_is_certain(const struct lost_gateway *row)
{
    return row->state >= LOST_GATEWAY_MISSING;
}

/* Notes that a connection from "IP:port" has ended. row: has `run`, `connected` and `doubt_ms`. Does nothing if all rows are
 * awaited or missing. */
void lost_gateways_note_end(struct lost_gateways *all, const char *address,
                            struct lost_gateway row);

void lost_gateways_note_return(struct lost_gateways *all, uint64_t run);

/* Notes that the gateway at "IP:port" stops cleanly. */
void lost_gateways_note_goodbye(struct lost_gateways *all, const char *address);

/* Returns the earliest Unix time at which a gateway can have started that takes a place. MOMENT_NEVER = no place is open. */
uint64_t lost_gateways_open_since(const struct lost_gateways *all);

/* Gives the gateway the place of one that was lost before it started, best at the same IP address. It gets at most one.
 * If it may only have restarted after a clean stop, as many gateways as before the loss must be `connected`. That applies at
 * another address, and at the same one if a gateway has stopped there. */
void lost_gateways_offer(struct lost_gateways *all, struct gateway_heir heir, uint32_t connected);

void lost_gateways_tick(struct lost_gateways *all, struct moment now, bool leads);

#endif
