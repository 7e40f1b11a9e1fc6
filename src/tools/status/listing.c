#include "listing.h"

#include "kv/options/escape.h"
#include "kv/peer/members.h"
#include "kv/server/description.h"

static int listing_take(struct status_listing *l, const struct approach *a, bool has_others)
{
    char shard[TOOL_NAME_BYTES] = "";
    const struct bytes name = remote_field(&a->remote, "shard");
    if (has_others && name.size > 0)
        escape_text(shard, sizeof shard, (const char *)name.data, name.size, ESCAPE_TEXT);
    return l->take(l, a, shard);
}

/* a->node: where to ask. */
static bool listing_ask(struct approach *a)
{
    remote_close(&a->remote);
    return approach_ask(a->tool, &a->node, a->question, &a->remote) == 0;
}

/* The nodes of a shard follow each other in `map`. index: of the first one; then of the next shard's. */
static int listing_ask_shard(struct status_listing *l, struct approach *a, struct bytes map,
                             unsigned *index)
{
    struct bytes entry = description_item(map, "shard_node", *index);
    const struct bytes shard = bytes_take_until(&entry, ' ');
    bool has_answer = false;
    snprintf(a->node.name, sizeof a->node.name, "shard %.*s", (int)shard.size, shard.data);
    for (; (entry = description_item(map, "shard_node", *index)).size > 0; ++*index) {
        if (!bytes_equal(bytes_take_until(&entry, ' '), shard))
            break;
        if (has_answer)
            continue;
        snprintf(a->node.address, sizeof a->node.address, "%.*s", (int)entry.size, entry.data);
        has_answer = listing_ask(a);
    }
    if (has_answer)
        return listing_take(l, a, true);
    return tool_fail(a->tool, STATUS_FAILED,
                     "this lacks %s, because none of its leader ports answers (%s: %s); -n NODE "
                     "asks one of its nodes",
                     a->node.name, a->node.address, a->remote.io.reason);
}

static int listing_ask_others(struct status_listing *l, struct approach *a, struct bytes map)
{
    const struct local_node *local = &a->tool->local;
    int status = 0;
    /* With a gateway's login, a node cannot prove itself to this tool, so it would get no password. */
    for (size_t i = 0; local->is_gateway && i < local->shard_port_count; i++) {
        address_text(local->host, local->shard_ports[i], a->node.address);
        const int one = listing_ask(a) ? listing_take(l, a, true) : approach_complain(a);
        status = status != 0 ? status : one;
    }
    for (unsigned i = 0; !local->is_gateway && description_item(map, "shard_node", i).size > 0;) {
        const int one = listing_ask_shard(l, a, map, &i);
        status = status != 0 ? status : one;
    }
    return status;
}

int status_list_shards(struct status_listing *l, struct tool *t)
{
    struct approach a = {.tool = t, .question = l->question, .takes_any_shard = true};
    struct buffer map;
    buffer_init(&map, &t->allocator);
    int status = approach_own_shard(&a);
    if (status == 0 && t->named == nullptr && remote_field(&a.remote, "shard").size > 0) {
        buffer_append(&map, remote_try(&a.remote, "INFO members").text);
        if (buffer_failed(&map))
            remote_fail(&a.remote, STATUS_FAILED, "this program is out of memory");
        status = a.remote.status != 0 ? approach_complain(&a) : 0;
    }
    const bool has_others = fields_text(buffer_bytes(&map), "shard_node0").size > 0;
    if (status == 0 && l->go_on != nullptr)
        status = l->go_on(&a);
    if (status == 0)
        status = listing_take(l, &a, has_others);
    const int others = has_others ? listing_ask_others(l, &a, buffer_bytes(&map)) : 0;
    remote_close(&a.remote);
    buffer_close(&map);
    return status != 0 ? status : others;
}
