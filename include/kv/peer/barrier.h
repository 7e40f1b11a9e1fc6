/* A barrier: waits until the members have all that this node has written, and this node has all that they had by then.
 *
 *     1. the members have merged the record, which may be one of the log
 *     2. they confirm a new stamp of this node. So their vectors are from after step 1, and their disks have taken the record
 *     3. this node's vector covers these vectors
 *
 * A leader can still commit and acknowledge its tail, which is in no vector. So if the record has stopped the clients,
 * step 2 also waits until no member has a tail. */
#ifndef KV_PEER_BARRIER_H
#define KV_PEER_BARRIER_H

#include "kv/base/moment.h"
#include "kv/data/vector.h"

#define BARRIER_TIMEOUT_MS 5000u

/* How long a barrier waits for a linked member that it does not need, unless the others have lost data. */
#define BARRIER_PATIENCE_MS 1000u

struct member;
struct mesh;

enum barrier_need { BARRIER_NEEDS_NONE, BARRIER_NEEDS_MAJORITY, BARRIER_NEEDS_ALL };
enum barrier_outcome { BARRIER_WAITS, BARRIER_PASSED, BARRIER_FAILED };

struct barrier_goal {
    enum barrier_need need;
    struct vector_entry record; /* zeros = none */
    bool without_tails; /* only if the members have a cluster record: see MEMBER_HAS_TAIL */
};

struct barrier {
    struct mesh *mesh;
    struct barrier_goal goal;
    enum { BARRIER_MERGING, BARRIER_CONFIRMING, BARRIER_FETCHING } step;
    uint64_t stamp; /* of step 2 */
    struct vector theirs; /* of step 3 */
    uint64_t begun_mono_ms, asked_mono_ms;
};

void barrier_init(struct barrier *b, struct mesh *mesh);
void barrier_close(struct barrier *b);

/* A barrier can begin any number of times. */
void barrier_begin(struct barrier *b, struct barrier_goal goal, struct moment now);

/* Call it in every turn, outside of requests. */
enum barrier_outcome barrier_step(struct barrier *b, struct moment now);

/* True if the cluster has leader ports, or may have some. */
bool barrier_may_elect(const struct mesh *mesh);

/* True if this node and its linked peers are a majority. Otherwise the node may lack what most nodes have. */
bool barrier_reaches_majority(const struct mesh *mesh);

/* True if they are a majority only with nodes that have lost their data. An absent node may then have the only copy of a
 * write, and this node may have a part of a delta. */
bool barrier_majority_lost_data(const struct mesh *mesh);

/* True if the member has not done its part of the current step. */
bool barrier_awaits(const struct barrier *b, const struct member *m);

#endif
