/* Stops a node: it waits for its clients, its peers and its disk, makes the last save, closes its handles, and exits. */
#include "server_internal.h"

#include "kv/client/carriers.h"
#include "kv/peer/planned_stop.h"
#include "kv/server/probe.h"
#include "net/bus_links.h"
#include "net/conn.h"
#include "net/dial.h"
#include "net/listeners.h"

#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

/* The disk gets at least this time at a stop, even if a peer or a client has used up --shutdown-timeout. */
#define LAST_SYNC_MS 2000u

/* Turns of the event loop until all handles are closed. */
#define CLOSING_TURNS 3

static void close_handles(struct server *s)
{
    list_for_each (item, &s->loop.conns) {
        conn_close(container_of(item, struct conn, all));
    }
    list_for_each (dialing, &s->loop.dials) {
        dial_cancel(container_of(dialing, struct dial, all));
    }
    probes_cancel(&s->loop);
    if (!s->is_at_rest)
        bus_links_close(&s->loop);
    discover_close(&s->discover);
    listeners_close(&s->loop);
    http_close(&s->http);
    uv_close((uv_handle_t *)&s->turn, nullptr);
    uv_close((uv_handle_t *)&s->tick, nullptr);
    uv_close((uv_handle_t *)&s->alarm, nullptr);
    fine_alarm_close(&s->fine_alarm);
    uv_close((uv_handle_t *)&s->busy, nullptr);
    uv_close((uv_handle_t *)&s->hangup, nullptr);
    for (size_t i = 0; i < 2; i++)
        uv_close((uv_handle_t *)&s->signals[i], nullptr);
}

void server_end_loop(struct server *s, int status)
{
    s->status = status;
    loop_log_notices(&s->loop);
    close_handles(s);
    /* Do not wait for lookups of host names: they can take long and cannot be cancelled. */
    uv_stop(&s->loop.uv);
}

/* If peers or clients kept writing, the disk might never finish its syncs. The next run gets the records of peers
 * when it catches up. */
static void close_conns(struct server *s)
{
    list_for_each (item, &s->loop.conns) {
        struct conn *c = container_of(item, struct conn, all);
        if (!c->socket.lingering) /* otherwise the client may not have its last replies yet */
            conn_close(c);
    }
}

/* A frozen shard must not use up the time that the disk needs. So the bus gets only the first quarter. */
static bool waits_for_bus(const struct server *s)
{
    uint64_t rest_ms = s->loop.options->shutdown_timeout_ms / 4 * 3;
    return uv_now(&s->loop.uv) + rest_ms < s->stop_mono_ms && !bus_links_are_drained(&s->loop);
}

static void end_stop(struct server *s)
{
    server_end_loop(s, s->persistence.incomplete || rdb_saver_has_failed(&s->saver) ? 1 : 0);
}

/* From now on, the node has no turns, ticks or connections. So nothing follows the journal's end mark, and the last save
 * reads a store that does not change. */
static void come_to_rest(struct server *s)
{
    s->is_at_rest = true;
    uv_timer_stop(&s->tick);
    uv_timer_stop(&s->alarm);
    server_set_busy(s, true);
    close_conns(s);
    bus_links_close(&s->loop);
}

void server_last_save_step(struct server *s)
{
    io_receive(&s->loop.io);
    rdb_saver_step(&s->saver);
    io_send(&s->loop.io);
    if (rdb_saver_stop(&s->saver, true))
        end_stop(s);
    else
        server_set_busy(s, rdb_saver_is_busy(&s->saver) || !io_may_wait(&s->loop.io));
}

/* Returns false while the node still waits for its clients and peers. Clients stay connected until the peers have
 * confirmed all writes of this node, so that a client finds its writes when it connects to another node. */
