/* The way from a cluster back to Redis. The cluster's record closes the source, and a key marks the target. */
#include "../shared/info_text.h"
#include "move_mark.h"
#include "move_sources.h"
#include "move_users.h"
#include "move_ways.h"
#include "redis_replicas.h"

#include <inttypes.h>

/* The name of a run's connection to Redis. */
#define CLIENT_NAME "simple-kv-move"

#define SAVE_LOOK_MS 20

/* The fence of an earlier move is lifted only if it has refused no write for so long. */
#define QUIET_MS 1000u

static bool is_other_run(struct bytes client, uint64_t own_id, uint64_t *id)
{
    struct bytes word = bytes_take_word(&client);
    bytes_take_until(&word, '=');
    if (!bytes_parse_u64(word, id) || *id == own_id)
        return false;
    while (client.size > 0) {
        if (bytes_equal(bytes_take_word(&client), bytes_text("name=" CLIENT_NAME)))
            return true;
    }
    return false;
}

/* Each run names itself before it looks for others. So of two runs that start together, at most one goes on. */
static void shut_out_other_runs(struct remote *redis)
{
    uint64_t id, own_id = (uint64_t)remote_try(redis, "CLIENT ID").number;
    remote_run(redis, "CLIENT SETNAME " CLIENT_NAME);
    remote_query(redis, "CLIENT LIST");
    for (struct bytes list = buffer_bytes(&redis->info); list.size > 0;) {
        if (is_other_run(bytes_take_until(&list, '\n'), own_id, &id))
            remote_run(redis, "CLIENT KILL ID %" PRIu64, id);
    }
}

bool move_out_abandon(struct move *m)
{
    if (!move_mark_exists(m->redis))
        return false;
    shut_out_other_runs(m->redis);
    return remote_run(m->redis, "DEL " MOVE_MARK);
}

static bool close_cluster(struct move *m)
{
    return remote_run(m->node, "TRANSFER FENCE %" PRIu64 " %s", m->run, m->redis->name);
}

static uint64_t count_refusals(struct remote *redis)
{
    remote_query(redis, "INFO errorstats");
    return info_text_count(buffer_bytes(&redis->info), FENCE_REFUSALS_FIELD);
}

static void lift_earlier_fence(struct move *m)
{
    uint64_t refusals = count_refusals(m->redis);
    if (refusals > 0)
        mirror_rest(&m->mirror, QUIET_MS);
    if (count_refusals(m->redis) > refusals)
        remote_fail(m->redis, STATUS_FAILED,
                    "a client still tries to write to it, and the copy could overwrite these "
                    "writes. Find that client with CLIENT LIST, and send it to the cluster");
    fence_lift(m->redis, m->unfenced, true);
}

/* Returns the next cursor. */
static uint64_t delete_some(struct move *m, uint64_t cursor)
{
    int64_t count = remote_scan(m->redis, "SCAN", &cursor);
    for (int64_t i = 0; i < count && m->redis->status == 0; i++)
        remote_ask(m->redis, "DEL", 1, (struct bytes[]){remote_read(m->redis, '$').text});
    for (int64_t i = 0; i < count && m->redis->status == 0; i++, m->known_writes.deletes++)
        remote_read(m->redis, ':');
    return cursor;
}

/* Many operators turn off FLUSHALL. */
static void empty_redis(struct move *m)
{
    uint64_t database, keys, cursor = 0;
    remote_try(m->redis, "FUNCTION FLUSH"); /* Redis 6.2 has none */
    if (remote_try(m->redis, "FLUSHALL").kind != '-')
        return;
    remote_query(m->redis, "INFO keyspace");
    for (struct bytes info = buffer_bytes(&m->redis->info);
         info_text_take_database(&info, &database, &keys);) {
        remote_select(m->redis, database);
        while ((cursor = delete_some(m, cursor)) != 0)
            continue;
    }
}

