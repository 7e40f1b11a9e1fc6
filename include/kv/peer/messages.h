/* Messages between the clients of different nodes (PUBLISH and SUBSCRIBE).
 *
 * A node sends each message of its clients to every linked peer, on the link that it has dialled.
 * The peer passes the message to its own clients, and to no other node. So each client gets it once,
 * and gets the messages of one publisher in their order. Nothing is stored: a peer that is not
 * linked misses the message.
 *
 * On the same link, a node tells its peer how many of its clients have subscribed to which topic.
 * This is only for the numbers that PUBLISH and PUBSUB answer. A node sends messages without looking
 * at them, because a client may have subscribed just now. */
#ifndef KV_PEER_MESSAGES_H
#define KV_PEER_MESSAGES_H

#include "kv/base/moment.h"
#include "kv/peer/topics.h"

/* Maximum bytes that wait to be sent to a peer. It misses further messages. */
#define MESSAGES_WAITING_BYTES (32u << 20)

/* If so many bytes from peers wait for this node's clients, links are not read. */
#define MESSAGES_ARRIVED_BYTES (1u << 20)

struct member;
struct mesh;

struct message {
    enum topic_kind kind; /* TOPIC_CHANNEL or TOPIC_SHARD */
    struct bytes channel, text;
    bool of_log; /* subscribers of the leader port get it from its leader or from the log */
};

/* Sends the message to all linked peers. Returns how many of their clients will get it. */
uint64_t messages_send(struct mesh *mesh, struct moment now, const struct message *m);

/* Sends the message to one peer. Returns false if the peer misses it. */
bool messages_send_to(const struct member *member, struct moment now, const struct message *m);

/* Copies a message to mesh->arrived. Returns false if out of memory. */
bool messages_add_arrived(struct mesh *mesh, const struct message *m);

/* Returns how many clients of the linked peers would get the message. Like messages_clients() and messages_topics(), it includes
 * absent_subscribers.h. */
uint64_t messages_audience(const struct mesh *mesh, const struct message *m);

/* Tells the peers how many clients of this node have subscribed to the topic now. */
void messages_tell_clients(struct mesh *mesh, const struct topic *topic);

/* Reads the first message in `arrived`, which has those of mesh->arrived. The message points into
 * it. Returns the bytes to consume afterwards; 0 = there is no message. */
size_t messages_read(struct bytes arrived, struct message *m);

/* Returns how many clients of the linked peers have subscribed to the topic. */
uint64_t messages_clients(const struct mesh *mesh, enum topic_kind kind, struct bytes name);

/* Appends the names of all topics of this node and its peers to `names`, each once, as struct bytes.
 * They are borrowed until the next change. */
void messages_topics(const struct mesh *mesh, enum topic_kind kind, struct buffer *names);

#endif
