/* What the commands on streams share. include/kv/data/xstream.h describes the parts of a stream. */
#ifndef KV_DB_STREAM_H
#define KV_DB_STREAM_H

#include "kv/client/events.h"
#include "kv/data/xstream.h"
#include "kv/db/elements.h"

/* Each pending entry repeats the name of its consumer. */
#define XCONSUMER_NAME_BYTES_MAX 1024u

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

/* Checks the words from words[first] on, or replies with an error. */
bool xids_are_valid(struct command_call *call, size_t first);

void reply_xid(struct reply *r, struct xid id);

/* --- a stream: xstream.c --------------------------------------------------------------------- */

struct xstream {
    struct command_call *call;
    struct bytes key; /* does not point into the store */
    struct parts entries; /* after a write, call xstream_refresh() before any part is read */
};

/* Find a stream, which may be missing, or reply with an error. xstream_read() counts a hit or a miss. */
bool xstream_open(struct xstream *s, struct command_call *call, struct bytes key);
bool xstream_read(struct xstream *s, struct command_call *call, struct bytes key);
bool xstream_refresh(struct xstream *s);

static inline bool xstream_exists(const struct xstream *s)
{
    return s->entries.root != NULL;
}

/* Return how many entries have a smaller id, or one that is not greater. */
uint64_t xstream_before(struct xstream *s, struct xid id);
uint64_t xstream_up_to(struct xstream *s, struct xid id);

bool xstream_find(const struct xstream *s, struct xid id, struct part *entry);

/* These write, or reply with an error. The bytes must not point into the store. No removal deletes the key. */
bool xstream_put(struct xstream *s, enum record_kind kind, struct bytes name, struct bytes value);
bool xstream_put_state(struct xstream *s, const struct xstate *state);
bool xstream_remove(struct xstream *s, enum record_kind kind, struct bytes name);
/* Removes the parts that copied_add() has put into `names`, and closes this buffer. */
bool xstream_remove_all(struct xstream *s, enum record_kind kind, struct buffer *names);

/* Replies with an error and returns false if the buffer has failed. */
bool xstream_has_memory(struct command_call *call, const struct buffer *b);

/* Replies with the id, and the fields and values. */
void reply_xentry(struct reply *r, const struct part *entry);

/* Replies with a list of the next `count` entries. If the reply since `begin` gets too long, replies with an error
 * instead and returns false. begin: NULL = no limit. */
bool reply_xentries(struct command_call *call, struct parts_walk walk, uint64_t count,
                    const struct reply_mark *begin);

/* --- a consumer group: group.c --------------------------------------------------------------- */

struct group {
    struct xstream *stream;
    struct bytes name;
    uint8_t key[XGROUP_KEY_BYTES];
    struct xgroup position;
};

/* False if the stream has no such group. *g can then be used to create it. */
bool group_find(struct group *g, struct xstream *s, struct bytes name);

/* Finds the group words[2] of the stream words[1], or replies with an error. */
bool group_open(struct group *g, struct xstream *s, struct command_call *call);

/* Replies that the stream has no such group. */
void group_refuse_missing(const struct group *g);

/* Writes the position, or replies with an error. */
bool group_put(const struct group *g);

/* What is needed to count the entries that a group has read. */
struct xcounts {
    struct xstate state;
    struct xid first;
    uint64_t length;
};

struct xcounts xcounts_of(struct xstream *s);

/* Moves a position to the next entry, which has this id. */
void xcounts_advance(const struct xcounts *c, struct xgroup *position, struct xid id);

/* Finds how many entries the group has yet to read. False if deletions have made this unknown. */
bool xcounts_lag(const struct xcounts *c, const struct xgroup *position, int64_t *lag);

/* A walk over the consumers or the pending entries of a group. It must not be copied, and ends with a write. */
struct group_walk {
    struct parts parts;
    struct parts_walk walk;
    uint64_t left;
};

void group_walk_consumers(struct group_walk *w, const struct group *g);
void group_walk_pending(struct group_walk *w, const struct group *g, struct xid from);
/* False at the end. The names are borrowed. */
bool group_next_consumer(struct group_walk *w, struct bytes *name, uint64_t *seen_ms);
bool group_next_pending(struct group_walk *w, struct xid *id, struct xpending *pending);

bool group_find_pending(const struct group *g, struct xid id, struct xpending *pending);

/* These write, or reply with an error. pending->consumer: has passed consumer_is_valid(). */
bool group_put_pending(const struct group *g, struct xid id, const struct xpending *pending);
bool group_remove_pending(const struct group *g, struct xid id);

/* Removes the pending entries of a consumer, or of all if it is NULL. Returns how many, or -1 after an error reply. */
int64_t group_clear_pending(const struct group *g, const struct bytes *consumer);

/* Replies with an error and returns false if the name is too long. The functions below need a valid one. */
bool consumer_is_valid(struct command_call *call, struct bytes name);
bool consumer_exists(const struct group *g, struct bytes name);
/* Notes that a consumer is active now, and creates it if it is new. Or replies with an error. */
bool consumer_touch(const struct group *g, struct bytes name);
bool consumer_remove(const struct group *g, struct bytes name);

/* Returns the time since then. The clock of another node can be ahead. */
static inline int64_t xidle_ms(const struct command_call *call, uint64_t then_ms)
{
    return call->now.wall_ms > then_ms ? (int64_t)(call->now.wall_ms - then_ms) : 0;
}

/* Names, borrowed from the store, in the order of their bytes. A name can occur several times. */
struct xnames {
    struct buffer memory;
    const struct bytes *sorted;
    size_t count;
};

/* List the groups of a stream, or the consumer of each pending entry. Or reply with an error. The caller always closes
 * names->memory. */
bool xnames_of_groups(struct xnames *names, struct xstream *s);
bool xnames_of_owners(struct xnames *names, const struct group *g);

/* Returns how often the name occurs. */
size_t xnames_count(const struct xnames *names, struct bytes name);

#endif
