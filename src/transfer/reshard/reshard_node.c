#include "reshard_node.h"

#include <stdlib.h>

void reshard_node_open(struct remote *n, const struct shard_map *map,
                       const struct shard_node *listed, struct allocator *allocator)
{
    const char *ca = getenv("REDIS_CA"), *user = getenv("KV_USER");
    char address[ADDRESS_TEXT_BYTES], url[UPSTREAM_TEXT_BYTES];
    remote_init(n, map->shards[listed->shard].name, allocator);
    address_text(listed->host, listed->port, address);
    snprintf(url, sizeof url, "redis%s://%s", ca != NULL && ca[0] != '\0' ? "s" : "", address);
    if (upstream_parse_address(&n->io, url, &n->address) != 0)
        n->status = STATUS_USAGE;
    if (n->status == 0 && user != NULL && n->address.password[0] != '\0')
        snprintf(n->address.user, sizeof n->address.user, "%s", user);
    remote_connect(n);
    remote_query(n, "RESHARD");
}
