/* Puts the messages and events of the leader port into the log (memos.h), for subscribers that lose their leader.
 *
 * The log needs only the messages that a guest gets. But the leader does not know the subscriptions of a guest that is about to
 * resume. So it logs all messages for a while after its election, and after a guest has lost a subscription. Before it leaves
 * out the next one, it notes a gap.
 *
 * While the log takes no entries, the messages bypass it (bypass.h). */
#ifndef KV_CLIENT_LOGGED_MESSAGES_H
#define KV_CLIENT_LOGGED_MESSAGES_H

#include "kv/base/moment.h"
#include "kv/data/oplog.h"

struct clients;
struct command_call;
struct message;
struct session;

/* Of a longer message, the log has only the channel. */
#define LOGGED_TEXT_BYTES_MAX (1u << 20)

/* In struct clients. */
struct logged_messages {
    uint64_t last_publisher; /* the id of the session whose message the log has got last, … */
    uint64_t last_stamp; /* … and the stamp that this has given the entry */
    bool has_lost_subscription; /* since the last tick */
    uint64_t lost_stamp; /* the end of the log at the last loss */
    uint64_t all_until_mono_ms;
    uint64_t gap_term; /* the log has a gap of this term since it last got all messages */
    uint64_t expired_mono_ms; /* when this node has last made an event of expiry; 0 = never */
};

struct logged_message {
    uint64_t stamp;
    bool lacks_text;
};

/* Call it before PUBLISH. Replies with an error and returns false if the next leader could run it again for a guest. */
bool logged_messages_admit(struct command_call *call);

/* Call it for each message of a request that uses the log. publisher: may be NULL. */
void logged_messages_add(struct clients *clients, struct moment now, struct session *publisher,
                         const struct message *m, bool reaches_guest);

void logged_messages_tick(struct clients *clients, struct moment now);

/* Call it when a guest loses a subscription. */
void logged_messages_note_loss(struct clients *clients);

/* Reads the body of a MEMO_GAP. Subscribers with an earlier position than the result may have missed messages. All others
 * still had their subscriptions at this leader. */
struct oplog_position logged_messages_read_gap(struct bytes body, uint64_t term);

/* Reads the body of a MEMO_MESSAGE. *m points into it. False if it is malformed. */
bool logged_messages_read(struct bytes body, struct message *m, struct logged_message *about);

#endif