static void out_begin(struct move *m)
{
    shut_out_other_runs(m->redis);
    if (!m->has_begun && !move_judge(m)) /* another run may have switched meanwhile */
        remote_fail(m->node, STATUS_FAILED, "the state has changed since the check");
    m->steps.deletions[0] = '\0'; /* the check has announced them */
    m->unfenced = move_read_note(m).unfenced;
    if (mirror_failure(&m->mirror) == nullptr)
        move_sources_save(m->node);
    /* The node refuses the new fence if the earlier run has switched. */
    if (mirror_failure(&m->mirror) == nullptr && move_state_is(m, "fenced") && close_cluster(m))
        remote_run(m->node, "TRANSFER OPEN %" PRIu64, m->run);
    if (mirror_failure(&m->mirror) != nullptr)
        return;
    if (!m->has_begun)
        m->known_writes = write_calls_count(m->redis);
    if (fence_run(m->redis) != 0)
        lift_earlier_fence(m);
    if (!m->has_begun && move_state_is(m, "switched"))
        redis_replicas_lift(m);
    empty_redis(m);
    move_mark_set(m);
    if (!m->has_begun && m->redis->status == 0)
        move_say(m, "Redis is open during the copy. Send no application there before the switch.");
    m->has_begun = true;
}

static void reopen_cluster(struct move *m)
{
    struct remote again;
    move_connect_like(m, &again, m->node);
    if (!remote_run(&again, "TRANSFER OPEN %" PRIu64, m->run))
        move_say(m,
                 "The cluster may be closed. To open it, add --cancel, and name any running node.");
    remote_close(&again);
}

/* The mark goes before the switch, so that it never stands beside data that exists nowhere else. */
static void finish_copy(struct move *m)
{
    if (!move_mark_exists(m->redis))
        remote_fail(m->redis, STATUS_FAILED, "a client has flushed it during the copy");
    remote_run(m->redis, "DEL " MOVE_MARK);
}

static const char *out_switch_over(struct move *m)
{
    if (remote_field(m->node, "absent_nodes").size > 0)
        return "a node is away, and may have writes that the others lack; start it, or forget it "
               "(simple-kv status)";
    close_cluster(m);
    move_write_note(m, 0);
    mirror_last_round(&m->mirror);
    move_users_settle_last(m);
    if (move_check_sides(m))
        finish_copy(m);
    m->is_switched = mirror_is_intact(&m->mirror) && remote_run(m->node, "TRANSFER SWITCH");
    if (!m->is_switched)
        reopen_cluster(m);
    return nullptr;
}

int64_t move_out_save_rules(struct remote *redis)
{
    if (fields_is(remote_try(redis, "INFO persistence").text, "aof_enabled", "1"))
        return 0;
    struct bytes rules;
    return remote_setting(redis, bytes_text("save"), &rules) ? (int64_t)rules.size : -1;
}

static void await_save(struct remote *redis)
{
    struct waiting waiting = {};
    do {
        waiting_sleep(&waiting, SAVE_LOOK_MS, redis->name, "it saves its data");
        remote_query(redis, "INFO persistence");
    } while (remote_field_is(redis, "rdb_bgsave_in_progress", "1"));
}

/* Until its next save, a crash would take Redis back to a part of the copy. A running save may be older than the copy. */
static void save_copy(struct move *m)
{
    struct remote *r = m->redis;
    int64_t rules = move_out_save_rules(r);
    struct upstream_reply a = {};
    do {
        await_save(r);
        a = rules != 0 ? remote_try(r, "BGSAVE") : a;
    } while (bytes_equal(a.text, bytes_text("ERR Background save already in progress")));
    bool saves = a.kind == '+', appends = remote_field_is(r, "aof_enabled", "1");
    await_save(r);
    if (!saves && !appends && rules <= 0)
        move_say(m, "Warning: Redis may keep the data only in memory. Check its settings save and "
                    "appendonly.");
    else if (appends ? remote_field_is(r, "aof_last_write_status", "err")
                     : !saves || remote_field_is(r, "rdb_last_bgsave_status", "err"))
        remote_fail(r, STATUS_FAILED,
                    "it cannot save the data, so it may refuse writes. Remove the cause that its "
                    "log names, and add --retire; keep "
                    "the cluster until that works. Or add --cancel, and send the applications back "
                    "to the cluster, which lacks the writes since the switch");
}

/* The nodes disconnect their clients, and stay closed after a restart. */
static void out_retire(struct move *m)
{
    save_copy(m);
    if (mirror_is_intact(&m->mirror))
        move_say(m, "The cluster stays closed. You can stop its nodes.");
}

const struct move_way move_out = {out_begin, out_switch_over, out_retire};
