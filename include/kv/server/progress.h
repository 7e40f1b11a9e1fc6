/* Reports long work that comes before the event loop, such as the conversion of the files of Redis. The work only names
 * the file that it reads. A thread watches the position in that file, and logs it. */
#ifndef KV_SERVER_PROGRESS_H
#define KV_SERVER_PROGRESS_H

#include "kv/server/log.h"

#include <stdio.h>
#include <uv.h>

#define PROGRESS_TEXT_BYTES 160u

/* The owner sets the first three fields, and zeroes the others. */
struct progress {
    struct log *log; /* borrowed */
    void (*on_begin)(struct progress *p); /* called at the first step: most starts have none */
    void *owner;
    bool has_begun, has_thread;
    uv_thread_t thread;
    uv_cond_t ended;
    uv_mutex_t lock; /* for the fields below */
    const char *step; /* NULL = the work has ended */
    int fd; /* owned; shares its position with the file of the step. -1 = none */
};

/* Begins the next step. step: a literal, such as "checking the dump". file: the step reads or writes it from front to
 * back, and may close it at any time. */
void progress_step(struct progress *p, const char *step, FILE *file);

/* Describes the current step. Any thread may call it between the first step and progress_close(). */
void progress_describe(struct progress *p, char text[PROGRESS_TEXT_BYTES]);

void progress_close(struct progress *p);

#endif
