#include "fence.h"

#include "../shared/info_text.h"

#define NO_CONFIG_FILE "ERR The server is running without a config file"

static bool read_setting(struct remote *redis, const char *name, uint64_t *value)
{
    struct bytes text;
    return remote_setting(redis, bytes_text(name), &text) && bytes_parse_u64(text, value);
}

bool fence_read(struct remote *redis, struct fence *settings)
{
    return read_setting(redis, "min-replicas-to-write", &settings->replicas) &&
           read_setting(redis, "min-replicas-max-lag", &settings->lag);
}

uint64_t fence_run(struct remote *redis)
{
    struct fence settings;
    return fence_read(redis, &settings) && settings.replicas == FENCE_REPLICAS ? settings.lag : 0;
}

uint64_t fence_run_if_any(struct remote *redis)
{
    return remote_field(redis, "min_slaves_good_slaves").size > 0 ? fence_run(redis) : 0;
}

bool fence_write(struct remote *redis, struct fence settings)
{
    return remote_try(redis, FENCE_REQUEST, settings.replicas, settings.lag).kind == '+';
}

const char *fence_save(struct remote *redis)
{
    const struct upstream_reply a = remote_try(redis, "CONFIG REWRITE");
    if (a.kind == '+')
        return nullptr;
    return bytes_equal(a.text, bytes_text(NO_CONFIG_FILE)) ? "it runs without a redis.conf"
                                                           : "its CONFIG REWRITE fails";
}

/* A switch saves the fence, and so does Sentinel in a failover. Without a CONFIG SET, the fence came from the file. */
static bool fence_may_be_saved(struct remote *redis)
{
    struct bytes calls = remote_try(redis, "INFO commandstats").text;
    struct bytes rewrites = fields_text(calls, "cmdstat_config|rewrite");
    return info_text_pair(rewrites, "calls") > info_text_pair(rewrites, "failed_calls") ||
           info_text_count(calls, "cmdstat_config|set") == 0;
}

void fence_lift(struct remote *redis, struct fence settings, bool has_switched)
{
    bool may_be_saved = fence_may_be_saved(redis);
    if (!fence_write(redis, settings))
        remote_fail(redis, STATUS_SERVER,
                    "it still refuses writes; send it CONFIG SET min-replicas-to-write %" PRIu64,
                    settings.replicas);
    if (!may_be_saved && !has_switched) /* a restart has reset the counts */
        return;
    struct upstream_reply a = remote_try(redis, "CONFIG REWRITE");
    if (may_be_saved && a.kind == '-' && !bytes_equal(a.text, bytes_text(NO_CONFIG_FILE)))
        remote_fail(
            redis, STATUS_SERVER,
            "it accepts writes, but the fence may return at a restart. Delete "
            "\"min-replicas-to-write %u\" from its redis.conf. CONFIG REWRITE answered: %.*s",
            FENCE_REPLICAS, (int)a.text.size, a.text.data);
}
