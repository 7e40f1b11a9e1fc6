/* The steps of a turn of the event loop, in their order. */
#include "server_internal.h"

#include "net/bus_links.h"
#include "net/conn.h"
#include "net/dial.h"
#include "web/gateway_copies.h"

/* Maximum time that a turn spends on trimming a collection. It cannot wait for ticks, because some commands wait for it. */
#define TRIM_NS 250000u

/* Time for a step of a compaction, unless writers make it hurry. */
#define COMPACT_NS 500000u

static void send_to_peers(struct server *s)
{
    list_for_each (item, &s->loop.node->mesh.links) {
        struct link *l = container_of(item, struct link, all);
        conn_send(l->owner);
    }
}

/* Sends to the sessions that are ready now. Those that become ready meanwhile wait one turn. */
static void send_replies(struct server *s)
{
    struct list ready;
    list_init(&ready);
    list_take_all(&ready, &s->loop.node->clients.ready);
    while (!list_is_empty(&ready)) {
        struct session *session = container_of(ready.next, struct session, ready);
        list_remove(&session->ready);
        conn_send(container_of(session, struct conn, session));
    }
}

static void server_on_alarm(uv_timer_t *) {}

static void set_alarm(struct server *s)
{
    const struct storage *storage = s->loop.node->storage;
    uint64_t due = node_next_turn(s->loop.node), now_ms = uv_now(&s->loop.uv);
    if (storage != nullptr)
        fine_alarm_set(&s->fine_alarm, group_commit_alarm_us(storage));
    if (due == MOMENT_NEVER)
        uv_timer_stop(&s->alarm);
    else
        uv_timer_start(&s->alarm, server_on_alarm, due > now_ms ? due - now_ms : 0, 0);
}

/* Without its key, the node would let each handshake time out, and blame the peer. */
static void dial_due(struct server *s, struct moment now)
{
    struct address *due;
    while (!s->loop.stopping && !s->loop.node->replica.loading && !s->loop.tls.waits &&
           (due = members_next_dial(&s->loop.node->mesh.members, now.mono_ms)) != nullptr)
        dial_start(&s->loop, due);
}

/* No peer can answer until this node has derived the key of its password, which takes seconds with little CPU. So the
 * wait for each peer begins only then: otherwise the node would give up on healthy peers, and serve old data. */
void server_defer_join_timeout(struct server *s)
{
    const struct members *members = &s->loop.node->mesh.members;
    for (uint32_t i = 0; s->loop.tls.waits && i < members->address_count; i++)
        members->addresses[i]->awaited_mono_ms = 0;
}

void server_free_removed(struct server *s, uint64_t most_ns)
{
    uint64_t end_ns = uv_hrtime() + most_ns;
    while (node_free_some(s->loop.node) && uv_hrtime() < end_ns)
        ;
}

/* This cannot wait for a tick, because writers can fill many zones until then. While deleted keys are being freed,
 * their zones become empty anyway, so the compaction only keeps pace with the writers. */
static void server_compact(struct server *s, struct moment now)
{
    struct replica *r = &s->loop.node->replica;
    if (!heap_must_compact(&s->heap) || now.mono_ms < s->compact_mono_ms)
        return;
    /* `now` can be from before a large request, whose own time would use up the patience. */
    if (s->heap.compaction.runs
            ? !replica_take_store(r)
            : !replica_borrow_store(r, uv_hrtime() / 1000000, &s->compact_refused_mono_ms))
        return;
    s->compact_mono_ms = now.mono_ms + NODE_SWEEP_MS;
    heap_compact(&s->heap, r->store, store_has_removed(r->store) ? 0 : COMPACT_NS);
}

/* An open store takes no steps. */
static bool is_trimming(const struct server *s)
{
    const struct replica *r = &s->loop.node->replica;
    return store_is_trimming(r->store) && !r->loading && !r->log.is_open;
}

static bool has_io_threads(const struct server *s)
{
    return s->loop.io.count > 0;
}

/* If it returns false, the I/O threads must wake the loop from now on. */
static bool is_busy(struct server *s)
{
    const struct storage *storage = s->loop.node->storage;
    return node_is_busy(s->loop.node) || !list_is_empty(&s->loop.node->clients.ready) ||
           (s->loop.node->replica.loading && !s->loop.stopping) ||
           (storage != nullptr && storage_is_busy(storage)) || periodic_is_busy(&s->periodic) ||
           tls_is_busy(&s->loop.tls) || is_trimming(s) || rdb_saver_is_busy(&s->saver) ||
           bus_links_are_busy(&s->loop) || (has_io_threads(s) && !io_may_wait(&s->loop.io));
}

static void begin_recording(struct server *s)
{
    const struct persistence *p = &s->persistence;
    if (s->recorder.looked.mono_ms == 0 && !s->loop.node->replica.loading)
        recorder_begin(&s->recorder, &s->loop.node->replica,
                       p->storage != nullptr && !p->disk.unclaimed ? p->disk.path : nullptr);
}

static void read_input(struct server *s)
{
    struct loop *l = &s->loop;
    if (has_io_threads(s))
        io_receive(&l->io);
    socket_shake_hands(&l->tls);
    if (l->input.count > 0)
        conn_run_input(l);
    input_end_turn(&l->input);
    if (!list_is_empty(&l->node->mesh.tunnels_changed))
        loop_read_clock(l); /* for the commands of guests */
}

static void run_node(struct server *s, struct moment now)
{
    begin_recording(s);
    if (s->loop.node->clients.shutdown_wanted && !s->loop.stopping)
        server_begin_stop(s, "SHUTDOWN");
    if (is_trimming(s))
        server_free_removed(s, TRIM_NS);
    server_defer_join_timeout(s);
    node_turn(s->loop.node, now);
}

static void send_output(struct server *s)
{
    send_to_peers(s);
    node_begin_replies(s->loop.node);
    if (s->loop.node->clients.shards != nullptr)
        bus_links_turn(&s->loop);
    send_replies(s);
    if (has_io_threads(s))
        io_send(&s->loop.io);
}

/* No reply of this turn waits for these steps. */
static void work_in_background(struct server *s, struct moment now)
{
    struct loop *l = &s->loop;
    dial_due(s, now);
    node_end_turn(l->node, now);
    gateway_copies_turn(l->node, &s->recorder.leader, now);
    if (!s->has_left) /* the links that this node has closed say nothing about its peers */
        recorder_turn(&s->recorder, l->node, loop_now(l));
    server_compact(s, now);
    periodic_step(&s->periodic);
    rdb_saver_step(&s->saver);
    loop_check_disk(l);
    loop_log_notices(l);
}

void server_on_turn(uv_prepare_t *turn)
{
    struct server *s = container_of(turn, struct server, turn);
    if (s->is_at_rest) {
        server_last_save_step(s);
        return;
    }
    loop_begin_turn(&s->loop);
    read_input(s);
    const struct moment now = loop_now(&s->loop);
    if (s->loop.node->replica.loading && !s->loop.stopping && !persistence_load(&s->persistence)) {
        server_end_loop(s, 1);
        return;
    }
    run_node(s, now);
    send_output(s);
    work_in_background(s, now);
    server_set_busy(s, is_busy(s));
    set_alarm(s);
    if (s->loop.stopping)
        server_stop_step(s);
    if (has_io_threads(s))
        io_send(&s->loop.io); /* what has been added after the replies */
    host_end_turn(&s->host, s->persistence.disk.writing_ns);
    watchdog_end_turn(&s->loop.watchdog);
}
