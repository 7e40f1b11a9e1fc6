/* A gateway in front of a pair. It stands where the programs around the gateway and around the nodes stand. */
#ifndef RIG_H
#define RIG_H

#include "visitor.h"

#include "kv/gateway/gateway.h"

#define RIG_PORT 6379u /* the leader port; any other port is the local one */
#define RIG_IP   "10.0.1.1" /* of the gateway */
#define RIG_APPS 4u

/* The connection of one carrier. */
struct rig_wire {
    bool is_open; /* at the gateway */
    bool has_session; /* at the node */
    bool is_lost; /* nothing arrives any more, not even the end */
    uint32_t node;
    struct session session;
};

struct rig_app {
    struct gateway_client client;
    bool is_open, reads, has_gone;
    struct buffer got;
};

struct rig {
    struct pair *pair;
    struct gateway *gateway;
    struct rig_wire wires[GATEWAY_CARRIERS_MAX];
    struct rig_app apps[RIG_APPS];
    bool stalled[PAIR_NODES_MAX]; /* connections begin, but their bytes wait */
    bool is_frozen; /* the nodes have no ticks */
    uint32_t dials;
    struct buffer *to_leader, *to_gateway; /* record all bytes; NULL = no */
};

/* Like pair_start_with_leader(), but the nodes know their addresses. */
void rig_start_nodes(struct pair *p);

/* nodes: bit i = the gateway is given the address of node i. It has not dialled yet. */
void rig_open(struct rig *r, struct pair *p, uint32_t nodes);
void rig_close(struct rig *r);

/* One turn of the gateway, and one of each node. Returns whether anything moved. */
bool rig_turn(struct rig *r);
void rig_settle(struct rig *r);
void rig_run(struct rig *r, uint64_t ms);

/* As pair_stop(). The gateway sees its connections end. */
void rig_stop(struct rig *r, uint32_t node);

/* The gateway must have a leader. */
struct rig_wire *rig_leader_wire(struct rig *r);

/* Connects if necessary. Nothing moves. */
void rig_send(struct rig *r, uint32_t app, const char *text);
/* Settles, and returns what the application has got since the last call. Borrowed until then. */
const char *rig_wait(struct rig *r, uint32_t app);
const char *rig_ask(struct rig *r, uint32_t app, const char *text);

#endif
