/* Keeps a cluster or shard that has lost all its data closed until its data is back, or a restore has finished.
 *
 * Other shards can prove the loss (shard_loss.h). So can a node's members file, which outlasts its data directory, and a
 * member that returns with data. docs/internals/files.md has the rules. */
#ifndef KV_CLIENT_DATA_LOSS_H
#define KV_CLIENT_DATA_LOSS_H

#include "kv/base/moment.h"

#define CLUSTER_IS_LOST                                                                            \
    "this cluster has lost its data; mount its disks, or run simple-kv restore FILE. To go on "    \
    "without its keys, run simple-kv restore --empty"

struct clients;
struct command_call;
struct node_config;
struct replica;

struct data_loss {
    bool takes_notes; /* as the leader, this node writes the records `used` and `lost` */
    bool had_data; /* the members file said so at the start, or a member has returned with data */
    /* While this is 1 + cluster_records_changes(), data_loss_turn() has no work. */
    uint64_t settled_changes;
};

/* A node with a members file calls it before the first session. data_loss_turn() calls it if a member returns with data. */
void data_loss_begin(struct clients *clients, bool had_data);

/* True for a cache. Its applications expect keys to vanish, and it has no backup. */
bool data_loss_is_harmless(const struct node_config *c);

/* True if the store proves that the cluster has had data. The members file must then say so. */
bool data_loss_is_used(const struct replica *r);

/* True if there was data, and the store has no trace of it. */
bool data_loss_is_evident(const struct clients *clients);

/* True if a leader has written the loss, and neither a restore nor the old data has mended it. */
bool data_loss_is_stored(const struct replica *r);

/* True if a cluster without a map of shards is closed. A shard has migration.is_lost instead. */
bool data_loss_closes_cluster(const struct clients *clients);

/* True if a lost cluster or shard refuses this call. */
bool data_loss_concerns(const struct command_call *call);

/* Each writes a cluster record, and returns 0 or a negative errno. The first closes all nodes until a restore has
 * finished. The second ends the evidence of the members file, if the node has one. */
int data_loss_write(struct replica *r, struct moment now);
int data_loss_write_used(const struct clients *clients, struct moment now);

/* Keeps these records up to date on the leader. Call it once per turn, before election_seal(). */
void data_loss_turn(struct clients *clients, struct moment now);

#endif
