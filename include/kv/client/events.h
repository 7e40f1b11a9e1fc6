/* Keyspace events: messages that say what has happened to a key, with Redis' names. */
#ifndef KV_CLIENT_EVENTS_H
#define KV_CLIENT_EVENTS_H

#include "kv/client/clients.h"

/* The classes of events, and their letters in notify-keyspace-events. */
enum event_class {
    EVENT_GENERIC = 1, /* g */
    EVENT_STRING = 2, /* $ */
    EVENT_LIST = 4, /* l */
    EVENT_SET = 8, /* s */
    EVENT_HASH = 16, /* h */
    EVENT_SORTED = 32, /* z */
    EVENT_EXPIRED = 64, /* x */
    EVENT_EVICTED = 128, /* e */
    EVENT_STREAM = 256, /* t */
    EVENT_MISS = 512, /* m */
    EVENT_NEW = 1024 /* n */
};

void events_send(const struct command_call *call, const char *event, struct bytes key);

/* Tells the subscribers of all nodes what the call has done to a key of its database. key: must not point into the
 * store. Inline, so that events cost nothing while they are off. */
static inline void command_notify(const struct command_call *call, enum event_class class,
                                  const char *event, struct bytes key)
{
    if ((call->clients->events & class) != 0)
        events_send(call, event, key);
}

#endif
