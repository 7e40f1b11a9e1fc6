/* The state of a run with a leader port. Private to leader*.c, operator*.c and their stories. */
#ifndef LEADER_INTERNAL_H
#define LEADER_INTERNAL_H

#include "leader.h"

#include "leader_model.h"
#include "parts.h"
#include "requests.h"
#include "retries.h"

#define CALLERS_MAX     2u /* of a node */
#define IDS_MAX         64u /* that are remembered of a node */
#define OPERATOR_SEEDS  50u /* of so many seeds, the first ones tell the stories of the operator */
#define ROUND_TRIP_SEED 16u /* those of one round trip begin here */
#define CHOICE_SEED     31u /* those of the choice of a leader */
#define LATE_SEED       40u /* those of slow nodes */
#define MEMBER_SEED     44u /* those of member_stories.c begin here */
#define PIPELINE_MAX    3u
#define REQUESTS_MAX    20000u
#define RUNS_MAX        (2 * REQUESTS_MAX)
#define PLACES_MAX      (4 * REQUESTS_MAX) /* a command that waits can run several times */
#define FAULT_BIT(of)   (1u << FAULT_##of)
#define KIND_BIT(of)    (1u << REQUEST_##of)

/* What a request stores or publishes is its *tag*: its number plus TAG_FIRST. A run has a tag, too. */
#define TAG_FIRST     1000000u
#define RUN_TAG_FIRST 2000000u
#define TAG_BYTES     7u

/* In database 0, like the keys of the local ports. The keys of the model are in database 1. */
#define LAST_KEY "last"

/* Reads all keys of the model. */
#define AUDIT                                                                                      \
    "MULTI;MGET value lock ids a0 a1 a2;LRANGE jobs 0 -1;LRANGE active 0 -1;HMGET cart 0 1 2 3;"   \
    "ZMSCORE board 0 1 2;XREAD STREAMS events 0-0;EXEC"

/* In a transaction, so that the model also gets to see an error. */
#define CALL_FUNCTION "MULTI;FCALL version 0;EXEC"

enum request_kind {
    REQUEST_WRITE,
    REQUEST_READ,
    REQUEST_AUDIT,
    REQUEST_COUNT,
    REQUEST_TRANSFER, /* in transactions and scripts, and with WATCH */
    REQUEST_EXPIRY,
    REQUEST_JOB, /* in lists, with commands that wait */
    REQUEST_FIELD, /* of a hash or a sorted set */
    REQUEST_STREAM,
    REQUEST_DELETE,
    REQUEST_KINDS, /* of those that are drawn */
    REQUEST_LARGE = REQUEST_KINDS, /* more than a frame */
    REQUEST_DEADLINE, /* of a field */
    REQUEST_FUNCTION
};

enum request_state {
    REQUEST_SENT,
    REQUEST_ANSWERED,
    REQUEST_UNANSWERED, /* it may have run */
    REQUEST_REFUSED, /* it must never run */
    REQUEST_SKIPPED /* a leader that stopped in order did not answer it, so it must not have run */
};

/* Requests have numbers from 1. Request 0 has left the empty database. leader_history.c explains the words.
 *
 * A request also stands for its first run. Each further run is a copy, with a number from REQUESTS_MAX on. */
struct request {
    uint32_t of, next_run; /* the request, and another of its runs; 0 = none */
    uint32_t closed; /* leader_run.elections when its connection was closed; 0 = it was not */
    uint32_t election; /* leader_node.election of the leader that ran it, and … */
    uint64_t term; /* … its term */
    uint64_t session; /* at that leader. After a broken link, the connection gets another one */
    enum request_state state;
    uint64_t sent_ms;
    uint32_t commands, reply; /* in history.texts: what it sends, and what the model replies */
    uint32_t replies; /* that have not arrived yet. Only the last one is compared */
    uint32_t watch; /* of a transaction: the WATCH that guards it; 0 = none */
    uint32_t watched; /* of a WATCH: model_watch() */
    uint32_t place; /* in history.order; 0 = it has not run */
    uint32_t reign; /* the first place since its node has begun to lead */
    uint32_t parent;
    uint32_t shown; /* the ancestor that counts with it: its parent, except for a narrow read */
    uint64_t clock_ms; /* by its leader, when it ran */
    uint32_t
        floor; /* the place of the last write that replies had shown when it was sent, or that its own connection got before it */
    bool hides_tail; /* it ran while too many disks were full */
    bool by_stand_in;
    struct model *after; /* owned; NULL = it has not written */
    uint32_t skipped_by; /* a later request that counts, and has not seen it; 0 = none */
    struct oplog_position unlogged; /* origin and stamp of its write, if its leader had no log */
    bool counts;
};

