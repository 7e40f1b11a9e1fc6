#include "eviction_rule.h"

#include "kv/data/eviction.h"

void eviction_rule_read(struct eviction_rule *rule, struct remote *server, bool is_node)
{
    *rule = (struct eviction_rule){};
    if (is_node) {
        remote_query(server, "TRANSFER STATUS");
        if (!cache_keys_parse(remote_field(server, "cache_keys"), &rule->cache_keys))
            remote_fail(server, STATUS_FAILED,
                        "this program cannot read its cache-keys; use the version of the nodes");
    }
    remote_query(server, "INFO memory");
    rule->has_limit = remote_number(server, "maxmemory") != 0;
    const struct bytes policy = remote_field(server, "maxmemory_policy");
    /* A later Redis has more policies. */
    if (policy.size > 0 && !eviction_policy_parse(policy, &rule->policy))
        rule->policy = EVICTION_ALLKEYS_LRU;
}

bool eviction_rule_evicts(const struct eviction_rule *rule)
{
    return rule->has_limit && (rule->policy != EVICTION_NONE || rule->cache_keys.is_set);
}

enum evicted_keys eviction_rule_for_key(const struct eviction_rule *rule, struct bytes key)
{
    const struct cache_keys *keys = &rule->cache_keys;
    if (!eviction_rule_evicts(rule) || (keys->is_set && !cache_keys_match(keys, 0, key)))
        return EVICTS_NONE;
    if (rule->policy >= EVICTION_VOLATILE_LRU)
        return EVICTS_EXPIRING;
    return keys->is_set ? EVICTS_VALUES : EVICTS_ANY;
}

/* A rule treats a key like the longest prefix that it has of either rule, or like the empty key. So these stand for all keys. */
bool eviction_rule_endangers(const struct eviction_rule *source, const struct eviction_rule *target)
{
    struct eviction_rule allowed = *source;
    allowed.has_limit |= source->cache_keys.is_set;
    const struct cache_keys *both[] = {&source->cache_keys, &target->cache_keys};
    for (size_t i = 0; i < sizeof both / sizeof *both; i++) {
        for (uint32_t p = 0; p < both[i]->prefix_count; p++) {
            const struct cache_prefix prefix = both[i]->prefixes[p];
            const struct bytes key = bytes_of(both[i]->text + prefix.at, prefix.size);
            if (eviction_rule_for_key(target, key) > eviction_rule_for_key(&allowed, key))
                return true;
        }
    }
    const struct bytes empty = bytes_text("");
    return eviction_rule_for_key(target, empty) > eviction_rule_for_key(&allowed, empty);
}
