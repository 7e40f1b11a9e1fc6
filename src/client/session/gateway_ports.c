#include "kv/client/gateway_ports.h"

#include "kv/client/clients.h"
#include "kv/client/route.h"
#include "kv/peer/greeting.h"

#include <stdio.h>

const char *address_cut_to_host(char *address)
{
    static const char mapped[] = "[::ffff:";
    size_t end = strlen(address);
    while (end > 0 && address[end] != ':')
        end--;
    address[end > 0 && address[end - 1] == ']' ? end - 1 : end] = 0;
    if (strncmp(address, mapped, sizeof mapped - 1) == 0 && strchr(address, '.') != nullptr)
        return address + sizeof mapped - 1;
    return address + (address[0] == '[');
}

static uint16_t port_used_by(const struct session *s)
{
    int64_t port = 0;
    return bytes_parse_i64(bytes_text(strrchr(s->gateway, ':') + 1), &port) ? (uint16_t)port : 0;
}

static bool comes_through_gateway(const struct session *s)
{
    return s->gateway != nullptr && strchr(s->gateway, ':') != nullptr;
}

/* A script uses the port of its client. */
static const struct session *port_user_of(const struct session *s)
{
    return s->caller != nullptr ? s->caller : s;
}

static struct bytes ports_of_gateway(const struct session *s)
{
    const struct tunnels *carrier = s->route->tunnel->carrier;
    return carrier != nullptr ? carrier->ports : bytes_of(nullptr, 0);
}

static struct greeting_port port_of_shard(const struct session *s, uint32_t shard)
{
    return greeting_find_port(ports_of_gateway(s), s->clients->shards->shards[shard].name);
}

/* The host is the one at which this client has reached the gateway. */
bool gateway_ports_find(const struct session *s, uint32_t shard, char host[ADDRESS_HOST_BYTES + 1],
                        uint16_t *port)
{
    char address[TUNNEL_ADDRESS_BYTES];
    s = port_user_of(s);
    if (!comes_through_gateway(s))
        return false;
    snprintf(address, sizeof address, "%s", s->gateway);
    snprintf(host, ADDRESS_HOST_BYTES + 1, "%s", address_cut_to_host(address));
    *port = port_of_shard(s, shard).port;
    /* The gateway may not have sent its ports yet. */
    if (*port == 0 && shard == s->clients->shards->own)
        *port = port_used_by(s);
    return true;
}

bool gateway_ports_is_down(const struct session *s, uint32_t shard)
{
    return comes_through_gateway(s) && port_of_shard(s, shard).is_down;
}

static uint32_t shard_of_row(const struct shard_map *map, struct bytes name)
{
    for (uint32_t shard = 0; shard < map->shard_count; shard++) {
        if (bytes_equal(name, bytes_text(map->shards[shard].name)))
            return shard;
    }
    return GATEWAY_PORT_VACANT;
}

uint32_t gateway_ports_shard_of(const struct session *s)
{
    const struct shard_map *map = s->clients->shards;
    s = port_user_of(s);
    if (!comes_through_gateway(s))
        return map->own;
    const uint16_t own = port_of_shard(s, map->own).port, used = port_used_by(s);
    if (own == 0 || own == used)
        return map->own;
    struct frame_reader ports = {.rest = ports_of_gateway(s)};
    for (struct greeting_port row; greeting_take_port(&ports, &row);) {
        if (row.port == used)
            return shard_of_row(map, row.shard);
    }
    return GATEWAY_PORT_OF_URL;
}

/* The URL of a single shard also serves clients that follow no MOVED. */
bool gateway_ports_has_own_keys(const struct session *s)
{
    const struct shard_map *map = s->clients->shards;
    if (!s->is_sharded)
        return true;
    const uint32_t shard = gateway_ports_shard_of(s);
    return shard == map->own ||
           (shard == GATEWAY_PORT_OF_URL && map->shards[map->own].slot_count == SHARD_SLOTS);
}

bool gateway_ports_is_empty(const struct session *s)
{
    const struct shard_map *map = s->clients->shards;
    if (!s->is_sharded)
        return false;
    const uint32_t shard = gateway_ports_shard_of(s);
    return shard == GATEWAY_PORT_VACANT ||
           (shard != map->own && shard < map->shard_count && map->shards[shard].slot_count == 0);
}
