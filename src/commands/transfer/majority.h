/* Waits until a majority of the nodes, with the leader, has the writes of this node, and this node has theirs. RESTORE
 * does this before and after it writes. The other tools send TRANSFER CONFIRM.
 *
 * The wait is a row of barriers (peer/barrier.h). It goes on while a majority is linked, because these nodes may have a
 * lot to fetch. A node whose disk fails does not count.
 *
 * Without leader ports, any node takes writes alone. If there is no majority, RESTORE then waits only for the linked nodes. */
#ifndef KV_COMMANDS_TRANSFER_MAJORITY_H
#define KV_COMMANDS_TRANSFER_MAJORITY_H

#include "kv/client/command.h"
#include "kv/peer/barrier.h"

#define MAJORITY_WAIT_MS    300000u
#define MAJORITY_TEXT_BYTES 400u

struct majority {
    struct barrier barrier; /* the caller calls barrier_init() and barrier_close() */
    uint64_t begun_mono_ms;
    bool is_for_leader; /* set by the caller: only a cluster with leader ports needs a majority */
    bool is_check; /* set by the caller: nothing is written yet, so missing links get less time */
};

/* Begins to wait for all that this node has written so far, and for the session's last write to the log. */
void majority_begin(struct majority *m, const struct session *s, struct moment now);

/* Call it in every turn, outside of requests. */
enum barrier_outcome majority_step(struct majority *m, struct moment now);

/* After BARRIER_FAILED: writes which nodes are missing, and what to do. Returns `text`. */
const char *majority_explain(const struct majority *m, char text[MAJORITY_TEXT_BYTES]);

void cmd_transfer_confirm(struct command_call *call);

#endif
