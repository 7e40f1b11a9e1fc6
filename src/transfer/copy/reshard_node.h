/* A connection of --reshard to the leader port of one node.
 *
 * The first failure is kept in `status` and `io.reason`. From then on, all functions do nothing, and replies are empty. So
 * a caller checks `status` only before it acts on what it has read. */
#ifndef KV_TRANSFER_COPY_RESHARD_NODE_H
#define KV_TRANSFER_COPY_RESHARD_NODE_H

#include "upstream.h"

#include "kv/client/shard_map.h"

struct reshard_node {
    struct upstream io;
    struct upstream_address address;
    struct buffer info; /* the reply to RESHARD */
    int status; /* 0, or the exit status of the failure */
    const char *shard; /* borrowed: the name, for messages */
};

/* Connects, logs in, and sends RESHARD. Reads KV_USER, REDIS_PASSWORD, REDIS_CA (if set, with TLS), REDIS_CERT and
 * KV_TIMEOUT. map: borrowed. The caller closes the node, also after a failure. */
void reshard_node_open(struct reshard_node *n, const struct shard_map *map,
                       const struct shard_node *listed, struct allocator *allocator);

/* Asks the node itself which map it runs, and notes the answer in `listed`. Commands would reach its leader instead. */
void reshard_node_probe(const struct shard_map *map, struct shard_node *listed,
                        struct allocator *allocator);

/* Also takes a node that is zeroed or closed. */
void reshard_node_close(struct reshard_node *n);

/* Returns a field of n->info; empty if there is none. */
struct bytes reshard_node_info(const struct reshard_node *n, const char *field);

__attribute__((format(printf, 3, 4))) void reshard_node_fail(struct reshard_node *n, int status,
                                                             const char *format, ...);

/* Queues a request: the words of `text`, which has spaces between them, and then `count` more words. */
void reshard_node_ask(struct reshard_node *n, const char *text, size_t count,
                      const struct bytes *words);

/* Reads one reply. An error, or a reply of another kind, is a failure. kind: 0 = any. */
struct upstream_reply reshard_node_read(struct reshard_node *n, uint8_t kind);

/* Queues TIME, and reads its reply. Returns Unix milliseconds. No other reply may be unread. */
uint64_t reshard_node_time_ms(struct reshard_node *n);

#endif
