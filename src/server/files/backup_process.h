/* The node's end of the process of kv/server/backup_folder.h. No function blocks, except backup_process_wait(). */
#ifndef KV_SERVER_FILES_BACKUP_PROCESS_H
#define KV_SERVER_FILES_BACKUP_PROCESS_H

#include "kv/server/backup_folder.h"

/* A hung file system can keep a process from ending. While so many have not ended, no other one starts. */
#define BACKUP_PROCESSES_MAX 4u

/* Zeroed at first. It must stay at its address. */
struct backup_process {
    bool is_running;
    pid_t pids[BACKUP_PROCESSES_MAX]; /* that were not reaped; 0 = none */
    pid_t pid; /* the running one of them */
    int socket, input; /* descriptors; input -1 = it has ended */
    uv_poll_t socket_poll, input_poll; /* they only wake the event loop */
    unsigned open_polls;
};

/* True if the last process is stopped, and the event loop has closed its handles. */
bool backup_process_may_start(const struct backup_process *p);

/* order: copied. Returns 0 or a negative errno: -ETIMEDOUT if too many earlier processes hang. */
int backup_process_start(struct backup_process *p, uv_loop_t *loop,
                         const struct backup_order *order);

/* Kills the running process, if there is one. */
void backup_process_stop(struct backup_process *p);

/* Reaps the stopped processes that have ended. */
void backup_process_reap(struct backup_process *p);

/* Returns 0, -EAGAIN if there is no report now, or -EPIPE if the process has ended. */
int backup_process_receive(struct backup_process *p, struct backup_report *report);

/* Blocks until backup_process_receive() has something to return, or the time is over. */
void backup_process_wait(const struct backup_process *p, int timeout_ms);

void backup_process_answer(const struct backup_process *p, bool answer);

/* Returns how many of the bytes the process has taken. If some are left, the event loop wakes when it can take more. */
size_t backup_process_write(struct backup_process *p, struct bytes bytes);

void backup_process_end_input(struct backup_process *p);

#endif
