#include "saved_settings.h"

#include "../shards/user_tables.h"
#include "../shared/history_lock.h"
#include "../shared/info_text.h"
#include "../shared/leader_port.h"
#include "../shared/waiting.h"
#include "first_users.h"

#include "kv/base/fields.h"
#include "kv/data/settings_table.h"
#include "kv/data/setup_records.h"
#include "kv/formats/segment_file.h"

#include <inttypes.h>
#include <unistd.h>

#define VALUE_LIMIT "proto-max-bulk-len"
#define CACHE_KEYS  "cache-keys"

/* The node that gets the keys hears of a setting from its leader. */
#define SPREAD_WAIT_MS 10000u
#define SPREAD_POLL_MS 20u

struct saved_setting {
    struct bytes name, value;
    bool needs_cache_keys;
};

/* Skips the id of the installation, and the names of later versions. False at the end. */
static bool take_saved_setting(struct bytes *setup, struct saved_setting *s)
{
    while (setup->size > 0) {
        s->value = bytes_take_until(setup, '\n');
        s->name = bytes_take_until(&s->value, ':');
        s->needs_cache_keys = bytes_equal(s->name, bytes_text(SETUP_CACHE_POLICY));
        if (s->needs_cache_keys)
            s->name = bytes_text(SETTING_ROWS[SETTING_EVICTION].name);
        if (setting_find(s->name) != SETTING_IDS)
            return true;
    }
    return false;
}

/* The new cluster may have smaller machines, or fewer. */
static bool depends_on_machines(const struct saved_setting *s)
{
    const enum setting_id id = setting_find(s->name);
    return id == SETTING_MAX_MEMORY || id == SETTING_MAX_CLIENTS || id == SETTING_MIN_REPLICAS;
}

/* Returns the value, borrowed until the next request; "?" if the node does not tell. */
static struct bytes present_setting(struct remote *node, struct bytes name)
{
    struct bytes value;
    return remote_setting(node, name, &value) ? value : bytes_text("?");
}

static bool is_in_force(struct remote *node, const struct saved_setting *s)
{
    return bytes_equal(present_setting(node, s->name), s->value);
}

/* Returns the names of all settings that CONFIG SET has stored, borrowed until the next request; "-" = none.
 * Empty if the node does not tell. */
static struct bytes stored_setting_names(struct remote *node)
{
    return fields_text(remote_try(node, "TRANSFER STATUS").text, "settings");
}

static bool stores_setting(struct remote *node, struct bytes name)
{
    return info_text_lists(stored_setting_names(node), name);
}

static struct saved_setting find_saved_setting(struct bytes setup, const char *name)
{
    return (struct saved_setting){.name = bytes_text(name), .value = fields_text(setup, name)};
}

static bool is_written(struct remote *node, const struct saved_setting *s)
{
    return s->value.size > 0 && stores_setting(node, s->name) && is_in_force(node, s);
}

/* A restore that was interrupted may have written the two settings that come before the keys. */
static bool has_no_own_settings(struct remote *node, struct bytes setup)
{
    const struct saved_setting limit = find_saved_setting(setup, VALUE_LIMIT),
                               cache = find_saved_setting(setup, CACHE_KEYS);
    size_t count = 0;
    struct bytes names = stored_setting_names(node);
    if (bytes_equal(names, bytes_text("-")))
        return true;
    for (; names.size > 0; count++)
        bytes_take_until(&names, ',');
    return count > 0 && count == (size_t)is_written(node, &limit) + is_written(node, &cache);
}

/* --- the plan --------------------------------------------------------------------------------- */

static void list_setting(struct buffer *list, const struct saved_setting *s)
{
    const char *quote =
        s->value.size == 0 || memchr(s->value.data, ' ', s->value.size) != nullptr ? "\"" : "";
    buffer_printf(list, "%s%.*s %s%.*s%s", buffer_size(list) > 0 ? ", " : "", (int)s->name.size,
                  (const char *)s->name.data, quote, (int)s->value.size,
                  (const char *)s->value.data, quote);
}

static void tell_settings(const struct visit *v, const char *fate, const struct buffer *list,
                          const char *advice)
{
    if (buffer_size(list) > 0)
        tool_say("Settings%s%s that %s: %.*s%s", v->map != nullptr ? " of " : "",
                 v->map != nullptr ? v->node->name : "", fate, (int)buffer_size(list),
                 (const char *)buffer_bytes(list).data, advice);
}

