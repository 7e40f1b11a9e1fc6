/* Moves bytes between the sockets of the clients and the core. */
#include "shell.h"

#include "../net/conn.h"
#include "kv/base/check.h"

#include <inttypes.h>

/* Bytes per read. It is small, so that the core can stop a client that sends faster than the leader reads. */
#define APPLICATION_READ_BYTES (16u << 10)

#define APPLICATION_KEEPALIVE_S 300u /* as in Redis */

/* Sockets over --max-clients that may wait for their refusal. More would take the descriptors of the lines. */
#define APPLICATION_EXTRA 64u

struct application {
    struct socket socket;
    struct gateway_client client;
    struct list all; /* in loop.conns */
    struct shell *shell;
    uint64_t opened_mono_ms;
    bool has_spoken; /* the core has got input */
    bool may_be_plain; /* from listener.is_plain */
    bool has_ended; /* the core gets no more input */
};

static struct application *application_of(struct socket *s)
{
    return container_of(s, struct application, socket);
}

static void application_close(struct application *a)
{
    if (a->socket.closing)
        return;
    list_remove(&a->all);
    a->shell->socket_count--;
    if (a->client.gateway != NULL)
        gateway_client_close(&a->client);
    socket_close(&a->socket);
}

static void application_on_closed(struct socket *s)
{
    struct application *a = application_of(s);
    allocator_free(&a->shell->loop.allocator, a);
}

/* --- reading -------------------------------------------------------------------------------- */

static void application_read_on(struct application *a)
{
    if (!a->has_ended && gateway_client_wants_input(&a->client))
        socket_start_reading(&a->socket);
    else
        socket_stop_reading(&a->socket);
}

static uv_buf_t application_on_room(struct socket *s)
{
    return uv_buf_init(application_of(s)->shell->input, APPLICATION_READ_BYTES);
}

/* Returns true if these first bytes are for the core, which also refuses TLS if there is no certificate. */
static bool application_welcome(struct application *a, struct bytes first)
{
    struct tls_shared *tls = &a->shell->loop.tls;
    char who[TLS_HOST_BYTES];
    bool wants_tls = first.data[0] == TLS_HANDSHAKE;
    if (tls->clients == NULL || (!wants_tls && (a->may_be_plain || socket_is_local(&a->socket))))
        return true;
    if (wants_tls && socket_start_tls(&a->socket, tls, TLS_CLIENT, first)) {
        socket_name_peer(&a->socket, who, a->socket.tls->host, TLS_HOST_BYTES);
        socket_start_reading(&a->socket);
        return false;
    }
    socket_say(&a->socket,
               bytes_text("-ERR this gateway needs TLS from other machines (rediss://)\r\n"));
    application_close(a);
    return false;
}

static void application_on_received(struct socket *s, struct bytes bytes, bool has_more)
{
    struct application *a = application_of(s);
    (void)has_more;
    if (!a->has_spoken && s->tls == NULL && !application_welcome(a, bytes))
        return;
    a->has_spoken = a->has_spoken || bytes.size > 0;
    if (!a->has_ended && bytes.size > 0)
        gateway_client_read(&a->client, loop_now(&a->shell->loop), bytes);
    application_read_on(a);
}

static bool application_shakes_hands(const struct application *a)
{
    return a->socket.tls != NULL && !a->socket.tls->established;
}

static void application_end_input(struct application *a)
{
    if (!a->has_ended)
        gateway_client_read_end(&a->client);
    a->has_ended = true;
    socket_stop_reading(&a->socket);
}

static void application_on_ended(struct socket *s, int reason)
{
    struct application *a = application_of(s);
    if (application_shakes_hands(a) && reason == UV_EPROTO)
        notice_warn_once(&a->shell->core->notices, uv_now(&a->shell->loop.uv), NULL,
                         "closed a TLS connection from %s: %s", s->tls->host, s->tls->reason);
    if (reason == UV_EOF && !s->lingering && !application_shakes_hands(a))
        application_end_input(a);
    else
        application_close(a);
}

bool applications_has_ended(const struct gateway_client *c)
{
    const struct application *a = c->owner;
    return socket_has_ended(&a->socket);
}

bool applications_is_abandoned(const struct gateway_client *c)
{
    struct application *a = c->owner;
    return socket_is_abandoned(&a->socket);
}

/* --- writing -------------------------------------------------------------------------------- */

