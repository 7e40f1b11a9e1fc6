/* The child sends an int for each progress, and then its result. */
#include "errand.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#define ERRAND_PROGRESS (-1)

struct errand {
    int fd;
};

static void errand_send(const struct errand *errand, int message)
{
    if (write(errand->fd, &message, sizeof message) < 0)
        _exit(1);
}

void errand_note_progress(const struct errand *errand)
{
    errand_send(errand, ERRAND_PROGRESS);
}

/* A child that hangs must not keep the ports of its parent open. */
[[noreturn]] static void errand_do(errand_work *work, void *owner, int fd)
{
    const struct errand errand = {.fd = dup2(fd, STDERR_FILENO + 1)};
    closefrom(STDERR_FILENO + 2);
    errand_send(&errand, work(owner, &errand));
    _exit(0);
}

static int errand_await(int fd, int silence_ms)
{
    int message = ERRAND_PROGRESS;
    while (message == ERRAND_PROGRESS) {
        int ready = poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, silence_ms);
        if (ready == 0)
            return ETIMEDOUT;
        if (ready < 0 && errno != EINTR)
            return errno;
        if (ready > 0 && read(fd, &message, sizeof message) != sizeof message)
            return EPIPE;
    }
    return message;
}

int errand_run(errand_work *work, void *owner, int silence_ms)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0)
        return errno;
    const pid_t child = fork();
    if (child == 0)
        errand_do(work, owner, ends[1]);
    int error = child < 0 ? errno : 0;
    close(ends[1]);
    if (child > 0) {
        error = errand_await(ends[0], silence_ms);
        kill(child, SIGKILL);
        waitpid(child, nullptr, error == ETIMEDOUT ? WNOHANG : 0); /* a hung child may never end */
    }
    close(ends[0]);
    return error;
}
