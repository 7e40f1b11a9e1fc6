/* What all steps of a move share: the user's request, the connections, and the way in which they report. */
#ifndef KV_TOOLS_MOVE_MOVE_STATE_H
#define KV_TOOLS_MOVE_MOVE_STATE_H

#include "../shared/mirror.h"
#include "../shared/steps.h"
#include "fence.h"
#include "move_request.h"
#include "write_calls.h"

/* For lists such as "10.0.0.2:6379,10.0.0.3:6379,". A note has at most 1,024 bytes. */
#define MOVE_ADDRESSES_BYTES       16384u
#define MOVE_NOTED_ADDRESSES_BYTES 900u

/* What a move leaves in the cluster's record, for later runs. */
struct move_note {
    struct fence unfenced; /* the settings of Redis before the move */
    uint64_t process; /* a hash of its run_id; 0 = there is no note */
    uint64_t changes, seal; /* at the switch; see late_writes.h */
    uint64_t skips_replicas;
    char replicas[MOVE_NOTED_ADDRESSES_BYTES]; /* that may have the fence */
    char seen[MOVE_NOTED_ADDRESSES_BYTES]; /* replicas that Redis has listed; never contacted */
};

struct move {
    struct move_request request;
    struct allocator allocator;
    struct mirror mirror;
    struct steps steps;
    struct remote *node, *redis; /* the mirror's source and target, in the order of the request */
    uint64_t run; /* names this run, in the cluster's record and in the fence */
    bool has_begun; /* the target was changed */
    bool replaces_switched; /* the check has allowed to end a move that has switched */
    bool is_switched, may_have_failed_over;
    uint64_t stopped_ms; /* when the source's writes were stopped */
    bool needs_stopped_writers; /* the source cannot be fenced */
    struct fence unfenced; /* the settings of Redis before the move */
    struct buffer redis_info; /* its INFO at the last check */
    struct write_calls known_writes; /* of a Redis that is the target, without the copier's */
    uint64_t seal; /* for the note */
    uint64_t limit_bytes; /* the lowest maxmemory of the nodes; 0 = unknown */
    char replicas_named[MOVE_ADDRESSES_BYTES], replicas_fenced[MOVE_NOTED_ADDRESSES_BYTES];
    char replicas_seen[MOVE_NOTED_ADDRESSES_BYTES];
    bool has_sentinels;
    bool has_warned_of_loss; /* of data in the majority */
    struct {
        struct user_comparison *comparison; /* owned; NULL = not needed yet */
        struct key_names followed; /* stored users that this run may change and delete */
    } users; /* see move_users.h */
    bool shows_progress; /* in a line of the terminal that is not finished */
    uint64_t progress_ms; /* when it was last shown */
};

/* What differs between the two directions. A function reports a failure in one of the remotes. */
struct move_way {
    /* Empties the target, and shuts out earlier runs. Runs again if the copy starts over. */
    void (*begin)(struct move *m);
    /* Stops the source's writes, runs the last round, and sets `is_switched`. Otherwise lets the writes go on, and
     * may return why the switch must wait. */
    const char *(*switch_over)(struct move *m);
    /* After the user has redirected the applications. */
    void (*retire)(struct move *m);
};

/* Connects one of the mirror's remotes, also again, and logs in. */
void move_connect(struct move *m, struct remote *r);

/* Opens a further connection to the server of one of the mirror's remotes. */
void move_connect_like(struct move *m, struct remote *r, const struct remote *like);

/* Opens a further connection to the node, and makes it one of the leader port if there is one. */
void move_connect_to_leader(struct move *m, struct remote *r);

/* True if the reply is an error that begins like this. */
bool move_is_refusal(struct upstream_reply reply, const char *code);

/* Reads the cluster's record into m->node->info. */
void move_read_record(struct move *m);
bool move_state_is(const struct move *m, const char *state);

/* record: a reply of TRANSFER STATUS. */
struct move_note move_parse_note(struct bytes record);

/* Of the record that was read last. Without a note, returns the default settings of Redis. */
struct move_note move_read_note(const struct move *m);
void move_write_note(struct move *m, uint64_t changes);

/* Sets `has_sentinels` if there are some. */
void move_find_sentinels(struct move *m);

/* Returns a number that changes when Redis restarts. info: its INFO. */
uint64_t move_process_of(const struct buffer *info);

/* Fails if Redis may have failed over since the last call, if a target has too little memory or other writers, or if
 * another run has shut out this one. Returns true if the mirror is intact. */
bool move_check_sides(struct move *m);

struct move_contents {
    uint64_t keys, bytes, last_database;
    bool has_libraries;
};

/* Replaces r->info. */
struct move_contents move_contents_of(struct remote *r);

/* Prints a line. */
[[gnu::format(printf, 2, 3)]] void move_say(struct move *m, const char *format, ...);

/* Prints a line that the next one replaces on a terminal. A log gets one in 10 seconds. */
[[gnu::format(printf, 2, 3)]] void move_show_progress(struct move *m, const char *format, ...);

/* Notes the failure of a remote in m->steps. Returns true if it has none. */
bool move_take_failure(struct move *m, const struct remote *r);

#endif
