/* The map of the shards in a token. The file of a member keeps its slots for good, and a token may be older than the shards.
 * So the map of a running node counts. */
#include "setup.h"

#include "kv/client/shard_text.h"
#include "kv/peer/frame.h"
#include "kv/server/probe.h"
#include "kv/server/shards_file.h"

#include <stdlib.h>
#include <unistd.h>

#define PROBE_TIMEOUT_S 2

struct shard_map *setup_parse_map(struct setup *s, const char *text, const char **error)
{
    struct shard_map *map = setup_allocate_map(s);
    char *reason = setup_allocate(s, SHARDS_FILE_ERROR_BYTES);
    if (error != nullptr)
        *error = reason;
    return shards_file_read(map, bytes_text(text), nullptr, reason) ? map : nullptr;
}

struct shard_map *setup_allocate_map(struct setup *s)
{
    return (void *)setup_allocate(s, sizeof(struct shard_map));
}

/* With --cluster-enabled, the only shard lists no nodes, so its text is no map. */
struct shard_map *setup_ask_for_map(struct setup *s, struct machine *m)
{
    if (m->answer != MACHINE_READY || remote_field(&m->remote, "shard").size == 0)
        return nullptr;
    struct shard_map *map = setup_allocate_map(s);
    struct upstream_reply reply = remote_try(&m->remote, "RESHARD MAP");
    return reply.kind == '$' && shard_text_take_map(&reply.text, map) ? map : nullptr;
}

const char *setup_map_line(struct setup *s, const struct shard_map *map, uint32_t shard)
{
    char *text = nullptr;
    size_t size = 0;
    FILE *out = open_memstream(&text, &size);
    if (out != nullptr)
        shards_file_print_line(out, map, shard);
    if (out == nullptr || fclose(out) != 0)
        _exit(tool_fail(s->tool, STATUS_FAILED, "out of memory"));
    const char *copy = setup_copy(s, bytes_of(text, size));
    free(text);
    return copy;
}

const char *setup_map_text(struct setup *s, const struct shard_map *map)
{
    const char *text = "";
    for (uint32_t i = 0; i < map->shard_count; i++)
        text = setup_text(s, "%s%s", text, setup_map_line(s, map, i));
    return text;
}

const char *setup_list_shard(struct setup *s, const struct shard_map *map,
                             const struct shard *shard, uint16_t port, const char *separator)
{
    const struct shard_node *first = &map->nodes[shard->first_node];
    const char *list = "";
    for (const struct shard_node *n = first; n < first + shard->node_count; n++)
        list = setup_text(s, "%s%s%s", list, n != first ? separator : "",
                          setup_address_text(s, n->host, port != 0 ? port : n->port));
    return list;
}

const char *setup_set_shard_line(struct setup *s, const char *text, const char *shard,
                                 const char *addresses)
{
    const struct bytes old = present_mapped_addresses(bytes_text(text), bytes_text(shard));
    if (old.size > 0)
        return setup_text(s, "%.*s%s%s", (int)((const char *)old.data - text), text, addresses,
                          (const char *)old.data + old.size);
    return setup_text(s, "%s%s%s - %s\n", text, text[strlen(text) - 1] != '\n' ? "\n" : "", shard,
                      addresses);
}

struct shard_map *setup_carried_map(struct setup *s)
{
    const struct join_setting *file = join_token_setting(&s->token, "shards");
    return file != nullptr ? setup_parse_map(s, file->content, nullptr) : nullptr;
}

static void put_token_setting(struct join_token *token, struct join_setting setting)
{
    const struct join_setting *old = join_token_setting(token, setting.name);
    if (old != nullptr)
        token->settings[old - token->settings] = setting;
    else if (token->setting_count < JOIN_SETTINGS_MAX)
        token->settings[token->setting_count++] = setting;
}

void setup_put_map(struct setup *s, const struct shard_map *map, const char *shard)
{
    const struct join_setting *old = join_token_setting(&s->token, "shards");
    const struct shard_map *carried = setup_carried_map(s);
    if (carried == nullptr || carried->digest != map->digest) /* otherwise, its comments stay */
        put_token_setting(&s->token, (struct join_setting){
                                         "shards", old != nullptr ? old->value : SETUP_SHARDS_FILE,
                                         setup_map_text(s, map)});
    put_token_setting(&s->token, (struct join_setting){"shard", shard, ""});
}

/* While the members restart for their first shard, only some have a map. A member that is cut off may have an old one. */
void setup_take_map_of_members(struct setup *s)
{
    const struct shard_map *newest = nullptr;
    for (struct machine *m = s->machines; m < s->machines + s->machine_count; m++) {
        const struct shard_map *map = setup_ask_for_map(s, m);
        if (map == nullptr || (newest != nullptr && map->version.epoch <= newest->version.epoch))
            continue;
        newest = map;
        setup_put_map(s, map, setup_copy(s, remote_field(&m->remote, "shard")));
    }
}

/* A probe needs no password. */
static bool runs_without_shards(struct setup *s, const struct shard_map *map, struct shard_node *n)
{
    struct machine *m = (void *)setup_allocate(s, sizeof *m);
    memcpy(m->address.host, n->host, sizeof n->host);
    struct remote *r = setup_prepare(s, m, n->port);
    r->address.ca = nullptr;
    r->io.timeout_s = PROBE_TIMEOUT_S;
    buffer_append(&r->io.requests, bytes_of(PROBE_MAGIC, FRAME_MAGIC_BYTES));
    const bool answers = upstream_connect(&r->io, &r->address) == 0 &&
                         upstream_read_more(&r->io) == 0 &&
                         probe_take_answer(map, n, buffer_bytes(&r->io.replies));
    remote_close(r);
    return answers && n->digest == 0;
}

void setup_advise_new_shard(struct setup *s)
{
    struct shard_map *map = setup_carried_map(s);
    const uint32_t own = map != nullptr ? shard_map_index(map, bytes_text(s->planned.shard)) : 0;
    const char *missing = "";
    if (map == nullptr || own == map->shard_count || map->shards[own].slot_count > 0)
        return;
    for (struct shard_node *n = map->nodes; n < map->nodes + map->node_count; n++) {
        if (map->shards[n->shard].slot_count == SHARD_SLOTS && runs_without_shards(s, map, n))
            missing = setup_text(s, "%s %s", missing, n->host);
    }
    if (missing[0] != '\0')
        tool_warn(s->tool,
                  "these members still run without shards:%s. Run `simple-kv init --shard %s` "
                  "there, too, and let it restart them",
                  missing, setup_list(s, " "));
    tool_say("Shard %s has no slots yet. Once all its machines have joined, run `sudo simple-kv "
             "reshard --even`, or in a recovery, `restore`.",
             s->planned.shard);
}
