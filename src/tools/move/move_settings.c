#include "move_settings.h"

#include "../shared/eviction_rule.h"

#include "kv/data/eviction.h"
#include "kv/server/description.h"

#define SETTING_VALUE_BYTES 32U
#define DEFAULT_POLICY      "noeviction"

/* From the least durable. */
static const char *const SYNC_MODES[] = {"no", "everysec", "always"};

/* A node without a data directory has no mode. */
static size_t rank_of_sync(struct bytes mode)
{
    size_t rank = sizeof SYNC_MODES / sizeof *SYNC_MODES - 1;
    while (rank > 0 && !bytes_equal(mode, bytes_text(SYNC_MODES[rank])))
        rank--;
    return rank;
}

/* Only a leader port changes appendfsync on all nodes, and for good. */
static bool set_in_cluster(struct move *m, const char *name, const char *value)
{
    struct remote leader;
    move_connect_to_leader(m, &leader);
    const struct upstream_reply a = remote_try(&leader, "CONFIG SET %s %s", name, value);
    if (move_is_refusal(a, "ERR") || move_is_refusal(a, "NOPERM"))
        move_say(m, "Warning: the cluster refuses \"%s %s\", which Redis has: %.*s", name, value,
                 (int)a.text.size, a.text.data);
    else
        remote_check(&leader, a);
    if (a.kind == '+')
        move_say(m, "The cluster now has \"%s %s\", because of the setting of Redis.", name, value);
    const bool is_settled = leader.status == 0;
    if (!is_settled)
        move_say(m, "Not switched: cannot set %s: %s.", name, leader.io.reason);
    remote_close(&leader);
    return is_settled;
}

/* INFO has the policy, even if CONFIG is forbidden. */
static void read_policy(struct remote *r, char policy[SETTING_VALUE_BYTES])
{
    const struct bytes text = fields_text(remote_try(r, "INFO memory").text, "maxmemory_policy");
    (void)snprintf(policy, SETTING_VALUE_BYTES, "%.*s", (int)text.size, (const char *)text.data);
}

static bool copy_policy(struct move *m)
{
    char wanted[SETTING_VALUE_BYTES], present[SETTING_VALUE_BYTES];
    read_policy(m->redis, wanted);
    read_policy(m->node, present);
    if (wanted[0] == '\0' || present[0] == '\0' || strcmp(wanted, present) == 0)
        return true;
    /* With cache-keys, the default is a choice: libraries of queues check for it. */
    const bool has_cache_keys =
        fields_text(remote_try(m->node, "TRANSFER STATUS").text, "cache_keys").size > 0;
    if (strcmp(present, DEFAULT_POLICY) == 0 && !has_cache_keys)
        return set_in_cluster(m, "maxmemory-policy", wanted);
    move_say(m, "The cluster keeps its maxmemory-policy %s. Redis has %s.", present, wanted);
    return true;
}

static size_t read_sync_of_redis(struct move *m)
{
    struct remote *redis = m->redis;
    const bool appends = fields_is(remote_try(redis, "INFO persistence").text, "aof_enabled", "1");
    struct bytes mode;
    if (remote_setting(redis, bytes_text("appendfsync"), &mode))
        return appends ? rank_of_sync(mode) : 0;
    if (redis->status == 0)
        move_say(m, "Redis refuses CONFIG GET, so the cluster keeps its own appendfsync.");
    return 0;
}

/* CONFIG SET gives all nodes one mode, so it must be at least that of the most durable node. */
static bool raise_sync(struct move *m)
{
    const size_t wanted = read_sync_of_redis(m);
    size_t least = wanted, most = wanted;
    struct bytes info = remote_try(m->node, "INFO default members").text, member;
    const bool has_leader_port = fields_number(info, "leader_port") != 0;
    while (description_take_member(&info, &member)) {
        const size_t rank = rank_of_sync(fields_text(member, "fsync"));
        least = rank < least ? rank : least;
        most = rank > most ? rank : most;
    }
    if (least < wanted && !has_leader_port)
        move_say(m,
                 "Warning: without a leader port, appendfsync changes only on %s, and only until "
                 "it restarts. Give all nodes --fsync %s.",
                 m->node->name, SYNC_MODES[most]);
    return least == wanted || set_in_cluster(m, "appendfsync", SYNC_MODES[most]);
}

void move_settings_check(struct move *m)
{
    struct eviction_rule cluster, redis;
    eviction_rule_read(&cluster, m->node, true);
    if (!cluster.cache_keys.is_set)
        return;
    eviction_rule_read(&redis, m->redis, false);
    const char *keys = cluster.cache_keys.text, *policy = eviction_policy_name(redis.policy);
    const bool redis_evicts = eviction_rule_evicts(&redis);
    if (m->node->status != 0 || m->redis->status != 0)
        return;
    if (m->request.is_inward)
        move_say(
            m,
            "After the switch, a full cluster evicts the keys of its cache-keys \"%s\", and no "
            "others. Redis evicts %s%s.",
            keys, redis_evicts ? "by " : "nothing", redis_evicts ? policy : "");
    else if (redis_evicts)
        steps_object(&m->steps, STATUS_FAILED, m->redis->name,
                     "it could evict keys (%s) that the cluster keeps, because Redis has no "
                     "cache-keys. Set its maxmemory-policy to noeviction. If it may evict them, "
                     "set the policy again after the move",
                     policy);
    else
        move_say(m, "Warning: Redis has no cache-keys, so it will not evict \"%s\".", keys);
}

bool move_settings_copy(struct move *m)
{
    return !m->request.is_inward || (copy_policy(m) && raise_sync(m));
}
