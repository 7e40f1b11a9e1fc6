/* Probes: find out which nodes of the shards work, and which map they have.
 *
 * A probe connects to a leader port and sends PROBE_MAGIC. The node there answers by itself, with a few lines. If
 * PROBE_QUESTION has followed the magic, it keeps the connection, and sends its answer again whenever that changes.
 * Neither side sends a secret, so a probe needs no password and no TLS. docs/internals/wire.md has the lines and the rules. */
#ifndef KV_SERVER_PROBE_H
#define KV_SERVER_PROBE_H

#include "kv/client/shard_map.h"
#include "kv/server/loop.h"

#define PROBE_MAGIC        "\0KVM" /* as long as FRAME_MAGIC */
#define PROBE_QUESTION     "?"
#define PROBE_ANSWER_BYTES (224u + 32u * SHARDS_MAX)

/* Writes this node's answer to a probe, and returns it. s: the session of the probe's connection. */
struct bytes probe_answer(const struct loop *l, const struct session *s,
                          char text[PROBE_ANSWER_BYTES]);

/* Notes an answer in the node. Returns false if it is none. */
bool probe_take_answer(const struct shard_map *map, struct shard_node *n, struct bytes text);

/* Sends the probes, questions and news that are due, and cancels the probes that take longer than --leader-timeout. */
void probes_tick(struct loop *l);

/* Cancels all probes, also those of other nodes; callbacks free them later. A look-up that is already running ends first. */
void probes_cancel(struct loop *l);

#endif
