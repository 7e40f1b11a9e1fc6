/* Dials the nodes, and moves bytes between their sockets and the lines of the core. */
#include "shell.h"

#include "../net/connector.h"
#include "kv/base/check.h"

#include <stdio.h>

struct line_socket;

/* The owner of a line. It outlives the line if its connector has not ended yet. */
struct line_call {
    struct connector connector;
    struct list all; /* in loop.dials, while the connector runs */
    struct shell *shell;
    struct gateway_line *line; /* NULL = the core has given it up */
    struct line_socket *socket; /* NULL = the connector runs */
    char host[ADDRESS_HOST_BYTES + 1];
};

struct line_socket {
    struct socket socket;
    struct shell *shell;
    struct line_call *call; /* borrowed until the socket is closed */
};

static struct line_call *line_call_of(struct socket *s)
{
    return container_of(s, struct line_socket, socket)->call;
}

static void line_release(struct line_call *call, const char *reason)
{
    if (call->line != NULL)
        gateway_line_close(call->line, loop_now(&call->shell->loop), reason);
    call->line = NULL;
}

/* The core names a reason only after the time of an election. That is too late for a mistake in the options. */
static void line_warn(const struct line_call *call, const char *reason)
{
    char address[ADDRESS_TEXT_BYTES];
    address_text(call->host, call->connector.port, address);
    notice_warn_once(&call->shell->core->notices, uv_now(&call->shell->loop.uv), NULL,
                     "cannot reach %s: %s", address, reason);
}

static void line_hang_up(struct line_call *call, const char *reason)
{
    line_release(call, reason);
    if (call->socket == NULL) {
        connector_cancel(&call->connector);
        return;
    }
    socket_close(&call->socket->socket);
    allocator_free(&call->shell->loop.allocator, call);
}

/* --- the socket ----------------------------------------------------------------------------- */

static uv_buf_t line_on_room(struct socket *s)
{
    return uv_buf_init(line_call_of(s)->shell->input, SHELL_READ_BYTES);
}

static void line_on_received(struct socket *s, struct bytes bytes, bool has_more)
{
    struct line_call *call = line_call_of(s);
    (void)has_more; /* line_send() reads on */
    if (bytes.size > 0)
        gateway_line_read(call->line, loop_now(&call->shell->loop), bytes);
}

static void line_on_ended(struct socket *s, int reason)
{
    char text[GATEWAY_TEXT_BYTES];
    if (s->tls != NULL && reason == UV_EPROTO)
        snprintf(text, sizeof text, "TLS has failed: %s", s->tls->reason);
    else
        snprintf(text, sizeof text, "%s",
                 reason == UV_EOF ? "it closed the connection" : uv_strerror(reason));
    if (s->tls != NULL &&
        (reason == UV_EPROTO || line_call_of(s)->shell->core->counts.carriers == 0))
        line_warn(line_call_of(s), text);
    line_hang_up(line_call_of(s), text);
}

static void line_on_sent(struct socket *s, size_t size)
{
    line_call_of(s)->line->unsent -= size;
}

static void line_on_closed(struct socket *s)
{
    struct line_socket *closed = container_of(s, struct line_socket, socket);
    allocator_free(&closed->shell->loop.allocator, closed);
}

static void line_send(struct line_call *call)
{
    struct socket *s = call->socket == NULL ? NULL : &call->socket->socket;
    if (s != NULL && !socket_is_sending(s) && !gateway_line_is_finished(call->line)) {
        struct buffer *out = gateway_line_output(call->line);
        ssize_t sent = buffer_size(out) == 0 ? 0 : socket_send(s, out);
        if (sent < 0) {
            line_on_ended(s, (int)sent);
            return;
        }
        call->line->unsent = buffer_size(&s->writing);
    }
    if (gateway_line_is_finished(call->line))
        line_hang_up(call, "");
    else if (s != NULL)
        socket_start_reading(s);
}

/* --- dialing -------------------------------------------------------------------------------- */

static struct line_call *line_call_of_connector(struct connector *c)
{
    return container_of(c, struct line_call, connector);
}

