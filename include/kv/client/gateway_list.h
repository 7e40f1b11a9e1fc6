/* What the leader shows of its gateways. Nothing is stored: the list is made from the carriers, and from refused_gateways.h
 * and lost_gateways.h. It has only numbers, addresses of sockets and names of members and shards, and never a text that a gateway has sent. */
#ifndef KV_CLIENT_GATEWAY_LIST_H
#define KV_CLIENT_GATEWAY_LIST_H

#include "kv/base/buffer.h"
#include "kv/base/moment.h"

struct carrier;
struct clients;

/* The rows in the leader's report to its peers, and so on each status page. */
#define GATEWAY_LIST_REPORTED 20u

struct gateway_totals {
    uint32_t connected, relayed;
    uint32_t refused; /* machines */
    uint64_t connections;
};

/* Returns the gateways that are connected to this node. */
uint32_t gateway_list_count(const struct clients *clients);

/* Returns those that trust these CAs: see kv/data/rotation.h. ip: TUNNEL_ADDRESS_BYTES; gets that of the first. */
uint32_t gateway_list_count_trusting(const struct clients *clients, uint64_t ca_mark, char *ip);

/* True if the gateway would be lost if this connection ended now. */
bool gateway_list_expects(const struct carrier *c);

/* Lets the connected gateways take the places of lost ones, if this node leads. */
void gateway_list_replace_lost(struct clients *clients);

/* Returns zeros unless this node leads. */
struct gateway_totals gateway_list_totals(const struct clients *clients, struct moment now);

/* Appends the lines of "INFO gateways" in docs/reference/metrics.md, or nothing unless this node leads.
 * rows_max: of connected gateways; troubled ones come first, then those with the most connections. */
void gateway_list_print(const struct clients *clients, struct moment now, uint32_t rows_max,
                        struct buffer *out);

/* Appends a line for each gateway that the next leader must expect, as far as lost_gateways.h has rows; nothing unless this
 * node leads. */
void gateway_list_print_expected(const struct clients *clients, struct buffer *out);

#endif
