/* Finds the follower behind a guest. Routes need this, and carriers.c needs routes. */
#include "carrier_internal.h"

#include "kv/client/route.h"

struct link *carrier_link_of(const struct tunnel *t)
{
    if (t->carrier == nullptr || t->carrier->link != nullptr)
        return tunnel_link(t);
    const struct session *s = container_of(t->carrier, struct carrier, tunnels)->job.session;
    return s->is_guest ? tunnel_link(s->route->tunnel) : nullptr;
}
