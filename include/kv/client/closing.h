/* Closing: while `kv-cli.sh move` copies keys into the cluster, or after it has moved them out, clients get LOADING.
 *
 *              FILL                                   SWITCH
 *     open --------> checking ---------> filling --------------> switched      OPEN leads from each state to `open`
 *       |              ^     it is empty                            |
 *       |              | FILL                                       |
 *       |             left <------------- fenced <------------------+
 *       |                      SWITCH       ^          FENCE
 *       +-----------------------------------+
 *
 * The cluster record "transfer" has five lines: state, token, run, other, note. The command TRANSFER writes it. */
#ifndef KV_CLIENT_CLOSING_H
#define KV_CLIENT_CLOSING_H

#include "kv/base/buffer.h"
#include "kv/client/data_loss.h"
#include "kv/client/session.h"

#define CLOSING_RECORD       "transfer"
#define CLOSING_REASON_BYTES 160u

struct clients;
struct command_call;

enum closing_state {
    CLOSING_OPEN,
    CLOSING_CHECKING, /* closed, but its keys may still be those of clients */
    CLOSING_FILLING, /* closed; its keys are an incomplete copy */
    CLOSING_SWITCHED, /* open, on the nodes that have the whole copy */
    CLOSING_FENCED, /* closed, for the last round of a move to another server */
    CLOSING_LEFT /* closed; the other server has taken over */
};

/* The texts are borrowed, and have no line ends. */
struct closing_record {
    enum closing_state state;
    uint64_t token; /* session.transfer_token of the run's connection; 0 = none */
    struct bytes run, other, note;
    uint64_t since; /* record_since() */
    bool is_closed; /* this node refuses clients */
};

struct closing {
    const uint64_t *changes; /* cluster_records_changes() */
    uint64_t open_at; /* while *changes is this, the cluster is open */
    bool was_closed, had_left; /* at the last closing_turn() */
    struct data_loss loss; /* that closes a cluster, too */
};

/* True if closing_allows() would allow every call of the session. Every command runs this. */
static inline bool closing_is_idle(const struct closing *c, const struct session *s)
{
    return ((*c->changes ^ c->open_at) | s->transfer_token) == 0;
}

/* Returns the current record. Its texts point into the store. */
struct closing_record closing_read(const struct clients *clients);
void closing_encode(const struct closing_record *c, struct buffer *out);

/* Returns the name that users see. To them, `checking` is a part of `filling`. */
const char *closing_state_name(enum closing_state state);

/* Writes why a cluster in this state is closed, and returns `text`. */
const char *closing_reason(const struct closing_record *c, char text[CLOSING_REASON_BYTES]);

/* For the gate: replies with an error and returns false if the call may not run. Operators can use a closed cluster. */
bool closing_allows(struct command_call *call);

/* The same for a call that is known to use keys. */
bool closing_allows_keys(struct command_call *call, bool writes);

/* Acts on a new state. Called once per turn. */
void closing_turn(struct clients *clients);

#endif
