#include "new_address.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>

/* The port may be that of the old Redis, so it gets no password. Only simple-kv answers this line with a number or "ERROR". */
static bool is_node_port(const struct remote *node, uint64_t port)
{
    struct allocator allocator = allocator_of_c_library();
    struct remote r;
    remote_init(&r, node->name, &allocator);
    r.address = node->address;
    char *digits = strrchr(r.address.url, ':') + 1;
    snprintf(digits, sizeof r.address.url - (size_t)(digits - r.address.url), "%" PRIu64, port);
    buffer_append_text(&r.io.requests, "INFO\n");
    bool answers = upstream_connect(&r.io, &r.address) == 0 && upstream_read_more(&r.io) == 0;
    uint8_t first = answers ? buffer_bytes(&r.io.replies).data[0] : 0;
    remote_close(&r);
    return isdigit(first) || first == 'E';
}

/* In a container, a port can be published under another number. Returns 0 if none can be reached. */
static uint64_t find_reachable_port(const struct remote *node)
{
    uint64_t own = remote_number(node, "leader_port");
    uint64_t published = remote_number(node, "leader_port_published");
    if (remote_field_is(node, "tcp_port", node->address.port) && is_node_port(node, own))
        return own;
    uint64_t other = published != 0 ? published : own;
    return is_node_port(node, other) ? other : 0;
}

/* True behind a gateway or a follower's leader port. INFO then has the ports of the leader, which may be on another host. */
static bool is_forwarded(struct remote *r)
{
    for (struct bytes rest = remote_try(r, "CLIENT INFO").text; rest.size > 0;) {
        if (bytes_equal(bytes_take_until(&rest, ' '), bytes_text("fd=-1")))
            return true;
    }
    return false;
}

void new_address_find(struct tool *t, const struct tool_node *node, struct bytes host,
                      char words[NEW_ADDRESS_BYTES])
{
    struct remote r;
    tool_connect(t, node, &r);
    remote_query(&r, "INFO all");
    uint64_t own = remote_number(&r, "leader_port"), port = 0;
    if (own != 0)
        port = is_forwarded(&r) ? strtoull(r.address.port, NULL, 10) : find_reachable_port(&r);
    const char *scheme = r.address.ca != NULL ? "rediss" : "redis";
    if (r.status != 0)
        snprintf(words, NEW_ADDRESS_BYTES, "a leader port (%s status lists them)", t->cli);
    else if (own == 0)
        snprintf(words, NEW_ADDRESS_BYTES,
                 "%s://%.*s:%s. This is a local port: %s has no leader port "
                 "(docs/guide/guarantees.md)",
                 scheme, (int)host.size, host.data, r.address.port, node->name);
    else if (port == 0)
        snprintf(words, NEW_ADDRESS_BYTES,
                 "the address at which they reach port %" PRIu64 " of %s, its leader port", own,
                 node->name);
    else
        snprintf(words, NEW_ADDRESS_BYTES, "%s://%.*s:%" PRIu64, scheme, (int)host.size, host.data,
                 port);
    remote_close(&r);
}
