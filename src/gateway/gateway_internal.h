/* Functions that the files of the gateway share. */
#ifndef KV_GATEWAY_GATEWAY_INTERNAL_H
#define KV_GATEWAY_GATEWAY_INTERNAL_H

#include "kv/gateway/gateway.h"

#include "kv/base/check.h"
#include "kv/data/config.h"

#include <stdio.h>

/* True if a tunnel may be opened now. Input that goes to a silent leader would be in doubt. */
static inline bool gateway_has_leader(const struct gateway *g)
{
    return g->carrier != NULL && !g->is_silent;
}

static inline bool line_has_tunnels(const struct gateway_line *l)
{
    return l->state == GATEWAY_LINE_CARRIES || l->state == GATEWAY_LINE_DRAINS;
}

/* lines.c */
/* Returns the line to this address that has no tunnels. Adds one if there is none. NULL if there is no room. */
struct gateway_line *lines_find(struct gateway *g, struct bytes host, uint16_t port);
/* Has all idle lines dialled at once. */
void lines_hurry(struct gateway *g);
/* Makes the line the carrier. An earlier one ends. */
void line_carry(struct gateway_line *l, struct moment now);
/* The carrier's term is over. */
void line_drain(struct gateway_line *l, struct moment now);
/* Ends the attempt or the carrier. problem: copied; "" = none. */
void line_finish(struct gateway_line *l, struct moment now, enum gateway_trouble trouble,
                 const char *problem);
/* There is a sign that a silent leader is not just busy. */
void lines_doubt_carrier(struct gateway *g, struct moment now);
/* True if the node of this line may be the only one that has lost a busy leader. */
bool lines_may_know_better(const struct gateway_line *told, struct moment now);
/* Returns the line whose problem says most. NULL if none has one. */
const struct gateway_line *lines_worst(const struct gateway *g);
/* True if a client that waits since then should wait no longer. */
bool lines_are_hopeless(const struct gateway *g, struct moment now, uint64_t waits_mono_ms);
/* Says why there is no leader. names: may name an address. */
void lines_describe(const struct gateway *g, struct moment now, bool names,
                    char text[NOTICE_TEXT_BYTES]);
void lines_tick(struct gateway *g, struct moment now);
/* Returns when the next dial is due. */
uint64_t lines_next_due(const struct gateway *g);

/* clients.c */
void gateway_clients_tick(struct gateway *g, struct moment now);
/* Ends all connections that a leader has served. No line may have tunnels. */
void gateway_clients_give_up(struct gateway *g, struct moment now);

#endif
