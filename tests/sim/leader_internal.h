/* The state of a run with a leader port. Private to leader*.c. */
#ifndef LEADER_INTERNAL_H
#define LEADER_INTERNAL_H

#include "leader.h"

#include "kv/data/xstream.h"

#define CALLERS_MAX   2u /* of a node */
#define PIPELINE_MAX  3u
#define REQUESTS_MAX  20000u
#define LOG_KEY       "log"
#define ENTRY_BYTES   6u /* in the log: the number of a request, and a space */
#define FAULT_BIT(of) (1u << FAULT_##of)

enum request_kind {
    REQUEST_APPEND, /* adds its number to the log, and reads the log */
    REQUEST_READ, /* reads the log */
    REQUEST_ID,
    REQUEST_LOCK,
    REQUEST_UNLOCK,
    REQUEST_PUSH, /* its number is the job */
    REQUEST_POP,
    REQUEST_MOVE,
    REQUEST_KINDS, /* of those that are drawn */
    REQUEST_AUDIT = REQUEST_KINDS, /* reads all jobs that are left */
    REQUEST_ADD, /* adds its number to a stream */
    REQUEST_FOLLOW, /* reads the entries after the last one that was read */
    REQUEST_RANGE /* reads all entries */
};

/* Clients of a stream send nothing else. */
#define STREAM_KINDS (1u << REQUEST_ADD | 1u << REQUEST_FOLLOW)

enum request_state {
    REQUEST_SENT,
    REQUEST_ANSWERED,
    REQUEST_UNANSWERED, /* it may have run, and may still take effect */
    REQUEST_REFUSED, /* it must never run */
    REQUEST_SKIPPED /* a leader that stopped in order did not answer it, so it must not have run */
};

/* Requests have numbers from 1. The logs form a tree: each append has one parent, and its number stands for the log
 * that ends with it. 0 is the empty log. */
struct request {
    enum request_kind kind;
    enum request_state state;
    uint64_t sent_ms;
    uint32_t fixed, seen; /* those of the history when it was sent, … */
    uint32_t seen_before;
    uint64_t last_id; /* … and this */
    uint32_t parent, depth; /* of an append that has been in a log; depth 0 = it has not */
    bool released; /* of a lock: an unlock was sent */
    bool given, left; /* of a job: a client has got it; the audit has found it */
    struct xid id; /* of an entry, once a reply has named it */
};

struct history {
    struct request requests[REQUESTS_MAX];
    uint32_t count;
    uint32_t fixed; /* the longest log that ends with an answered append */
    uint64_t fixed_ms; /* when that was answered */
    uint32_t seen, seen_before; /* the log of the last reply; the first request sent after it */
    uint32_t winner; /* the log with the greatest stamp that any node has had */
    uint64_t winner_stamp;
    bool id_given[REQUESTS_MAX];
    uint64_t last_id, ids_asked;
    uint32_t holder; /* the lock that was granted last */
    uint32_t obstacle; /* the lock that last kept a client out */
    struct xid position; /* the last entry of the stream that was read */
    uint32_t answers;
};

/* A client of the leader port. */
struct caller {
    struct session session;
    bool open, woken;
    struct buffer arrived;
    uint32_t waiting[PIPELINE_MAX], waiting_count; /* requests, oldest first */
    uint64_t next_ms;
    uint64_t answered_ms; /* when it last got a reply that was no error */
};

struct leader_node {
    struct caller callers[CALLERS_MAX];
    bool stops;
    bool lost; /* it has lost data, and has not caught up yet */
    struct vector had; /* when it last ended, and in all runs since it lost data */
    struct vector_entry kept; /* the last write that it had confirmed as a voter when it ended */
    uint64_t started_ms;
    uint64_t minority_ms, alone_ms; /* since when it is cut off so; 0 = it is not */
    uint64_t log_stamp; /* at the last look */
};

struct leader_run {
    struct random random;
    struct history history;
    struct leader_node nodes[SIM_NODES_MAX];
    uint32_t timeout_ms;
    uint32_t kinds; /* bits of enum request_kind: what clients send … */
    uint32_t kinds_drawn; /* … unless a story wants something else */
    uint32_t think_ms, pipeline;
    struct sim_node *outside; /* is not added yet, or was forgotten; NULL = none */
    bool owes_all; /* a leader stops in order: what it runs, it must answer */
    bool excused; /* most nodes have failed at once: nothing is promised about the data any more */
};

struct leader_story {
    const char *name;
    void (*tell)(struct sim *s, struct sim_node *leader);
    /* What a run needs that only repeats this story. 0 = as drawn. */
    uint32_t nodes, timeout_ms, faults, kinds;
};

static inline uint32_t leader_draw(struct sim *s, uint32_t bound)
{
    return (uint32_t)random_below(&s->leader->random, bound);
}

/* leader_history.c */
/* Appends the command of a new request to out. Returns its number; 0 = there are too many. */
uint32_t history_request(struct sim *s, enum request_kind kind, struct buffer *out);
/* text: the strings and numbers of the reply, each followed by a space. */
void history_answer(struct sim *s, uint32_t number, const char *text);
void history_no_answer(struct sim *s, uint32_t number, enum request_state state);
/* Returns the request that a number in a reply or a store names, or NULL after failing. */
struct request *history_request_named(struct sim *s, uint64_t number, enum request_kind kind);
/* Checks the log that the node has in its store. */
void history_look(struct sim *s, const struct sim_node *n);

/* leader_stream.c */
/* Checks the reply to a request on the stream. text: as for history_answer(). */
void stream_answer(struct sim *s, struct request *r, const char *text);

/* leader_callers.c */
/* Lets time pass while the clients work. */
void callers_pass(struct sim *s, uint64_t ms);
/* The same, but ends once `done` holds. Returns whether it does. */
bool callers_await(struct sim *s, bool (*done)(struct sim *), uint64_t ms);
/* The node reads a request. caller_send() also gives it a turn. */
void caller_write(struct sim *s, struct sim_node *n, struct caller *c, enum request_kind kind);
void caller_send(struct sim *s, struct sim_node *n, struct caller *c, enum request_kind kind);
void callers_close(struct sim *s, struct sim_node *n);

/* leader_limits.c */
/* Returns the running node that began to lead last, or NULL. */
struct sim_node *limits_leader(struct sim *s);
bool limits_may_lose_data(const struct sim *s, const struct sim_node *n);
/* False if most nodes could have failed after one more crash. */
bool limits_allow_crash(const struct sim *s);
/* True while a node that has lost data catches up. */
bool limits_want_calm(const struct sim *s);
void limits_look(struct sim *s, const struct sim_node *n);
/* Call it after the network has changed, or a node has started or ended. */
void limits_note_minorities(struct sim *s);

/* leader_operator.c */
/* Ends all faults for now. Returns whether all members are linked, and follow one leader. */
bool operator_calm(struct sim *s);
/* Stops the node as a signal would. calm: nothing keeps it from handing over. */
void operator_stop(struct sim *s, struct sim_node *n, bool calm);
/* Adds the node that is outside, or forgets one. */
void operator_change_members(struct sim *s);
void operator_add(struct sim *s);
void operator_upgrade(struct sim *s, struct sim_node *n);

/* leader_stories.c */
/* About half of the runs only repeat one story, in the cluster that it needs. Returns NULL for the others. */
const struct leader_story *leader_story_of(uint64_t seed);
void leader_tell_story(struct sim *s);

#endif
