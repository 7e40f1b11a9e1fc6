/* The periodic work of a node, which a timer runs between the turns. */
#include "server_internal.h"

#include "files/aside.h"
#include "kv/base/check.h"
#include "kv/server/probe.h"
#include "net/conn.h"
#include "net/dial.h"
#include "web/gateway_copies.h"

/* Maximum time that a tick spends on freeing deleted keys and collections. */
#define FREE_NS 1000000u

/* Of the backlog, a tick returns at most so much to the kernel. A busy node soon needs these pages again. */
#define DISCARD_BYTES (2u << 20)

static void note_history(struct server *s, struct moment now)
{
    const struct node *n = s->loop.node;
    const struct counters *c = &n->replica.counters;
    const struct member *leader = description_followed(n);
    struct history_totals totals = {c->commands, c->forwarded, c->client_bytes_received,
                                    c->client_bytes_sent};
    if (leader != nullptr) {
        totals.leader_p50_us = fields_number(report_of(leader), "request_p50_us");
        totals.leader_p99_us = fields_number(report_of(leader), "request_p99_us");
    }
    history_tick(&s->loop.history, now.mono_ms, totals, &s->host.requests);
    if (s->loop.options->http_port != 0)
        view_note(&s->loop.past, n, now);
}

/* Returns when the next tick is due. */
static uint64_t tick_heap(struct server *s, struct moment now, uint64_t due)
{
    struct node *n = s->loop.node;
    if (now.mono_ms == n->tick_mono_ms)
        heap_discard(backlog_take_unused(&n->replica.backlog, DISCARD_BYTES));
    if (!n->replica.loading)
        server_free_removed(s, FREE_NS);
    uint64_t other_bytes = n->clients.replies.bytes + n->clients.tracking.keys.memory.bytes;
    bool soon = heap_return_some(&s->heap, now.mono_ms, other_bytes) || heap_must_compact(&s->heap);
    return soon && due > now.mono_ms + NODE_SWEEP_MS ? now.mono_ms + NODE_SWEEP_MS : due;
}

/* Applications that keep the port of their Redis expect one Redis there. A node without --peers learns only later that it
 * is part of a cluster. */
static void warn_of_merging(struct server *s)
{
    const struct options *o = s->loop.options;
    const struct mesh *mesh = &s->loop.node->mesh;
    bool has_peers = o->peer_count > 0 || o->discover[0] != '\0' || mesh->members.count > 0;
    if (!o->stands_for_redis || mesh->election.self.leader_port != 0 || !has_peers ||
        s->has_warned_of_merging)
        return;
    s->has_warned_of_merging = true;
    log_write(&s->loop.log, LOG_LEVEL_WARN,
              "port %u is the local port: writes to different nodes merge, so it cannot grant "
              "locks or jobs safely. To answer there as one Redis, start each node with "
              "--leader-port %u and another --port, and list that port in --peers",
              (unsigned)s->host.port, (unsigned)s->host.port);
}

/* The timer also fires for each step of a sweep, which must not visit thousands of connections. A node that loads its
 * files has no ticks of its own. */
static void tick_conns(struct server *s, struct moment now)
{
    if (now.mono_ms != s->loop.node->tick_mono_ms && !s->loop.node->replica.loading)
        return;
    list_for_each (item, &s->loop.conns) {
        conn_tick(container_of(item, struct conn, all), now);
    }
}

void server_on_tick(uv_timer_t *timer)
{
    struct server *s = container_of(timer, struct server, tick);
    struct moment now = loop_now(&s->loop);
    note_history(s, now);
    if (!s->has_left)
        recorder_tick(&s->recorder, s->loop.node, now);
    gateway_copies_tick(s->loop.node, &s->recorder.leader, &s->report_pace, now);
    warn_of_merging(s);
    server_defer_join_timeout(s);
    s->loop.node->spent = (struct time_spent){
        .cpu_ms = loop_cpu_ms(), .writing_ms = s->persistence.disk.writing_ns / 1000000};
    uint64_t due = tick_heap(s, now, node_tick(s->loop.node, now));
    loop_check_disk(&s->loop);
    for (size_t i = 0; i < s->loop.listener_count && !s->loop.stopping; i++) {
        if (s->loop.listeners[i].accept_waits)
            conn_accept(&s->loop, &s->loop.listeners[i]);
    }
    tick_conns(s, now);
    credentials_tick(&s->credentials, false);
    systemd_tick(&s->systemd, &s->loop.node->clients, now.mono_ms);
    host_tick(&s->host, now.mono_ms);
    daemon_tick(&s->daemon);
    aside_tick(&s->loop, s->argv);
    rdb_saver_tick(&s->saver);
    offsite_tick(&s->offsite, &s->loop, now.mono_ms);
    discover_tick(&s->discover);
    if (s->present != nullptr)
        present_tick(s->present, now);
    probes_tick(&s->loop);
    description_tick(&s->loop, now, &s->report_pace);
    list_for_each (dialing, &s->loop.dials) {
        dial_tick(container_of(dialing, struct dial, all), now);
    }
    uv_timer_start(timer, server_on_tick, due > now.mono_ms ? due - now.mono_ms : 1, 0);
}

void server_on_hangup(uv_signal_t *handle, int)
{
    struct server *s = container_of(handle, struct server, hangup);
    credentials_tick(&s->credentials, true);
    if (s->present != nullptr)
        present_note_reload(s->present);
}
