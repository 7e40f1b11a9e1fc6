/* The state of a session of the leader port, for the next leader: its login, settings, scripts, subscriptions, tracking and
 * watched keys, and the commands after MULTI.
 *
 * The entrance keeps the bytes, and does not read them. state_news.h notes the changes. */
#ifndef KV_CLIENT_SESSION_STATE_H
#define KV_CLIENT_SESSION_STATE_H

#include "kv/client/state_news.h"
#include "kv/peer/checkpoint.h"

struct receipts_found;

void session_state_init(struct session_state *state, struct allocator *allocator);
void session_state_close(struct session_state *state);

/* Returns what no checkpoint could carry. An obstacle that a later command cannot remove comes first. */
enum obstacle session_state_obstacle(const struct session *s);

/* True if the session has CLIENT TRACKING on, in a form that another leader can continue. */
bool session_state_tracks(const struct session *s);

/* Adds what has changed since the last call. The first call, and that after a restore or a reset, replaces the state. All news
 * since the last replacement take at most CHECKPOINT_STATE_BYTES_MAX together. */
void session_state_write_news(struct session *s, struct checkpoint_news *news);

/* Gives a new or reset session the state of found->point: that of the ticket, and the news of the receipts. Checks the login
 * and the scripts. Writes no reply. After an obstacle, the caller must reset the session. */
enum obstacle session_state_restore(struct session *s, struct moment now,
                                    const struct ticket *ticket,
                                    const struct receipts_found *found);

/* Takes all state from a session that this node no longer runs. Writes no reply. */
void session_state_reset(struct session *s);

#endif
