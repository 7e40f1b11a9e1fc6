/* One real node of a cluster with disks, whose peers the test plays.
 *
 * The cluster elects A. Then all wires stall, and the node gets only the frames that the test writes. So a test can reach
 * one clause of a rule, even if other clauses would hide its fault in a whole cluster. No time passes by itself. */
#ifndef SCENE_H
#define SCENE_H

#include "unit.h"
#include "visitor.h"

#include "kv/leader/election.h"
#include "kv/leader/voting.h"

enum { A, B, C, D, E };

#define SCENE_HEALTHY (VOTE_COUNTS | VOTE_KEEPS)

#define assert_position_equal(a, b) assert_true(oplog_is_same(a, b))

struct scene {
    struct pair *pair;
    struct pair_node *node; /* the real one, to which the next four belong */
    struct mesh *mesh;
    struct election *election;
    struct replica *replica;
    struct oplog *log;
    struct oplog_position start; /* the end of all logs when the wires stalled */
    struct oplog_position bypass; /* what the peers say of the last one */
    uint64_t led_ms; /* what their reports say of the last leader's clock */
    uint32_t index; /* of the real node */
    bool is_busy; /* frames arrive, but the node takes no turn until scene_settle() */
};

/* state: of a PAIR_TEST. A scene needs no close. */
struct scene scene_of(void **state, uint32_t node);
/* The same, but the real node runs with --fsync everysec instead of always. */
struct scene scene_with_everysec(void **state, uint32_t node);
/* The real node is B. It has lost its leader, and has only its own vote. */
struct scene scene_of_candidate(void **state);

void scene_settle(struct scene *s);
/* Starts the node again after pair_stop() or pair_cut_power(). It has no links then. */
void scene_start(struct scene *s);
/* From now on, the disk refuses all writes. */
void scene_fail_disk(struct scene *s);
/* The peer was last heard one --leader-timeout ago. */
void scene_silence(struct scene *s, uint32_t peer);
/* The peer's profile names another id, as after the loss of its disk. */
void scene_replace(struct scene *s, uint32_t peer);

/* Returns a term and a position so many terms and stamps after s->start. */
uint64_t scene_term(const struct scene *s, uint32_t terms);
struct oplog_position scene_at(const struct scene *s, uint32_t terms, uint32_t stamps);
bool scene_leads(const struct scene *s);
/* A new client of the leader port sends a request, whose reply must not come yet. */
struct visitor *scene_ask(struct scene *s, const char *request);
/* True if the local port shows the key. */
bool scene_shows(struct scene *s, const char *key);

/* --- the peers as voters --- */

struct link *scene_link_to(const struct scene *s, uint32_t peer);
/* Returns a vote that answers the last request, has promised its term, and is otherwise like the peer's last one. */
struct vote_answer scene_next_vote(const struct scene *s, uint32_t peer);
/* With VOTE_REPORTS, the frame has the vector of the peer's node. */
void scene_send_vote(struct scene *s, uint32_t peer, struct vote_answer a);
/* Send scene_next_vote(): as it is; with these flags; with the whole log kept; with a report. */
void scene_vote(struct scene *s, uint32_t peer);
void scene_vote_with(struct scene *s, uint32_t peer, unsigned flags);
void scene_acknowledge(struct scene *s, uint32_t peer);
void scene_report(struct scene *s, uint32_t peer);
/* Votes, reports, and answers once more. */
void scene_elect(struct scene *s, uint32_t peer);

/* --- the peers as candidates and leaders --- */

struct link *scene_link_from(const struct scene *s, uint32_t peer);
/* These begin a new round, and return the node's answer. */
struct vote_answer scene_request(struct scene *s, uint32_t peer, struct vote_request q);
/* All other peers first withdraw their bids. */
struct vote_answer scene_campaign(struct scene *s, uint32_t peer, uint64_t term);
struct vote_answer scene_lead(struct scene *s, uint32_t peer, uint64_t term,
                              struct oplog_position committed);
struct vote_answer scene_answer_to(const struct scene *s, uint32_t peer);

/* --- entries --- */

struct scene_entry {
    struct oplog_position after, at;
    const char *key; /* that it sets; NULL = it is a voters entry with … */
    const struct roster *roster;
    uint64_t vote; /* the number of the vote for which it is sent; 0 = the current one */
    uint32_t earlier_writes; /* of the key, in the same entry */
    size_t missing_bytes; /* of its end */
    bool begins_flow;
};

/* l: from a leader, or to a voter that reports. */
void scene_send_entry(struct scene *s, struct link *l, struct scene_entry e);
void scene_send_write(struct scene *s, struct link *l, struct oplog_position after,
                      struct oplog_position at, const char *key);
void scene_send_voters(struct scene *s, struct link *l, struct oplog_position after,
                       struct oplog_position at, const struct roster *roster);
/* The peer, which leads, sends an entry that follows the node's log. */
void scene_append(struct scene *s, uint32_t peer, struct oplog_position at, const char *key);

#endif
