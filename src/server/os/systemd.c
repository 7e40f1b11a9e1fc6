/* Sends the node's state to systemd. */
#include "systemd.h"

#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

#include <stdio.h>
#include <string.h>
#include <systemd/sd-daemon.h>

/* True if the node cannot start without its peers, and gets nothing from them. */
static bool only_waits(const struct clients *clients)
{
    const struct replica *r = clients->replica;
    return !r->loading && clients->mesh->delta_source == nullptr &&
           (clients->mesh->is_new || clients->mesh->began_new || r->refilling);
}

void systemd_tick(struct systemd *s, const struct clients *clients, uint64_t mono_ms)
{
    bool had_started = s->started;
    if (s->busy_mono_ms == 0 || !only_waits(clients))
        s->busy_mono_ms = mono_ms;
    s->started =
        had_started || clients_state(clients) != NODE_JOINING ||
        mono_ms - s->busy_mono_ms >= clients->replica->config.join_timeout_ms + SYSTEMD_WAIT_MS;
    char status[NODE_REASON_BYTES];
    if (clients_are_welcome(clients))
        snprintf(status, sizeof status, "up");
    else
        clients_state_reason(clients, status);
    if (strcmp(status, s->status) == 0 && s->started == had_started)
        return;
    memcpy(s->status, status, sizeof status);
    sd_notifyf(0, "%sSTATUS=%s", s->started ? "READY=1\n" : "", status);
}

void systemd_started(void)
{
    sd_notify(0, "READY=1\nSTATUS=running as a gateway");
}

void systemd_stopping(void)
{
    sd_notify(0, "STOPPING=1\nSTATUS=stopping");
}
