/* A shard loses all its disks, and is restored. Its backup has all writes, so the ledger notices if it serves as empty. */
#include "sharded_internal.h"

#include "kv/client/shard_loss.h"
#include "kv/disk/dump.h"

#define STEP_MS 30000u

static bool is_settled(struct sim *s, const void *shard)
{
    const uint32_t index = *(const uint32_t *)shard;
    const struct sim_node *n = sharded_leader(s, index);
    return n != nullptr && s->sharded->shards[index].calm_ms <= s->now_ms &&
           replica_take_store(&n->node->replica) &&
           migration_stance(&n->node->clients) == STANCE_READY &&
           n->node->clients.migration.committed.epoch >= SHARD_SETTLED_EPOCH;
}

static bool await_settled(struct sim *s, uint32_t shard)
{
    if (!sharded_await(s, is_settled, &shard, STEP_MS))
        sim_fail(s, 61, "shard %c does not settle its map", 'a' + shard);
    return s->failed_invariant == 0;
}

static void back_up(struct sim *s, struct sim_node *n, struct buffer *backup)
{
    struct dump dump;
    dump_begin(
        &dump, &n->node->replica,
        &(struct segment_header){.kind = SEGMENT_BACKUP, .created_ms = sim_now(s, n).wall_ms});
    while (dump_read(&dump, SIZE_MAX, backup)) {
    }
    dump_end(&dump);
}

static bool has_answer(struct sim *, const void *line)
{
    const struct line *l = line;
    return !l->has_session || buffer_size(&l->down.bytes) > 0;
}

static void restore(struct sim *s, uint32_t shard, struct buffer *request)
{
    struct line *l = line_dial(s, sharded_leader(s, shard));
    CHECK(l != nullptr);
    sim_tell(s, "operator: restores shard %c", 'a' + shard);
    line_send(s, l, request);
    for (uint32_t ms = 0; ms < STEP_MS && !sharded_await(s, has_answer, l, 1); ms++) {
        session_ask_turn(&l->session); /* a restore takes one step in each turn */
        if (s->failed_invariant == 0)
            sim_turn(s, l->node);
    }
    const struct bytes reply = buffer_bytes(&l->down.bytes);
    if (reply.size == 0 || reply.data[0] != '+')
        sim_fail(s, 61, "the restore fails: %.*s", (int)reply.size, (const char *)reply.data);
    line_hang_up(l);
}

void sharded_lose_shard(struct sim *s, uint32_t shard, uint32_t listed,
                        const uint8_t owners[RANGES])
{
    struct sim_shard *own = &s->sharded->shards[shard];
    struct buffer request;
    s->healing = true;
    for (uint32_t other = 0; other < SIM_SHARDS; other++) {
        if ((listed & 1u << other) != 0)
            await_settled(s, other);
    }
    sharded_clients_audit(s);
    if (!await_settled(s, shard))
        return;
    buffer_init(&request, &s->plain);
    buffer_append_text(&request, "*1\r\n$7\r\nRESTORE\r\n");
    back_up(s, sharded_leader(s, shard), &request);
    own->restored_ms = MOMENT_NEVER;
    sharded_stop_shard(s, shard);
    sharded_start_shard(s, shard);
    s->healing = false;
    sharded_await(s, nullptr, nullptr, 3000 + sharded_draw(s, 4000));
    own->is_spared = true;
    sharded_reshard(s, listed, owners); /* its file may be outdated */
    if (await_settled(s, shard))
        restore(s, shard, &request);
    own->is_spared = false;
    own->restored_ms = s->now_ms;
    buffer_close(&request);
    sharded_await(s, nullptr, nullptr, sharded_draw(s, 2000));
}
