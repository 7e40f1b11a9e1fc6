/* The map of the shards: which cluster has which slots, and what this node knows of their nodes (docs/guide/sharding.md). */
#ifndef KV_CLIENT_SHARD_MAP_H
#define KV_CLIENT_SHARD_MAP_H

#include "kv/base/bytes.h"
#include "kv/client/problems.h"
#include "kv/peer/members.h"

#define SHARD_SLOTS         16384u
#define SHARDS_MAX          128u
#define SHARD_NODES_MAX     16u /* of one shard */
#define SHARD_MAP_NODES_MAX 512u /* of all shards */
#define SHARD_NAME_BYTES    64u /* without the NUL */
#define SHARD_IP_BYTES      46u /* with the NUL */

/* What the last probe has found. Clients are sent to the node with the greatest value. */
enum shard_health {
    SHARD_NODE_WRONG = -2, /* answers, but is no leader port of this shard */
    SHARD_NODE_DOWN = -1,
    SHARD_NODE_UNKNOWN, /* no probe has ended yet */
    SHARD_NODE_WAITS, /* has no leader, or is catching up */
    SHARD_NODE_SERVES, /* passes clients on to the leader */
    SHARD_NODE_LEADS
};

/* What a node says about the slots of its shard. Probes contain these numbers. */
enum shard_stance {
    STANCE_UNSURE = 1, /* it does not lead, or its map is not committed */
    STANCE_PLANS, /* a hand-over is planned */
    STANCE_READY = 4
};

/* What a shard without a stored map has served. Probes contain these numbers. */
enum shard_past {
    PAST_NONE,
    PAST_WHOLE, /* all slots: it has data from a time without --shards */
    PAST_FILE /* the slots of its file */
};

/* Tells the maps apart that the shards store. */
struct shard_version {
    uint64_t epoch; /* rises with each stored map; 0 = the map is that of the file */
    uint64_t token; /* of a planned map: random, and secret until it is in force; 0 = not stored */
    uint64_t slots; /* a digest of their owners */
};

/* What a live move means for a slot on this shard. Records contain these numbers. */
enum slot_role {
    SLOT_PLAIN,
    SLOT_LEAVING, /* its keys are being copied to another shard */
    /* With the roles below, the slot belongs to another shard. */
    SLOT_EXPECTED, /* its keys are being copied to this shard */
    SLOT_STALE, /* its keys here are copies that must be deleted */
    SLOT_GONE, /* these copies are deleted */
    SLOT_ROLES
};

struct shard_node {
    char host[ADDRESS_HOST_BYTES + 1];
    uint16_t port; /* its leader port */
    uint8_t shard; /* index in shard_map.shards */
    enum shard_health health;
    uint64_t digest; /* of its own map; 0 = it has none. Only if it answers */
    uint64_t run; /* shard_run_of() its origin. Only if it answers */
    struct shard_version version; /* of its map, when it has last answered */
    enum shard_stance stance; /* only if it answers */
    uint64_t slots; /* version.slots of the map that it runs, stored or not */
    enum shard_past past; /* only if it answers */
    uint64_t id; /* of its cluster, when it has last answered: see shard_loss.h */
    uint64_t followed_id; /* that it finds at the addresses of our shard; only if it answers */
    enum severity severity; /* its verdict on its own shard; only if it answers */
    const struct problem *problem; /* its worst critical one, or NULL; only if it answers */
    /* For the server's probes. */
    uint64_t ring; /* the sum of the runs in its ring; only if it keeps the connection */
    char ip[SHARD_IP_BYTES]; /* at which it has last answered; "" = look the host up */
    bool is_probed; /* a probe is on its way, or has kept its connection */
    uint64_t due_mono_ms; /* of the next probe */
    uint64_t soonest_mono_ms; /* of the next probe, if the map changes */
};

struct shard {
    char name[SHARD_NAME_BYTES + 1];
    uint32_t slot_count;
    uint32_t first_node, node_count; /* in shard_map.nodes */
};

struct shard_map {
    uint64_t digest; /* never 0; the order of shards, slots and nodes does not change it */
    uint8_t owners[SHARD_SLOTS]; /* indexes in `shards` */
    struct shard_version version;
    uint8_t roles[SHARD_SLOTS]; /* enum slot_role */
    bool has_role[SLOT_ROLES];
    bool is_whole; /* no map is stored, and this shard keeps all slots, whatever the file says */
    uint8_t own; /* the shard of this node */
    uint32_t shard_count;
    uint32_t node_count; /* 0 = there is no file: the members of the cluster are the only shard */
    struct shard shards[SHARDS_MAX];
    struct shard_node nodes[SHARD_MAP_NODES_MAX];
};

/* Returns the slot of a key, as in Redis Cluster. */
uint16_t shard_slot_of(struct bytes key);

/* Makes a zeroed map one with a single shard that has all slots. */
void shard_map_init_whole(struct shard_map *map, const char *name);

/* Sets the digests, and counts the slots. Call it when the map is complete. */
void shard_map_seal(struct shard_map *map);

/* Returns the slot after the run of slots with one owner that begins at `first`. */
uint32_t shard_map_range_end(const struct shard_map *map, uint32_t first);

/* Returns the index of the shard, or map->shard_count. */
uint32_t shard_map_index(const struct shard_map *map, struct bytes name);

/* Adds a shard of another map with its nodes, but without slots. Does nothing if the map has it, or has no room. */
void shard_map_add(struct shard_map *map, const struct shard_map *from, uint32_t shard);

/* Deletes a shard without slots that is not `own`, and seals. */
void shard_map_drop(struct shard_map *map, uint32_t shard);

/* Takes over the owners and the version of another map, and seals. False if the map lacks one of the owners. */
bool shard_map_copy_slots(struct shard_map *map, const struct shard_map *from);

static inline bool shard_version_is_same(struct shard_version a, struct shard_version b)
{
    return a.epoch == b.epoch && a.token == b.token;
}

/* Returns the node with this address, or NULL. */
struct shard_node *shard_map_find(struct shard_map *map, const char *host, uint16_t port);

/* Copies the results of probes from `old`, for the nodes that both maps have. */
void shard_map_inherit(struct shard_map *map, struct shard_map *old);

/* Returns the node to which clients of a shard are sent: the first of the healthiest. The map must have nodes. */
const struct shard_node *shard_map_best(const struct shard_map *map, uint32_t shard);

static inline bool shard_node_answers(const struct shard_node *n)
{
    return n->health != SHARD_NODE_DOWN && n->health != SHARD_NODE_UNKNOWN;
}

/* Tells runs of nodes apart, without showing their origins to strangers. */
uint64_t shard_run_of(uint64_t origin);

/* True if the node answers, and has another map, or is not what this map says. */
bool shard_node_disagrees(const struct shard_map *map, const struct shard_node *n);

/* True if the probes have found no node of this shard that serves clients. */
bool shard_is_down(const struct shard_map *map, uint32_t shard);

#endif
