/* Subscriptions of this node's clients, and how messages reach them.
 *
 * A message goes into the session's output like a reply. No publisher waits for a subscriber: one
 * that does not read is disconnected at a limit. */
#ifndef KV_CLIENT_PUBSUB_H
#define KV_CLIENT_PUBSUB_H

#include "kv/client/session.h"
#include "kv/peer/messages.h"

/* A subscriber with more unread bytes is disconnected, unless config.subscriber_limit or --max-output allows more.
 * Redis has the same default. */
#define PUBSUB_UNREAD_BYTES_MAX (32u << 20)

/* After so many bytes for subscribers, further messages wait for the next turn, so that the server
 * can send these first. */
#define PUBSUB_TURN_BYTES (8u << 20)

/* The channels of keyspace events begin with these. The database and "__:" follow, and then the key or the event. */
#define PUBSUB_KEYSPACE "__keyspace@"
#define PUBSUB_KEYEVENT "__keyevent@"

/* Sentinel's news. Most clients wait for +switch-master; node-redis only for +slave. */
#define PUBSUB_SWITCH_CHANNEL "+switch-master"
#define PUBSUB_SLAVE_CHANNEL  "+slave"

struct node_config;
struct subscription;

/* What a session has if it has ever subscribed, or gets other messages: monitor.h, tracking.h. */
struct subscriber {
    struct session *session;
    struct list monitoring; /* in clients.monitors: see monitor.h */
    struct subscription *all[TOPIC_KINDS]; /* uthash heads, by topic; the oldest is first */
    struct buffer late; /* messages that wait until the reply before them is complete */
    uint64_t soft_end_mono_ms; /* it may exceed the soft limit until then; 0 = it is below it */
};

/* Returns the unread bytes above which a subscriber is disconnected at once. */
uint64_t pubsub_hard_limit_bytes(const struct node_config *config);

/* Returns the session's subscriber, which is created if there is none. NULL when out of memory. */
struct subscriber *pubsub_subscriber(struct session *s);

/* Subscribes the session, if it is not subscribed yet. name: copied, at most TOPIC_NAME_BYTES_MAX.
 * Returns 0, -ENOMEM, or -ENOSPC at TOPICS_BYTES_MAX. */
int pubsub_subscribe(struct session *s, enum topic_kind kind, struct bytes name);

/* Does nothing if the session is not subscribed. */
void pubsub_unsubscribe(struct session *s, enum topic_kind kind, struct bytes name);

/* Ends the subscriptions to the shard channels that `stays` refuses, and tells the client so, as SUNSUBSCRIBE does. */
void pubsub_keep_shard_channels(struct session *s, struct moment now,
                                bool (*stays)(const struct clients *clients, struct bytes name));

/* For a connection that the node ends: it counts as no receiver while it waits for its client to close. */
void pubsub_unsubscribe_all(struct session *s);

/* Ends all subscriptions of the session, and frees its subscriber. */
void pubsub_end(struct session *s);

/* Returns the session's subscriptions of one kind. */
uint32_t pubsub_count(const struct session *s, enum topic_kind kind);

/* Returns the session's oldest subscription of this kind, or NULL. */
const struct topic *pubsub_first(const struct session *s, enum topic_kind kind);

/* Returns the topic after *at, which is NULL at first, and moves *at on. NULL after the last one. */
const struct topic *pubsub_next(const struct session *s, enum topic_kind kind,
                                const struct subscription **at);

/* True if the session has subscribed to this topic. */
bool pubsub_has(const struct session *s, enum topic_kind kind, struct bytes name);

/* True if the session has subscribed to anything. */
bool pubsub_is_subscribed(const struct session *s);

/* True if the user of the session, which has a subscriber, may have all its subscriptions. */
bool pubsub_are_all_allowed(const struct session *s);

/* Sends a message to the subscribers of all nodes; unless it is for a shard channel, also to those of other shards.
 * publisher: the session whose command runs now. Returns how many get it in this shard. */
uint64_t pubsub_publish(struct clients *clients, struct moment now, struct session *publisher,
                        const struct message *m);

/* The same for a keyspace event. running: the session whose command runs now, or NULL. It gets the event after its
 * reply. travels: the event goes to the peers, too. */
void pubsub_publish_event(struct clients *clients, struct moment now, struct session *running,
                          const struct message *m, bool travels);

/* Sends the messages of held_messages.h that are confirmed. */
void pubsub_publish_held(struct clients *clients, struct moment now);

static inline bool pubsub_begins_with(struct bytes name, const char *prefix)
{
    size_t size = strlen(prefix);
    return name.size >= size && memcmp(name.data, prefix, size) == 0;
}

/* True if the name begins like a channel of keyspace events. */
static inline bool pubsub_is_about_keys(struct bytes name)
{
    return pubsub_begins_with(name, PUBSUB_KEYSPACE) || pubsub_begins_with(name, PUBSUB_KEYEVENT);
}

/* True if the message would show the user the name of a key that the user may not access. */
bool pubsub_hides(const struct user *u, const struct message *m);

/* Passes a message of the node itself to one session, if it has exactly this subscription. A client with another
 * matching pattern expects only the messages of other clients. */
void pubsub_tell(struct session *s, struct moment now, const struct message *m,
                 enum topic_kind kind, struct bytes name);

/* True if the session may be Lettuce, waiting for Sentinel's news with PSUBSCRIBE *. An application's own listener
 * looks the same, except behind a gateway, where no client needs the news. */
bool pubsub_is_lettuce_watching(const struct session *s);

/* Sends an earlier message to one session, once for each of its subscriptions that match. */
void pubsub_repeat(struct session *s, struct moment now, const struct message *m);

/* Sends a text of the session's protocol as it would send a message. No command of the session may be running. */
void pubsub_send(struct session *s, struct moment now, const struct buffer *text);

/* Call it once a turn: passes on the messages that have arrived from peers. */
void pubsub_turn(struct clients *clients, struct moment now);

/* True if further messages must wait for the next turn. */
static inline bool pubsub_waits(uint64_t turn_bytes)
{
    return turn_bytes >= PUBSUB_TURN_BYTES;
}

/* Sends the messages that had to wait for a reply, unless another reply is still being sent. */
void pubsub_send_late(struct session *s, struct moment now);

#endif
