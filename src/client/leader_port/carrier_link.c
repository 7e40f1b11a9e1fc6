/* Finds the follower behind a guest. Routes need this, and carriers.c needs routes. */
#include "carrier_internal.h"

#include "kv/client/route.h"

struct link *carrier_link_of(const struct tunnel *t)
{
    if (t->carrier == NULL || t->carrier->link != NULL)
        return tunnel_link(t);
    const struct session *s = container_of(t->carrier, struct carrier, tunnels)->job.session;
    return s->is_guest ? tunnel_link(s->route->tunnel) : NULL;
}
