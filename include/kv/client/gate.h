/* The gate: says whether a call runs, is refused, or waits. Every call passes it: those of sessions, of EXEC and of
 * scripts, and a blocked command when its key gets an item. */
#ifndef KV_CLIENT_GATE_H
#define KV_CLIENT_GATE_H

#include "kv/client/command.h"

enum gate_verdict {
    GATE_RUN,
    GATE_REFUSED, /* the gate has replied with the reason */
    /* After the verdicts below, nothing was replied, and the caller asks again in a later turn. */
    GATE_WAITS_FOR_MEMORY, /* clients must first read their replies: clients_limit_replies() */
    GATE_WAITS_FOR_SUBSCRIBERS, /* many messages were published in this turn */
    GATE_WAITS_FOR_JOURNAL, /* much was written in this turn: outbox_is_full() */
    GATE_WAITS_FOR_HEADROOM, /* writes come faster than their memory is freed: throttle.h */
    GATE_WAITS_FOR_LEADER, /* on the leader port: a majority must first answer this node */
    GATE_WAITS_FOR_SCRIPT, /* it has paused, and --script-timeout is not over yet */
    GATE_WAITS_FOR_PAUSE, /* CLIENT PAUSE, or a hand-over of slots: pause.h */
    GATE_WAITS_FOR_TRIM /* the store is applying a late delete to one of the keys: store_key_waits() */
};

/* Judges a call. A call within EXEC or a script never waits. */
enum gate_verdict gate_check(struct command_call *call);

static inline bool gate_waits(enum gate_verdict verdict)
{
    return verdict != GATE_RUN && verdict != GATE_REFUSED;
}

/* Checks whether the node's state allows commands with these flags now, or replies with an error. EXEC checks all of
 * its commands at once, so that it runs all or none. */
bool gate_state_allows(struct command_call *call, unsigned flags);

#endif
