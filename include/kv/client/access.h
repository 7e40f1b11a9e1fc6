/* What the users (users.h) and their rights (user.h) mean for sessions: logins, refusals, and changes of users. */
#ifndef KV_CLIENT_ACCESS_H
#define KV_CLIENT_ACCESS_H

#include "kv/base/moment.h"
#include "kv/client/users.h"

/* Limits of a command before the login, as in Redis. */
#define ACCESS_STRANGER_WORDS 10u
#define ACCESS_STRANGER_BYTES (16u << 10)

/* A wrong password delays the reply; after so many, the connection ends. */
#define ACCESS_WRONG_DELAY_MS   1000u
#define ACCESS_WRONG_LOGINS_MAX 5u

struct clients;
struct command_call;
struct session;

/* --- changes of users ------------------------------------------------------------------------- */

/* After each change, a session continues as the user of the same name, with its new rights. It is closed if
 * - that user is gone,
 * - the user no longer has the password of its login, unless a command has changed the user, or
 * - it has lost a channel to which it has subscribed, the right to MONITOR, or a key pattern while it tracks keys.
 * Its `user` is then NULL. If its last command was ACL and it has no job, it gets its replies first.
 * Every other pointer to a replaced user becomes invalid. */

/* Replaces the users of all files at once, and keeps the stored ones. users: finished; taken, and zeroed. */
void access_replace(struct clients *clients, struct users *users);

/* Call it when clients->stored.table is new. before: the last table; NULL = the node had none, so it may have accepted
 * passwords that the table has replaced. Returns false if out of memory. */
bool access_follow_table(struct clients *clients, const struct bytes *before);

/* Replaces all stored users at once. stored: taken, and zeroed. */
void access_replace_stored(struct clients *clients, struct user_table *stored);

/* Adds or replaces one stored user. u: taken, also on error. Returns false, with nothing changed, if out of memory. */
bool access_store(struct clients *clients, struct user *u);

/* Deletes one stored user, if there is one. */
void access_delete_stored(struct clients *clients, struct bytes name);

/* --- logins ----------------------------------------------------------------------------------- */

/* Sets the session's user to the one before any login. */
void access_log_out(struct session *s);

/* Logs the session in, or replies with an error and returns false. Then nothing has changed. */
bool access_log_in(struct command_call *call, struct bytes name, struct bytes password);

/* What a ticket shows for a login. */
enum access_proof { ACCESS_BY_NAME, ACCESS_BY_DIGEST, ACCESS_BY_PASSWORD };

/* Logs a resumed session in. False if the same login would fail now. Only a trusted entrance may show a digest; for any
 * other, a failure counts as a failed login. */
bool access_log_in_again(struct session *s, struct moment now, struct bytes name,
                         enum access_proof proof, struct bytes secret, bool is_trusted);

/* --- refusals --------------------------------------------------------------------------------- */

/* Checks whether the session's user may run the call. If not, passes the refusal to access_denied(). */
struct verdict access_judge(const struct command_call *call);

/* The same, but replies with an error and returns false. */
bool access_check(struct command_call *call);

/* The gate leaves the channels of a user of the users file to the commands, which call this. So within MULTI, only
 * that command fails, and not the transaction. */
bool access_check_channels(struct command_call *call);

/* Returns Redis' words for the refusal of a call, without an error code. They are in `text`, and may be cut. */
#define ACCESS_REFUSAL_BYTES 400u
const char *access_refusal_text(const struct command_call *call, const struct verdict *v,
                                char text[ACCESS_REFUSAL_BYTES]);

/* Appends Redis' words for a refusal, without an error code. words: those of the call.
 * names_object: for ACL DRYRUN, which names the key or channel. */
void access_explain(struct buffer *out, const struct user *u, const struct verdict *v,
                    const struct bytes *words, bool names_object);

enum denial_context { DENIED_AT_TOP_LEVEL, DENIED_IN_MULTI, DENIED_IN_SCRIPT };

/* A refused call or a failed login. All of it is borrowed. */
struct denial {
    enum access_refusal reason; /* COMMAND, KEY, CHANNEL or LOGIN */
    enum denial_context context;
    struct bytes object; /* the key, the channel, "config|get", or "AUTH"; "*" = all keys */
    const struct command *command; /* NULL = HTTP */
    struct bytes user_name; /* LOGIN: as the client has sent it */
    const struct session *session; /* the client's, also within a script; NULL = HTTP */
    struct moment now;
};

/* Every refusal and every failed login passes through here, once. */
void access_denied(struct clients *clients, const struct denial *d);

#endif
