/* Commands that wait until one of their keys gets an item: BLPOP and similar ones.
 *
 * Such a command passes the gate again when a key has an item, and runs with call->served. It may go on waiting.
 * A key serves the commands in the order
 * in which they came, between two commands of other clients: never within a transaction or a script. */
#ifndef KV_CLIENT_BLOCKING_H
#define KV_CLIENT_BLOCKING_H

#include "kv/client/command.h"
#include "kv/data/kind.h"

/* Lets the command wait, or replies with an error.
 *
 * kind        of the parts that it takes
 * keys        words of the call
 * timeout_ms  then the reply is an empty list; 0 = never */
void blocking_begin(struct command_call *call, enum record_kind kind, const struct bytes *keys,
                    size_t key_count, uint64_t timeout_ms);

/* Call after blocking_begin(): the command also runs again if one of its streams loses this group.
 * group: a word of the call. */
void blocking_needs_group(struct command_call *call, const struct bytes *group);

/* Call after blocking_begin() if the client has sent $ or +. The next leader then gets the ids, one for each key. */
void blocking_note_from_now(struct command_call *call, const struct bytes *ids, size_t count);

/* Returns these ids, each before a blank, if an earlier leader has begun the command. Otherwise nothing.
 * They are borrowed until blocking_end_recall(), which must follow the command. */
struct bytes blocking_recalled_ids(const struct command_call *call);
void blocking_end_recall(struct command_call *call);

/* Runs the waiting commands whose keys have got something. If awaited_has_ready(), call it before each command, and in
 * every turn. */
void blocking_serve(struct clients *clients, struct moment now);

/* Has blocking_serve() try the woken commands again that the gate has let wait. */
void blocking_retry(struct clients *clients);

/* Ends the commands that have waited for too long or whose slot has moved, and notes the streams that have lost a group. */
void blocking_tick(struct clients *clients, struct moment now);

enum blocking_end {
    BLOCKING_TIMEOUT, /* the reply is that of a timeout */
    BLOCKING_ERROR, /* … an error */
    BLOCKING_MOVED /* … MOVED: a new map gives the keys to another shard */
};

bool blocking_is_blocked(const struct session *s);

/* True if the session is blocked, and its command has a timeout. */
bool blocking_has_timeout(const struct session *s);

/* Ends the wait of a blocked session. */
void blocking_end(struct session *s, struct moment now, enum blocking_end end);

#endif
