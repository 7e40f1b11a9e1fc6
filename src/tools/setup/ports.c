/* Finds ports that another program has, before a restart would leave the node down. */
#include "setup.h"

#include <unistd.h>

bool setup_port_is_taken(const char *host, uint16_t port)
{
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } address;
    if (port == 0 ||
        (uv_ip4_addr(host, port, &address.v4) != 0 && uv_ip6_addr(host, port, &address.v6) != 0))
        return false;
    const int probe = socket(address.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (probe < 0)
        return false;
    setsockopt(probe, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    const bool is_taken = bind(probe, &address.any, sizeof address) != 0 && errno == EADDRINUSE;
    close(probe);
    return is_taken;
}

static bool is_freed_by_restart(const struct setup *s, uint16_t port)
{
    const struct local_node *n = &s->tool->local;
    if (!s->node_runs && !options_are_for_gateway(&s->old))
        return false;
    if (n->has_read_service_file)
        return port == n->port || port == n->leader_port || port == s->old.http_port;
    return port == s->old.port || port == s->old.leader_port || port == s->old.http_port;
}

int setup_check_ports(struct setup *s)
{
    const struct options *o = &s->planned;
    const struct {
        const char *setting, *host;
        uint16_t number;
    } ports[] = {{"port", o->bind, o->port},
                 {"leader-port", o->bind, o->leader_port},
                 {"http-port", o->http_bind, o->http_port}};
    if (s->dir != NULL && s->self != NULL && !address_is_local(s->self->address.host))
        return 0; /* the files are for another machine, or for a container */
    for (size_t i = 0; i < sizeof ports / sizeof ports[0]; i++) {
        if (!is_freed_by_restart(s, ports[i].number) &&
            setup_port_is_taken(ports[i].host, ports[i].number))
            return tool_fail(s->tool, STATUS_FAILED,
                             "another program listens on port %u; nothing was changed. Stop it, or "
                             "set another `%s` in %s",
                             ports[i].number, ports[i].setting, s->config);
    }
    return 0;
}
