/* Lets a function that writes a stream feed one that reads a stream, without a file between them. */
#ifndef KV_TOOLS_BACKUP_PIPE_H
#define KV_TOOLS_BACKUP_PIPE_H

#include <stdio.h>
#include <uv.h>

/* The caller sets the first two fields. SIGPIPE must be ignored. */
struct pipe {
    int (*produce)(void *context, FILE *out); /* runs in a thread, and does not close `out` */
    void *context;
    FILE *in; /* for the caller to read */
    /* Only for pipe.c: */
    FILE *out;
    uv_thread_t thread;
    int result;
};

/* Starts `produce`. Returns 0, or an errno. */
int pipe_open(struct pipe *c);

/* Returns the result of `produce`. If that has more to write, it first gets EPIPE. */
int pipe_close(struct pipe *c);

#endif
