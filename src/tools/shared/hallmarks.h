/* Tells whether the expected node answers at an address.
 *
 * Nodes name each other by the addresses of their own network. From the tool's machine, or through a forwarded port, such an
 * address can lead to another node. */
#ifndef KV_TOOLS_SHARED_HALLMARKS_H
#define KV_TOOLS_SHARED_HALLMARKS_H

#include "kv/base/bytes.h"

#define HALLMARKS_TEXT_BYTES 256U

/* The fields of INFO that the node must show; "" = any value. */
struct hallmarks {
    char name[HALLMARKS_TEXT_BYTES], entrance[HALLMARKS_TEXT_BYTES];
    char cluster[HALLMARKS_TEXT_BYTES], shard[HALLMARKS_TEXT_BYTES];
    /* The node may lack these two: a realm is optional, and 0.12.0 has no id. Each shard has an id of its own. */
    char realm[HALLMARKS_TEXT_BYTES], cluster_id[HALLMARKS_TEXT_BYTES];
    bool needs_equal_realm; /* so both nodes must have the realm, or neither */
    char run_id[HALLMARKS_TEXT_BYTES]; /* or its beginning. It replaces the realm and the id */
};

/* Returns what all members of a node's cluster have in common. info: the node's reply to INFO. */
struct hallmarks hallmarks_of_cluster(struct bytes info);

/* member: its lines in a description of the cluster (kv/server/description.h). */
struct hallmarks hallmarks_of_member(struct bytes member);

/* info: the reply to INFO at the address. */
bool hallmarks_match(const struct hallmarks *expected, struct bytes info);

#endif
