/* A library for LD_PRELOAD. The node starts with a clock that is an hour ahead, and finds it corrected in its first turn. So
 * its stamps have a skew, while all times that a test sees are right.
 *
 * If SET_BACK_SUSPENDED names a file, its size is the number of seconds that the monotonic clock has missed. */
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define AHEAD_S 3600

static _Atomic bool is_corrected;
static thread_local bool follows_monotonic;

int set_back_gettime(clockid_t clock, struct timespec *t) __asm__("clock_gettime");
int set_back_wait(int fd, struct epoll_event *events, int count, int ms) __asm__("epoll_wait");

static time_t suspended_s(void)
{
    const char *path = getenv("SET_BACK_SUSPENDED");
    struct stat status;
    return path != nullptr && stat(path, &status) == 0 ? status.st_size : 0;
}

/* Only the event loop reads both clocks in a row. Files and certificates get the right time. */
int set_back_gettime(clockid_t clock, struct timespec *t)
{
    int outcome = (int)syscall(SYS_clock_gettime, clock, t);
    if (clock == CLOCK_REALTIME && follows_monotonic && !is_corrected)
        t->tv_sec += AHEAD_S;
    follows_monotonic = clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_COARSE;
    if (follows_monotonic)
        t->tv_sec -= suspended_s();
    return outcome;
}

int set_back_wait(int fd, struct epoll_event *events, int count, int ms)
{
    is_corrected = is_corrected || gettid() == getpid();
    return epoll_pwait(fd, events, count, ms, nullptr);
}
