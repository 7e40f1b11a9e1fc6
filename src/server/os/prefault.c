/* Prefaults pages with madvise() in a thread. */
#define _GNU_SOURCE /* madvise, CPU affinity */
#include "kv/server/prefault.h"

#include "kv/base/check.h"

#include <pthread.h>
#include <sched.h>
#include <sys/mman.h>
#include <unistd.h>

/* Bytes per madvise(). An allocation that grows the heap waits until the call ends. */
#define PIECE_BYTES (64u << 10)

static void ready(uintptr_t from, uintptr_t until)
{
#ifdef MADV_POPULATE_WRITE
    uintptr_t page = (uintptr_t)sysconf(_SC_PAGESIZE);
    from -= from % page;
    until += (page - until % page) % page;
    /* Fails if the range is not mapped any more, or if the kernel is too old: both are harmless. */
    (void)madvise((void *)from, until - from, MADV_POPULATE_WRITE);
#else
    (void)from;
    (void)until;
#endif
}

static void prefault_run(void *argument)
{
    struct prefault *p = argument;
    uv_mutex_lock(&p->mutex);
    while (!p->ending) {
        uintptr_t from = p->from, left = p->until - from;
        if (left == 0) {
            uv_cond_wait(&p->told, &p->mutex);
            continue;
        }
        p->from += left < PIECE_BYTES ? left : PIECE_BYTES;
        uintptr_t until = p->from;
        uv_mutex_unlock(&p->mutex);
        ready(from, until);
        uv_mutex_lock(&p->mutex);
    }
    uv_mutex_unlock(&p->mutex);
}

void prefault_begin(struct prefault *p)
{
    CHECK(!p->running);
    /* On a single CPU, prefaulting saves no time. */
    if (uv_available_parallelism() < 2)
        return;
    *p = (struct prefault){.beside = -1};
    if (uv_mutex_init(&p->mutex) != 0)
        return;
    bool told = uv_cond_init(&p->told) == 0;
    p->running = told && uv_thread_create(&p->thread, prefault_run, p) == 0;
    if (p->running)
        return;
    if (told)
        uv_cond_destroy(&p->told);
    uv_mutex_destroy(&p->mutex);
}

/* Keeps the thread off the caller's CPU, where both would slow each other down. The scheduler often
 * wakes it there, above all in a virtual machine, whose idle CPUs look busy. */
static void keep_apart(struct prefault *p)
{
    cpu_set_t others;
    int here = sched_getcpu();
    if (here == p->beside || here < 0 || here >= CPU_SETSIZE ||
        sched_getaffinity(0, sizeof others, &others) != 0)
        return;
    CPU_CLR((size_t)here, &others);
    (void)pthread_setaffinity_np(p->thread, sizeof others, &others);
    p->beside = here;
}

void prefault_range(struct prefault *p, uintptr_t from, size_t bytes)
{
    if (!p->running)
        return;
    keep_apart(p);
    uv_mutex_lock(&p->mutex);
    uintptr_t until = from + bytes;
    bool goes_on = p->begun <= from && from <= p->from;
    p->begun = from;
    if (!goes_on)
        p->from = from;
    else if (p->from > until)
        p->from = until;
    p->until = until;
    uv_cond_signal(&p->told);
    uv_mutex_unlock(&p->mutex);
}

void prefault_ahead(struct prefault *p, struct allocator *allocator)
{
    if (!p->running)
        return;
    /* The allocator will probably take the next small blocks from this large free one. */
    void *at = allocator_alloc(allocator, PREFAULT_AHEAD_BYTES);
    uintptr_t from = (uintptr_t)at;
    allocator_free(allocator, at);
    if (from != 0)
        prefault_range(p, from, PREFAULT_AHEAD_BYTES);
}

void prefault_end(struct prefault *p)
{
    if (!p->running)
        return;
    uv_mutex_lock(&p->mutex);
    p->ending = true;
    uv_cond_signal(&p->told);
    uv_mutex_unlock(&p->mutex);
    CHECK(uv_thread_join(&p->thread) == 0);
    uv_cond_destroy(&p->told);
    uv_mutex_destroy(&p->mutex);
    p->running = false;
}
