/* The process of a node, as server.c, turn.c, tick.c and stop.c share it. */
#ifndef KV_SERVER_SERVER_INTERNAL_H
#define KV_SERVER_SERVER_INTERNAL_H

#include "credentials/credentials.h"
#include "discover/discover.h"
#include "files/backups.h"
#include "files/offsite.h"
#include "files/rdb_saver.h"
#include "kv/server/description.h"
#include "kv/server/loop.h"
#include "kv/server/process.h"
#include "load/persistence.h"
#include "members/present.h"
#include "os/daemon.h"
#include "os/fine_alarm.h"
#include "os/heap.h"
#include "os/systemd.h"
#include "web/http.h"
#include "web/recorder.h"

struct server {
    struct loop loop;
    uv_prepare_t turn; /* runs server_on_turn() before the loop waits */
    uv_timer_t tick;
    uv_timer_t alarm; /* ends the wait at node_next_turn() */
    struct fine_alarm fine_alarm; /* the same for a group commit */
    uv_idle_t busy; /* active while there is work: the loop does not wait */
    uv_signal_t signals[2];
    struct heap heap;
    uint64_t compact_mono_ms; /* when the next step of a compaction is due */
    uint64_t compact_refused_mono_ms; /* for replica_borrow_store() */
    struct report_pace report_pace;
    struct host host;
    struct call_samples samples;
    struct http http;
    struct recorder recorder;
    struct systemd systemd;
    struct daemon daemon;
    struct persistence persistence;
    struct periodic periodic;
    struct offsite offsite;
    struct rdb_saver saver;
    struct credentials credentials;
    struct present *present; /* owned; NULL = no --members-file */
    struct discover discover;
    uv_signal_t hangup; /* SIGHUP: read the credentials again */
    bool has_warned_of_merging;
    bool has_left; /* see take_leave() */
    bool is_at_rest; /* see come_to_rest() */
    char **argv; /* borrowed */
    int status; /* exit status */
    uint64_t stop_mono_ms; /* deadline of the shutdown */
    char name[OPTIONS_TEXT_MAX];
};

static inline void server_keep_awake(uv_idle_t *) {}

/* While it is busy, the loop does not wait for events. */
static inline void server_set_busy(struct server *s, bool is_busy)
{
    if (is_busy)
        uv_idle_start(&s->busy, server_keep_awake);
    else
        uv_idle_stop(&s->busy);
}

/* --- turn.c -------------------------------------------------------------------------------- */

/* Runs one turn. For the order of the steps, see node_turn() in kv/node.h. */
void server_on_turn(uv_prepare_t *turn);

/* Frees deleted keys and collections, for at most this time. */
void server_free_removed(struct server *s, uint64_t most_ns);

/* Call it before the node's turn or tick. */
void server_defer_join_timeout(struct server *s);

/* --- tick.c -------------------------------------------------------------------------------- */

/* Runs one tick, and sets the timer for the next. */
void server_on_tick(uv_timer_t *timer);

/* At SIGHUP, reads the files again that ticks otherwise watch. */
void server_on_hangup(uv_signal_t *handle, int number);

/* --- stop.c -------------------------------------------------------------------------------- */

/* At SIGTERM or SIGINT, begins the shutdown. A second signal exits at once. */
void server_on_signal(uv_signal_t *handle, int number);

/* cause: for the log. */
void server_begin_stop(struct server *s, const char *cause);

/* Continues the shutdown, once a turn. */
void server_stop_step(struct server *s);

/* Takes the place of a turn once the node is at rest. */
void server_last_save_step(struct server *s);

/* Closes all handles, so that uv_run() returns. status: the exit status. */
void server_end_loop(struct server *s, int status);

/* Call it when uv_run() has returned. Finishes the files, and exits with s->status. */
[[noreturn]] void server_exit(struct server *s);

#endif
