/* `reshard --even`: chooses the slots. Without a file, the nodes list the shards. */
#include "../shared/tool.h"
#include "reshard_state.h"

#include "kv/client/shard_text.h"

/* A new shard announces itself once it has a leader, and the next probes show the result. */
#define MAPS_AGREE_MS 5000u
#define MAPS_POLL_MS  100u

static int take_map_of_node(struct reshard *r, struct remote *node)
{
    if (tool_look(r->tool, r->tool->node, node) != 0)
        return tool_complain(r->tool, r->tool->node, node);
    /* With --cluster-enabled, the only shard lists no nodes. */
    struct upstream_reply reply = {.kind = '$'};
    if (remote_field(node, "shard").size > 0)
        reply = remote_try(node, "RESHARD MAP");
    remote_check(node, reply);
    if (node->status != 0)
        return tool_complain(r->tool, r->tool->node, node);
    if (shard_text_take_map(&reply.text, &r->map))
        return 0;
    return steps_object(&r->steps, STATUS_FAILED, nullptr,
                        "%s is in no shard. First run `simple-kv init --shard HOST…` on each "
                        "member, and `simple-kv join` on these hosts. With --dir, also restart "
                        "each member",
                        r->tool->node->name);
}

int reshard_ask_for_map(struct reshard *r)
{
    struct remote node;
    const int status = take_map_of_node(r, &node);
    remote_close(&node);
    return status;
}

static void share_evenly(const struct reshard *r, uint32_t shares[SHARDS_MAX])
{
    uint32_t count = 0, rank = 0;
    for (uint32_t i = 0; i < r->map.shard_count; i++)
        count += !r->is_emptied[i];
    for (uint32_t i = 0; i < r->map.shard_count; i++) {
        if (!r->is_emptied[i])
            shares[i] = SHARD_SLOTS / count + (rank++ < SHARD_SLOTS % count);
    }
}

/* Each shard that has too many slots gives away its last ones. But a restore would miss those of a lost one. */
void reshard_even_out(struct reshard *r)
{
    struct shard_map *map = &r->map;
    uint32_t shares[SHARDS_MAX] = {}, to = 0;
    *map = r->current;
    for (uint32_t i = 0; i < map->shard_count; i++)
        r->is_emptied[i] = r->is_emptied[i] && map->shards[i].slot_count == 0;
    if (reshard_has_lost_shard(r))
        return;
    share_evenly(r, shares);
    for (uint32_t slot = SHARD_SLOTS; slot-- > 0;) {
        uint32_t from = map->owners[slot];
        if (map->shards[from].slot_count <= shares[from])
            continue;
        while (map->shards[to].slot_count >= shares[to])
            to++;
        map->owners[slot] = (uint8_t)to;
        map->shards[from].slot_count--;
        map->shards[to].slot_count++;
    }
}

int reshard_check_maps_agree(struct reshard *r)
{
    const uint64_t end_ms = upstream_clock_ms() + MAPS_AGREE_MS;
    struct remote *n = &r->leaders[0];
    struct waiting waiting = {};
    bool has_grown = false;
    for (bool is_last = false; !is_last && !has_grown && n->status == 0;) {
        waiting_sleep(&waiting, MAPS_POLL_MS, "the nodes", "a new shard may announce itself");
        is_last = upstream_clock_ms() >= end_ms;
        has_grown = remote_read_map(n, &r->scratch) && r->scratch.shard_count > r->map.shard_count;
    }
    remote_query(n, "INFO everything");
    if (!has_grown && remote_number(n, "shards_nodes_disagreeing") == 0)
        return reshard_take_failure(r, n);
    return steps_object(&r->steps, STATUS_FAILED, nullptr,
                        "no slot has moved, but the nodes list different shards. After `simple-kv "
                        "init --shard`, first run `simple-kv join` on all new machines. Then "
                        "repeat this command on one of them. If you have given a shard up, run "
                        "`simple-kv reshard --remove NAME`");
}
