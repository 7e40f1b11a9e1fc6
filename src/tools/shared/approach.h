/* The ways into a cluster: one address, any node that answers, the checked leader port of that node, and the leader of a shard.
 * A tool that needs a node with all writes first calls current_choose_node(). */
#ifndef KV_TOOLS_SHARED_APPROACH_H
#define KV_TOOLS_SHARED_APPROACH_H

#include "hallmarks.h"
#include "tool.h"

/* --- one address. These say nothing, and return r->status. The caller closes `r`, also after a failure --- */

enum approach_login { APPROACH_WITH_LOGIN, APPROACH_WITHOUT_LOGIN };

/* For a remote whose address the caller has set, such as from a token. question: for remote_query(); nullptr = none. */
int approach_prepared(struct remote *r, enum approach_login login, const char *question);

/* tool_connect(), and then the question. */
int approach_ask(struct tool *t, const struct tool_node *node, const char *question,
                 struct remote *r);

/* The same for an address that a node has named. Fails if another node answers. question: an INFO with the default sections. */
int approach_member(struct tool *t, const struct tool_node *node, const char *question,
                    const struct hallmarks *expected, struct remote *r);

/* --- any node of KV_NODES, and its leader port --- */

/* Begins zeroed, but for the first two fields. The caller closes `remote`, also after a failure. */
struct approach {
    struct tool *tool;
    const char *question; /* an INFO with the default sections. Its reply is in remote.info */
    struct tool_node node; /* to which `remote` is connected */
    struct remote remote;
    const struct tool_node *listed; /* the entry of t->nodes that has answered */
    bool takes_any_shard; /* the caller may set this, too */
    bool may_be_other_shard; /* than that of t->node, which does not answer */
};

/* Asks t->node. If that is dead, frozen or busy, and -n has not named it, says so, and asks the other nodes. It prefers those
 * of the same shard, and passes over a node without peers. Returns the exit status. A refusal of the login or of the question
 * is no failure yet: it stays in `remote`. */
int approach_any_node(struct approach *a);

/* Sets t->node in this way, for a tool that reaches all shards from any node. Returns the exit status. */
int approach_choose_node(struct tool *t);

/* approach_any_node() for a question that only the shard of t->node may get. A refusal is a failure. */
int approach_own_shard(struct approach *a);

/* For a question that only the shard of t->node may get, after `may_be_other_shard`. Returns STATUS_CONNECT. */
int approach_refuse_other_shard(const struct approach *a);

enum approach_port {
    APPROACH_PORT_ASKED, /* `remote` has the answer, or the failure */
    APPROACH_PORT_UNREACHABLE, /* no node answers there. Nothing has got the password */
    APPROACH_PORT_OF_STRANGER /* another node answers there */
};

/* Goes from the node that has answered to its leader port, and repeats the question. Says nothing. */
enum approach_port approach_leader_port(struct approach *a);

/* Connects to an address that needs no check, and asks nothing. host: may point into `a`. Returns remote.status. */
int approach_address(struct approach *a, const char *host, uint16_t port);

/* tool_complain() for this connection. */
int approach_complain(const struct approach *a);

/* --- the nodes of a map --- */

/* Begins zeroed, but for the first three fields, which are borrowed. It must outlive its connections. */
struct approach_shards {
    struct tool *tool;
    struct allocator *allocator;
    struct shard_map *map;
    /* The caller may set these two: */
    bool takes_busy; /* a leader that runs a long script counts as answering */
    bool is_given; /* the user has written the map: see tool_complete_given() */
    struct hallmarks kin; /* what all shards share with the node that has shown the map */
    char password[UPSTREAM_PASSWORD_BYTES], labels[SHARDS_MAX][sizeof "shard " + SHARD_NAME_BYTES];
};

/* These say nothing. They replace `n`, which is zeroed or was used before; it has the failure, and the caller closes it. */

/* Connects to any node, and reads the map. map->own is the shard of that node. address: HOST:PORT; borrowed. */
void approach_read_map(struct approach_shards *s, const char *address, struct remote *n);

/* Connects to one node of the map, and checks nothing. The remote gets the name of its shard. */
void approach_shard_node(struct approach_shards *s, const struct shard_node *node,
                         struct remote *n);

/* Connects to a leader port of this shard of the map. Only a leader with a majority answers. */
void approach_shard_leader(struct approach_shards *s, uint32_t shard, struct remote *n);

#endif
