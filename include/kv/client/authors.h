/* Notes which user has flushed data, or has changed users, settings or slots, and from where. Only the node that runs the
 * command knows that. The server turns these notices into events. */
#ifndef KV_CLIENT_AUTHORS_H
#define KV_CLIENT_AUTHORS_H

#include "kv/base/bytes.h"

/* Begins the text of each such event. A notice has one more byte before it: enum deed. */
#define AUTHOR_PREFIX "User \""

/* For "%.*s". */
#define AUTHOR_NAME(name) (int)((name).size < 48 ? (name).size : 48), (const char *)(name).data

enum deed { DEED_FLUSH = '0', DEED_USERS, DEED_SETTINGS, DEED_SLOTS };

struct command_call;
struct notices;

struct author {
    struct notices *notices; /* borrowed */
    char text[192]; /* the user and the address */
};

/* Call it before a change of the users, which can log the session out. */
struct author author_of(const struct command_call *call);

/* format: such as "deleted the user …". Never give it a key, a value, a rule or a password. */
[[gnu::format(printf, 3, 4)]] void author_note(struct author author, enum deed deed,
                                               const char *format, ...);

#endif
