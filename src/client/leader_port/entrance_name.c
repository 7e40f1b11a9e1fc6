#include "kv/client/entrance_name.h"

#include "kv/peer/link.h"
#include "kv/peer/tunnel.h"
#include "route_internal.h"

const char *entrance_name_of(const struct session *s)
{
    const struct route *r = s->route;
    const struct link *l = r != nullptr && r->tunnel != nullptr ? tunnel_link(r->tunnel) : nullptr;
    return l != nullptr && l->member != nullptr ? l->member->name
                                                : s->clients->replica->config.name;
}
