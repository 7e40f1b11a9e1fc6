/* Which keys a server may evict. `reshard` and `move` compare the rules of both sides before a key moves. */
#ifndef KV_TOOLS_SHARED_EVICTION_RULE_H
#define KV_TOOLS_SHARED_EVICTION_RULE_H

#include "remote.h"

#include "kv/data/config.h"

/* Each includes those before it. */
enum evicted_keys {
    EVICTS_NONE,
    EVICTS_EXPIRING,
    EVICTS_VALUES, /* also strings and hashes without an expiry */
    EVICTS_ANY
};

/* Zeroed: the server evicts nothing. */
struct eviction_rule {
    enum eviction_policy policy;
    struct cache_keys cache_keys;
    bool has_limit;
};

/* Reads the rule from the replies to INFO memory and, of a node, to TRANSFER STATUS. Afterwards, server->info has the first. */
void eviction_rule_read(struct eviction_rule *rule, struct remote *server, bool is_node);

bool eviction_rule_evicts(const struct eviction_rule *rule);

/* Returns which keys of this name the server may evict from database 0. */
enum evicted_keys eviction_rule_for_key(const struct eviction_rule *rule, struct bytes key);

/* True if the target may evict a key of database 0 that the source keeps. A source that has named its cache keys need not
 * have a limit. */
bool eviction_rule_endangers(const struct eviction_rule *source,
                             const struct eviction_rule *target);

#endif