static void application_send(struct application *a, struct moment now)
{
    struct socket *s = &a->socket;
    struct buffer *out;
    if (s->lingering)
        return;
    while (!socket_is_sending(s) && buffer_size(out = gateway_client_output(&a->client, now)) > 0) {
        if (socket_send(s, out) < 0) {
            application_close(a);
            return;
        }
        a->client.unsent = buffer_size(&s->writing);
    }
    if (!gateway_client_is_finished(&a->client))
        application_read_on(a);
    else if (socket_is_sending(s))
        application_close(a); /* memory has run out */
    else
        socket_finish(s, a->shell->loop.stopping ? CONN_STOP_LINGER_MS : CONN_LINGER_MS);
}

static void application_on_sent(struct socket *s, size_t size)
{
    struct application *a = application_of(s);
    a->client.unsent -= size;
    if (!socket_is_sending(s))
        application_send(a, loop_now(&a->shell->loop));
}

void applications_send(struct shell *s, struct moment now)
{
    for (struct gateway_client *c; (c = gateway_next_client(s->core)) != NULL;)
        application_send(c->owner, now);
}

/* --- all of them ---------------------------------------------------------------------------- */

void applications_accept(struct loop *l, struct listener *from)
{
    static const struct socket_events events = {.room = application_on_room,
                                                .received = application_on_received,
                                                .ended = application_on_ended,
                                                .sent = application_on_sent,
                                                .closed = application_on_closed};
    char theirs[TUNNEL_ADDRESS_BYTES], ours[TUNNEL_ADDRESS_BYTES], host[TUNNEL_ADDRESS_BYTES];
    struct application *a = allocator_zalloc(&l->allocator, sizeof *a);
    /* libuv reports no further connection until this one is accepted: the next tick tries again. */
    from->accept_waits = a == NULL;
    if (a == NULL) {
        log_write(&l->log, LOG_LEVEL_ERROR, "out of memory: new connections have to wait");
        return;
    }
    a->shell = shell_of(l);
    a->opened_mono_ms = uv_now(&l->uv);
    a->may_be_plain = from->is_plain;
    list_push_back(&l->conns, &a->all);
    a->shell->socket_count++;
    socket_open(&a->socket, &l->uv, &l->allocator, &events);
    if (socket_accept(&a->socket, &from->stream, APPLICATION_KEEPALIVE_S) != 0) {
        application_close(a);
        return;
    }
    socket_name_peer(&a->socket, theirs, host, sizeof host);
    socket_name_self(&a->socket, ours, host, sizeof host);
    bool is_full = a->shell->core->client_count >= l->options->max_clients &&
                   a->shell->socket_count > (uint64_t)l->options->max_clients + APPLICATION_EXTRA;
    gateway_client_open(&a->client, a->shell->core, theirs, ours);
    a->client.owner = a;
    if (is_full) {
        socket_say(&a->socket, bytes_text("-ERR max number of clients reached\r\n"));
        application_close(a);
    } else {
        application_read_on(a);
    }
}

static void application_tick(struct application *a, struct moment now)
{
    const struct loop *l = &a->shell->loop;
    char who[TUNNEL_ADDRESS_BYTES], host[TUNNEL_ADDRESS_BYTES];
    uint64_t age_ms = now.mono_ms - a->opened_mono_ms;
    socket_tick(&a->socket, now);
    /* The leader knows nothing of a silent client, and so cannot close it for want of a login. */
    if ((application_shakes_hands(a) && age_ms >= CONN_HANDSHAKE_MS) ||
        (gateway_client_is_mute(&a->client) && a->shell->core->config.needs_logins &&
         age_ms >= l->options->login_timeout_ms))
        application_close(a);
    if (a->socket.closing ||
        socket_stalled_ms(&a->socket, now.mono_ms) < l->options->output_timeout_ms)
        return;
    socket_name_peer(&a->socket, who, host, sizeof who);
    log_write(&l->log, LOG_LEVEL_WARN,
              "client %s has taken none of its replies for %" PRIu64
              " ms (--output-timeout); its connection was closed",
              who, l->options->output_timeout_ms);
    application_close(a);
}

void applications_tick(struct shell *s, struct moment now)
{
    for (size_t i = 0; i < s->loop.listener_count && !s->loop.stopping; i++) {
        if (s->loop.listeners[i].accept_waits)
            applications_accept(&s->loop, &s->loop.listeners[i]);
    }
    list_for_each (item, &s->loop.conns) {
        application_tick(container_of(item, struct application, all), now);
    }
}

void applications_stop(struct shell *s)
{
    list_for_each (item, &s->loop.conns) {
        struct application *a = container_of(item, struct application, all);
        if (!a->has_spoken)
            application_close(a);
        else if (!a->socket.lingering)
            application_end_input(a);
    }
}

void applications_close(struct shell *s)
{
    list_for_each (item, &s->loop.conns) {
        application_close(container_of(item, struct application, all));
    }
}
