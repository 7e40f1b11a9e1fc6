/* `join HOST…` with shards. The hosts replace the machines of the token's map, in its order. So the same command fits each
 * machine: a new one finds its shard, and a surviving member learns where the lost shards are now. */
#include "setup.h"

struct relocation {
    const struct shard_map *old; /* of the token */
    struct options_address listed[SHARD_MAP_NODES_MAX]; /* with their local ports */
    uint32_t count;
};

static const char *describe_order(struct setup *s, const struct shard_map *map)
{
    const char *lines = "";
    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct shard *shard = &map->shards[map->nodes[i].shard];
        if (i == shard->first_node)
            lines = setup_text(s, "%s\n  shard %s:", lines, shard->name);
        lines = setup_text(s, "%s %s", lines, map->nodes[i].host);
    }
    return setup_text(s, "List %u machines, in the places of these:%s", map->node_count, lines);
}

static int read_listed(struct setup *s, struct relocation *r)
{
    for (char **word = s->tool->words; *word != nullptr; word++) {
        for (struct bytes rest = bytes_text(*word); rest.size > 0; r->count++) {
            if (r->count == SHARD_MAP_NODES_MAX)
                return tool_misused(s->tool, "too many hosts. %s", describe_order(s, r->old));
            r->listed[r->count].port = setup_token_port(s);
            if (setup_read_address(s, address_take(&rest), &r->listed[r->count]) != 0)
                return STATUS_USAGE;
        }
    }
    return 0;
}

static bool shard_node_runs(struct setup *s, const struct shard_node *n)
{
    struct machine *m = setup_ask_shard_node(s, n);
    remote_close(&m->remote);
    return m->runs;
}

/* A shorter list replaces only the token's own shard. If all are lost, each group of machines would become that one. A token of
 * 0.11.0 has no such danger, because each shard had its own. */
static int check_others_survive(struct setup *s, const struct relocation *r)
{
    const uint32_t own = shard_map_index(r->old, bytes_text(setup_token_shard(s)));
    if (!join_token_has(&s->token, JOIN_CLUSTERS) || setup_serves_in_shard(s))
        return 0;
    for (uint32_t i = 0; r->count < r->old->node_count && i < r->old->node_count; i++) {
        if (r->old->nodes[i].shard != own && shard_node_runs(s, &r->old->nodes[i]))
            return 0;
    }
    return tool_misused(s->tool, "the token serves all shards; nothing was changed. %s",
                        describe_order(s, r->old));
}

static int make_new_map(struct setup *s, const struct relocation *r, struct shard_map **map)
{
    struct shard_map *changed = setup_allocate_map(s);
    const char *error;
    *changed = *r->old;
    for (uint32_t i = 0; i < r->count; i++)
        memcpy(changed->nodes[i].host, r->listed[i].host, sizeof changed->nodes[i].host);
    *map = setup_parse_map(s, setup_map_text(s, changed), &error);
    return *map != nullptr
               ? 0
               : tool_misused(s->tool, "these machines do not fit into the map of the shards: %s",
                              error);
}

/* A second shard of one name would get a part of the writes. */
static int check_machines(struct setup *s, const struct relocation *r, struct shard_map *map)
{
    for (const struct shard_node *n = r->old->nodes; n < r->old->nodes + r->count; n++) {
        if (shard_map_find(map, n->host, n->port) == nullptr && shard_node_runs(s, n))
            return tool_fail(s->tool, STATUS_FAILED,
                             "the token's cluster still runs at %s; nothing was changed.\nIf its "
                             "shard has survived, list that machine in its place. Otherwise, first "
                             "stop that node",
                             n->host);
    }
    for (const struct shard_node *n = map->nodes; n < map->nodes + map->node_count; n++) {
        struct machine *m = setup_ask_shard_node(s, n);
        const char *shard = setup_copy(s, remote_field(&m->remote, "shard"));
        remote_close(&m->remote);
        if (shard[0] != '\0' && strcmp(shard, map->shards[n->shard].name) != 0)
            return tool_misused(s->tool, "%s runs in shard %s; nothing was changed. %s", n->host,
                                shard, describe_order(s, r->old));
    }
    return 0;
}

