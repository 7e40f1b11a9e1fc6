/* Absent subscribers: those of the last leader that have not resumed at the next one yet. They will get its messages from the log,
 * so PUBLISH and PUBSUB must count them.
 *
 * A node does not know which subscribers of a peer use the leader port, or which have died with it. So for replica_resume_ms(),
 * the next leader counts all that the last one had, and subtracts those that resume. */
#ifndef KV_PEER_ABSENT_SUBSCRIBERS_H
#define KV_PEER_ABSENT_SUBSCRIBERS_H

#include "kv/base/moment.h"
#include "kv/peer/topics.h"

struct link;
struct member;
struct mesh;

/* In struct mesh. */
struct absent_subscribers {
    struct topics topics; /* if memory runs out, some are missing */
    const struct member *member; /* the last leader, for whose topics they stand; NULL = none */
    uint64_t change; /* election.changes when they were taken from it */
    uint64_t until_mono_ms; /* 0 = the next tick with a leader sets it */
};

/* If the link is the one from the leader, takes its topics. Call it when that node may have lost the lead, and before its topics
 * change. Later calls for the same leader do nothing. l: may be NULL. */
void absent_subscribers_take(const struct link *l);

/* Call it when a topic of the link has got more clients. */
void absent_subscribers_note_more(const struct link *l, const struct topic *topic);

/* A subscriber has left the topic because this node's term or its tunnel has ended; one has resumed it here. */
void absent_subscribers_add(struct mesh *mesh, const struct topic *topic);
void absent_subscribers_subtract(struct mesh *mesh, const struct topic *topic);

void absent_subscribers_tick(struct mesh *mesh, struct moment now);

#endif
