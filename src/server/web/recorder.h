/* The recorder compares the node's state with its last look, and adds each change to the timeline.
 *
 * It does not use the notices: they can quote keys, and leave out what happens on other nodes. */
#ifndef KV_SERVER_WEB_RECORDER_H
#define KV_SERVER_WEB_RECORDER_H

#include "kv/node.h"
#include "timeline.h"

struct recorded_member {
    uint64_t run; /* with which it was last linked; 0 = it never was */
    bool is_present, is_forgotten, disk_fails;
};

/* The current leader, or else the last one. */
struct recorded_leader {
    const struct member *member; /* NULL = there has been none */
    uint64_t run, term;
    bool leads;
    bool hands_over; /* it is this node, and has chosen a successor */
    struct operator_order order; /* the last one of its term */
    const char *failure; /* why it no longer leads; NULL = it has not failed */
    bool is_gap_recorded; /* the timeline says that there is no leader */
};

/* Begins zeroed. */
struct recorder {
    struct timeline timeline;
    struct moment looked; /* the last tick */
    struct recorded_leader leader;
    struct recorded_member self, members[MEMBERS_MAX]; /* in the order of members.list */
    uint64_t flush_stamps[STORE_DATABASES];
    uint64_t restore_stamp, restore_origin;
    bool is_restore_unfinished;
};

/* Records changes of the leader. Call it after each turn, because their causes are visible only for a moment. */
void recorder_turn(struct recorder *r, const struct mesh *mesh, struct moment now);

/* Records all other events. */
void recorder_tick(struct recorder *r, const struct mesh *mesh, struct moment now);

#endif
