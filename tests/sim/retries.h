/* Invariant 64: with --fsync always, no reply of either port shows a write of the node's clients that is not synced.
 * Without --with retries, and in the modes without the callers of a leader port, this does nothing. */
#ifndef RETRIES_H
#define RETRIES_H

#include "sim.h"

/* A client has written to a local port, and has not waited for the reply. It then asks about that key. */
struct retry {
    struct session session;
    struct sim_node *entrance; /* of the session; NULL = it is closed */
    const struct sim_node *writer;
    uint64_t origin, stamp; /* of the write */
    uint64_t give_up_ms;
    uint32_t count;
    bool shows_write; /* the writer has run the request last */
};

/* Call it in each turn of a node, after its replies. */
void retries_turn(struct sim *s, struct sim_node *n);
void retries_stopped(struct sim *s, const struct sim_node *n);

/* Call it before a node runs a command. Returns true if the command is of such a client, which no model knows. */
bool retries_note_run(struct sim *s, const struct command_call *call);

/* Serves a ready session of a leader port. Returns false if it is that of another client. */
bool retries_reply(struct sim *s, struct sim_node *n, struct session *session);

#endif
