/* Temporary files that count their bytes, and keep the reason of a failed write.
 *
 *     scratch_begin(&s, …);  … write to s.writer …  scratch_end(&s, …);  … read s.file …  scratch_close(&s); */
#ifndef KV_TOOLS_REWIND_SCRATCH_H
#define KV_TOOLS_REWIND_SCRATCH_H

#include "places.h"
#include "plan.h"

/* Begins zeroed, and must not move while it is written. */
struct scratch {
    FILE *writer; /* cannot seek */
    FILE *file; /* has no name */
    uint64_t bytes;
    int error; /* the errno of the first write that has failed, or 0 */
    const char *what; /* borrowed, for messages */
};

/* Without facts about the directory, the room is endless. */
struct room scratch_room_in(const char *directory);

/* Drops the earlier content. These two return the exit status. */
int scratch_begin(struct scratch *s, const struct tool *t, const char *what);

/* Reports a failed write, and goes to the beginning of the file. status: that of the caller's writing. */
int scratch_end(struct scratch *s, const struct tool *t, int status);

void scratch_close(struct scratch *s);

/* Writes the whole file to `out`, and leaves the errors of `out` to its owner. Returns the exit status. */
int scratch_copy(FILE *file, FILE *out, const struct tool *t);

#endif
