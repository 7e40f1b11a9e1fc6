/* Tells systemd when the node is ready, and what it waits for. Does nothing unless systemd runs the
 * process as a service with Type=notify. */
#ifndef KV_SERVER_OS_SYSTEMD_H
#define KV_SERVER_OS_SYSTEMD_H

#include "kv/client/clients.h"

/* How much longer than --join-timeout a start may take if the node only waits for its peers. */
#define SYSTEMD_WAIT_MS 5000u

struct systemd {
    char status[NODE_REASON_BYTES]; /* last one sent; "" = none yet */
    bool started; /* READY was sent */
    uint64_t busy_mono_ms; /* when the node last did more than wait for its peers; 0 = never */
};

/* Sends the node's state if it has changed. The service has started once the node answers reads, so that a
 * node with a full disk starts, too. Reading the disk and fetching data may take long. But a new node may
 * wait for its peers without end: it counts as started after --join-timeout and SYSTEMD_WAIT_MS, so that
 * `systemctl start` returns. */
void systemd_tick(struct systemd *s, const struct clients *clients, uint64_t mono_ms);

/* For a gateway, instead of systemd_tick(): it has started once it listens, because its clients wait for a leader.
 * src/package/restart-gateway.sh recognizes a gateway by the status that this sends. */
void systemd_started(void);

/* Call this when the shutdown begins. */
void systemd_stopping(void);

#endif
