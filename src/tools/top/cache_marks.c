#include "cache_marks.h"

void cache_marks_read(struct cache_marks *m, struct remote *r)
{
    struct bytes policy = remote_field(r, "maxmemory_policy");
    m->needs_expiry = bytes_equal(bytes_take_until(&policy, '-'), bytes_text("volatile"));
    struct bytes list;
    if (remote_setting(r, bytes_text("cache-keys"), &list) && !cache_keys_parse(list, &m->keys))
        m->keys = (struct cache_keys){};
}

void cache_marks_ask(const struct cache_marks *m, struct remote *r, uint8_t database,
                     struct bytes key)
{
    if (!cache_keys_match(&m->keys, database, key))
        return;
    remote_ask(r, "TYPE", 1, &key);
    remote_ask(r, "PTTL", 1, &key);
}

/* The rule is that of store_is_cache_key(). */
bool cache_marks_take(const struct cache_marks *m, struct remote *r, uint8_t database,
                      struct bytes key)
{
    static const char *const KEPT_TYPES[] = {"set", "zset", "list", "stream"};
    if (!cache_keys_match(&m->keys, database, key))
        return false;
    const struct bytes type = remote_read_any(r).text;
    bool needs_expiry = m->needs_expiry;
    for (size_t i = 0; i < sizeof KEPT_TYPES / sizeof KEPT_TYPES[0]; i++)
        needs_expiry = needs_expiry || bytes_equal(type, bytes_text(KEPT_TYPES[i]));
    const struct upstream_reply ttl = remote_read_any(r);
    return !needs_expiry || ttl.kind != ':' || ttl.number != -1;
}
