/* The three steps of each tool that brings data in or out: move, reshard, restore and import.
 *
 * 1. Check first. The tool notes each obstacle, and goes on checking, so that the user learns them all at once.
 * 2. Never destroy the only or the newer copy. The tool describes what it would delete, and this module judges it.
 * 3. Succeed only if a majority of the nodes has the data.
 *
 *     steps_object(&steps, …);  steps_would_delete(&steps, …);
 *     if ((status = steps_go_ahead(&steps)) != 0)
 *         return status;
 *     … change the data …
 *     steps_confirm(node); */
#ifndef KV_TOOLS_SHARED_STEPS_H
#define KV_TOOLS_SHARED_STEPS_H

#include "remote.h"

#define STEPS_TEXT_BYTES 16384u

/* Begins zeroed. */
struct steps {
    int status; /* 0, or the exit status of the first obstacle */
    char obstacles[STEPS_TEXT_BYTES],
        deletions[STEPS_TEXT_BYTES]; /* lines; the last ones may not fit */
};

/* Keys that a tool is about to delete, in order to put others in their place. */
struct deletion {
    const char *who; /* has them */
    uint64_t keys, replacements;
    const char *doubt; /* why they may be the only or the newest copy; NULL = no reason is known */
    const char *way; /* to delete them although almost nothing replaces them; NULL = FLUSHALL */
    const char *consent; /* the option that allows it, such as "--flush" */
    bool has_consent;
};

/* Notes an obstacle, unless the same one is noted. who: the server, shard or file that it is about; NULL = none.
 * Returns `status`. */
[[gnu::format(printf, 4, 5)]] int steps_object(struct steps *s, int status, const char *who,
                                               const char *format, ...);

/* Notes the obstacles of `more`, too. */
void steps_add(struct steps *s, const struct steps *more);

/* Notes the failure of a remote, if it has one. advice: NULL = none. Returns true if the remote can still be asked. */
bool steps_take_failure(struct steps *s, const struct remote *r, const char *advice);

/* True if almost no keys would replace these. */
bool steps_shrinks(uint64_t keys, uint64_t replacements);

/* A deletion needs the user's consent. Not even that allows to replace many keys by almost none: the sides are probably
 * swapped, and a user who means it can delete them first. */
void steps_would_delete(struct steps *s, const struct deletion *d);

/* Prints all obstacles, and returns the exit status. If there is none, prints the deletions, and returns 0. Afterwards
 * `s` is empty. */
int steps_go_ahead(struct steps *s, FILE *messages);
int steps_go_ahead_as(struct steps *s, FILE *messages, const char *speaker);

/* Returns the node's time if a rewind can reach it, or else 0. The caller lets a millisecond pass before it writes. */
uint64_t steps_undo_ms(struct remote *node);

/* Returns true when a majority of the cluster has the writes of this connection to a node. Otherwise the remote fails. */
bool steps_confirm(struct remote *node);

#endif