static bool take_leave(struct server *s)
{
    uint32_t waiting = 0;
    uint64_t now_ms = uv_now(&s->loop.uv);
    bool overdue = now_ms >= s->stop_mono_ms, drained = mesh_is_drained(&s->loop.node->mesh);
    s->loop.node->replica.acks_wanted = s->loop.node->replica.last_write;
    list_for_each (item, &s->loop.conns) {
        struct conn *c = container_of(item, struct conn, all);
        if (c->kind != CONN_CLIENT || c->socket.closing || c->socket.lingering ||
            !carrier_is_moving_away(&c->session, loop_now(&s->loop)))
            conn_stop(c, drained || overdue);
        waiting += !c->socket.closing && c->kind == CONN_CLIENT;
    }
    bool owed = waiting > 0 || !drained ||
                !node_has_handed_over(s->loop.node, loop_now(&s->loop)) || waits_for_bus(s);
    if (!overdue && (owed || planned_stop_waits(&s->loop.node->mesh, loop_now(&s->loop))))
        return false;
    if (owed)
        log_write(&s->loop.log, LOG_LEVEL_WARN,
                  "stopping without waiting any longer (--shutdown-timeout): %" PRIu32
                  " clients still waited for replies, peers had%s confirmed every write",
                  waiting, drained ? "" : " not");
    node_prepare_end(s->loop.node);
    close_conns(s);
    if (s->stop_mono_ms < now_ms + LAST_SYNC_MS)
        s->stop_mono_ms = now_ms + LAST_SYNC_MS;
    return true;
}

void server_stop_step(struct server *s)
{
    s->has_left = s->has_left || take_leave(s);
    if (!s->has_left)
        return;
    bool stopped = persistence_stop(&s->persistence);
    if (!stopped &&
        (uv_now(&s->loop.uv) < s->stop_mono_ms || persistence_must_finish(&s->persistence)))
        return;
    if (!stopped)
        log_write(&s->loop.log, LOG_LEVEL_WARN,
                  "stopping without waiting any longer (--shutdown-timeout): the disk had not "
                  "synced everything");
    /* Once the journal is safe, it does no harm if the process is killed during the last save. */
    if (rdb_saver_stop(&s->saver, stopped))
        end_stop(s);
    else
        come_to_rest(s);
}

void server_begin_stop(struct server *s, const char *cause)
{
    log_write(&s->loop.log, LOG_LEVEL_INFO,
              "%s: no new connections; stopping after sending the pending replies and writes",
              cause);
    systemd_stopping();
    s->loop.stopping = true;
    planned_stop_begin(&s->loop.node->mesh, loop_now(&s->loop));
    node_begin_stop(s->loop.node, loop_now(&s->loop));
    s->stop_mono_ms = uv_now(&s->loop.uv) + s->loop.options->shutdown_timeout_ms;
    listeners_close(&s->loop);
    list_for_each (dialing, &s->loop.dials) {
        dial_cancel(container_of(dialing, struct dial, all));
    }
}

void server_on_signal(uv_signal_t *handle, int number)
{
    struct server *s = container_of(handle, struct server, signals[number == SIGINT]);
    if (s->loop.stopping) {
        log_write(&s->loop.log, LOG_LEVEL_WARN, "second signal: exiting at once");
        _exit(1);
    }
    const struct options *o = s->loop.options;
    const enum options_at_signal choice = number == SIGINT ? o->at_sigint : o->at_sigterm;
    if (choice != OPTIONS_SAVE_BY_RULES)
        s->loop.node->clients.rdb_saves.at_stop =
            choice == OPTIONS_SAVE ? RDB_STOP_SAVE : RDB_STOP_NOSAVE;
    const char *cause = number == SIGINT ? "SIGINT" : "SIGTERM";
    recorder_stop(&s->recorder, &s->loop.node->replica, loop_now(&s->loop), cause);
    server_begin_stop(s, cause);
}

void server_exit(struct server *s)
{
    io_close(&s->loop.io);
    /* The callbacks of closed handles and cancelled requests run in the next turns. */
    for (int turn = 0; turn < CLOSING_TURNS; turn++)
        uv_run(&s->loop.uv, UV_RUN_NOWAIT);
    timeline_file_finish(&s->recorder.file, &s->recorder.timeline);
    if (s->status == 0)
        log_write(&s->loop.log, LOG_LEVEL_INFO, "stopped");
    daemon_close(&s->daemon);
    periodic_close(&s->periodic);
    if (!list_is_empty(&s->loop.dials) || !list_is_empty(&s->loop.probes) ||
        s->credentials.deriving || s->offsite.is_looking ||
        (s->present != nullptr && s->present->is_busy) || !persistence_close(&s->persistence))
        _exit(s->status); /* a thread still uses the memory */
    backlog_close(&s->loop.node->replica.backlog); /* a search for leaks would read all of it */
    exit(s->status); /* node_free() would free each key by itself: that takes seconds */
}
