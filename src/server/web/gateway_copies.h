/* A follower's copies of the leader's lost gateways, and of those that it expects. With them, the next leader keeps the
 * warning, and misses a gateway that has vanished with the last leader, or cannot reach the new one. */
#ifndef KV_SERVER_WEB_GATEWAY_COPIES_H
#define KV_SERVER_WEB_GATEWAY_COPIES_H

#include "recorder.h"

struct report_pace;

/* Copies the rows from a new report of the last leader. Call it in each turn, before recorder_turn() updates `leader`. */
void gateway_copies_turn(struct node *n, const struct recorded_leader *leader, struct moment now);

/* On a new leader, begins to await the copied gateways. After a goodbye, makes a report due: the gateway exits after this tick's
 * greeting, and the next leader must not expect it. */
void gateway_copies_tick(struct node *n, const struct recorded_leader *leader,
                         struct report_pace *pace, struct moment now);

#endif