int setup_relocate_shards(struct setup *s)
{
    const struct shard_map *carried = setup_carried_map(s);
    if (!s->request.has_hosts || s->request.replaced != nullptr || s->request.is_added ||
        carried == nullptr || carried->shard_count <= 1)
        return 0;
    struct relocation *r = (void *)setup_allocate(s, sizeof *r);
    struct shard_map *map;
    r->old = carried;
    int status = read_listed(s, r);
    if (status != 0 || r->count != carried->node_count)
        return status != 0 ? status : check_others_survive(s, r);
    status = make_new_map(s, r, &map);
    status = status != 0 || setup_serves_in_shard(s) ? status : check_machines(s, r, map);
    if (status != 0)
        return status;
    const struct shard *shard = setup_find_own_shard(s, map);
    const char *peers = "";
    if (shard == nullptr)
        return tool_misused(s->tool,
                            "this machine has none of these addresses; say which one leads to it: "
                            "--address HOST");
    for (uint32_t i = shard->first_node; i < shard->first_node + shard->node_count; i++)
        peers = setup_text(s, "%s,%s", peers,
                           setup_address_text(s, r->listed[i].host, r->listed[i].port));
    setup_rewrite_token(s, map, shard);
    setup_put_map(s, map, shard->name);
    s->token.fields[JOIN_PEERS] = peers + 1;
    s->request.has_hosts = false;
    s->listed_map = map;
    return 0;
}

/* --- on a member that has survived ------------------------------------------------------------ */

static bool has_same_machines(struct shard_map *map, const struct shard_map *other,
                              const struct shard *of_other)
{
    const uint32_t shard = shard_map_index(map, bytes_text(of_other->name));
    bool is_same =
        shard < map->shard_count && map->shards[shard].node_count == of_other->node_count;
    for (uint32_t i = 0; is_same && i < of_other->node_count; i++) {
        const struct shard_node *wanted = &other->nodes[of_other->first_node + i];
        const struct shard_node *n = shard_map_find(map, wanted->host, wanted->port);
        is_same = n != nullptr && n->shard == shard;
    }
    return is_same;
}

/* True if a machine of the shard runs that the command does not list. So the list is outdated. */
static bool runs_elsewhere(struct setup *s, const struct shard_map *present, uint32_t shard)
{
    for (const struct shard_node *n = present->nodes; n < present->nodes + present->node_count;
         n++) {
        if (n->shard == shard && shard_map_find(s->listed_map, n->host, n->port) == nullptr &&
            shard_node_runs(s, n))
            return true;
    }
    return false;
}

/* The command may be years old, so the listed machines must confirm it. */
static bool runs_as_listed(struct setup *s, const struct shard *shard)
{
    struct shard_map *theirs = setup_ask_shard_for_map(s, s->listed_map, shard);
    return theirs != nullptr && has_same_machines(theirs, s->listed_map, shard);
}

int setup_plan_relocation(struct setup *s, bool *has_moved)
{
    const struct shard_map *listed = s->listed_map;
    const char *text;
    *has_moved = false;
    if (listed == nullptr || s->old.shards_file[0] == '\0')
        return 0;
    if (setup_read_file(s, s->old.shards_file, &text) != 0)
        return STATUS_FAILED;
    if (s->node_runs && s->self->answer == MACHINE_SILENT)
        setup_ask(s, s->self);
    struct shard_map *present = setup_ask_for_map(s, s->self);
    if (present == nullptr &&
        (present = setup_parse_map(s, setup_present_map(s, text), nullptr)) == nullptr)
        return 0;
    for (const struct shard *shard = listed->shards; shard < listed->shards + listed->shard_count;
         shard++) {
        const uint32_t known = shard_map_index(present, bytes_text(shard->name));
        if (strcmp(shard->name, s->old.shard) == 0 || known == present->shard_count ||
            has_same_machines(present, listed, shard) || runs_elsewhere(s, present, known))
            continue;
        const char *addresses = setup_list_shard(s, listed, shard, 0, " ");
        if (!runs_as_listed(s, shard))
            return tool_fail(s->tool, STATUS_FAILED,
                             "shard %s does not run at %s yet; nothing was changed. Run this "
                             "command on those machines, and then repeat it here",
                             shard->name, addresses);
        text = setup_set_shard_line(s, text, shard->name, addresses);
        *has_moved = true;
    }
    return setup_plan_file(s, s->old.shards_file, text, 0644);
}
