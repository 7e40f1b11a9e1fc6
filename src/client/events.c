/* Publishes keyspace events. */
#include "kv/client/events.h"

void events_send(const struct command_call *call, const char *event, struct bytes key)
{
    (void)call;
    (void)event;
    (void)key;
}
