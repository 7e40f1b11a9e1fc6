/* Pauses: for a while, the commands of clients wait, and nothing is evicted. A pause is only in this node's memory.
 *
 * It holds for all sessions whose commands run on this node: those of the local port, and on the leader those of the leader
 * port. It does not delay the records of peers. */
#ifndef KV_CLIENT_PAUSE_H
#define KV_CLIENT_PAUSE_H

#include "kv/base/moment.h"

struct clients;
struct command_call;
struct session;

enum pause_mode { PAUSE_NONE, PAUSE_WRITE, PAUSE_ALL };

struct pause {
    bool is_on; /* one of the two pauses holds */
    enum pause_mode mode; /* of CLIENT PAUSE */
    uint64_t until_mono_ms;
    uint64_t led; /* election.began, if only clients of the leader port have asked for it; else 0 */
    struct session *owner; /* of pause_writes_for(); NULL = none */
    uint64_t owner_until_mono_ms;
};

/* CLIENT PAUSE. As in Redis, the stricter mode and the later deadline of two pauses count. A pause of the leader port also
 * ends with this node's lead: CLIENT UNPAUSE would then go to another node. */
void pause_begin(const struct session *by, enum pause_mode mode, uint64_t until_mono_ms);

/* CLIENT UNPAUSE. It does not end the pause of an owner. */
void pause_end(struct clients *clients);

/* Pauses the writes of all other sessions, until the deadline, pause_release() or the end of the owner's session. Replaces the
 * pause of an earlier owner. No pause delays the owner meanwhile. */
void pause_writes_for(struct session *owner, uint64_t until_mono_ms);

/* True if no other session can have written since the owner's last pause_writes_for(). */
bool pause_is_held_by(const struct session *owner, struct moment now);

/* Ends the session's pause, if it has one. The commands that have waited pass the whole gate again. */
void pause_release(struct session *owner);

/* True if the well-formed call may write or publish. */
bool pause_counts_as_write(const struct command_call *call);

/* For the gate, during a pause: returns true if the call must wait. Its session then runs nothing until a pause ends. */
bool pause_delays(const struct command_call *call);

/* Ends the pauses whose deadline has come. */
void pause_turn(struct clients *clients, struct moment now);

#endif
