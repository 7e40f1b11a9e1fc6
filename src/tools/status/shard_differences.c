#include "shard_differences.h"

#include "../shared/approach.h"
#include "../shared/node_users.h"
#include "kv/data/settings_table.h"

#include <stdlib.h>

/* Of one shard. */
struct shard_setup {
    const char *name; /* NULL = not read */
    struct node_users users;
    bool has_users;
    struct buffer settings; /* lines "name:value" */
};

struct shard_comparison {
    struct approach_shards shards;
    struct shard_map map;
    struct remote remote;
};

/* These two follow the size of a machine. */
static bool is_compared_setting(enum setting_id id)
{
    return id != SETTING_MAX_MEMORY && id != SETTING_MAX_CLIENTS;
}

static void read_shard_settings(struct remote *r, struct buffer *lines)
{
    struct bytes names[SETTING_IDS];
    for (enum setting_id id = 0; id < SETTING_IDS; id++)
        names[id] = bytes_text(SETTING_ROWS[id].name);
    remote_ask(r, "CONFIG GET", SETTING_IDS, names);
    for (int64_t left = remote_read(r, '*').number; left > 0 && r->status == 0; left--) {
        buffer_append(lines, remote_read(r, '$').text);
        buffer_append_text(lines, left % 2 == 0 ? ":" : "\n");
    }
    if (r->status != 0 || buffer_failed(lines))
        buffer_close(lines);
}

static void read_shard_setup(struct shard_comparison *c, uint32_t shard, struct shard_setup *to)
{
    struct remote *r = &c->remote;
    to->name = c->map.shards[shard].name;
    approach_shard_leader(&c->shards, shard, r);
    node_users_read(&to->users, r);
    to->has_users = r->status == 0;
    if (remote_refused_with(r, ""))
        r->status = 0;
    buffer_init(&to->settings, c->shards.allocator);
    read_shard_settings(r, &to->settings);
}

static void close_shard_setup(struct shard_setup *setup)
{
    if (setup->name == nullptr)
        return;
    node_users_close(&setup->users);
    buffer_close(&setup->settings);
}

static void compare_shard_setups(const struct shard_setup *a, const struct shard_setup *b,
                                 struct buffer *out)
{
    char names[NODE_USERS_NAMES_BYTES];
    const struct bytes of_a = buffer_bytes(&a->settings), of_b = buffer_bytes(&b->settings);
    if (a->has_users && b->has_users &&
        node_users_differ(buffer_bytes(&a->users.stored), buffer_bytes(&b->users.stored), names))
        buffer_printf(out,
                      "the shards %s and %s differ in these stored users:%s. To change all shards, "
                      "send ACL SETUSER or ACL DELUSER with `simple-kv call`\n",
                      a->name, b->name, names);
    for (enum setting_id id = 0; id < SETTING_IDS && of_a.size > 0 && of_b.size > 0; id++) {
        const char *name = SETTING_ROWS[id].name;
        const struct bytes x = fields_text(of_a, name), y = fields_text(of_b, name);
        if (is_compared_setting(id) && !bytes_equal(x, y))
            buffer_printf(out,
                          "%s is \"%.*s\" on shard %s, but \"%.*s\" on shard %s. To change all "
                          "shards, send CONFIG SET with `simple-kv call`\n",
                          name, (int)x.size, x.size > 0 ? (const char *)x.data : "", a->name,
                          (int)y.size, y.size > 0 ? (const char *)y.data : "", b->name);
    }
}

/* A closed shard waits for a restore, which brings its users and settings. A CONFIG SET would keep the settings out. */
static bool is_compared_shard(const struct overview *s, struct bytes shard)
{
    for (size_t i = 0; i < s->count; i++) {
        const struct bytes m = overview_member(s, i);
        if (fields_is(m, "shard_is_closed", "1") && bytes_equal(fields_text(m, "shard"), shard))
            return false;
    }
    return overview_has_leader_of(s, shard);
}

static void compare_all_shards(struct shard_comparison *c, struct overview *s)
{
    struct shard_setup first = {};
    for (uint32_t i = 0; i < c->map.shard_count; i++) {
        struct shard_setup other = {};
        if (memchr(c->map.owners, (int)i, SHARD_SLOTS) == nullptr ||
            !is_compared_shard(s, bytes_text(c->map.shards[i].name)))
            continue;
        read_shard_setup(c, i, first.name == nullptr ? &first : &other);
        if (other.name != nullptr)
            compare_shard_setups(&first, &other, &s->differences);
        close_shard_setup(&other);
    }
    close_shard_setup(&first);
}

void shard_differences_find(struct overview *s, struct tool *t)
{
    struct shard_comparison *c = s->map_source != nullptr ? calloc(1, sizeof *c) : nullptr;
    if (c == nullptr)
        return;
    c->shards.tool = t;
    c->shards.allocator = &t->allocator;
    c->shards.map = &c->map;
    approach_read_map(&c->shards, s->map_source->address, &c->remote);
    if (c->remote.status == 0)
        compare_all_shards(c, s);
    remote_close(&c->remote);
    free(c);
}
