/* Runs a function in a copy of the process, and waits for it. So the caller can give up on a file system that hangs. */
#ifndef KV_SERVER_OS_ERRAND_H
#define KV_SERVER_OS_ERRAND_H

struct errand;

/* Returns 0 or an errno. Its changes to memory are lost, and of the descriptors it has only the standard streams. */
typedef int errand_work(void *owner, const struct errand *errand);

/* Returns the result of `work`, an errno if it cannot run, or ETIMEDOUT if it has noted no progress for silence_ms. */
int errand_run(errand_work *work, void *owner, int silence_ms);

void errand_note_progress(const struct errand *errand);

#endif
