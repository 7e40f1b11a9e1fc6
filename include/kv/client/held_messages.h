/* Holds back the messages and events of the leader port's requests until these are committed. Subscribers of the leader
 * port get them at once, because their routes hold back all output. This is for all other subscribers, here and on peers. */
#ifndef KV_CLIENT_HELD_MESSAGES_H
#define KV_CLIENT_HELD_MESSAGES_H

#include "kv/base/buffer.h"
#include "kv/leader/election.h"

struct clients;
struct message;

/* How far a message goes. */
enum reach { REACH_NODE, REACH_PEERS, REACH_SHARDS };

struct held_messages {
    struct buffer messages;
    size_t claimed_bytes; /* the first ones, for which a confirmation was asked */
};

/* Keeps a copy of the message. If out of memory, the message is lost. */
void held_messages_add(struct clients *clients, const struct message *m, enum reach reach);

/* Asks for a confirmation of the messages that have come since the last call. */
void held_messages_claim(struct clients *clients);

/* Takes the first message if it is confirmed. It is borrowed until the next call of any of these functions. */
bool held_messages_next(struct clients *clients, struct message *m, enum reach *reach);

void held_messages_discard(struct clients *clients);

#endif
