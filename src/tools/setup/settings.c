/* The settings of a member that are its machine's own. One that the operator has set is never changed. */
#include "setup.h"

#include "kv/server/memory_limit.h"

#include <inttypes.h>
#include <stdlib.h>

#define SETUP_BASE_MIB 25u /* docs/guide/deploy.md has the formula */

/* earlier: what the command that is being corrected has generated. */
static void generate_setting(struct setup *s, const char *name, const char *value,
                             const char *earlier)
{
    const char *old = config_value(s, name);
    if (old == nullptr || (s->role == SETUP_DRAFT && strcmp(old, earlier) == 0))
        config_set(s, name, value);
}

/* After a restart, a node cannot tell the address of a forgotten member from that of a machine that has yet to join. */
static void warn_of_vacant_addresses(struct setup *s)
{
    for (const struct machine *m = s->machines; m < s->machines + s->machine_count; m++) {
        const char *address = setup_address_text(s, m->address.host, m->address.port);
        if (m->name == nullptr && !m->is_gone)
            tool_warn(s->tool,
                      "%s stays in the list, because it may have yet to join. If it has left, run "
                      "`simple-kv forget %s`, and repeat this command",
                      address, address);
    }
}

void setup_plan_peers(struct setup *s)
{
    if (s->task == SETUP_UPDATE)
        warn_of_vacant_addresses(s);
    /* Each address has its own line, because the length of a line is limited. */
    if (!setup_has_same_peers(s))
        config_set(s, "peers", setup_list_by_name(s, ",\n        "));
    (setup_has_same_peers(s) ? config_add : config_set)(
        s, "bootstrap-expect", setup_text(s, "%zu", setup_member_count(s)));
}

/* Any member's name counts, because /etc/hosts may give this machine's own one a loopback address. */
static const char *choose_bind(const struct setup *s)
{
    if (options_is_loopback(s->self->address.host))
        return s->self->address.host;
    for (size_t i = 0; i < s->machine_count; i++) {
        if (address_has_only_ipv6(s->machines[i].address.host))
            return "::";
    }
    return "0.0.0.0";
}

static int plan_name(struct setup *s)
{
    const char *old = s->old.name;
    const struct machine *owner = setup_find_name(s, old);
    const bool is_outdated = owner != nullptr || s->self->name != nullptr ||
                             !setup_has_same_list(s) ||
                             setup_find_machine(s, &s->old.advertise) != s->self;
    if (old[0] == '\0' || (s->role == SETUP_DRAFT && setup_has_numbered_name(s) && is_outdated))
        config_set(s, "name", setup_choose_name(s));
    else if (owner != nullptr && owner != s->self && owner->runs)
        return tool_fail(s->tool, STATUS_FAILED,
                         "the member at %s has the name %s; remove `name` from %s",
                         owner->address.host, old, s->config);
    return 0;
}

static int plan_network(struct setup *s)
{
    const struct options_address *self = &s->self->address, *old = &s->old.advertise;
    const char *old_bind = options_is_loopback(old->host) ? old->host : "0.0.0.0";
    if (!s->choice.file_wins || !setup_has_same_list(s))
        setup_plan_peers(s);
    if (plan_name(s) != 0)
        return STATUS_FAILED;
    generate_setting(s, "advertise", setup_address_text(s, self->host, self->port),
                     setup_address_text(s, old->host, old->port));
    generate_setting(s, "bind", choose_bind(s), old_bind);
    generate_setting(s, "port", setup_text(s, "%u", self->port), setup_text(s, "%u", old->port));
    config_add(s, "http-port", "8090");
    generate_setting(s, "http-bind", config_value(s, "bind"), old_bind);
    return 0;
}

static void plan_storage(struct setup *s)
{
    config_add(s, "data-dir", s->data_dir);
    config_add(s, "backup-dir", setup_text(s, "%s/backups", s->data_dir));
    if (config_value(s, "backup-interval") == nullptr)
        config_add(s, "backup-at", "03:00");
}

/* True if a limit that the operator has not chosen could refuse or evict what works today. */
static bool limit_could_harm(struct setup *s, uint64_t mib)
{
    const char *policy = config_value(s, "max-memory-policy");
    if (s->request.dir != nullptr ||
        (policy != nullptr && strstr(policy, "noeviction") == nullptr) || setup_has_writes(s))
        return true;
    if (s->informant == nullptr)
        return s->request.replaced != nullptr || s->request.is_added;
    const struct remote *r = &s->informant->remote;
    const uint64_t room_mib = mib * 9 / 10 + (remote_number(r, "used_memory_cache") >> 20);
    return !remote_field_is(r, "maxmemory_policy", "noeviction") ||
           (remote_number(r, "maxmemory") == 0 && remote_number(r, "keys") > 0) ||
           remote_number(r, "used_memory") >> 20 > room_mib;
}

