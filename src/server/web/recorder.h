/* The recorder compares the node's state with its last look, and adds each change to the timeline.
 *
 * It uses no notice but that of SHUTDOWN: others can quote keys, and leave out what happens on other nodes. */
#ifndef KV_SERVER_WEB_RECORDER_H
#define KV_SERVER_WEB_RECORDER_H

#include "kv/leader/lateness.h"
#include "kv/node.h"
#include "timeline_file.h"

struct recorded_member {
    uint64_t run; /* with which it was last linked; 0 = it never was */
    uint64_t full_mono_ms; /* when its memory was last seen full; 0 = never */
    bool is_present, is_forgotten, disk_fails;
};

/* The current leader, or else the last one. */
struct recorded_leader {
    const struct member *member; /* NULL = there has been none */
    uint64_t run, term;
    bool leads;
    bool follows_promptly; /* its predecessor has led until a moment before */
    bool hands_over; /* it is this node, and has chosen a successor */
    enum late_cause rests; /* kept, because the link to a sick leader may break */
    struct operator_order order; /* the last one of its term */
    const char *failure; /* why it no longer leads; NULL = it has not failed */
    bool is_gap_recorded; /* the timeline says that there is no leader */
};

/* Begins zeroed. */
struct recorder {
    struct timeline timeline;
    struct timeline_file file;
    struct moment looked; /* the last tick; zero until recorder_begin() */
    uint64_t oom_count;
    uint64_t lost_gateway_ms; /* losses up to this Unix time are recorded */
    struct recorded_leader leader;
    struct recorded_member self, members[MEMBERS_MAX]; /* in the order of members.list */
    uint64_t flush_stamps[STORE_DATABASES];
    uint64_t restore_stamp, restore_origin;
    bool is_restore_unfinished;
};

/* Call it once the node has loaded its data: a start that fails must change no file. Until then, nothing is recorded.
 * directory: keeps the events; NULL = none. */
void recorder_begin(struct recorder *r, const struct replica *replica, const char *directory);

/* cause: such as "SIGTERM". */
void recorder_stop(struct recorder *r, const struct replica *replica, struct moment now,
                   const char *cause);

/* Records what is visible only for a moment. Call it after each turn, before the notices are taken. */
void recorder_turn(struct recorder *r, const struct node *n, struct moment now);

/* The part of recorder_turn() that records changes of the leader. */
void recorder_watch_leader(struct recorder *r, const struct mesh *mesh, struct moment now);

/* Records all other events. */
void recorder_tick(struct recorder *r, const struct node *n, struct moment now);

#endif
