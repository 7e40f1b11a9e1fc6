/* Chooses the address of a node that a client can reach. */
#include "places.h"

#include "kv/client/carriers.h"
#include "kv/client/clients.h"
#include "kv/client/gateway_ports.h"
#include "kv/data/replica.h"
#include "kv/peer/link.h"
#include "kv/peer/mesh.h"

#include <stdio.h>

static bool is_loopback(const char *host)
{
    return strncmp(host, "127.", 4) == 0 || strcmp(host, "::1") == 0 ||
           strcmp(host, "localhost") == 0;
}

/* Returns where a node is that has not said so, or that is on this machine. The address that the client has used is
 * best, but that of a guest belongs to another node. That one knows where this node is. */
static const char *host_nearby(const struct session *s, const struct member *m, const char *used)
{
    const char *known = m->host;
    const struct link *l = s->is_guest ? carrier_link_of(s->route->tunnel) : nullptr;
    if (l != nullptr && known[0] == 0)
        known = l->own_host;
    return known[0] == 0 || (is_loopback(known) && !is_loopback(used)) ? used : known;
}

struct place place_of(const struct session *s, const struct member *m)
{
    const struct node_config *config = &s->clients->replica->config;
    const struct node_host *host = &s->clients->host;
    char theirs[TUNNEL_ADDRESS_BYTES], ours[TUNNEL_ADDRESS_BYTES];
    struct place p;
    session_addresses(s, theirs, ours, sizeof ours);
    bool published =
        m->published_port != 0 &&
        (config->publishes_to_all ||
         (host->is_neighbour != nullptr && !host->is_neighbour(address_cut_to_host(theirs))));
    snprintf(p.host, sizeof p.host, "%s",
             published && m->published_host[0] != 0 ? m->published_host
                                                    : host_nearby(s, m, address_cut_to_host(ours)));
    p.port = published ? m->published_port : m->leader_port;
    return p;
}

const struct member *place_entrance(const struct session *s)
{
    const struct link *l = s->is_guest ? tunnel_link(s->route->tunnel) : nullptr;
    return l != nullptr ? l->member : &s->clients->mesh->election.self;
}
