/* Client-side caching (CLIENT TRACKING): tells clients when keys that they may have cached change.
 *
 * A message too many is harmless, but one too few leaves a cache stale. So if the node cannot keep or name a key, it
 * tells the client to drop its whole cache.
 *
 * A change is only noted. The messages go out between requests (invalidations.h), like those for subscribers. So a message
 * never comes inside a reply, or before the reply to an earlier read.
 *
 * Rolling back the leader's open writes needs no message. Clients of the local port never read such a write, and its commit
 * reports it again. A client of the leader port gets no reply that shows it before the commit, or loses its connection. */
#ifndef KV_CLIENT_TRACKING_H
#define KV_CLIENT_TRACKING_H

#include "kv/client/tracked_keys.h"
#include "kv/client/tracked_prefixes.h"
#include "kv/data/change.h"

struct clients;
struct command_call;
struct session;

/* RESP2 connections subscribe to this channel to get the messages of other connections. */
#define TRACKING_CHANNEL "__redis__:invalidate"

/* Of one client. Each is compared with all others. */
#define TRACKER_PREFIXES_MAX 1024u

struct tracking_mode {
    bool bcast, optin, optout, noloop;
    uint64_t redirect; /* the id of the connection that gets the messages; 0 = the client's own */
    struct session *target; /* that connection; NULL = none, or it has closed */
};

/* What a session has while its tracking is on. */
struct tracker {
    UT_hash_handle hh; /* in tracking.trackers */
    uint64_t id; /* of the session */
    struct session *session;
    struct tracking_mode mode;
    struct buffer prefixes; /* struct tracked_prefix * */
    bool caching; /* CLIENT CACHING holds for the next command */
    bool job_tracks; /* the reads of a command that has become a job are tracked */
    bool is_broken; /* a message was lost, because the target has closed */
    bool drops_all; /* it must be told to drop its whole cache */
};

struct tracking {
    struct tracker *trackers; /* uthash head, by id */
    struct tracked_keys keys;
    struct tracked_prefixes prefixes;
    const struct command_call *running; /* the innermost command that runs now; NULL = none */
    bool some_drop_all; /* a tracker has drops_all */
};

/* Allocates nothing. allocator: borrowed. seed: must be hard to guess. */
void tracking_init(struct tracking *t, struct allocator *allocator, uint64_t seed);

/* All sessions must be closed before. */
void tracking_close(struct tracking *t);

/* False if there is nothing to track, send or free. */
static inline bool tracking_is_used(const struct tracking *t)
{
    return t->trackers != nullptr || t->keys.memory.bytes > 0;
}

/* --- clients --- */

/* Turns tracking on, or changes its mode, and adds prefixes, which are copied. The session must not have any of them yet.
 * Returns false, with nothing changed, if out of memory or at TRACKED_PREFIXES_MAX. */
bool tracking_begin(struct session *s, const struct tracking_mode *mode,
                    const struct bytes *prefixes, size_t prefix_count);

/* Turns tracking off, if it is on. */
void tracking_end(struct session *s);

/* The same for a session that closes. Other sessions can no longer redirect to it. */
void tracking_forget(struct session *s);

/* Returns NULL if this client does not track. */
struct tracker *tracking_find(const struct tracking *t, uint64_t id);

static inline size_t tracker_prefix_count(const struct tracker *t)
{
    return buffer_size(&t->prefixes) / sizeof(struct tracked_prefix *);
}

static inline struct tracked_prefix *tracker_prefix(const struct tracker *t, size_t index)
{
    /* The buffer contains only pointers, so it is aligned. */
    return ((struct tracked_prefix *const *)(const void *)buffer_bytes(&t->prefixes).data)[index];
}

/* --- commands --- */

/* Call before a command runs, also in EXEC or a script, and before it runs again after a wait. */
void tracking_note_reads(const struct command_call *call);

/* Call after each command that the client has sent, even a refused one. */
void tracking_end_command(struct session *s);

/* --- changes --- */

/* Notes a change: see kv/data/change.h. */
void tracking_note_change(struct clients *clients, enum key_change change,
                          const struct record *rec);

/* Notes that any key can have changed. */
void tracking_drop_all(struct tracking *t);

/* True if the table has more keys or memory than it may keep. */
bool tracking_is_overfull(const struct clients *clients);

#endif
