#include "namesakes.h"

#include "info_text.h"

#include "kv/server/description.h"

struct shard_tour {
    struct tool *tool;
    const char *word;
    struct namesakes *found;
    char answered[SHARDS_MAX][SHARD_NAME_BYTES + 1];
    size_t answered_count;
};

void namesakes_add(struct namesakes *n, struct bytes member, const char *word)
{
    struct namesake one = {};
    const size_t used = strlen(n->list);
    if (!fields_is(member, "member", word) && !fields_is(member, "address", word))
        return;
    info_text_copy(fields_text(member, "member"), one.name, sizeof one.name);
    info_text_copy(fields_text(member, "address"), one.address, sizeof one.address);
    info_text_copy(fields_text(member, "shard"), one.shard, sizeof one.shard);
    info_text_copy(fields_text(member, "state"), one.state, sizeof one.state);
    snprintf(n->list + used, sizeof n->list - used, "\n  %s (shard %s, %s)", one.address, one.shard,
             one.state);
    if (n->count++ == 0)
        n->first = one;
}

static bool tour_has_seen(const struct shard_tour *tour, struct bytes shard)
{
    for (size_t i = 0; i < tour->answered_count; i++) {
        if (bytes_equal(bytes_text(tour->answered[i]), shard))
            return true;
    }
    return false;
}

/* A node need not know its own address. The address that has led to it then stands for it. */
static void tour_read_members(struct shard_tour *tour, const struct tool_node *node,
                              const struct remote *r)
{
    struct bytes rest = buffer_bytes(&r->info), member;
    const bool is_first = tour->found->count == 0;
    while (description_take_member(&rest, &member)) {
        struct buffer lines;
        buffer_init(&lines, &tour->tool->allocator);
        if (fields_is(member, "address", "-") &&
            bytes_equal(fields_text(member, "member"), remote_field(r, "entrance")))
            buffer_printf(&lines, "address:%s\n", node->address);
        buffer_append(&lines, member);
        namesakes_add(tour->found, buffer_failed(&lines) ? member : buffer_bytes(&lines),
                      tour->word);
        buffer_close(&lines);
    }
    if (is_first)
        tour->found->first.source = *node;
}

/* info: gets the node's answer, if it has a map; NULL = no. */
static void tour_ask(struct shard_tour *tour, const struct tool_node *node, struct buffer *info)
{
    struct remote r;
    tool_connect(tour->tool, node, &r);
    remote_query(&r, "INFO default members");
    const struct bytes shard = remote_field(&r, "shard");
    if (r.status == 0 && !tour_has_seen(tour, shard) && tour->answered_count < SHARDS_MAX) {
        info_text_copy(shard, tour->answered[tour->answered_count++], sizeof tour->answered[0]);
        tour_read_members(tour, node, &r);
        if (info != nullptr && shard.size > 0)
            buffer_move(info, &r.info);
    }
    remote_close(&r);
}

static void tour_other_shards(struct shard_tour *tour, struct bytes info)
{
    struct bytes entry;
    for (unsigned i = 0; (entry = description_item(info, "shard_node", i)).size > 0; i++) {
        struct tool_node node = {};
        if (tour_has_seen(tour, bytes_take_until(&entry, ' ')))
            continue;
        info_text_copy(entry, node.name, sizeof node.name);
        info_text_copy(entry, node.address, sizeof node.address);
        tour_ask(tour, &node, nullptr);
    }
    for (unsigned i = 0; (entry = description_item(info, "shard_node", i)).size > 0; i++) {
        const struct bytes shard = bytes_take_until(&entry, ' ');
        if (!tour_has_seen(tour, shard))
            info_text_copy(shard, tour->found->silent_shard, sizeof tour->found->silent_shard);
    }
}

void namesakes_find(struct namesakes *n, struct tool *t, const struct tool_node *start,
                    const char *word)
{
    struct shard_tour tour = {.tool = t, .word = word, .found = n};
    struct buffer info;
    *n = (struct namesakes){};
    buffer_init(&info, &t->allocator);
    tour_ask(&tour, start, &info);
    for (size_t i = 0; i < t->node_count; i++) {
        if (&t->nodes[i] != start)
            tour_ask(&tour, &t->nodes[i], &info);
    }
    /* Shards in separate networks can even use the same addresses. KV_NODES then chooses among them. */
    if (n->count == 0 || t->has_default_node || strcmp(n->first.address, word) != 0)
        tour_other_shards(&tour, buffer_bytes(&info));
    buffer_close(&info);
}

int namesakes_refuse_several(const struct namesakes *n, const struct tool *t, const char *word)
{
    if (n->count < 2)
        return 0;
    return tool_fail(t, STATUS_FAILED, "%zu nodes are called %s; %s:%s", n->count, word,
                     strcmp(n->first.address, word) != 0
                         ? "give the address instead of the name"
                         : "give the name instead, or list the nodes of only one shard in KV_NODES",
                     n->list);
}

const struct tool_node *namesakes_name_uniquely(struct tool *t, const struct tool_node *node,
                                                struct tool_node *room)
{
    if (node == nullptr || !node->is_unnamed)
        return node;
    struct namesakes all = {};
    struct shard_tour tour = {.tool = t, .word = node->name, .found = &all};
    struct buffer info;
    buffer_init(&info, &t->allocator);
    tour_ask(&tour, node, &info);
    if (all.count > 0)
        tour_other_shards(&tour, buffer_bytes(&info));
    buffer_close(&info);
    if (all.count < 2)
        return node;
    *room = *node;
    info_text_copy(bytes_text(all.first.address), room->name, sizeof room->name);
    return room;
}
