/* Discovery: decides when to look up peers in DNS and in etcd. It does so again and again, because nodes come
 * and go.
 *
 * The addresses that are found are dialled like those in --peers: see members_begin_list(). A member
 * stays one if DNS or etcd does not list it any more, or does not answer. */
#ifndef KV_SERVER_DISCOVER_DISCOVER_H
#define KV_SERVER_DISCOVER_DISCOVER_H

#include "dns.h"
#include "etcd.h"

/* Pause between two look-ups: if all known peers are linked, and if some are not or none is known. */
#define DISCOVER_MS         60000u
#define DISCOVER_MISSING_MS 2000u

/* Maximum pause for etcd, because each look-up also renews the lease (REGISTRY_LEASE_S). */
#define DISCOVER_ETCD_MS 7000u

/* After a failure, the pause doubles from this one up to DISCOVER_MISSING_MS. It is also the pause while a
 * joining node knows no peer, or etcd may not list all of them. */
#define DISCOVER_RETRY_MS 250u

/* When etcd answers for the first time, or again, it may have lost its data a moment before. The nodes that run
 * need this long to register again: at most DISCOVER_ETCD_MS, or ETCD_TIMEOUT_MS and DISCOVER_MISSING_MS, until
 * their next attempt; and some time for its requests. */
#define DISCOVER_AGAIN_MS 10000u

struct discovery {
    struct look_up look_up;
    struct discover *discover; /* borrowed */
    bool in_etcd; /* otherwise in DNS */
    bool running;
    bool answered; /* at least once */
    uint64_t ended_mono_ms; /* 0 = it has not run yet */
    uint64_t retry_ms; /* the pause after a failure; 0 = the last one succeeded */
    char error[REGISTRY_ERROR_BYTES]; /* of the last one; "" = it succeeded */
    struct dns dns; /* only if not in_etcd */
};

struct discover {
    struct loop *loop; /* borrowed */
    struct discovery list[OPTIONS_PEERS_MAX + 1];
    uint32_t count;
    struct etcd etcd;
};

/* Prepares the look-ups that --peers and --discover need. d: zero; must stay where it is. Returns
 * false after logging an error. */
bool discover_open(struct discover *d, struct loop *l);

/* Starts the look-ups that are due, and runs their timeouts. */
void discover_tick(struct discover *d);

/* Ends all look-ups. */
void discover_close(struct discover *d);

#endif