void saved_settings_plan(struct saved_users *u, const struct visit *v)
{
    const struct user_tables *from;
    struct bytes setup = user_tables_choose_setup(u->backups, u->backup_count, v, &from);
    struct saved_setting s;
    struct buffer list, for_machines, staying;
    if (!take_saved_setting(&(struct bytes){setup.data, setup.size}, &s))
        return;
    const bool is_fresh =
        first_users_succeed(v->node, from->created_ms) || has_no_own_settings(v->node, setup);
    const bool come_back = is_fresh && (u->takes_foreign || user_tables_are_of(from, v->node));
    buffer_init(&list, &u->tool->allocator);
    buffer_init(&for_machines, &u->tool->allocator);
    buffer_init(&staying, &u->tool->allocator);
    while (take_saved_setting(&setup, &s)) {
        struct buffer *fate = depends_on_machines(&s) ? &for_machines : &list;
        if (!is_fresh || stores_setting(v->node, s.name))
            fate = &staying;
        if ((come_back && fate == &list) || !is_in_force(v->node, &s))
            list_setting(fate, &s);
    }
    tell_settings(v, come_back ? "come back, and stay after an undo" : "are left out", &list, "");
    tell_settings(v, "differ in the backup, and stay as they are", &staying,
                  "\n  This cluster may have changed them on purpose. CONFIG SET changes them.");
    tell_settings(v, "depend on the machines, and do not come back", &for_machines,
                  "\n  If they suit this cluster, set them with CONFIG SET afterwards.");
    u->gets_settings[v->shard] = come_back && buffer_size(&list) > 0;
    u->come_back |= u->gets_settings[v->shard];
    u->has_left_out |= !come_back && buffer_size(&list) > 0;
    buffer_close(&staying);
    buffer_close(&for_machines);
    buffer_close(&list);
}

/* --- writing ---------------------------------------------------------------------------------- */

static struct bytes planned_setup(const struct saved_users *u, const struct visit *v)
{
    const struct user_tables *from;
    return u->gets_settings[v->shard]
               ? user_tables_choose_setup(u->backups, u->backup_count, v, &from)
               : bytes_text("");
}

/* The value is empty unless the setting comes back. */
static struct saved_setting planned_setting(const struct saved_users *u, const struct visit *v,
                                            const char *name)
{
    struct saved_setting s = find_saved_setting(planned_setup(u, v), name);
    if (s.value.size > 0 && stores_setting(v->node, s.name))
        s.value.size = 0;
    return s;
}

/* Returns false if the node has not taken it. */
static bool write_setting(struct saved_users *u, struct remote *leader,
                          const struct saved_setting *s)
{
    remote_ask(leader, "CONFIG SET", 2, (struct bytes[]){s->name, s->value});
    const struct upstream_reply a = remote_read_any(leader);
    if (a.kind == '-')
        tool_warn(u->tool, "%s: the setting %.*s does not come back: %.*s", leader->name,
                  (int)s->name.size, (const char *)s->name.data, (int)a.text.size,
                  (const char *)a.text.data);
    else if (!stores_setting(leader, s->name) && leader->status == 0)
        tool_warn(u->tool,
                  "%s has no leader port, so %.*s holds only on this node, until it restarts. Add "
                  "it to the options",
                  leader->name, (int)s->name.size, (const char *)s->name.data);
    return a.kind == '+';
}

static bool has_cache_keys(struct remote *node)
{
    return fields_text(remote_try(node, "TRANSFER STATUS").text, "cache_keys").size > 0;
}

/* Without cache-keys, a policy evicts any key. So that setting is written first, or cleared last. */
void saved_settings_write(struct saved_users *u, const struct visit *v)
{
    struct bytes setup = planned_setup(u, v);
    struct saved_setting s, cache = planned_setting(u, v, CACHE_KEYS);
    bool clears_cache_keys = false;
    if (cache.value.size > 0)
        write_setting(u, v->node, &cache);
    while (take_saved_setting(&setup, &s)) {
        if (stores_setting(v->node, s.name))
            continue;
        if (setting_find(s.name) == SETTING_CACHE_KEYS)
            clears_cache_keys = s.value.size == 0;
        else if (s.needs_cache_keys && !has_cache_keys(v->node))
            tool_warn(u->tool, "%s: without " CACHE_KEYS ", maxmemory-policy does not come back",
                      v->node->name);
        else if (!depends_on_machines(&s))
            write_setting(u, v->node, &s);
    }
    if (clears_cache_keys)
        write_setting(u, v->node, &cache);
}

/* --- settings that come before the keys ------------------------------------------------------- */

static void await_setting(struct tool *t, const struct saved_setting *s)
{
    const uint64_t begun_ms = upstream_clock_ms();
    struct waiting waiting = {};
    struct remote r;
    tool_connect(t, t->node, &r);
    while (!is_in_force(&r, s) && r.status == 0 && upstream_clock_ms() - begun_ms < SPREAD_WAIT_MS)
        waiting_sleep(&waiting, SPREAD_POLL_MS, t->node->name, "it lacks the new setting");
    remote_close(&r);
}

static void write_early(struct saved_users *u, const struct visit *v, const struct saved_setting *s)
{
    leader_port_enter(v->node);
    const bool is_taken = write_setting(u, v->node, s);
    if (steps_take_failure(&u->tool->steps, v->node, "nothing was written") && is_taken &&
        v->map == nullptr)
        await_setting(u->tool, s);
}

