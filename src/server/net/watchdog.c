/* The thread that sends signs of life during a long turn. */
#include "kv/server/watchdog.h"

#include "kv/base/check.h"
#include "kv/disk/storage.h"
#include "kv/peer/frame.h"
#include "kv/peer/link.h"
#include "kv/server/mail.h"

#include <inttypes.h>
#include <pthread.h>

/* The thread looks at the event loop this often in each --leader-timeout. It notices a long turn at the second look. */
#define LOOKS_PER_TIMEOUT 8u

/* An event loop that uses less CPU time than this sleeps. The kernel may wake it now and then within a blocked call. */
#define ASLEEP_NS_PER_MS 5000u

/* Returns 0 on error. */
static uint64_t loop_cpu_ns(const struct watchdog *w)
{
    struct timespec t;
    if (clock_gettime(w->loop_cpu, &t) != 0)
        return 0;
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static void tell_audience(struct watchdog_audience *a)
{
    list_for_each (item, &a->sockets) {
        socket_interject(container_of(item, struct socket, watched), buffer_bytes(&a->frame));
    }
}

static void say_busy(struct watchdog *w)
{
    uv_mutex_lock(&w->lock);
    tell_audience(&w->peers);
    tell_audience(&w->gateways);
    uv_mutex_unlock(&w->lock);
}

/* Apart from its poll, which ends with each tick, the event loop sleeps only in calls to a file system. */
static void report_blocked_disk(const struct watchdog *w, uint64_t before_ms, uint64_t asleep_ms)
{
    const char *data_dir = atomic_load_explicit(&w->data_dir, memory_order_acquire);
    if (data_dir == nullptr || (before_ms >= w->hung_ms) == (asleep_ms >= w->hung_ms))
        return;
    if (asleep_ms >= w->hung_ms)
        log_write(w->log, LOG_LEVEL_WARN,
                  "disk: the event loop has been blocked for %" PRIu64 " s, most likely by a write "
                  "to %s; the node answers nothing until the disk does. Check whether the volume "
                  "is frozen, or its device hangs",
                  asleep_ms / 1000, data_dir);
    else
        log_write(w->log, LOG_LEVEL_INFO, "disk: the event loop runs again after %" PRIu64 " s",
                  before_ms / 1000);
}

static void watchdog_run(void *argument)
{
    struct watchdog *w = argument;
    uint64_t turns = 0, cpu_ns = 0, turn_ms = 0, asleep_ms = 0;
    bool is_reported = false;
    for (;;) {
        uv_sleep(w->period_ms);
        uint64_t turns_before = turns, cpu_before_ns = cpu_ns, asleep_before_ms = asleep_ms;
        turns = atomic_load_explicit(&w->turns, memory_order_relaxed);
        cpu_ns = loop_cpu_ns(w);
        turn_ms = turns == turns_before ? turn_ms + w->period_ms : 0;
        bool sleeps = cpu_ns - cpu_before_ns < (uint64_t)w->period_ms * ASLEEP_NS_PER_MS;
        asleep_ms = turn_ms > 0 && sleeps ? asleep_ms + w->period_ms : 0;
        if (turn_ms > 0 && turn_ms < WATCHDOG_PATIENCE_MS && cpu_ns > cpu_before_ns)
            say_busy(w);
        report_blocked_disk(w, asleep_before_ms, asleep_ms);
        is_reported = is_reported && turn_ms > 0;
        if (turn_ms < WATCHDOG_PATIENCE_MS || sleeps || is_reported)
            continue;
        is_reported = true;
        log_write(w->log, LOG_LEVEL_WARN,
                  "the event loop has been blocked for %u s; the peers will take this node "
                  "for failed. If a script never ends, kill the node",
                  WATCHDOG_PATIENCE_MS / 1000);
    }
}

void watchdog_init(struct watchdog *w, const struct log *log, struct allocator *allocator,
                   uint64_t leader_timeout_ms)
{
    /* The links must not fall silent either, however long the timeout is. */
    uint64_t silence_ms = leader_timeout_ms < LINK_SILENCE_MS ? leader_timeout_ms : LINK_SILENCE_MS;
    *w = (struct watchdog){.log = log,
                           .period_ms = (unsigned)silence_ms / LOOKS_PER_TIMEOUT,
                           .hung_ms = STORAGE_HUNG_TIMEOUTS * leader_timeout_ms};
    CHECK(w->period_ms > 0 && uv_mutex_init(&w->lock) == 0);
    list_init(&w->peers.sockets);
    list_init(&w->gateways.sockets);
    buffer_init(&w->peers.frame, allocator);
    buffer_init(&w->gateways.frame, allocator);
}

/* False if out of memory. */
static bool prepare_frame(struct watchdog_audience *a, enum frame_type type)
{
    frame_end(&a->frame, frame_begin(&a->frame), type);
    return !buffer_failed(&a->frame);
}

static void watchdog_start(struct watchdog *w)
{
    uv_thread_t thread;
    w->started = true;
    int error = prepare_frame(&w->peers, FRAME_BUSY) && prepare_frame(&w->gateways, FRAME_HEARTBEAT)
                    ? -pthread_getcpuclockid(pthread_self(), &w->loop_cpu)
                    : UV_ENOMEM;
    if (error == 0)
        error = uv_thread_create(&thread, watchdog_run, w);
    if (error == 0)
        pthread_detach(thread);
    else
        log_write(w->log, LOG_LEVEL_WARN,
                  "cannot start the watchdog thread: %s; a request that takes longer than "
                  "--leader-timeout will cause an election",
                  uv_strerror(error));
}

static void watchdog_watch(struct watchdog *w, struct watchdog_audience *a, struct socket *s)
{
    uv_mutex_lock(&w->lock);
    socket_share(s, &w->lock);
    list_push_back(&a->sockets, &s->watched);
    uv_mutex_unlock(&w->lock);
}

void watchdog_add(struct watchdog *w, struct socket *s)
{
    if (!w->started)
        watchdog_start(w);
    watchdog_watch(w, &w->peers, s);
}

void watchdog_add_disk(struct watchdog *w, const char *data_dir)
{
    atomic_store_explicit(&w->data_dir, data_dir, memory_order_release);
    if (!w->started)
        watchdog_start(w);
}

/* An I/O thread calls this again for its part of the socket, after the start. */
void watchdog_add_gateway(struct watchdog *w, struct socket *s)
{
    if (!w->started)
        watchdog_start(w);
    if (s->thread != nullptr)
        mail_add(s->thread, MAIL_WATCH, s->remote, bytes_of(nullptr, 0))->pointer = w;
    else
        watchdog_watch(w, &w->gateways, s);
}

void watchdog_remove(struct watchdog *w, struct socket *s)
{
    if (s->lock == nullptr)
        return;
    uv_mutex_lock(&w->lock);
    list_remove(&s->watched);
    uv_mutex_unlock(&w->lock);
}
