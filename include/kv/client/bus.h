/* The bus carries the messages of PUBLISH to the other shards. server/net/bus_links.h has its connections, and
 * docs/internals/wire.md has its bytes.
 *
 * A node sends each message to every node of the other shards, so their failovers do not matter. It numbers its messages,
 * and keeps them in one backlog for all targets. After a broken connection, it repeats those that are not confirmed, and
 * the receiver skips the numbers that it has seen. */
#ifndef KV_CLIENT_BUS_H
#define KV_CLIENT_BUS_H

#include "kv/base/buffer.h"
#include "kv/base/list.h"
#include "kv/base/moment.h"
#include "kv/peer/members.h"

/* Limits of the backlog. One large message does not count. Beyond them, the oldest messages are dropped. */
#define BUS_BACKLOG_BYTES (32u << 20)
#define BUS_BACKLOG_MS    30000u

struct bus_entry;
struct clients;
struct message;

/* A node of another shard. */
struct bus_target {
    struct list all; /* in bus.targets */
    char host[ADDRESS_HOST_BYTES + 1];
    uint16_t port;
    uint64_t confirmed; /* the number of the last message that needs no repetition */
    struct bus_entry *next; /* to be sent; NULL = all are sent */
    size_t next_sent_bytes;
    bool is_cut; /* the rest of a message was dropped: the server must close the connection */
    bool is_removed; /* from the map: the server must call bus_forget() */
    /* Set by the server. */
    void *link; /* NULL = no connection */
    uint64_t dial_mono_ms; /* earliest time for the next connection */
    const char *failure; /* of the last connection, a static text; NULL = none */
};

/* A shard's leader names its members in each greeting. Probes cannot, because they are not authenticated. */
struct bus_announcement {
    struct bytes shard;
    struct bytes addresses; /* leader ports, with blanks between them */
    uint64_t id; /* the stamp of its first map, so a successor has a greater one; 0 = none yet */
};

struct bus_announcements {
    const char *own; /* the addresses; borrowed. NULL = this node names none */
    uint64_t own_id;
    void (*hear)(void *owner, const struct bus_announcement *a); /* NULL = it ignores them */
    void *owner;
};

struct bus {
    struct bus_announcements announcements; /* set by the server */
    uint64_t sender; /* identifies this run; 0 = it has not sent yet */
    uint64_t number; /* of the last message */
    struct bus_entry *first, *last, *largest; /* the backlog */
    uint64_t bytes; /* of the backlog */
    uint64_t dropped; /* messages, once for each target that had not confirmed them */
    struct list targets; /* empty until the first message or announcement */
    uint64_t map_mark; /* of the map from which the targets are */
    struct buffer senders; /* the last number of each: bus_in.c */
};

/* --- sending: bus.c -------------------------------------------------------------------------- */

void bus_init(struct bus *bus, struct allocator *allocator);
void bus_close(struct clients *clients);

/* Copies the message into the backlog. Does nothing if there are no other shards. */
void bus_send(struct clients *clients, struct moment now, const struct message *m);

/* Follows the map, and drops old messages. */
void bus_tick(struct clients *clients, struct moment now);

/* Begins a connection: appends the greeting, and goes back to the first message that is not confirmed. shard: the
 * target's. */
void bus_greet(const struct clients *clients, struct bus_target *t, const char *shard,
               struct buffer *out);

/* Appends the target's next bytes, until `out` has about most_bytes, and never more. */
void bus_write(const struct clients *clients, struct bus_target *t, struct moment now,
               struct buffer *out, size_t most_bytes);

/* Takes the target's confirmations. Returns the bytes consumed, or -EBADMSG. */
int64_t bus_confirm(const struct bus *bus, struct bus_target *t, struct bytes input);

/* Frees the target. */
void bus_forget(struct clients *clients, struct bus_target *t);

/* --- receiving: bus_in.c --------------------------------------------------------------------- */

/* The receiving end of a connection. Begins zeroed. */
struct bus_reader {
    bool is_greeted;
    uint64_t number; /* of the last message; to be confirmed */
};

/* False while many messages wait for their turn. */
bool bus_wants_input(const struct clients *clients);

/* Adds the complete messages to mesh.arrived, each in an envelope. The node must have a map. Returns the bytes consumed;
 * -EPERM if the sender means another shard or realm; -EBADMSG or -ENOMEM. */
int64_t bus_read(struct clients *clients, struct bus_reader *reader, struct moment now,
                 struct bytes input);

/* True if the message has the shard channel of envelopes. */
bool bus_is_envelope(const struct message *m);

/* Replaces an envelope by its message. Returns false if this node has had the message already. age_ms: out, how long it
 * has waited at its sender. */
bool bus_unwrap(struct bus *bus, struct moment now, struct message *m, uint32_t *age_ms);

#endif
