/* Tells the peers and gateways that this node is busy, and not dead, while one turn of the event loop takes long.
 *
 * The node cannot know in advance how long a command takes. Without the watchdog, a slow request would depose the leader,
 * and then the next leader when the client sends it again. So a thread sends FRAME_BUSY while the event loop stays in one
 * turn and uses CPU time. It is silent if the event loop is frozen or waits for a disk: another node should lead then.
 *
 * A gateway gets FRAME_HEARTBEAT instead, which all its versions know.
 *
 * Only this thread can log that the event loop is blocked, so a lone node with a disk has it, too. */
#ifndef KV_SERVER_WATCHDOG_H
#define KV_SERVER_WATCHDOG_H

#include "kv/server/log.h"
#include "kv/server/socket.h"

#include <stdatomic.h>
#include <time.h>

/* After this time in one turn, the watchdog gives up, so that an endless loop causes a failover. */
#define WATCHDOG_PATIENCE_MS 60000u

/* The sockets that get the same frame. */
struct watchdog_audience {
    struct list sockets; /* struct socket */
    struct buffer frame; /* constant while the thread runs */
};

struct watchdog {
    _Atomic uint64_t turns; /* of the event loop */
    _Atomic(const char *) data_dir; /* borrowed; NULL = the node has no disk */
    uv_mutex_t lock; /* for the lists of sockets, and for the output of each socket */
    struct watchdog_audience peers, gateways;
    /* Constant while the thread runs: */
    bool started;
    const struct log *log; /* borrowed */
    unsigned period_ms;
    uint64_t hung_ms; /* after which a turn that uses no CPU is reported */
    clockid_t loop_cpu; /* the CPU time of the event loop's thread */
};

/* Starts no thread yet. The thread never ends, so after watchdog_add(), w and log must live as long as the process. */
void watchdog_init(struct watchdog *w, const struct log *log, struct allocator *allocator,
                   uint64_t leader_timeout_ms);

/* Sends FRAME_BUSY on this socket from now on. Each socket_send() must then end with a whole frame. The first call starts
 * the thread, or logs why it cannot. */
void watchdog_add(struct watchdog *w, struct socket *s);

/* The same for the connection of a gateway, which an I/O thread may have. */
void watchdog_add_gateway(struct watchdog *w, struct socket *s);

/* Names this directory if the event loop stops using the CPU within a turn. Starts the thread like watchdog_add(). */
void watchdog_add_disk(struct watchdog *w, const char *data_dir);

/* Must be called before a socket is finished or closed. Does nothing if the socket was not added. */
void watchdog_remove(struct watchdog *w, struct socket *s);

/* Must be called in every turn. */
static inline void watchdog_end_turn(struct watchdog *w)
{
    uint64_t turns = atomic_load_explicit(&w->turns, memory_order_relaxed);
    atomic_store_explicit(&w->turns, turns + 1, memory_order_relaxed);
}

#endif
