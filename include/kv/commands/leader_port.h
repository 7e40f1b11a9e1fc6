/* The state of this node's leader port, for INFO, metrics, the health check and the status page. */
#ifndef KV_COMMANDS_LEADER_PORT_H
#define KV_COMMANDS_LEADER_PORT_H

#include "kv/leader/election.h"

/* True if this node has a leader port, and leads or hears the leader. A leader counts as heard until it
 * has been silent for --leader-timeout: until then, clients wait for it and get no error. */
bool leader_port_serves(const struct mesh *mesh);

/* The same, unless the leader is stuck: kv/leader/stuck.h. */
bool leader_port_is_ready(const struct mesh *mesh);

/* Says why the leader port is not ready. names: may name the nodes that are missing. */
void leader_port_describe(const struct mesh *mesh, struct moment now, bool names,
                          char text[ELECTION_TEXT_BYTES]);

struct buffer;
struct resume_counts;

struct shard_resumes {
    const char *shard; /* for a label; NULL = none */
    const struct resume_counts *counts;
};

/* Prints the counts as metrics, for a node or a gateway. */
void leader_port_print_resumes(struct buffer *out, const struct shard_resumes *list, size_t count);

/* Prints the label of a gateway's sample. shard: NULL = none. */
void leader_port_print_shard(struct buffer *out, const char *shard);

#endif
