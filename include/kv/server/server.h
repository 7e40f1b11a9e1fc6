/* The server: runs one node in a libuv event loop. It passes received bytes to the node, and sends
 * the node's output once a turn. */
#ifndef KV_SERVER_SERVER_H
#define KV_SERVER_SERVER_H

#include "kv/options/options.h"
#include "kv/server/backups.h"
#include "kv/server/credentials.h"
#include "kv/server/discover.h"
#include "kv/server/heap.h"
#include "kv/server/http.h"
#include "kv/server/loop.h"
#include "kv/server/persistence.h"
#include "kv/server/process.h"
#include "kv/server/rdb_saver.h"
#include "kv/server/systemd.h"

struct server {
    struct loop loop;
    uv_prepare_t turn; /* runs on_turn() before the loop waits */
    uv_timer_t tick;
    uv_idle_t busy; /* active while there is work: the loop does not wait */
    uv_signal_t signals[2];
    struct heap heap;
    uint64_t compact_mono_ms; /* when the next step of a compaction is due */
    struct host host;
    struct http http;
    struct systemd systemd;
    struct persistence persistence;
    struct periodic periodic;
    struct rdb_saver saver;
    struct credentials credentials;
    struct discover discover;
    uv_signal_t hangup; /* SIGHUP: read the credentials again */
    bool has_warned_of_merging;
    int status; /* exit status */
    uint64_t stop_mono_ms; /* deadline of the shutdown */
    char name[OPTIONS_TEXT_MAX];
};

/* Runs a node until a signal ends it, and ends the process. If the node cannot start, logs why and
 * returns the exit status. options: borrowed. */
int server_run(const struct options *options);

#endif
