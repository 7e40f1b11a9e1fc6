/* Functions that the files of a route share. */
#ifndef KV_CLIENT_LEADER_PORT_ROUTE_INTERNAL_H
#define KV_CLIENT_LEADER_PORT_ROUTE_INTERNAL_H

#include "../session/session_internal.h"

#include "kv/client/route.h"
#include "kv/peer/roles.h"

static inline bool routes_lead(const struct mesh *mesh)
{
    return election_is_leader(&mesh->election) && mesh->election.stage == ELECTION_RUNS;
}

/* Lets this node run the session's commands. It must lead. */
static inline void route_lead(struct route *r)
{
    r->state = ROUTE_LED;
    r->began = r->session->clients->mesh->election.began;
    client_id_assign(r->session);
}

static inline void route_wait(struct route *r)
{
    if (list_is_empty(&r->waiting))
        list_push_back(&r->session->clients->routes_waiting, &r->waiting);
}

/* The connection ends once the output that may leave has left. */
static inline void route_end(struct route *r)
{
    struct session *s = r->session;
    r->state = ROUTE_ENDED;
    list_remove(&r->waiting);
    buffer_close(&s->in);
    s->closing = true;
    session_wake(s);
}

/* True if a command has run, and its reply is not complete yet. */
static inline bool route_is_in_command(const struct session *s)
{
    return session_has_pending(s) || (s->job != nullptr && !s->job->waits);
}

/* checkpoints.c: for a session that this node runs */
struct oplog_position checkpoints_position(const struct clients *clients);
/* Returns the offset of the first command that has not run. Not between route_read() and route_end_read(). */
uint64_t checkpoints_input(const struct route *r);
enum obstacle checkpoints_obstacle(const struct route *r);
/* False while the session has run a command that neither is confirmed nor holds a reply back. */
bool checkpoints_are_true(const struct route *r);
/* Puts the checkpoint after all present output into route.checkpoint, if it is true. */
void checkpoints_make(struct route *r, bool is_final);
/* Passes route.checkpoint to the tunnel, where it follows the output that comes next. */
void checkpoints_hand_over(struct route *r);
/* Sends a checkpoint by itself if one is due, and no reply will bring it. The tunnel must have sent all that it has.
 * Returns true if the entrance has nothing more to get. */
bool checkpoints_catch_up(struct route *r);

/* narrow_reads.c */
/* Lowers a new claim for all of the session's output to the writes that this output can show. */
void narrow_reads_limit(struct route *r, struct election_claim *claim);

/* resumption.c */
/* True if this node leads, and can judge tickets now. */
bool resumption_may_begin(const struct clients *clients, struct moment now);
/* Lets the session go on where the ticket and the log leave it, or ends it. The caller then drops route.skips bytes of input. */
enum obstacle resumption_apply(struct route *r, struct moment now, const struct ticket *ticket);
/* The same with the ticket of a guest. False if it must wait for a step of the election. */
bool resumption_of_guest(struct route *r, struct moment now);

/* passed.c: for a session that is passed on */
void passed_begin(struct route *r, struct moment now, struct link *to_leader);
void passed_send(struct route *r, struct moment now, struct bytes bytes);
void passed_end_input(struct route *r);
/* Passes on a session that this node has run as the leader, and whose replies are all confirmed. Unless there is an obstacle. */
enum obstacle passed_take_over(struct route *r, struct moment now);
/* Takes a session whose tunnel is cut to the next leader, or ends it. False if it must wait for a step of the election. */
bool passed_resume(struct route *r, struct moment now);

#endif
