#include "leader_port.h"

#include <inttypes.h>

/* The port may be that of the old Redis, so it gets no password. */
static bool is_node_port(const struct remote *node, uint64_t port)
{
    struct remote r;
    remote_init_like(&r, node);
    char *digits = strrchr(r.address.url, ':') + 1;
    snprintf(digits, sizeof r.address.url - (size_t)(digits - r.address.url), "%" PRIu64, port);
    remote_require_node(&r);
    remote_close(&r);
    return r.status == 0;
}

/* In a container, a port can be published under another number. */
uint16_t leader_port_find_reachable(const struct remote *node)
{
    uint64_t own = remote_number(node, "leader_port");
    uint64_t published = remote_number(node, "leader_port_published");
    if (remote_field_is(node, "tcp_port", node->address.port) && is_node_port(node, own))
        return (uint16_t)own;
    uint64_t other = published != 0 ? published : own;
    return is_node_port(node, other) ? (uint16_t)other : 0;
}

enum leader_port_way leader_port_way_of(struct remote *node)
{
    enum leader_port_way way = LEADER_PORT_NOT_USED;
    for (struct bytes rest = remote_try(node, "CLIENT INFO").text; rest.size > 0;) {
        struct bytes value = bytes_take_until(&rest, ' ');
        const struct bytes field = bytes_take_until(&value, '=');
        if (bytes_equal(field, bytes_text("fd")) && bytes_equal(value, bytes_text("-1")))
            return LEADER_PORT_FORWARDED;
        if (!bytes_equal(field, bytes_text("laddr")))
            continue;
        while (value.size > 0 && memchr(value.data, ':', value.size) != nullptr)
            bytes_take_until(&value, ':');
        if (bytes_equal(value, remote_field(node, "leader_port")))
            way = LEADER_PORT_DIRECT;
    }
    return way;
}

void leader_port_enter(struct remote *node)
{
    if (remote_try(node, "TRANSFER LEADER").kind == '+')
        remote_log_in(node);
}
