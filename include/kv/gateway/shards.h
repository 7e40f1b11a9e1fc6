/* A gateway's shards: each has a core (gateway.h) and a port of its own. Without shards, there is one, and it has no name.
 * "Shards" in src/gateway/README.md has the rules.
 *
 * A turn of the caller is that of gateway.h for each core, after gateway_shards_step(). It logs with gateway_shards_notice(). */
#ifndef KV_GATEWAY_SHARDS_H
#define KV_GATEWAY_SHARDS_H

#include "kv/gateway/gateway.h"

#define GATEWAY_SHARDS_MAX (1 + GREETING_SHARDS_MAX) /* the first one may have been removed */
#define GATEWAY_SHARDS_MEMORY_BYTES                                                                \
    (GATEWAY_SHARDS_MAX * (GATEWAY_MEMORY_BYTES + 2 * MEMBER_NAME_BYTES))

struct gateway_shard {
    uint16_t port; /* 0 = none yet. It outlasts the shard */
    struct gateway *core; /* owned; NULL = the shard has been removed. The first one keeps it */
    char name[MEMBER_NAME_BYTES + 1];
    bool is_listed, has_slots; /* by the maps */

    /* only for the core */
    uint16_t former_port; /* of a run with another --gateway or user; 0 = none */
    bool tells; /* its map counts */
    bool is_served, is_down; /* as the leaders were told */
    bool is_recalled; /* from the members file; no other shard's map has listed it since */
    uint64_t removed_mono_ms; /* when it was last listed */
};

struct gateway_shards;

/* Opens the port of a further shard: `wish`, or for 0 a free one. Returns its number, or 0. */
typedef uint16_t gateway_open_port_fn(struct gateway_shards *s, struct gateway_shard *shard,
                                      uint16_t wish);

/* The memory is the caller's. */
struct gateway_shards {
    struct gateway_shard
        list[GATEWAY_SHARDS_MAX]; /* the first has the given addresses and --port */
    uint32_t count;

    /* only for the core */
    gateway_open_port_fn *open_port;
    struct buffer ports; /* the payload of MEMBERS for the leaders */
    struct buffer memory;
    uint64_t cores_made;
    uint64_t tick_mono_ms;
    bool has_cluster_client; /* any core has had one, as the leaders were told */
    bool is_outdated; /* memory has run out, and the next tick tries again */
};

/* first: taken. The caller gives it its addresses, and sets the port of s->list[0]. */
void gateway_shards_init(struct gateway_shards *s, struct gateway *first,
                         gateway_open_port_fn *open_port);

/* Frees all cores. The caller has closed all clients. */
void gateway_shards_close(struct gateway_shards *s);

/* Returns the next shard that has a core, or NULL. Begin with s->list. */
static inline struct gateway_shard *gateway_shards_next(struct gateway_shards *s,
                                                        const struct gateway_shard *after)
{
    for (size_t i = (size_t)(after - s->list) + 1; i < s->count; i++) {
        if (s->list[i].core != nullptr)
            return &s->list[i];
    }
    return nullptr;
}

/* Follows the maps: adds and removes cores, opens ports, and tells the leaders. Call it before any output leaves. */
void gateway_shards_step(struct gateway_shards *s, struct moment now);

/* gateway_client_open() for a client that has connected to the port of this shard. */
void gateway_shards_open_client(struct gateway_shards *s, struct gateway_shard *at,
                                struct gateway_client *c, const char *theirs, const char *ours);

uint32_t gateway_shards_count_clients(const struct gateway_shards *s);

/* Takes the oldest notice of a shard's core. With several shards, it begins with the name. False if there is none. */
bool gateway_shards_notice(const struct gateway_shards *s, const struct gateway_shard *shard,
                           struct notice *out);

/* Returns what to store for the next start: up to GATEWAY_SHARDS_MEMORY_BYTES, borrowed until the next call. Empty = nothing. */
struct bytes gateway_shards_memory(struct gateway_shards *s);

/* True if such a memory has this leader port, in any shard. Port 0 matches any. */
bool gateway_shards_memory_lists(struct bytes memory, const char *host, uint16_t port);

/* Like gateway_recall(), with all shards and their ports. If it returns false, it may still have taken the ports. */
bool gateway_shards_recall(struct gateway_shards *s, struct moment now, struct bytes memory);

#endif
