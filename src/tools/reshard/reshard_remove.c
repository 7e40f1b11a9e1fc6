/* `reshard --remove`: gives the slots of one shard to the others, and then drops it from their maps. */
#include "../shared/info_text.h"
#include "../shared/tool.h"
#include "reshard_state.h"

#include "kv/options/escape.h"
#include "kv/server/shards_file.h"

#include <inttypes.h>

/* A gateway needs about a second to leave a removed shard. */
#define GATEWAYS_LEAVE_MS 5000u
#define GATEWAYS_POLL_MS  100u

/* Returns map.shard_count if the shard has already been dropped. */
static uint32_t index_of_removed(const struct reshard *r)
{
    return shard_map_index(&r->map, bytes_text(r->removed));
}

/* The chart's pods have names such as simple-kv-0.simple-kv-nodes.default.svc.cluster.local. */
static bool runs_in_chart(const struct reshard *r)
{
    const char *service = strstr(r->map.nodes[0].host, "-nodes.");
    return r->lacks_members_file && service != nullptr && strstr(service, ".svc.") != nullptr;
}

/* A shard may be stopped after an earlier run, or may never have started. If the others then show that it has slots after all,
 * reshard_connect() adds it again. */
void reshard_connect_for_removal(struct reshard *r)
{
    const uint32_t shard = index_of_removed(r);
    r->knows_removed = shard < r->map.shard_count;
    if (r->knows_removed && r->map.shards[shard].slot_count == 0) {
        struct remote *n = &r->leaders[shard];
        reshard_enter(r, shard);
        if (n->status == STATUS_CONNECT)
            shard_map_drop(&r->map, shard);
        remote_close(n);
    }
    reshard_connect(r);
}

static int refuse_unknown_shard(struct reshard *r)
{
    char shown[4 * SHARD_NAME_BYTES];
    escape_text(shown, sizeof shown, r->removed, strlen(r->removed), ESCAPE_TEXT);
    buffer_truncate(&r->page, 0);
    for (uint32_t i = 0; i < r->map.shard_count; i++)
        buffer_printf(&r->page, "%s%s", i > 0 ? ", " : "", r->map.shards[i].name);
    return steps_object(&r->steps, STATUS_USAGE, nullptr,
                        "there is no shard %s; expected one of %.*s", shown,
                        (int)buffer_size(&r->page), buffer_bytes(&r->page).data);
}

/* Returns the shard with the fewest slots that may get some, or map.shard_count. */
static uint32_t find_smallest_shard(const struct reshard *r, const uint32_t counts[SHARDS_MAX],
                                    uint32_t gone)
{
    uint32_t smallest = r->map.shard_count;
    for (uint32_t i = 0; i < r->map.shard_count; i++) {
        if (i != gone && !r->is_emptied[i] &&
            (smallest == r->map.shard_count || counts[i] < counts[smallest]))
            smallest = i;
    }
    return smallest;
}

/* No other slot moves. Each receiver gets adjacent ones, so that the map stays short. */
static void share_slots_of(struct reshard *r, uint32_t gone)
{
    struct shard_map *map = &r->map;
    uint32_t counts[SHARDS_MAX] = {}, to = 0;
    for (uint32_t i = 0; i < map->shard_count; i++)
        counts[i] = i != gone ? map->shards[i].slot_count : 0;
    for (uint32_t left = map->shards[gone].slot_count; left > 0; left--)
        counts[find_smallest_shard(r, counts, gone)]++;
    for (uint32_t slot = 0; slot < SHARD_SLOTS; slot++) {
        if (map->owners[slot] != gone)
            continue;
        while (map->shards[to].slot_count >= counts[to])
            to++;
        map->owners[slot] = (uint8_t)to;
        map->shards[to].slot_count++;
    }
    shard_map_seal(map);
}

/* Only a local port can have written to them, and they would stay behind. */
static int check_other_databases(struct reshard *r, struct remote *n)
{
    uint64_t database, keys;
    remote_query(n, "INFO keyspace");
    for (struct bytes info = buffer_bytes(&n->info);
         info_text_take_database(&info, &database, &keys);) {
        if (database != 0 && keys > 0)
            steps_object(&r->steps, STATUS_FAILED, nullptr,
                         "shard %s has %" PRIu64 " keys in database %" PRIu64
                         ", which cannot move; export or delete them at its local port",
                         n->name, keys, database);
    }
    return r->steps.status;
}

