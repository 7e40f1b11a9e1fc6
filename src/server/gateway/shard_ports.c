/* Opens and closes the ports of the further shards. */
#include "shell.h"

#include "../credentials/credentials_internal.h"
#include "../net/listeners.h"
#include "kv/base/check.h"

/* How many ports after --port are tried. */
#define SHARD_PORTS_TRIED 1000u

/* A member's default --port, and the --http-port that `init` gives it. */
#define MEMBER_PORT      8080u
#define MEMBER_HTTP_PORT 8090u

/* A member on this machine needs its ports, even if it is stopped now. */
static bool port_may_be_of_member(struct shell *s, uint16_t port)
{
    for (struct gateway_shard *shard = s->shards.list; shard != NULL;
         shard = gateway_shards_next(&s->shards, shard)) {
        for (uint32_t i = 0; i < shard->core->carrier_count; i++) {
            if (shard->core->carriers[i].port == port)
                return true;
        }
    }
    return port == MEMBER_PORT || port == MEMBER_HTTP_PORT;
}

/* Otherwise containers would send their password to the program that has this port on the bridge. */
static bool port_is_taken(const struct options *o, uint16_t port)
{
    char bridge[INET_ADDRSTRLEN];
    return socket_port_is_taken(o->bind, port) ||
           (o->gateway.containers && docker_bridge_address(bridge) &&
            socket_port_is_taken(bridge, port));
}

/* Returns 0 if there is none. */
static uint16_t shard_ports_find_free(struct shell *s)
{
    const uint32_t first = s->shards.list->port;
    for (uint32_t port = first + 1; port <= first + SHARD_PORTS_TRIED && port <= UINT16_MAX;
         port++) {
        if (!port_may_be_of_member(s, (uint16_t)port) &&
            !port_is_taken(s->loop.options, (uint16_t)port))
            return (uint16_t)port;
    }
    return 0;
}

static void shard_port_on_closed(uv_handle_t *handle)
{
    container_of((uv_stream_t *)handle, struct shard_state, listener.stream)->has_handle = false;
}

static void shard_port_close(struct shard_state *state)
{
    uv_handle_t *handle = (uv_handle_t *)&state->listener.stream;
    if (state->has_handle && !uv_is_closing(handle))
        uv_close(handle, shard_port_on_closed);
}

/* Returns a libuv error, or the port. */
static int shard_port_listen(struct shell *s, struct shard_state *state, uint16_t port)
{
    state->listener = (struct listener){0};
    state->has_handle = true;
    const int result = listeners_listen(&s->loop, &state->listener, s->loop.options->bind, port);
    if (result < 0)
        shard_port_close(state);
    return result;
}

uint16_t shard_ports_open(struct gateway_shards *shards, struct gateway_shard *shard, uint16_t wish)
{
    struct shell *s = container_of(shards, struct shell, shards);
    struct shard_state *state = shell_state(s, shard);
    const struct options *o = s->loop.options;
    char address[ADDRESS_TEXT_BYTES];
    if (s->loop.stopping || state->has_handle)
        return 0;
    if (wish != 0 && port_is_taken(o, wish)) {
        log_write(&s->loop.log, LOG_LEVEL_INFO, "shard %s: its last port, %u, is taken",
                  shard->name, (unsigned)wish);
        return 0;
    }
    const uint16_t port = wish != 0 ? wish : shard_ports_find_free(s);
    const int result = port == 0 ? UV_EADDRINUSE : shard_port_listen(s, state, port);
    if (result < 0) {
        notice_warn_once(&s->notices, uv_now(&s->loop.uv), NULL,
                         "shard %s: cannot listen on a port after %u: %s. Its keys get TRYAGAIN; "
                         "free a port, or choose another --port",
                         shard->name, (unsigned)shards->list->port, uv_strerror(result));
        return 0;
    }
    address_text(o->bind, port, address);
    log_write(&s->loop.log, LOG_LEVEL_INFO, "shard %s: listening on %s", shard->name, address);
    credentials_add_shard_port(s->contact, port);
    if (o->gateway.containers)
        bridge_port_open(s, &state->bridge, port);
    return port;
}

struct gateway_shard *shard_ports_find(struct shell *s, const struct listener *listener)
{
    for (uint32_t i = 1; i < s->shards.count; i++) {
        if (listener == &s->states[i].listener || listener == &s->states[i].bridge.listener)
            return &s->shards.list[i];
    }
    return s->shards.list;
}

void shard_ports_tick(struct shell *s, struct moment now)
{
    for (struct shard_state *state = s->states;
         state < s->states + s->shards.count && !s->loop.stopping; state++) {
        bridge_port_tick(s, &state->bridge, now);
        if (state->bridge.listener.accept_waits)
            s->loop.accept(&s->loop, &state->bridge.listener);
        if (state->listener.accept_waits)
            s->loop.accept(&s->loop, &state->listener);
    }
}

void shard_ports_close(struct shell *s)
{
    for (struct shard_state *state = s->states; state < s->states + s->shards.count; state++) {
        bridge_port_close(&state->bridge);
        shard_port_close(state);
    }
}
