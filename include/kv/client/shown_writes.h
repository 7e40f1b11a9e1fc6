/* The rule for the replies of both ports: with --fsync always, none shows a write of this node's clients that a power cut can
 * undo. A request that writes waits for its own sync or commit, which covers all earlier writes. Any other request notes in
 * session.shown the last write that it may have seen. The local port then keeps the reply pending, and the leader port adds
 * the write to its claim.
 *
 * While the disk refuses writes, reads do not wait: it may be full for a long time. */
#ifndef KV_CLIENT_SHOWN_WRITES_H
#define KV_CLIENT_SHOWN_WRITES_H

#include "kv/client/command.h"

/* Call after a command has run, if replica_has_unsynced_write(). Also for each command of a transaction or script. */
void shown_writes_note(const struct command_call *call);

/* Notes that the reply depends on a key which the words do not name. */
void shown_writes_note_key(const struct command_call *call, struct bytes key);

/* On the local port, makes `wait` hold the reply until session.shown is synced. */
void shown_writes_await(struct session *s, struct command_wait *wait);

#endif
