/* Compares this node's clock with its peers': detects that it is wrong, or right again. */
#ifndef KV_PEER_CLOCKS_H
#define KV_PEER_CLOCKS_H

#include "kv/base/moment.h"

/* How long a peer counts as disagreeing after the clocks have ended a link to it. Longer than the
 * longest pause between two attempts to link. */
#define CLOCKS_REFUSED_MS 15000u

/* How long the last clock value from a peer is used. */
#define CLOCKS_TOLD_MS 15000u

/* A node adopts no greater skew, so that its stamps stay far below STAMP_MAX, which is in the year 6429. */
#define CLOCKS_SKEW_MAX_MS (1000 * 365 * UINT64_C(86400000))

struct member;
struct mesh;
struct vector;

/* Notes the wall clock that a peer has sent, and the greatest stamp in its vector. */
void clocks_told(struct mesh *mesh, struct member *m, struct moment now, uint64_t wall_ms,
                 uint64_t stamp);

/* Returns by how much this node may raise its skew, or 0. The last three arguments are from a peer's HELLO. */
uint64_t clocks_judge_skew(struct mesh *mesh, struct moment now, uint64_t wall_ms,
                           const struct vector *theirs, bool is_offered);

/* Adopts the result of clocks_judge_skew(). Call it only if nothing else speaks against a link to the member. */
void clocks_adopt_skew(struct mesh *mesh, const struct member *m, struct moment now,
                       uint64_t raise_ms);

/* Call it when the clocks end a link: notes how far this node's clock is ahead, if it is. */
void clocks_refused(struct mesh *mesh, const struct member *m);

/* Returns the time up to which the sweep may end values: that of the slowest clock among the nodes that agree. A node that
 * gets a tombstone instead of the value would otherwise see the key expire by another node's clock.
 * A jump ahead counts only once a majority agrees with it, or the memory is nearly full. A node that has committed keys
 * and may not evict waits even then.
 * needs_room: the node does not wait for objections to its clock if it has a reason to trust it. */
uint64_t clocks_expiry_ms(const struct mesh *mesh, struct moment now, bool needs_room);

/* A start cannot tell a clock that is ahead from a downtime, and a node must not lead without the keys that such a clock ends.
 * So until a majority confirms the clock of a node with a log, the sweep spares the expiries up to this stamp. 0 = none. */
uint64_t clocks_spared_stamp(const struct mesh *mesh);

/* Returns true in the first seconds after a jump ahead, until a majority agrees. A leader must run no command meanwhile,
 * because a wrong clock would end keys and locks early. */
bool clocks_await_verdict(const struct mesh *mesh, struct moment now);

/* Compares the clocks at every tick. */
void clocks_check(struct mesh *mesh, struct moment now);

/* Returns true if this node's clock is steady and a majority agrees with it, whether or not the peers refuse its stamps. */
bool clocks_confirm_correction(const struct mesh *mesh, struct moment now);

#endif
