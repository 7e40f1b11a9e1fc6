/* The tips of COMMAND INFO: see tips.h. */
#include "kv/commands/tips.h"

#define TIPS_MAX 3u

#define ALL_NODES    "request_policy:all_nodes"
#define ALL_SHARDS   "request_policy:all_shards"
#define MULTI_SHARD  "request_policy:multi_shard"
#define ALL_SUCCEED  "response_policy:all_succeeded"
#define SUMMED       "response_policy:agg_sum"
#define SPECIAL      "response_policy:special"
#define ANY_OUTPUT   "nondeterministic_output"
#define IN_ANY_ORDER "nondeterministic_output_order"

static const struct {
    const char *tips[TIPS_MAX]; /* in the order of Redis */
    const char *commands; /* as command_name() writes them */
} TIPS[] = {
    {{MULTI_SHARD}, "mget"},
    {{MULTI_SHARD, ALL_SUCCEED}, "mset msetex"},
    {{MULTI_SHARD, SUMMED}, "del exists touch unlink"},
    {{ALL_SHARDS, ALL_SUCCEED},
     "flushall flushdb function|delete function|flush function|load function|restore "
     "memory|purge ping"},
    {{ALL_SHARDS, SUMMED}, "dbsize"},
    {{ALL_SHARDS, "response_policy:agg_logical_and"}, "script|exists"},
    {{ALL_SHARDS, "response_policy:agg_min"}, "wait waitaof"},
    {{ALL_SHARDS, "response_policy:one_succeeded"}, "function|kill script|kill"},
    {{ALL_SHARDS, IN_ANY_ORDER}, "keys"},
    {{ALL_SHARDS, SPECIAL, ANY_OUTPUT}, "randomkey"},
    {{ALL_NODES, ALL_SUCCEED},
     "acl|deluser acl|save acl|setuser client|setinfo client|setname config|resetstat "
     "config|rewrite config|set script|flush script|load slowlog|reset"},
    {{ALL_NODES, SUMMED}, "latency|reset"},
    {{ALL_NODES, SUMMED, ANY_OUTPUT}, "slowlog|len"},
    {{ALL_NODES, ANY_OUTPUT}, "slowlog|get"},
    {{ANY_OUTPUT, ALL_SHARDS, SPECIAL},
     "function|stats info memory|doctor memory|malloc-stats memory|stats"},
    {{ANY_OUTPUT, ALL_NODES, SPECIAL},
     "latency|doctor latency|histogram latency|history latency|latest"},
    {{ANY_OUTPUT, "request_policy:special", SPECIAL}, "scan"},
    {{ANY_OUTPUT},
     "client|info client|list dump hpttl hrandfield hscan httl lastsave object|encoding "
     "object|freq object|idletime object|refcount pttl spop srandmember sscan time ttl xadd "
     "xautoclaim xclaim xinfo|consumers xpending xtrim zrandmember zscan"},
    {{IN_ANY_ORDER},
     "command command|docs command|info command|list function|list hgetall hkeys hvals "
     "module|list sdiff sinter smembers sunion"},
};

static bool tips_list_has(const char *commands, struct bytes name)
{
    struct bytes rest = bytes_text(commands);
    while (rest.size > 0) {
        if (bytes_equal(bytes_take_word(&rest), name))
            return true;
    }
    return false;
}

/* Returns TIPS_MAX tips, of which the last ones may be NULL. */
static const char *const *tips_of(struct bytes name)
{
    static const char *const NONE[TIPS_MAX] = {nullptr};
    for (size_t row = 0; row < sizeof TIPS / sizeof TIPS[0]; row++) {
        if (tips_list_has(TIPS[row].commands, name))
            return TIPS[row].tips;
    }
    return NONE;
}

const char *tips_value(struct bytes name, const char *tip)
{
    const char *const *tips = tips_of(name);
    for (size_t i = 0; i < TIPS_MAX && tips[i] != nullptr; i++) {
        if (strncmp(tips[i], tip, strlen(tip)) == 0)
            return tips[i] + strlen(tip);
    }
    return "";
}

void tips_reply(struct reply *r, const struct command *c)
{
    char text[COMMAND_FULL_NAME_BYTES];
    const char *const *tips = tips_of(bytes_text(command_name(c, text)));
    size_t count = 0;
    while (count < TIPS_MAX && tips[count] != nullptr)
        count++;
    reply_set(r, count);
    for (size_t i = 0; i < count; i++)
        reply_value_text(r, tips[i]);
}