struct history {
    struct request requests[RUNS_MAX];
    uint32_t count, answers, further_runs;
    uint32_t order[PLACES_MAX], places; /* the runs, from 1 */
    uint32_t reign, reign_counts; /* the last reign with a request that counts, and its place */
    uint32_t floor; /* for the next request */
    uint32_t clocks_since; /* the last request before a node was started, or a clock was set */
    uint32_t answered, written, last_lock; /* the last such runs, and request */
    uint32_t served; /* the newest request that was answered */
    uint64_t written_ms; /* when a write was last answered */
    struct buffer texts; /* each ends with a 0 */
    void (*functions[COMMAND_COUNT_MAX])(struct command_call *call); /* that are wrapped */
};

/* A client of the leader port. */
struct caller {
    struct session session;
    bool open, woken, has_selected;
    bool has_error; /* a reply to its oldest request was one */
    uint32_t watch; /* its last WATCH, until the next EXEC; 0 = none */
    struct buffer arrived;
    uint32_t waiting[PIPELINE_MAX], waiting_count; /* requests, oldest first */
    uint64_t next_ms;
    uint64_t answered_ms; /* when it last got a reply that was no error */
};

/* Writes of a local port, up to a stamp. Most nodes had them before any node had promised a term after `term`. */
struct import {
    uint64_t origin, stamp; /* 0 = there are none */
    uint64_t term;
};

struct leader_node {
    struct caller callers[CALLERS_MAX];
    bool stops;
    struct identity identity; /* at the last look, like the next three */
    struct oplog_position end; /* of its log */
    struct oplog_position unlogged; /* leader_run.unlogged, if it has that write */
    uint64_t ids[IDS_MAX]; /* that it has had */
    uint32_t id_count;
    bool has_voted; /* it has become a voter since it was last wiped or copied */
    bool is_unwanted; /* FORGET has named it, … */
    uint64_t forgotten_run; /* … and the voters have forgotten the run with this origin */
    bool disk_void; /* it is down, and its disk owes nothing */
    bool
        was_full_alone; /* it has ended without a log, and with writes that its disk did not take */
    bool has_forgotten; /* it has an old id, but lacks a part of `kept` */
    struct oplog_state kept; /* what it may have told other nodes that it keeps */
    uint64_t started_ms;
    uint64_t unswept_ms; /* since when each tick has left the tail open; 0 = the last one has not */
    uint64_t unswept_records; /* of the largest request meanwhile */
    uint64_t minority_ms, alone_ms; /* since when it is cut off so; 0 = it is not */
    uint64_t began; /* election.began, when it last ran a request, … */
    uint32_t reign; /* … and the reign of that request */
    uint64_t elected; /* election.began at the last look, and … */
    uint32_t election; /* … leader_run.elections when it changed */
    struct import import;
    bool listens; /* its local port has the next two clients */
    struct session subscriber, follower;
};

#define USER_NAMES       3u
#define USER_CHANGES_MAX 2000u

/* An ACL SETUSER or DELUSER that a leader has run. They have numbers from 1. */
struct user_change {
    uint32_t name, password; /* 0 = it deletes the user */
    uint32_t request; /* its number. A deposed leader can run it, too, but never commits it. */
    uint64_t origin, stamp;
    bool is_committed; /* a node's vector has covered it */
    /* Its client got an error. It counts only once a leader has written the table again. */
    bool lacks_root;
    bool was_halved; /* memory has run out while a node merged it */
};

struct login {
    uint32_t name, password;
};

