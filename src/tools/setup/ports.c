/* Finds ports that another program has, before a restart would leave the node down. */
#include "setup.h"

#include "kv/server/docker_bridge.h"
#include "kv/server/socket.h"

static bool is_freed_by_restart(const struct setup *s, uint16_t port)
{
    const struct local_node *n = &s->tool->local;
    if (!s->node_runs && s->role != SETUP_GATEWAY)
        return false;
    if (n->has_read_service_file)
        return port == n->port || port == n->leader_port || port == s->old.http_port;
    return port == s->old.port || port == s->old.leader_port || port == s->old.http_port;
}

/* A member on this machine needs its ports, even if it is stopped now. */
static bool is_port_of_member(const struct setup *s, uint16_t port)
{
    const struct options *o = &s->neighbor;
    for (const struct machine *m = s->machines; m < s->machines + s->machine_count; m++) {
        if (m->address.port == port && !options_is_loopback(m->address.host) &&
            address_is_local(m->address.host))
            return true;
    }
    return port == o->port || port == o->leader_port || port == o->tls_port || port == o->http_port;
}

uint16_t setup_find_gateway_port(const struct setup *s, const char *host)
{
    bool is_taken[SETUP_GATEWAY_PORTS];
    for (unsigned i = 0; i < SETUP_GATEWAY_PORTS; i++) {
        const uint16_t port = (uint16_t)(SETUP_REDIS_PORT + i);
        is_taken[i] = is_port_of_member(s, port) || port == s->old.http_port ||
                      (!is_freed_by_restart(s, port) && socket_port_is_taken(host, port));
    }
    return setup_choose_gateway_port(is_taken);
}

/* The gateway would start anyway, and the containers would send their password to the other program. */
static bool is_taken_on_bridge(const struct setup *s, uint16_t port)
{
    char ip[INET_ADDRSTRLEN];
    const bool is_own = s->old.gateway.containers && socket_port_is_taken(s->old.bind, port);
    return s->planned.gateway.containers && !is_own && port == s->planned.port &&
           docker_bridge_address(ip) && socket_port_is_taken(ip, port);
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
    if (s->request.dir != nullptr && s->self != nullptr && !address_is_local(s->self->address.host))
        return 0; /* the files are for another machine, or for a container */
    for (size_t i = 0; i < sizeof ports / sizeof ports[0]; i++) {
        if (is_taken_on_bridge(s, ports[i].number) ||
            (!is_freed_by_restart(s, ports[i].number) &&
             socket_port_is_taken(ports[i].host, ports[i].number)))
            return tool_fail(s->tool, STATUS_FAILED,
                             "another program listens on port %u; nothing was changed. Stop it, or "
                             "set another `%s` in %s",
                             ports[i].number, ports[i].setting, s->config);
    }
    return 0;
}
