/* Gives the replicas of Redis the fence, before their primary. It does not hinder replication, and acts once a replica
 * takes over.
 *
 * A replica announces its own address, and gets the login of the primary. So the tool names each address before it
 * connects, and connects to none after --skip-replicas. The cluster's note lists each replica before that is fenced:
 * after a failover, the primary no longer does. */
#ifndef KV_TOOLS_MOVE_REDIS_REPLICAS_H
#define KV_TOOLS_MOVE_REDIS_REPLICAS_H

#include "move_state.h"

#define REDIS_REPLICAS_UNFENCED                                                                    \
    "Sentinel could promote a replica that cannot be fenced. Stop that replica or the Sentinels, " \
    "or accept the risk with --skip-replicas"

/* Counts the replicas in an INFO that have loaded the data. Only these can prove whose replicas they are. */
uint64_t redis_replicas_in_sync(struct bytes info);

/* Counts the replicas that had stopped answering at the last check. address: gets that of one of them; may be NULL. */
uint64_t redis_replicas_silent(const struct move *m, char *address);

/* Adds the replicas of the last check to m->replicas_seen. Returns true if the note lacks one. */
bool redis_replicas_remember(struct move *m);

/* Names the addresses that the user has not seen, and says how to decline. Returns false if there are none. */
bool redis_replicas_list(struct move *m);

/* Lists the replicas. If the user will not be asked, notes in m->steps which ones would prevent the switch.
 * Also objects if a replica has left since an interrupted run. */
void redis_replicas_check(struct move *m);

/* Returns false, after a warning, if a replica cannot be fenced. */
bool redis_replicas_fence(struct move *m);

/* info: of a Redis that has failed over. True if this move has fenced the new primary. */
bool redis_replicas_have_fenced_primary(const struct move *m, struct bytes info);

/* Lifts the fences that this run has set. A replica gets the settings that the primary had before the move. */
void redis_replicas_reopen(struct move *m);

/* The same for the run of the record that was read last. Call it while the primary still has its fence. */
void redis_replicas_lift(struct move *m);

#endif
