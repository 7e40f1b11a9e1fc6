/* The evidence of a loss, and its cluster records. */
#include "kv/client/data_loss.h"

#include "kv/client/clients.h"
#include "kv/client/keys.h"
#include "kv/client/shard_loss.h"
#include "kv/data/cluster_records.h"
#include "kv/data/replica.h"
#include "kv/data/restore_record.h"
#include "kv/disk/storage.h"
#include "kv/leader/election.h"
#include "kv/peer/mesh.h"

#define CLUSTER_RECORD_USED "used"

void data_loss_begin(struct clients *clients, bool had_data)
{
    clients->closing.loss = (struct data_loss){.takes_notes = true, .had_data = had_data};
    clients->closing.open_at = UINT64_MAX; /* even a blank store may be closed */
}

bool data_loss_is_harmless(const struct node_config *c)
{
    return !c->keeps_disk || (eviction_rules_node(c) && c->eviction_policy < EVICTION_VOLATILE_LRU);
}

/* --- the verdict ------------------------------------------------------------------------------ */

bool data_loss_is_used(const struct replica *r)
{
    return cluster_records_get(r->store, CLUSTER_RECORD_USED).size > 0;
}

/* The record of a restore is empty once it has finished. Only a restore can write into a closed cluster, so any other keys
 * come from a disk that has returned, or from a file at the start. */
static bool data_is_back_since(const struct replica *r, uint64_t stamp)
{
    struct record restore;
    if (cluster_records_find(r->store, bytes_text(RESTORE_RECORD_NAME), &restore) &&
        restore.stamp > stamp)
        return restore.value.size == 0;
    return store_live_count(r->store) > 0;
}

bool data_loss_is_evident(const struct clients *clients)
{
    const struct replica *r = clients->replica;
    return clients->closing.loss.had_data && !data_loss_is_harmless(&r->config) &&
           !data_loss_is_used(r) && !data_is_back_since(r, 0);
}

bool data_loss_is_stored(const struct replica *r)
{
    struct record loss;
    return cluster_records_find(r->store, bytes_text(CLUSTER_RECORD_LOST), &loss) &&
           loss.value.size > 0 && !data_is_back_since(r, loss.stamp);
}

static bool data_loss_has_shards(const struct clients *clients)
{
    return clients->shards != nullptr && clients->shards->node_count > 0;
}

bool data_loss_closes_cluster(const struct clients *clients)
{
    const struct replica *r = clients->replica;
    return !r->loading && !r->joining && !data_loss_has_shards(clients) &&
           (data_loss_is_stored(r) || data_loss_is_evident(clients));
}

/* A rewind and the chart's Job count the keys of a node, to see whether it has joined. */
static bool counts_keys_of_node(const struct command_call *call)
{
    return strcmp(call->command->name, "COUNT") == 0 ||
           (strcmp(call->command->name, "DBSIZE") == 0 && !call->session->of_leader_port);
}

bool data_loss_concerns(const struct command_call *call)
{
    const unsigned flags = call->command->flags;
    struct keys keys = keys_of_call(call);
    return ((flags & (COMMAND_WRITE | COMMAND_READONLY)) != 0 || keys_next(&keys) != 0) &&
           (flags & COMMAND_ADMIN) == 0 && !counts_keys_of_node(call);
}

/* --- the records ------------------------------------------------------------------------------ */

int data_loss_write(struct replica *r, struct moment now)
{
    return cluster_records_write(r, now, CLUSTER_RECORD_LOST, bytes_text("yes"));
}

int data_loss_write_used(const struct clients *clients, struct moment now)
{
    if (!clients->closing.loss.takes_notes || data_loss_is_used(clients->replica))
        return 0;
    return cluster_records_write(clients->replica, now, CLUSTER_RECORD_USED, bytes_text("yes"));
}

/* A new node without keys must stay blank, so that it can still start from a file, or join a cluster. But a shard without
 * keys has its slots to lose. */
