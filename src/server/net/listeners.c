/* Opens and closes the ports of clients and peers. */
#include "listeners.h"

#include "conn.h"
#include "kv/base/check.h"

#include <arpa/inet.h>

#define LISTEN_BACKLOG 1024

static void on_connection(uv_stream_t *stream, int status)
{
    struct loop *l = stream->data;
    if (status == 0)
        conn_accept(l, container_of((uv_tcp_t *)stream, struct listener, tcp));
    else
        log_write(&l->log, LOG_LEVEL_WARN, "cannot accept a connection: %s", uv_strerror(status));
}

/* Returns the port, or 0 after logging why not. option: NULL = the node can do without the port. */
static uint16_t listen_on(struct loop *l, uv_tcp_t *tcp, uint16_t port, const char *option)
{
    struct sockaddr_storage address;
    int size = sizeof address;
    char text[ADDRESS_TEXT_BYTES];
    int error = socket_address(l->options->bind, port, &address);
    if (error == 0)
        error = uv_tcp_bind(tcp, (struct sockaddr *)&address, 0);
    if (error == 0)
        error = uv_listen((uv_stream_t *)tcp, LISTEN_BACKLOG, on_connection);
    if (error == 0)
        error = uv_tcp_getsockname(tcp, (struct sockaddr *)&address, &size);
    if (error != 0) {
        address_text(l->options->bind, port, text);
        if (option == NULL)
            log_write(
                &l->log, LOG_LEVEL_WARN,
                "this node has no leader port, because it cannot listen on %s: %s; to get one, "
                "choose another --leader-port",
                text, uv_strerror(error));
        else
            log_write(&l->log, LOG_LEVEL_ERROR,
                      "cannot listen on %s: %s; choose another %s or --bind", text,
                      uv_strerror(error), option);
        return 0;
    }
    /* sockaddr_in and sockaddr_in6 have the port at the same offset. */
    return ntohs(((struct sockaddr_in *)&address)->sin_port);
}

uint16_t listeners_open(struct loop *l, uint16_t *leader_port)
{
    const struct options *o = l->options;
    for (size_t i = 0; i < LISTENERS; i++) {
        CHECK(uv_tcp_init(&l->uv, &l->listeners[i].tcp) == 0);
        l->listeners[i].tcp.data = l;
    }
    *leader_port = 0;
    if (o->leader_port != 0)
        *leader_port = listen_on(l, &l->listeners[LISTENER_LEADER].tcp, o->leader_port,
                                 o->leader_port_is_auto ? NULL : "--leader-port");
    if (*leader_port != o->leader_port && !o->leader_port_is_auto)
        return 0;
    return listen_on(l, &l->listeners[LISTENER_OWN].tcp, o->port, "--port");
}

void listeners_close(struct loop *l)
{
    for (size_t i = 0; i < LISTENERS; i++) {
        if (!uv_is_closing((uv_handle_t *)&l->listeners[i].tcp))
            uv_close((uv_handle_t *)&l->listeners[i].tcp, NULL);
    }
}
