/* The checker's model. Private to checker*.c. */
#ifndef CHECKER_INTERNAL_H
#define CHECKER_INTERNAL_H

#include "checker.h"

/* A write that a client was seen to make. */
struct issued {
    uint64_t
        since; /* stamp of the write that gave the key its value, or deleted it: later ones changed the
                     * expiry only */
    uint64_t stamp, origin;
    uint64_t expires_ms;
    uint64_t value_hash;
    uint64_t written_ms; /* by the time of the simulation */
    bool tombstone;
    bool came_late; /* to some node, or will, after what beat it had come and gone there by force */
    bool killed; /* a node has made a tombstone of it, with a reason */
    bool promised; /* its client was told that it is done, … */
    uint32_t promised_by; /* … by this node … */
    uint64_t promised_ms; /* … then */
    /* That node has met damage since, or dropped by force what its vector never came to cover: the vector
     * need not tell of it any more. */
    bool unvouched;
    uint64_t deleted_stamp, deleted_origin; /* the last delete by a node that had it; 0 = none */
    bool has_skew; /* its node had one */
    uint64_t
        lost_delete; /* the stamp of an earlier delete that beats it: EXCUSE_LOST_SKEW; 0 = none */
};

struct key_history {
    struct issued *records; /* owned, the greatest first */
    uint32_t count, capacity;
};

/* A key as a node has it. `since` is that of the issued record. */
struct seen {
    bool present, tombstone;
    bool swept; /* a clock has made the tombstone */
    uint64_t since, stamp, origin;
};

struct node_view {
    struct seen now[SIM_KEYS_MAX];
    struct seen
        greatest[SIM_KEYS_MAX]; /* that this run has seen, or the vector it began with covers */
    struct seen ever[SIM_KEYS_MAX]; /* that any run has seen */
    uint64_t last_issued, greatest_seen; /* stamps, in this run */
    uint64_t started_ms; /* this run */
    uint64_t deltas; /* received by the last look */
    uint64_t forced; /* tombstones dropped so by then */
    bool forces; /* it has dropped some since, or somebody is forgotten */
    /* The key's record came when the vector said already that something greater had been here. */
    bool late[SIM_KEYS_MAX];
    struct vector before; /* the node's vector at the last look */
    struct vector durable; /* … and what it had on its disk */
    uint64_t ran_ms; /* when it last had a turn … */
    uint64_t resumed_ms; /* … and when it had one again after a while without */
    bool power_cut; /* since then */
    bool disk_void; /* the disk owes nothing of what was before */
    bool returned; /* this run began from such a disk */
    uint64_t
        lacks_until; /* lost files have left the journal without the part before this position */
    bool refilling; /* at the last look */
    bool joining; /* likewise */
    uint64_t fed_ms; /* when it was last being sent a delta while joining */
    uint32_t expected; /* peers, at the last look while it was joining */
    uint64_t upset_ms; /* when something last kept it from its peers */
    struct vector owed[SIM_NODES_MAX]; /* what each peer had when this run began … */
    uint64_t keys[SIM_NODES_MAX]; /* … and how many keys, if it served clients */
    uint64_t told_by_ms
        [SIM_NODES_MAX]; /* by when its peers know of a node of which it has heard while joining */
};

struct checker {
    struct key_history keys[SIM_KEYS_MAX];
    struct node_view views[SIM_NODES_MAX];
    /* For each key, the greatest tombstone that was dropped unconfirmed. Only then may an older write appear
     * that no node had seen before. */
    uint64_t unseen_below[SIM_KEYS_MAX];
    /* Of each key the greatest tombstone that was dropped by the rules, and when that was first so. */
    struct seen dropped[SIM_KEYS_MAX];
    uint64_t dropped_ms[SIM_KEYS_MAX];
    uint64_t looks;
    struct bytes names[SIM_KEYS_MAX]; /* the keys as clients write them … */
    char text[SIM_KEYS_MAX][16]; /* … */
    uint32_t partitions[SIM_KEYS_MAX]; /* … and where they are */
    uint64_t latest_wall_ms; /* any node's */
    uint64_t stamp_ms; /* the latest time by which any node has made stamps */
    struct vector nothing;
};

int issued_compare(const struct seen *a, const struct issued *x);
int seen_compare(const struct seen *a, const struct seen *b);
struct issued *issued_find(struct checker *c, uint32_t key, uint64_t stamp, uint64_t origin);
bool look_up(struct sim *s, const struct sim_node *n, uint32_t key, struct record *rec);
/* Of that key a tombstone with that stamp may be missing somewhere. It beats what began before it. */
void checker_except_below(struct checker *c, uint32_t key, uint64_t stamp);
bool has_expired(const struct sim *s, const struct issued *x);
/* Whether it may be that the key is absent, or deleted by what is older, though x was here. */
bool may_be_gone(const struct sim *s, const struct sim_node *n, uint32_t key,
                 const struct issued *x);

/* checker_disk.c */
void checker_note_durable(struct sim *s, const struct sim_node *n);

void checker_look_at_refilling(struct sim *s, const struct sim_node *n);
/* Whether the node brings back what a dropped tombstone had beaten. */
void checker_except_returned(struct sim *s, const struct sim_node *n, uint32_t key);
/* What the node has begun with is what its disk owes. */
void checker_recovered(struct sim *s, const struct sim_node *n);

/* checker_reload.c */
void checker_reload(struct sim *s, const struct sim_node *n);

/* checker_join.c */
void checker_join_started(struct sim *s, const struct sim_node *n);
void checker_look_at_joining(struct sim *s, const struct sim_node *n);

/* checker_bounds.c: memory of links and of clients, digests counted again, who is no member, and what a
 * stream must not bring. */
void check_links(struct sim *s, struct sim_node *n);
void check_sessions(struct sim *s, struct sim_node *n);
void check_digests_of_keys(struct sim *s, const struct sim_node *n);
void check_vectors(struct sim *s, const struct sim_node *n);
void check_stranger(struct sim *s, const struct sim_node *n);
void check_stream(struct sim *s, const struct sim_node *n, uint32_t key, const struct seen *is);

#endif
