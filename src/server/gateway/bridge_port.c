/* --gateway-containers: keeps the port open on the address of Docker's bridge, and admits only containers there. */
#include "shell.h"

#include "../net/listeners.h"

#include <stdio.h>

/* How often an open port looks for a new address. A closed one looks at each tick, because containers start soon after the bridge. */
#define BRIDGE_PORT_CHECK_MS 1000u

static void bridge_port_on_closed(uv_handle_t *handle)
{
    container_of((uv_stream_t *)handle, struct bridge_port, listener.stream)->has_handle = false;
}

void bridge_port_close(struct bridge_port *b)
{
    uv_handle_t *handle = (uv_handle_t *)&b->listener.stream;
    b->listener.accept_waits = false;
    if (b->has_handle && !uv_is_closing(handle))
        uv_close(handle, bridge_port_on_closed);
}

static void bridge_port_listen(struct shell *s, struct bridge_port *b)
{
    b->listener = (struct listener){.is_plain = true};
    b->has_handle = true;
    int result = listeners_listen(&s->loop, &b->listener, b->ip, b->port);
    if (result >= 0)
        log_write(&s->loop.log, LOG_LEVEL_INFO, "this machine's containers can connect to %s:%u",
                  b->ip, (unsigned)b->port);
    else if (result != b->last_result)
        log_write(&s->loop.log, LOG_LEVEL_WARN,
                  "containers cannot connect, because the gateway cannot listen on %s:%u: %s; free "
                  "that port, or choose another --port",
                  b->ip, (unsigned)b->port, uv_strerror(result));
    b->last_result = result;
    if (result < 0)
        bridge_port_close(b);
}

void bridge_port_tick(struct shell *s, struct bridge_port *b, struct moment now)
{
    char ip[sizeof b->ip];
    if (b->port == 0 || s->loop.stopping ||
        (b->has_handle && now.mono_ms - b->checked_mono_ms < BRIDGE_PORT_CHECK_MS))
        return;
    b->checked_mono_ms = now.mono_ms;
    /* A socket outlasts its bridge, and works again when the address returns. */
    if (!docker_bridge_address(ip))
        return;
    if (!b->has_handle) {
        snprintf(b->ip, sizeof b->ip, "%s", ip);
        bridge_port_listen(s, b);
    } else if (strcmp(ip, b->ip) != 0) {
        bridge_port_close(b);
    }
}

void bridge_port_open(struct shell *s, struct bridge_port *b, uint16_t port)
{
    b->port = port;
    bridge_port_tick(s, b, loop_now(&s->loop));
    if (!b->has_handle)
        log_write(&s->loop.log, LOG_LEVEL_INFO,
                  "the port opens to containers as soon as Docker has created " DOCKER_BRIDGE);
}

/* Addresses prove nothing: Linux accepts a packet for the bridge's address on every interface. */
bool bridge_port_admits(struct shell *s, const struct bridge_port *b, const struct socket *client)
{
    char interface[IF_NAMESIZE];
    if (docker_bridge_carries(socket_descriptor(client), interface))
        return true;
    notice_warn_once(&s->notices, uv_now(&s->loop.uv), nullptr,
                     "closed a connection to %s that arrived on %s; --gateway-containers admits "
                     "only Docker's bridges, " DOCKER_BRIDGE ", " DOCKER_SWARM_BRIDGE " and br-ID",
                     b->ip, interface);
    return false;
}