struct users_node {
    struct caller admin; /* sends one change and one login */
    uint32_t number, change; /* of its request, and of the change that this has made; 0 = none */
    struct login login;
    uint64_t sent_ms;
    bool is_answered; /* the change is */
    uint32_t covered; /* the last change that the node's vector has covered in this run */
    uint32_t floor; /* the node has this change, or a later one */
    bool has_guest;
    struct session guest; /* stays logged in on the local port */
    bool guest_has_lagged; /* the node has had to catch up since the login */
    uint32_t guest_name, guest_since;
};

struct users_run {
    struct user_change changes[USER_CHANGES_MAX];
    uint32_t count, requests;
    uint32_t passwords[USER_NAMES]; /* the last that were sent */
    struct users_node nodes[SIM_NODES_MAX];
};

struct leader_run {
    struct sim *sim;
    struct dialogues *dialogues; /* owned; NULL = the run has none */
    struct random random;
    struct history history;
    struct users_run users;
    struct leader_node nodes[SIM_NODES_MAX];
    uint32_t timeout_ms;
    uint32_t elections; /* how often a node has begun to lead */
    uint32_t kinds; /* bits of enum request_kind: what clients send … */
    uint32_t kinds_drawn; /* … unless a story wants something else */
    uint32_t think_ms, pipeline;
    bool scripts_pause;
    uint64_t clock_us; /* that they read */
    bool has_readers; /* the local ports have clients that read the keys of the model */
    uint32_t members; /* bits: the other nodes are not added yet, or are gone */
    bool sets_expect; /* nodes start with the number of members as --bootstrap-expect */
    struct oplog_voters voters; /* the newest that any node has committed */
    struct oplog_position committed; /* the same for all entries */
    struct oplog_position unlogged; /* of the last request that counts and has one */
    struct retry retry;
    struct session console; /* the operator's connection to the local port of … */
    const struct sim_node *asked; /* … this node; NULL = there is none */
    const struct sim_node *watched; /* a story waits for it */
    uint32_t awaited; /* a check waits for the reply to a request after this one */
    const char *form; /* of the next request; NULL = it is drawn */
    bool owes_all; /* a leader stops in order: what it runs, it must answer */
    uint32_t owes_since; /* its election. What earlier leaders have run may stay in doubt */
    bool has_lost; /* a node may have lost entries that it had acknowledged */
    unsigned limit; /* EXCUSE_BIT: why the log can fork just now; 0 = it cannot */
    unsigned excused; /* EXCUSE_BIT: why nothing is promised about the data any more; 0 = it is */
};

struct leader_story {
    const char *name;
    void (*tell)(struct sim *s, struct sim_node *leader);
    /* What a run needs that only repeats this story. 0 = as drawn. */
    uint32_t nodes, timeout_ms, faults;
};

struct operator_story {
    const char *name;
    void (*tell)(struct sim *s, struct sim_node *leader);
    uint32_t nodes, members; /* in the end; at first */
};

static inline bool leader_is_member(const struct sim *s, const struct sim_node *n)
{
    return (s->leader->members & 1u << n->index) != 0;
}

static inline uint32_t leader_member_count(const struct sim *s)
{
    return (uint32_t)__builtin_popcount(s->leader->members);
}

/* Returns the member so many places after n. */
static inline struct sim_node *after(struct sim *s, const struct sim_node *n, uint32_t places)
{
    return &s->nodes[(n->index + places) % leader_member_count(s)];
}

/* All names of a node begin with its first one: node3, node3.2 */
static inline uint32_t leader_index_of(const char *name)
{
    return (uint32_t)(name[strlen("node")] - '1');
}

static inline bool leader_is_awake(const struct sim *s, const struct sim_node *n)
{
    return n->node != nullptr && n->paused_until_ms <= s->now_ms;
}

static inline uint32_t leader_draw(struct sim *s, uint32_t bound)
{
    return (uint32_t)random_below(&s->leader->random, bound);
}

static inline const char *history_text(const struct history *h, uint32_t at)
{
    return (const char *)buffer_bytes(&h->texts).data + at;
}

/* Returns the model after a request that has run. */
static inline const struct model *history_model(const struct history *h, uint32_t number)
{
    const struct request *r = &h->requests[number];
    return r->after != nullptr ? r->after : h->requests[r->parent].after;
}

