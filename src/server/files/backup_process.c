/* Starts the process for the backup folder, talks to it, and ends it. */
#include "backup_process.h"
#include "spawn_self.h"

#include "kv/base/check.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

/* The event loop fills the pipe once a turn, and the backup must keep pace with the writes of a turn. */
#define BACKUP_PIPE_BYTES (1 << 20)

/* --- the start ----------------------------------------------------------------------------- */

/* Returns 0 or an errno. */
static int backup_process_spawn(pid_t *pid, int input, int socket)
{
    char name[] = BACKUP_FOLDER_PROGRAM_NAME;
    return spawn_self(pid, input, socket, (char *[]){name, nullptr});
}

/* The next turn does the work, and starts the poll again if it must wait again. */
static void backup_process_on_ready(uv_poll_t *poll, int, int)
{
    uv_poll_stop(poll);
}

/* The descriptor no longer blocks afterwards. */
static void backup_process_watch(struct backup_process *p, uv_loop_t *loop, uv_poll_t *poll, int fd)
{
    CHECK(uv_poll_init(loop, poll, fd) == 0);
    uv_unref((uv_handle_t *)poll);
    poll->data = p;
    p->open_polls++;
}

/* Returns 0 or an errno. After an error, nothing is open. */
static int backup_process_connect(struct backup_process *p, const struct backup_order *order)
{
    int sockets[2], pipe[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, sockets) != 0)
        return errno;
    int error = 0;
    if (send(sockets[0], order, sizeof *order, MSG_DONTWAIT) < 0 || pipe2(pipe, O_CLOEXEC) != 0) {
        error = errno;
    } else {
        (void)fcntl(pipe[1], F_SETPIPE_SZ, BACKUP_PIPE_BYTES); /* a small one works, too */
        error = backup_process_spawn(&p->pid, pipe[0], sockets[1]);
        p->input = pipe[1];
        close(pipe[0]);
        if (error != 0)
            close(pipe[1]);
    }
    p->socket = sockets[0];
    close(sockets[1]);
    if (error != 0)
        close(sockets[0]);
    return error;
}

bool backup_process_may_start(const struct backup_process *p)
{
    return p->open_polls == 0;
}

int backup_process_start(struct backup_process *p, uv_loop_t *loop,
                         const struct backup_order *order)
{
    size_t slot = 0;
    CHECK(backup_process_may_start(p));
    backup_process_reap(p);
    while (slot < BACKUP_PROCESSES_MAX && p->pids[slot] != 0)
        slot++;
    int error = slot == BACKUP_PROCESSES_MAX ? ETIMEDOUT : backup_process_connect(p, order);
    if (error != 0)
        return -error;
    p->pids[slot] = p->pid;
    p->is_running = true;
    backup_process_watch(p, loop, &p->socket_poll, p->socket);
    backup_process_watch(p, loop, &p->input_poll, p->input);
    uv_poll_start(&p->socket_poll, UV_READABLE, backup_process_on_ready);
    return 0;
}

/* --- messages ------------------------------------------------------------------------------ */

int backup_process_receive(struct backup_process *p, struct backup_report *report)
{
    ssize_t size = recv(p->socket, report, sizeof *report, 0);
    if (size >= 0 || (errno != EAGAIN && errno != EINTR))
        return size == sizeof *report ? 0 : -EPIPE;
    if (!uv_is_active((uv_handle_t *)&p->socket_poll))
        uv_poll_start(&p->socket_poll, UV_READABLE, backup_process_on_ready);
    return -EAGAIN;
}

void backup_process_wait(const struct backup_process *p, int timeout_ms)
{
    (void)poll(&(struct pollfd){.fd = p->socket, .events = POLLIN}, 1, timeout_ms);
}

/* If the process has ended, backup_process_receive() says so. That also holds for the next function. */
void backup_process_answer(const struct backup_process *p, bool answer)
{
    (void)send(p->socket, &answer, sizeof answer, MSG_NOSIGNAL);
}

size_t backup_process_write(struct backup_process *p, struct bytes bytes)
{
    ssize_t written = write(p->input, bytes.data, bytes.size);
    size_t taken = written < 0 ? 0 : (size_t)written;
    if (taken < bytes.size && !uv_is_active((uv_handle_t *)&p->input_poll))
        uv_poll_start(&p->input_poll, UV_WRITABLE, backup_process_on_ready);
    return taken;
}

/* --- the end ------------------------------------------------------------------------------- */

static void backup_process_on_closed(uv_handle_t *poll)
{
    ((struct backup_process *)poll->data)->open_polls--;
}

void backup_process_end_input(struct backup_process *p)
{
    if (p->input < 0)
        return;
    uv_close((uv_handle_t *)&p->input_poll, backup_process_on_closed);
    close(p->input);
    p->input = -1;
}

void backup_process_stop(struct backup_process *p)
{
    if (!p->is_running)
        return;
    kill(p->pid, SIGKILL);
    backup_process_end_input(p);
    uv_close((uv_handle_t *)&p->socket_poll, backup_process_on_closed);
    close(p->socket);
    p->is_running = false;
}

void backup_process_reap(struct backup_process *p)
{
    for (pid_t *pid = p->pids; pid < p->pids + BACKUP_PROCESSES_MAX; pid++) {
        if (*pid != 0 && !(p->is_running && *pid == p->pid) && waitpid(*pid, nullptr, WNOHANG) != 0)
            *pid = 0;
    }
}