static struct socket *line_new_socket(struct connector *c)
{
    static const struct socket_events events = {.room = line_on_room,
                                                .received = line_on_received,
                                                .ended = line_on_ended,
                                                .sent = line_on_sent,
                                                .closed = line_on_closed};
    struct line_call *call = line_call_of_connector(c);
    struct loop *l = &call->shell->loop;
    struct line_socket *made = allocator_alloc(&l->allocator, sizeof *made);
    if (made == NULL)
        return NULL;
    made->shell = call->shell;
    made->call = call;
    socket_open(&made->socket, &l->uv, &l->allocator, &events);
    return &made->socket;
}

static bool line_on_resolved(struct connector *c, bool is_known)
{
    (void)is_known;
    c->is_cancelled = line_call_of_connector(c)->line == NULL;
    return true;
}

static void line_on_connected(struct connector *c, struct socket *s)
{
    struct line_call *call = line_call_of_connector(c);
    struct tls_shared *tls = &call->shell->loop.tls;
    list_remove(&call->all);
    connector_close(c);
    call->socket = container_of(s, struct line_socket, socket);
    if (call->line == NULL || s->closing) {
        line_hang_up(call, "the attempt to connect has timed out");
        return;
    }
    /* The nodes may have just replaced the password, and ended the last connection for that. */
    if (call->shell->core->carrier == NULL)
        shell_secrets_tick(call->shell, true);
    if (tls->nodes != NULL && !socket_start_tls(s, tls, TLS_DIALLED_NODE, bytes_of(NULL, 0))) {
        line_hang_up(call, "out of memory");
        return;
    }
    if (s->tls != NULL)
        s->tls->name = call->host;
    call->line->bypasses_tls = s->tls == NULL && socket_is_local(s) &&
                               !options_bind_only_loopback(call->shell->loop.options);
    /* The socket holds the login back until it has verified the node. */
    gateway_line_open(call->line, loop_now(&call->shell->loop));
}

static void line_on_failed(struct connector *c, const char *reason)
{
    struct line_call *call = line_call_of_connector(c);
    list_remove(&call->all);
    connector_close(c);
    if (call->line != NULL && call->shell->core->counts.carriers == 0)
        line_warn(call, reason);
    line_release(call, reason);
    allocator_free(&call->shell->loop.allocator, call);
}

static void line_dial(struct shell *s, struct gateway_line *line, struct moment now)
{
    static const struct connector_events events = {.resolved = line_on_resolved,
                                                   .new_socket = line_new_socket,
                                                   .close_socket = socket_close,
                                                   .connected = line_on_connected,
                                                   .failed = line_on_failed};
    struct line_call *call = allocator_zalloc(&s->loop.allocator, sizeof *call);
    if (call == NULL) {
        gateway_line_close(line, now, "out of memory");
        return;
    }
    line->owner = call;
    call->line = line;
    call->shell = s;
    memcpy(call->host, line->host, sizeof call->host);
    call->connector = (struct connector){.uv = &s->loop.uv,
                                         .events = &events,
                                         .host = call->host,
                                         .port = line->port,
                                         .first = line->dials};
    list_push_back(&s->loop.dials, &call->all);
    connector_start(&call->connector);
}

/* --- all of them ---------------------------------------------------------------------------- */

void node_sockets_send(struct shell *s, struct moment now)
{
    for (uint32_t i = 0; i < s->core->line_count; i++) {
        if (s->core->lines[i].owner != NULL)
            line_send(s->core->lines[i].owner);
    }
    for (struct gateway_line *due; (due = gateway_next_dial(s->core, now)) != NULL;)
        line_dial(s, due, now);
}

void node_sockets_tick(struct shell *s, struct moment now)
{
    list_for_each (item, &s->loop.dials) {
        connector_tick(&container_of(item, struct line_call, all)->connector, now.mono_ms);
    }
}

void node_sockets_close(struct shell *s)
{
    for (uint32_t i = 0; i < s->core->line_count; i++) {
        if (s->core->lines[i].owner != NULL)
            line_hang_up(s->core->lines[i].owner, "the gateway stops");
    }
}