/* leader_requests.c */
/* Appends a new request of one of the kinds to out. Returns its number; 0 = there are too many. */
uint32_t requests_draw(struct sim *s, struct caller *c, uint32_t kinds, struct buffer *out);

/* leader_history.c */
void history_open(struct sim *s);
void history_close(struct history *h);
void history_started(struct sim *s, struct sim_node *n);
void history_answer(struct sim *s, uint32_t number, const char *text);
/* The request is behind an answered one on its connection, and must see what that one has shown. */
void history_follows(struct history *h, uint32_t number, uint32_t answered);
void history_no_answer(struct sim *s, uint32_t number, enum request_state state);
/* Returns the run whose write or message a client has seen with this tag. */
uint32_t history_run_of_tag(const struct history *h, uint64_t tag);
/* A client has seen a write or a message of the run. */
void history_count(struct sim *s, uint32_t number);
/* Returns the last run whose writes are in the node's store. */
uint32_t history_last(const struct sim_node *n);
/* Returns model_call.gone for a request on this node. */
uint32_t history_gone(struct sim *s, const struct sim_node *n, const struct model *m);

/* leader_local.c */
void local_send(struct sim *s, struct sim_node *n, struct session *client, const char *commands);
void local_turn(struct sim *s, struct sim_node *n);
/* Call it when a leader runs a request. */
void local_check_imports(struct sim *s, const struct sim_node *n);
/* Call it if a node may have lost data. */
void local_forget_imports(struct sim *s);
/* A client writes a key that is not in the model. Returns whether the node has taken the write. */
bool local_write(struct sim *s, struct sim_node *n);
/* A client reads keys of the model. */
void local_read(struct sim *s, struct sim_node *n);
void local_close(struct leader_node *ln);
/* Checks that the node has the data of the model after the last answered request. */
void local_audit(struct sim *s, struct sim_node *n);

/* leader_callers.c */
/* Lets time pass while the clients work. */
void callers_pass(struct sim *s, uint64_t ms);
/* The same, but ends once `done` holds. Returns whether it does. */
bool callers_await(struct sim *s, bool (*done)(struct sim *), uint64_t ms);
/* The node reads a request. caller_send() also gives it a turn. */
void caller_write(struct sim *s, struct sim_node *n, struct caller *c, uint32_t kinds);
void caller_send(struct sim *s, struct sim_node *n, struct caller *c, uint32_t kinds);
void callers_close(struct sim *s, struct sim_node *n);

/* users.c. They do nothing in other modes. */
/* Now and then, a client sends a change to the node's leader port. The caller gives the node a turn. */
void users_started(struct sim *s, struct sim_node *n);
void users_step(struct sim *s, struct sim_node *n);
/* Call it when a leader has run ACL. */
void users_note_change(struct sim *s, const struct command_call *call);
/* A fault: large tables take about a second to reach the node. */
void users_slow_down(struct sim *s, const struct sim_node *n);
void users_turn(struct sim *s, struct sim_node *n);
void users_close_clients(struct sim *s, const struct sim_node *n);
/* Once the nodes have converged: tries every password. */
void users_check_end(struct sim *s, struct sim_node *n);

/* leader_limits.c */
/* Returns the running node that began to lead last, or NULL. */
struct sim_node *limits_leader(struct sim *s);
bool limits_may_lose_data(const struct sim *s, const struct sim_node *n);
/* False if most nodes could have failed after one more crash. */
bool limits_allow_crash(const struct sim *s);
/* True while a node catches up that has not noticed its loss. */
bool limits_want_calm(const struct sim *s);
void limits_look(struct sim *s, const struct sim_node *n);
void limits_look_at_leader(struct sim *s, const struct sim_node *n);
/* Returns the voters that have all committed writes, as bits. What a crash has taken shows only at the next start. */
uint32_t limits_copies(const struct sim *s);
void limits_wiped(struct sim *s, const struct sim_node *n);

