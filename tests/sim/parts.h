/* Keys with parts in the simulator. */
#ifndef PARTS_H
#define PARTS_H

#include "sim.h"

enum parts_kinds {
    PARTS_NONE,
    PARTS_HASHES, /* and counters */
    PARTS_SETS, /* sorted sets and lists */
    PARTS_APPLICATIONS, /* parts_applications.c */
    PARTS_BANK, /* bank.h, instead of all other requests */
    PARTS_LEADER, /* leader.h, beside the strings; only with --mode */
    PARTS_OPERATOR, /* the same while an operator changes the cluster; only with --mode */
    PARTS_USERS, /* PARTS_LEADER with stored users; only with --mode */
    PARTS_FAILOVER, /* PARTS_LEADER with dialogues.h and gateways; only with --mode */
    PARTS_LEADER_FIELDS, /* PARTS_LEADER with fields that expire, and functions; only with --mode */
    PARTS_VISITS, /* visits.h, instead of all other requests; only with --mode */
    PARTS_CACHE, /* the same on nodes that evict keys with an expiry; only with --mode */
    PARTS_LIVES, /* lives.h, instead of all other requests; only with --mode */
    PARTS_FIELDS, /* fields.h and libraries.h, instead of all other requests; only with --mode */
    PARTS_WINDOWS, /* PARTS_LIVES with keys whose writers all set an expiry; only with --mode */
    PARTS_TRIMS, /* trims.h, instead of all other requests; only with --mode */
    PARTS_QUEUES, /* queues.h, instead of all other requests; only with --mode */
    PARTS_SHARDS, /* sharded.h, instead of everything else; only with --mode */
    PARTS_CLUSTERS, /* clusters.h, instead of everything else; only with --mode */
    PARTS_CACHE_KEYS, /* kept_keys.h, instead of everything else; only with --mode */
    PARTS_KINDS
};

static inline bool parts_have_leader(const struct sim_plan *plan)
{
    return plan->parts >= PARTS_LEADER && plan->parts <= PARTS_LEADER_FIELDS;
}

static inline bool parts_have_lives(const struct sim_plan *plan)
{
    return plan->parts == PARTS_LIVES || plan->parts == PARTS_WINDOWS;
}

static inline bool parts_use_both_ports(const struct sim_plan *plan)
{
    return plan->parts == PARTS_TRIMS || plan->parts == PARTS_QUEUES;
}

/* Returns which of them a run with this seed has, unless --mode says so: enum parts_kinds. */
uint32_t parts_drawn(uint64_t seed);

/* In half of the runs with them, takes the faults away for which the rules make exceptions. */
void parts_plan(struct sim_plan *plan);

void parts_open(struct sim *s, struct sim_node *n);
void parts_free(struct sim *s);

/* A client of the node writes or reads something now and then. */
void parts_step(struct sim *s, struct sim_node *n);

/* A client writes what a story needs. adds: with INCRBY, its number; 0 = EXPIRE or PERSIST. Returns whether it was
 * written. */
bool parts_command(struct sim *s, struct sim_node *n, const char *line, int64_t adds);

/* Of the counter that stories use: whether the node has an expiry or a record of the key itself, and whether its clients see it. */
bool parts_has_record(const struct sim_node *n);
bool parts_shows_counter(const struct sim *s, const struct sim_node *n);

/* Goes on with t->script, or draws one if that is NULL. Returns true at its end. */
bool applications_tell(struct sim *s, struct story *t);

/* A client reads everything. */
void parts_read(struct sim *s, struct sim_node *n);

/* After node_turn(): checks what a waiting client has got, and that none still waits for an item that is there. */
void parts_check_served(struct sim *s, struct sim_node *n);

/* After each turn: a client that has waited may have got something. */
void parts_turn(struct sim *s, struct sim_node *n);

void parts_close(struct sim_node *n);

/* The node is about to end. */
void parts_stopped(struct sim *s, struct sim_node *n);

/* All is calm: nothing is lost, and nothing is back. */
void parts_check(struct sim *s);

/* Returns true if one of these keys belongs to the partition. */
bool parts_are_in(uint32_t partition);

/* Returns how many of these keys the node has. */
uint32_t parts_keys(const struct sim_node *n);

#endif
