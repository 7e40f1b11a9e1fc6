/* Keeps a cluster that was started from a backup apart from the nodes of the cluster before it.
 *
 * Restored records keep their old stamps. So a node that returns with later deletes, flushes or values would undo the restore.
 * It may also have the only copy of these writes. Neither side may win, so the nodes refuse the link, and an operator empties
 * one side.
 *
 * A start from a file adds an entry to the vector (kv/data/restore_entry.h). A node that lacks the entry of a peer looks for
 * *earlier writes*: its records and drops from before that start, which the peer's vector does not cover.
 * Stored users from before that start count, too.
 *
 *     the entry is    without earlier writes    with earlier writes
 *     fresh           take the entry            mark it as merged: a wiped node joins a living cluster, whose writes count
 *     in use          take the entry            refuse the link
 *
 * A fresh entry comes into use once its node serves, and a client has written or a peer has taken the entry. */
#ifndef KV_PEER_RESTORED_H
#define KV_PEER_RESTORED_H

#include "kv/peer/link.h"

/* Judges the vector of a HELLO, before the other end becomes a member. Returns why it may not, or 0.
 * reason: out, LINK_REASON_BYTES */
enum refusal restored_judge_hello(struct link *l, struct bytes name, char *reason);

/* Judges the vector with which a member asks for a delta, or begins one. So a new node that is linked to both sides carries
 * no records from one to the other. Returns false if the link has ended. */
bool restored_allows_delta(struct link *l, struct moment now, const struct vector *theirs);

/* Call it after join_step(). */
void restored_serve(struct mesh *mesh);

#endif
