/* What the commands on streams share: ids and options in words, and replies. */
#ifndef KV_COMMANDS_STREAM_STREAMS_H
#define KV_COMMANDS_STREAM_STREAMS_H

#include "kv/client/events.h"
#include "kv/db/stream.h"

/* For "%.*s". */
#define XQUOTED(word) (int)((word).size < 400 ? (word).size : 400), (const char *)(word).data

/* --- ids: ids.c ------------------------------------------------------------------------------ */

/* Parses "ms-sequence", or "ms", which leaves id->sequence as it is. */
bool xid_parse(struct bytes text, struct xid *id);

/* The functions below read an id, or reply with an error. "ms" means "ms-0". */
bool xid_of_word(struct command_call *call, struct bytes text, struct xid *id);
/* Also accepts - and +. */
bool xid_of_bound(struct command_call *call, struct bytes text, struct xid *id);
/* Also accept ( before an id that is excluded. As an end, "ms" includes every sequence number. */
bool xid_of_start(struct command_call *call, struct bytes text, struct xid *id);
bool xid_of_end(struct command_call *call, struct bytes text, struct xid *id);

/* Checks the words from words[first] to before words[end], or replies with an error. */
bool xids_are_valid(struct command_call *call, size_t first, size_t end);

/* --- removals: xdel.c ------------------------------------------------------------------------ */

/* Reads KEEPREF, DELREF or ACKED. False if words[index] is another word. */
bool xreferences_parse(const struct command_call *call, size_t index,
                       enum db_references *references);

/* --- replies: replies.c ---------------------------------------------------------------------- */

void reply_xid(struct reply *r, struct xid id);

/* Replies with the id, and the fields and values. */
void reply_xentry(struct reply *r, const struct db_element *entry);

/* Replies with a list of the entries of a walk. If the reply since `begin` gets too long, replies with an error
 * instead and returns false. begin: NULL = no limit. */
bool reply_xentries(struct command_call *call, struct db_walk walk, const struct reply_mark *begin);

/* Replies with an error and returns false if the buffer has failed. */
bool xstream_has_memory(struct command_call *call, const struct buffer *b);

/* Finds the group words[2] of the stream words[1], or replies with an error. */
bool group_open(struct db_group *g, struct db_elements *s, struct command_call *call);

/* Replies that the stream has no such group. */
void group_refuse_missing(const struct db_group *g);

/* Returns the time since then. The clock of another node can be ahead. */
static inline int64_t xidle_ms(const struct command_call *call, uint64_t then_ms)
{
    return call->now.wall_ms > then_ms ? (int64_t)(call->now.wall_ms - then_ms) : 0;
}

#endif