int reshard_plan_removal(struct reshard *r)
{
    const uint32_t gone = index_of_removed(r), none[SHARDS_MAX] = {};
    r->map = r->current;
    for (uint32_t i = 0; i < r->map.shard_count; i++)
        r->is_emptied[i] = r->is_emptied[i] && r->map.shards[i].slot_count == 0;
    if (!r->knows_removed)
        return refuse_unknown_shard(r);
    if (gone == r->map.shard_count)
        return 0;
    if (find_smallest_shard(r, none, gone) == r->map.shard_count)
        return steps_object(&r->steps, STATUS_FAILED, nullptr,
                            "shard %s is the last one, so its keys have nowhere to go; first add "
                            "another with `simple-kv init --shard HOST…`",
                            r->removed);
    if (runs_in_chart(r) && strcmp(r->removed, "a") == 0)
        return steps_object(&r->steps, STATUS_FAILED, nullptr,
                            "the chart needs shard a, because its Service and the sidecars lead "
                            "there; remove another shard instead");
    share_slots_of(r, gone);
    return check_other_databases(r, &r->leaders[gone]);
}

/* So no command is on its way to the shard when the operator stops it. */
static void await_gateways_leave(struct remote *n)
{
    const uint64_t end_ms = upstream_clock_ms() + GATEWAYS_LEAVE_MS;
    struct waiting waiting = {};
    for (;;) {
        remote_query(n, "INFO gateways");
        if (n->status != 0 || remote_number(n, "gateways") == 0 || upstream_clock_ms() >= end_ms)
            return;
        waiting_sleep(&waiting, GATEWAYS_POLL_MS, "the gateways", "they still use the shard");
    }
}

int reshard_remove(struct reshard *r)
{
    const uint32_t gone = index_of_removed(r);
    int status = gone < r->map.shard_count ? reshard_sweep(r, gone) : 0;
    if (status == 0 && gone < r->map.shard_count && r->strays[gone] > 0)
        return steps_object(&r->steps, STATUS_FAILED, nullptr,
                            "clients still write to the local port of shard %s; stop them",
                            r->removed);
    for (struct remote *n = r->leaders; status == 0 && n < r->leaders + r->map.shard_count; n++) {
        remote_ask(n, "RESHARD REMOVE", 1, (struct bytes[]){bytes_text(r->removed)});
        remote_read(n, '+');
        steps_confirm(n);
        status = reshard_take_failure(r, n);
    }
    if (status == 0 && gone < r->map.shard_count)
        await_gateways_leave(&r->leaders[gone]);
    return status;
}

static void advise_on_single_shard(const struct reshard *r)
{
    if (r->map.shard_count - (index_of_removed(r) < r->map.shard_count) != 1)
        return;
    fprintf(r->messages,
            "One shard is left, and its clients still get CROSSSLOT. To end the rules of Redis "
            "Cluster, first give the applications a plain Redis client. %s\n",
            runs_in_chart(r)
                ? "Then delete the value `shards`, and run `helm upgrade`."
                : "Then remove `shards` and `shard` from the configuration of its nodes, and "
                  "restart them one at a time. Afterwards, replace a stored token for members.");
}

void reshard_report_removal(struct reshard *r)
{
    for (uint32_t i = 0; r->lacks_members_file && i < r->map.shard_count; i++) {
        if (i != index_of_removed(r))
            shards_file_print_line(r->out, &r->map, i);
    }
    fflush(r->out);
    if (runs_in_chart(r)) {
        advise_on_single_shard(r);
        fprintf(r->messages,
                "Shard %s is removed, and every key is on another shard. Write these slots into "
                "the value `shards`, and run `helm upgrade`.\n",
                r->removed);
        return;
    }
    reshard_offer_token(r);
    advise_on_single_shard(r);
    fprintf(r->messages,
            "If a gateway token lists the removed machines, `sudo simple-kv init --token --gateway "
            "--again` on another shard renews it.\n"
            "Shard %s is removed, and every key is on another shard. Stop its nodes, and disable "
            "their service.%s\n",
            r->removed,
            r->lacks_members_file ? " Write the new map into the file of every other node." : "");
}