/* All nodes have the same data, so without a limit, they would all be killed at once. */
static void plan_memory(struct setup *s)
{
    const uint64_t ram_mib = memory_limit_bytes() >> 20, mib = (ram_mib - SETUP_BASE_MIB) * 4 / 5;
    const uint64_t theirs =
        s->informant != nullptr ? remote_number(&s->informant->remote, "maxmemory") >> 20 : 0;
    if (config_value(s, "max-memory") != nullptr || ram_mib <= SETUP_BASE_MIB + 1)
        return;
    if (s->old.peer_count > 0 || limit_could_harm(s, mib))
        tool_say("This node has no memory limit. If it has the machine to itself, set `max-memory "
                 "= %" PRIu64 "MiB` in %s.",
                 mib, s->config);
    else
        config_add(s, "max-memory", setup_text(s, "%" PRIu64 "MiB", mib));
    if (theirs != 0 && (theirs < mib * 9 / 10 || mib < theirs * 9 / 10))
        tool_warn(s->tool,
                  "%s has a max-memory of %" PRIu64 "MiB, and this machine has room for %" PRIu64
                  "MiB; all nodes should have the smaller limit",
                  s->informant->name, theirs, mib);
}

static bool lists_port(const struct setup *s, const char *port)
{
    for (size_t i = 0; i < s->machine_count; i++) {
        if (s->machines[i].address.port == strtol(port, nullptr, 10))
            return true;
    }
    return false;
}

/* Returns the name of a setting that keeps the cluster from forming, or NULL. */
static const char *find_obstacle(struct setup *s)
{
    const struct options *o = &s->old;
    const struct options_address *self = &s->self->address;
    const char *leader_port = config_value(s, "leader-port");
    if (config_value(s, "bind") != nullptr && options_is_loopback(o->bind) &&
        !options_is_loopback(self->host) &&
        !(s->role == SETUP_DRAFT && strcmp(o->bind, o->advertise.host) == 0))
        return "bind";
    if (config_value(s, "port") != nullptr && o->port != self->port &&
        !(s->role == SETUP_DRAFT && o->port == o->advertise.port))
        return "port";
    if (leader_port != nullptr && leader_port[strspn(leader_port, "0\"'")] == '\0')
        return "leader-port";
    if (config_value(s, "bootstrap-expect") != nullptr && o->peer_count == 0 &&
        o->bootstrap_expect != setup_member_count(s))
        return "bootstrap-expect";
    return nullptr;
}

static int refuse_obstacle(struct setup *s, const char *name)
{
    return tool_fail(s->tool, STATUS_FAILED,
                     "your setting `%s` does not fit the cluster %s; remove it from %s", name,
                     setup_list(s, ","), s->config);
}

static int plan_password(struct setup *s)
{
    const char *path = setup_path(s, SETUP_SECRET_FILE), *password = s->token.fields[JOIN_PASSWORD];
    config_add(s, "password-file", path);
    if (setup_has_token_password(s))
        return 0;
    return setup_plan_new_file(s, path, setup_text(s, "%s\n", password), 0640);
}

int setup_check_address(struct setup *s)
{
    const struct machine *advertised = setup_find_machine(s, &s->old.advertise);
    if (advertised != nullptr && advertised != s->self && s->role != SETUP_DRAFT)
        return tool_fail(
            s->tool, STATUS_FAILED,
            "this machine was set up as %s; to correct that, change `advertise` and `name` in %s",
            s->old.advertise.host, s->config);
    return 0;
}

int setup_plan_member(struct setup *s)
{
    const char *obstacle = find_obstacle(s), *cluster = s->token.fields[JOIN_CLUSTER];
    const char *leader_port = s->token.fields[JOIN_LEADER_PORT];
    const struct machine *advertised = setup_find_machine(s, &s->old.advertise);
    if (setup_check_address(s) != 0)
        return STATUS_FAILED;
    if (obstacle != nullptr)
        return refuse_obstacle(s, obstacle);
    if (strcmp(s->old.cluster, cluster) != 0 && !config_inherit(s, "cluster", cluster))
        return refuse_obstacle(s, "cluster");
    if (s->old.leader_port == 0 && lists_port(s, leader_port))
        return tool_fail(s->tool, STATUS_FAILED,
                         "%s would be both the local port and the leader port; list the machines "
                         "with another port, or set leader-port in %s",
                         leader_port, s->config);
    /* A member keeps even its default name. */
    if (s->old.peer_count > 0 &&
        (s->role == SETUP_MEMBER || (advertised != nullptr && s->role != SETUP_DRAFT)))
        config_add(s, "bootstrap-expect", setup_text(s, "%zu", setup_member_count(s)));
    else if (plan_network(s) != 0)
        return STATUS_FAILED;
    config_add(s, "leader-port", leader_port);
    if (plan_password(s) != 0 || setup_plan_tls(s) != 0)
        return STATUS_FAILED;
    plan_storage(s);
    plan_memory(s);
    return setup_plan_members_file(s);
}
