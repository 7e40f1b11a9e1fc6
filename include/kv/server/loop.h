/* What all parts of the server share: the event loop, clock, log, node and connections. */
#ifndef KV_SERVER_LOOP_H
#define KV_SERVER_LOOP_H

#include "kv/client/delays.h"
#include "kv/node.h"
#include "kv/options/options.h"
#include "kv/server/comparison.h"
#include "kv/server/history.h"
#include "kv/server/input.h"
#include "kv/server/io.h"
#include "kv/server/log.h"
#include "kv/server/tls.h"
#include "kv/server/view.h"
#include "kv/server/watchdog.h"

#include <uv.h>

/* --port, --leader-port and tls-port on each address, and the unix socket. */
#define LISTENERS_MAX (3 * (1 + OPTIONS_MORE_BINDS_MAX) + 1)

struct listener {
    union {
        uv_stream_t stream; /* its `data` is the loop */
        uv_tcp_t tcp;
        uv_pipe_t pipe;
    };
    bool is_leader_port; /* the leader answers its clients */
    bool is_plain; /* its clients need no TLS: options.plain_port, or the unix socket */
    bool accept_waits; /* out of memory: the next tick accepts the connection */
};

/* See files/aside.h. */
struct loop_aside {
    char path[OPTIONS_TEXT_MAX + DISK_NAME_BYTES]; /* of the newest file; "" = none */
    char failure[256]; /* why the last try has failed; "" = none has */
    uint64_t retry_mono_ms;
};

/* See net/probe_watchers.h. */
struct loop_watchers {
    struct probe_watcher *first;
    uint32_t count;
    uint64_t ring; /* the sum of the runs in this node's ring; probes_tick() sets it */
    uint64_t told; /* a hash of the answer that all have; 0 = they may have different ones */
    uint64_t news_mono_ms; /* the earliest time of the next news */
};

struct loop {
    uv_loop_t uv;
    const struct options *options; /* borrowed */
    struct log log;
    struct allocator allocator;
    struct node
        *node; /* NULL in a gateway, which shares only the clock, log, ports, lists and TLS */
    struct moment now; /* see loop_now */
    uint64_t turn_begin_ns; /* 0 = the loop waits */
    bool stopping; /* a signal has started the shutdown */
    void (*accept)(struct loop *l, struct listener *from); /* a connection waits there */
    struct listener listeners[LISTENERS_MAX];
    size_t listener_count;
    struct list conns; /* struct conn */
    uint32_t over_limit_count; /* of these: sessions that were accepted above --max-clients */
    struct list dials; /* struct dial */
    struct list probes; /* of the nodes of the shards: probe.h */
    struct loop_watchers watchers; /* the probes of other nodes that this one keeps */
    struct input input; /* shared by all connections */
    struct tls_shared tls;
    struct list bus_links; /* to and from other shards: bus_links.h */
    struct tls_shared bus_tls; /* for these */
    struct io io;
    struct watchdog watchdog;
    struct history history; /* for INFO and the status page */
    struct delays delays;
    struct view_past past; /* for the status page */
    const struct timeline *timeline; /* borrowed; for the status page */
    struct loop_aside aside;
    struct comparison comparison;
    enum severity severity; /* of its own shard, for the probes; description_tick() sets it */
    const struct problem
        *worst_problem; /* for the probes, too: this node's; NULL = none is critical */
    bool credentials_invalid; /* the files have changed, but cannot be used: credentials.h */
    bool members_file_works; /* the node keeps its members itself: members/present.h */
    bool admits_far_clients; /* the files protect the node, or open it on purpose */
    bool peers_need_password; /* refuse peers without TLS */
    bool dials_with_password; /* dial peers with TLS */
};

/* Notes when the loop has woken up, for the duration of the turn. The next two functions call it, too. */
static inline void loop_begin_turn(struct loop *l)
{
    if (l->turn_begin_ns == 0)
        l->turn_begin_ns = uv_hrtime();
}

/* Returns the cached time. Reads the clocks again only if uv_now() has changed, so the time can be
 * from up to 1 ms before this turn began. */
struct moment loop_now(struct loop *l);

/* Returns the CPU time of the calling thread. */
uint64_t loop_cpu_ms(void);

/* Reads the clocks for loop_now(). Must be called before client commands run: otherwise a command
 * could run with a time from before the client sent it. */
void loop_read_clock(struct loop *l);

void loop_log_notices(struct loop *l);

/* Logs the variables that were probably meant as options, and the settings of Redis that have no effect, or another
 * one than in Redis. Needs no node. */
void loop_log_notes(const struct loop *l);

/* Exits if a sync has failed: the contents of the disk are then unknown. */
void loop_check_disk(struct loop *l);

#endif
