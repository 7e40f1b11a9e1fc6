/* Notes what changes in the state of a session of the leader port: session_state.h.
 *
 * A state is a list of *items*, and a later item overrides an earlier one. So each change is one more item, and has a number.
 * "The state of a session" in docs/internals/wire.md has the bytes. */
#ifndef KV_CLIENT_STATE_NEWS_H
#define KV_CLIENT_STATE_NEWS_H

#include "kv/base/hash_set.h"
#include "kv/client/session.h"
#include "kv/peer/topics.h"

#define SESSION_STATE_PUBLIC_BYTES 1024u
#define SESSION_STATE_SCRIPTS_MAX  1024u

/* In struct route. */
struct session_state {
    uint32_t number; /* of its last change */
    uint64_t settings, client_id; /* as last noted */
    struct hash_set scripts; /* script_copy_id() of those that the client counts on */
    struct buffer password; /* only if a gateway has to show it to the next leader */
    struct buffer newest_ids; /* for the XREAD that waits, or comes first after a resume */
    struct buffer news; /* items for the next checkpoint */
    struct buffer public_news; /* the latest items without a secret, each after its number (4) */
    size_t told_bytes, told_bytes_max; /* that the entrance has; at which they are replaced */
    size_t topic_bytes; /* of the items for its subscriptions */
    size_t prefix_bytes; /* of the text of the item for its tracked prefixes */
    uint32_t sentinel_topics; /* subscriptions to Sentinel's news */
    bool is_told; /* `news` continues what the entrance has. Otherwise that must be replaced */
    bool is_logged_in; /* by AUTH or HELLO */
    bool has_watches; /* the items so far leave keys watched */
    bool is_too_large, has_too_many_scripts;
    bool has_paused; /* it has sent CLIENT PAUSE, which ends with the term */
};

/* In all of these, s->route may be NULL. */

/* password: the one that the client has sent; NULL = unknown. */
void state_news_of_login(struct session *s, const struct bytes *password);
void state_news_of_logout(struct session *s);
void state_news_of_label(struct session *s, enum session_label which);
void state_news_of_topic(struct session *s, const struct topic *topic, bool is_subscribed);
/* CLIENT TRACKING may have added prefixes, or has ended. */
void state_news_of_prefixes(struct session *s);
/* The client has learned that this node has the script. */
void state_news_of_script(struct session *s, uint64_t id);

/* ids: what $ and + have stood for, between blanks; empty = the command has ended. False if they cannot be carried. */
bool state_news_of_newest_ids(struct session *s, struct bytes ids);

/* --- only for sessions with route.has_checkpoints --- */

/* Notes what has changed in the settings and the watched keys. Returns the number of the last change. */
uint32_t session_state_number(struct session *s);

/* For a receipt, right after session_state_number(): the latest changes that hold no secret. They are kept until they are
 * dropped. At most SESSION_STATE_PUBLIC_BYTES. */
struct bytes session_state_public_news(const struct session *s);
void session_state_drop_public_news(struct session *s);

#endif
