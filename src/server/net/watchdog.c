/* The thread that sends FRAME_BUSY during a long turn. */
#include "kv/server/watchdog.h"

#include "kv/base/check.h"
#include "kv/peer/frame.h"
#include "kv/peer/link.h"

#include <pthread.h>

/* The thread looks at the event loop this often in each --leader-timeout. It notices a long turn at the second look. */
#define LOOKS_PER_TIMEOUT 8u

/* Returns 0 on error. */
static uint64_t loop_cpu_ns(const struct watchdog *w)
{
    struct timespec t;
    if (clock_gettime(w->loop_cpu, &t) != 0)
        return 0;
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

static void say_busy(struct watchdog *w)
{
    uv_mutex_lock(&w->lock);
    list_for_each (item, &w->sockets) {
        socket_interject(container_of(item, struct socket, watched), buffer_bytes(&w->frame));
    }
    uv_mutex_unlock(&w->lock);
}

static void watchdog_run(void *argument)
{
    struct watchdog *w = argument;
    uint64_t turns = 0, cpu_ns = 0, turn_ms = 0;
    for (;;) {
        uv_sleep(w->period_ms);
        uint64_t turns_before = turns, cpu_before_ns = cpu_ns, turn_before_ms = turn_ms;
        turns = atomic_load_explicit(&w->turns, memory_order_relaxed);
        cpu_ns = loop_cpu_ns(w);
        turn_ms = turns == turns_before ? turn_ms + w->period_ms : 0;
        if (turn_ms > 0 && turn_ms < WATCHDOG_PATIENCE_MS && cpu_ns > cpu_before_ns)
            say_busy(w);
        if (turn_ms >= WATCHDOG_PATIENCE_MS && turn_before_ms < WATCHDOG_PATIENCE_MS)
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
    *w = (struct watchdog){.log = log, .period_ms = (unsigned)silence_ms / LOOKS_PER_TIMEOUT};
    CHECK(w->period_ms > 0 && uv_mutex_init(&w->lock) == 0);
    list_init(&w->sockets);
    buffer_init(&w->frame, allocator);
}

static void watchdog_start(struct watchdog *w)
{
    uv_thread_t thread;
    w->started = true;
    frame_end(&w->frame, frame_begin(&w->frame), FRAME_BUSY);
    int error =
        buffer_failed(&w->frame) ? UV_ENOMEM : -pthread_getcpuclockid(pthread_self(), &w->loop_cpu);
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

void watchdog_add(struct watchdog *w, struct socket *s)
{
    if (!w->started)
        watchdog_start(w);
    uv_mutex_lock(&w->lock);
    socket_share(s, &w->lock);
    list_push_back(&w->sockets, &s->watched);
    uv_mutex_unlock(&w->lock);
}

void watchdog_remove(struct watchdog *w, struct socket *s)
{
    if (s->lock == NULL)
        return;
    uv_mutex_lock(&w->lock);
    list_remove(&s->watched);
    uv_mutex_unlock(&w->lock);
}