/* Returns the exit status. */
static int ask_to_write_early(const struct saved_users *u, const char *question)
{
    struct tool *t = u->tool;
    if (!u->asks)
        return 0;
    if (!tool_is_terminal(STDIN_FILENO))
        return tool_misused(t, "%s changes this setting; --yes says that it may", t->command->name);
    history_lock_weaken(t);
    if (!tool_agrees(question))
        return tool_fail(t, STATUS_FAILED, "nothing was written");
    history_lock_tighten(t);
    return 0;
}

/* --- cache keys ------------------------------------------------------------------------------- */

struct cache_admission {
    struct saved_users *users;
    bool is_needed, is_allowed;
};

static bool has_memory_limit(struct remote *node)
{
    return fields_number(remote_try(node, "TRANSFER STATUS").text, "lowest_maxmemory") !=
           UINT64_MAX;
}

/* A node of an older version has no such setting. */
static void admit_cache_of(void *admission, const struct visit *v)
{
    struct cache_admission *a = admission;
    const struct saved_setting cache = planned_setting(a->users, v, CACHE_KEYS);
    if (cache.value.size == 0 || !has_memory_limit(v->node) || is_in_force(v->node, &cache) ||
        bytes_equal(present_setting(v->node, cache.name), bytes_text("?")))
        return;
    a->is_needed = true;
    if (a->is_allowed)
        write_early(a->users, v, &cache);
}

int saved_settings_admit_cache(struct saved_users *u)
{
    struct tool *t = u->tool;
    struct cache_admission a = {.users = u};
    int status = u->come_back ? visit_shards(t, u->of_all_shards, admit_cache_of, &a) : 0;
    if (status != 0 || !a.is_needed)
        return status;
    tool_say("The cache counts as free room, so " CACHE_KEYS " comes back before the keys.");
    if (u->only_tries) {
        tool_say("--try changes no setting, so it may find too little room.");
        return 0;
    }
    status = ask_to_write_early(
        u,
        "Set " CACHE_KEYS " now, so that the nodes may evict these keys, and then check the keys?");
    if (status != 0)
        return status;
    a.is_allowed = true;
    status = visit_shards(t, u->of_all_shards, admit_cache_of, &a);
    return status != 0 ? status : tool_go_ahead(t);
}

/* --- long values ------------------------------------------------------------------------------ */

struct admission {
    struct saved_users *users;
    const struct input *inputs;
    size_t count;
    bool has_measured, is_needed, is_allowed;
    uint64_t longest_bytes;
};

/* The check of the keys reports a file that cannot be read. */
static uint64_t longest_value(FILE *backup, struct allocator *allocator)
{
    struct segment_file f;
    struct segment_entry e;
    uint64_t longest = 0;
    rewind(backup);
    int more = segment_file_open(&f, backup, allocator);
    more = more != 0 ? more : segment_file_header(&f);
    while (more >= 0 && (more = segment_file_next(&f, &e)) > 0) {
        if (e.kind == ENTRY_RECORD && e.record.value.size > longest)
            longest = e.record.value.size;
    }
    segment_file_close(&f);
    return longest;
}

static bool refuses_values(struct admission *a, struct remote *node, struct bytes saved_limit)
{
    uint64_t saved, present;
    if (!bytes_parse_u64(saved_limit, &saved) ||
        !bytes_parse_u64(present_setting(node, bytes_text(VALUE_LIMIT)), &present) ||
        saved <= present)
        return false;
    for (size_t i = 0; i < a->count && !a->has_measured; i++) {
        const uint64_t longest = longest_value(a->inputs[i].file, &a->users->tool->allocator);
        a->longest_bytes = longest > a->longest_bytes ? longest : a->longest_bytes;
    }
    a->has_measured = true;
    return a->longest_bytes > present;
}

static void admit_values_of(void *admission, const struct visit *v)
{
    struct admission *a = admission;
    const struct saved_setting limit = planned_setting(a->users, v, VALUE_LIMIT);
    if (!refuses_values(a, v->node, limit.value))
        return;
    a->is_needed = true;
    if (a->is_allowed)
        write_early(a->users, v, &limit);
}

int saved_settings_admit_values(struct saved_users *u, const struct input *inputs, size_t count)
{
    struct tool *t = u->tool;
    struct admission a = {.users = u, .inputs = inputs, .count = count};
    int status = u->come_back ? visit_shards(t, u->of_all_shards, admit_values_of, &a) : 0;
    if (status != 0 || !a.is_needed)
        return status;
    tool_say("A value has %" PRIu64 " bytes, so " VALUE_LIMIT " must come back before the keys.",
             a.longest_bytes);
    if (u->only_tries)
        return tool_fail(t, STATUS_FAILED,
                         "--try changes no setting, so it cannot check the keys. Without it, the "
                         "command raises the limit, and then checks them");
    status = ask_to_write_early(u, "Raise the limit now, and then check the keys?");
    if (status != 0)
        return status;
    a.is_allowed = true;
    status = visit_shards(t, u->of_all_shards, admit_values_of, &a);
    return status != 0 ? status : tool_go_ahead(t);
}
