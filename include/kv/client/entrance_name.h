/* The leader answers the clients of all leader ports, so its own name does not tell a client which node it has reached. */
#ifndef KV_CLIENT_ENTRANCE_NAME_H
#define KV_CLIENT_ENTRANCE_NAME_H

struct session;

/* Returns the name of the node to which the client, or its gateway, has connected; borrowed. Takes a session of either port. */
const char *entrance_name_of(const struct session *s);

#endif
