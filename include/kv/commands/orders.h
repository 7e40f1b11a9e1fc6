/* FORGET and FAILOVER reply when the leader has carried them out: see kv/leader/orders.h. */
#ifndef KV_COMMANDS_ORDERS_H
#define KV_COMMANDS_ORDERS_H

#include "kv/client/command.h"

struct member;

/* Moves the lead, and replies. The arguments are those of orders_failover(). */
void command_failover(struct command_call *call, const struct member *to, uint64_t timeout_ms);

/* Wakes the client whose order has its result. Call it after each step of the election. */
void command_orders_turn(struct clients *clients);

#endif