static bool has_data_to_lose(const struct clients *clients)
{
    const struct shard_map *map = clients->shards;
    return clients->closing.loss.had_data || store_live_count(clients->replica->store) > 0 ||
           (data_loss_has_shards(clients) && map->version.epoch >= SHARD_SETTLED_EPOCH &&
            map->shards[map->own].slot_count > 0);
}

enum data_loss_step { LOSS_HAS_NO_STEP, LOSS_BEGINS, LOSS_ENDS, LOSS_NOTES_USE };

static enum data_loss_step next_loss_step(const struct clients *clients)
{
    const struct replica *r = clients->replica;
    /* If the record stayed, each later restore would close the cluster until its end. */
    if (cluster_records_get(r->store, CLUSTER_RECORD_LOST).size > 0)
        return data_loss_is_stored(r) ? LOSS_HAS_NO_STEP : LOSS_ENDS;
    if (!clients->closing.loss.takes_notes || data_loss_is_used(r))
        return LOSS_HAS_NO_STEP;
    if (!data_loss_is_evident(clients))
        return has_data_to_lose(clients) ? LOSS_NOTES_USE : LOSS_HAS_NO_STEP;
    /* A shard writes the loss with its slots. A lone node needs no record, and neither does a restore that has begun. */
    const bool tells_peers = !data_loss_has_shards(clients) && r->log.term != 0 &&
                             cluster_records_get(r->store, RESTORE_RECORD_NAME).size == 0;
    return tells_peers ? LOSS_BEGINS : LOSS_HAS_NO_STEP;
}

/* While the leader hides the tail of its log, the store may lack the last records. */
static bool may_write_loss(const struct clients *clients, struct moment now)
{
    const struct replica *r = clients->replica;
    const struct election *e = &clients->mesh->election;
    return !r->joining && election_may_run(clients->mesh, now) && !e->hides_tail && !e->stands_in &&
           !r->outbox.blocked && !clients->mesh->clock_disagrees && !replica_is_paused(r) &&
           clients->script_session == nullptr &&
           !(r->log.term != 0 && oplog_has_tail(&r->log) && !r->log.is_open) &&
           (clients->storage == nullptr || !clients->storage->stopping);
}

/* True if only a change of the cluster records can give data_loss_turn() work. */
static bool data_loss_is_settled(const struct clients *clients)
{
    const struct replica *r = clients->replica;
    return cluster_records_get(r->store, CLUSTER_RECORD_LOST).size == 0 &&
           (!clients->closing.loss.takes_notes || data_loss_is_used(r));
}

void data_loss_turn(struct clients *clients, struct moment now)
{
    struct replica *r = clients->replica;
    struct election *e = &clients->mesh->election;
    struct closing *closing = &clients->closing;
    if (clients->mesh->cluster.has_met_its_data && !closing->loss.had_data)
        data_loss_begin(clients, true);
    if (closing->loss.settled_changes == 1 + *closing->changes || r->loading)
        return;
    if (data_loss_is_settled(clients))
        closing->loss.settled_changes = 1 + *closing->changes;
    const bool knows_of_loss =
        data_loss_is_evident(clients) && !data_loss_is_stored(r) &&
        (!data_loss_has_shards(clients) || clients->shards->version.epoch == 0);
    e->due = e->due || knows_of_loss != e->knows_of_loss;
    e->knows_of_loss = knows_of_loss;
    if (closing->open_at != *closing->changes && data_loss_closes_cluster(clients))
        notice_warn_once(&r->notices, now.mono_ms, nullptr, "clients get TRYAGAIN, because %s",
                         CLUSTER_IS_LOST);
    const enum data_loss_step step = next_loss_step(clients);
    if (step == LOSS_HAS_NO_STEP || !may_write_loss(clients, now))
        return;
    replica_begin(r);
    replica_use_log(r, 0);
    /* After an error, the next turn tries again. */
    if (step == LOSS_BEGINS)
        (void)data_loss_write(r, now);
    else if (step == LOSS_ENDS)
        (void)cluster_records_write(r, now, CLUSTER_RECORD_LOST, bytes_text(""));
    else
        (void)data_loss_write_used(clients, now);
    replica_commit(r);
}
