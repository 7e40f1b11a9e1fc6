/* For LD_PRELOAD: finds the longest turn of a server's event loop, as the CPU time of its main
 * thread between two waits. The file in TURNS_FILE holds the maximum in ns; stalls.py resets it. */
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { KERNEL_SIGSET_BYTES = 8 };

static thread_local volatile int64_t *longest_ns; /* only in the main thread */
static thread_local int64_t begin_ns;

[[gnu::constructor]] static void map_file(void)
{
    const char *path = getenv("TURNS_FILE");
    int file = path ? open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600) : -1;
    if (file < 0 || ftruncate(file, sizeof *longest_ns) != 0)
        abort();
    longest_ns = mmap(nullptr, sizeof *longest_ns, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (longest_ns == MAP_FAILED)
        abort();
    close(file);
}

static int64_t used_ns(void)
{
    struct timespec used;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return used.tv_sec * 1000000000 + used.tv_nsec;
}

int epoll_pwait(int poll, struct epoll_event *events, int count, int ms, const sigset_t *mask)
{
    int64_t turn_ns = used_ns() - begin_ns;
    if (longest_ns && turn_ns > *longest_ns)
        *longest_ns = turn_ns;
    int ready = (int)syscall(SYS_epoll_pwait, poll, events, count, ms, mask, KERNEL_SIGSET_BYTES);
    begin_ns = used_ns();
    return ready;
}

int epoll_wait(int poll, struct epoll_event *events, int count, int ms)
{
    return epoll_pwait(poll, events, count, ms, nullptr);
}