/* leader_voters.c */
/* For --verbose: tells by which voters each node counts, with the last byte of their old and new ids. */
void voters_tell(struct sim *s);
void voters_look(struct sim *s, const struct sim_node *n);
/* True if the node votes with its present id. */
bool voters_have(const struct sim *s, const struct sim_node *n);
/* True if the node is a voter, or a replacement that is no copy. */
bool voters_wait_for(const struct sim *s, const struct sim_node *n);
/* True if a member has the name, or replaces that voter and is no copy. */
bool voters_has_claimant(const struct sim *s, const char *name);
/* True if the voters are all nodes of the run. */
bool voters_are_all(const struct sim *s);
/* True if all members know that they are the voters, except for forgotten ones. */
bool voters_are_right(struct sim *s);
/* True if most ids of each set that can count are on nodes that run, have a working disk, and are not cut off. */
bool voters_are_healthy(const struct sim *s);
/* Returns whether a new write is answered in time. */
bool voters_serve_within(struct sim *s, uint64_t ms);
/* These wait, and fail the run if the time does not suffice. */
void voters_expect_service(struct sim *s, uint64_t ms);
void voters_expect_right(struct sim *s, uint64_t ms);
/* Call it after the network has changed, or a node has started or ended. */
void voters_note_minorities(struct sim *s);

/* leader_operator.c */
/* Ends all faults for now. */
void operator_mend(struct sim *s);
/* The same, and waits. Returns whether all members are linked, and follow one leader. */
bool operator_calm(struct sim *s);
/* Stops the node as a signal would. calm: nothing keeps it from handing over. */
void operator_stop(struct sim *s, struct sim_node *n, bool calm);
/* In a calm cluster: adds the node that is missing, or removes one. */
void operator_change_members(struct sim *s);

/* operator_steps.c. down_ms: until the node starts again. */
/* Sends the two texts as one command to a local port. The next command ends this connection. */
void operator_send(struct sim *s, struct sim_node *n, const char *command, const char *word);
/* Waits for the reply. */
bool operator_gets_ok(struct sim *s);
void operator_hang_up(struct sim *s, const struct sim_node *n);
/* Fits --peers and --bootstrap-expect to the members. Each node reads them at its next start. */
void operator_configure(struct sim *s);
void operator_restart(struct sim *s, struct sim_node *n, enum memory_crash how, uint32_t down_ms);
void operator_wipe(struct sim *s, struct sim_node *n, uint32_t down_ms);
void operator_rename(struct sim *s, struct sim_node *n, uint32_t down_ms);
void operator_add(struct sim *s, struct sim_node *n);
/* Adds n with a copy of another node's disk. */
void operator_copy(struct sim *s, struct sim_node *n, const struct sim_node *of);
/* The node and its disk are gone, and the others are not told. */
void operator_destroy(struct sim *s, struct sim_node *n);
/* Forgets the names that are gone, and lowers a --bootstrap-expect that keeps the cluster waiting. Returns false if the operator
 * has given up. */
bool operator_tidy(struct sim *s);
void operator_tidy_patiently(struct sim *s);

/* operator_chance.c */
void operator_act(struct sim *s);

/* operator_stories.c */
/* Returns NULL if the run has no such story. */
const struct operator_story *operator_story_of(const struct sim_plan *plan);
void operator_tell_story(struct sim *s, const struct operator_story *story);

/* member_stories.c */
/* Returns NULL behind the last one. */
const struct operator_story *member_story_at(uint64_t place);

/* round_trip_stories.c */
/* Returns NULL behind the last one. */
const struct operator_story *round_trip_story_at(uint64_t place);

/* choice_stories.c */
/* Returns NULL behind the last one. */
const struct operator_story *choice_story_at(uint64_t place);

/* late_stories.c */
const struct operator_story *late_story_at(uint64_t place);
/* Makes the leader, or else this node, slow for some time. */
void late_strike(struct sim *s, struct sim_node *n);

/* leader_stories.c */
/* About half of the runs only repeat one story, in the cluster that it needs. Returns NULL for the others. */
const struct leader_story *leader_story_of(const struct sim_plan *plan);
void leader_tell_story(struct sim *s);
void leader_block(struct sim *s, const struct sim_node *a, const struct sim_node *b, bool blocked);
/* but: may be NULL. */
void leader_cut_off(struct sim *s, const struct sim_node *n, const struct sim_node *but);
void leader_isolate(struct sim *s, struct sim_node *n);
void leader_hush(struct sim *s);
void leader_ask(struct sim *s, struct sim_node *n, const char *form);

#endif
