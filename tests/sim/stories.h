/* Stories: directed faults, see stories.c. */
#ifndef STORIES_H
#define STORIES_H

#include "sim.h"

enum story_kind {
    STORY_NONE,
    STORY_OVERTAKEN, /* an older record is in a delta while its delete is confirmed by all */
    STORY_THIRD, /* a node comes back to one that never held the tombstones it missed */
    STORY_LATE, /* a deleted record arrives by another link while a delta is received */
    STORY_FORCED, /* tombstones go by force while a delta is served */
    STORY_WALKED, /* a tombstone is dropped while a snapshot that relies on it is written */
    STORY_AHEAD, /* a clock, or two together, run ahead of time for a while */
    STORY_BEHIND, /* a clock is behind, when the node comes back with what it alone has */
    STORY_TOGETHER, /* all nodes die at once, one of them with what it alone has, and start at once */
    STORY_CONFIRMED, /* an EXPIRE from before a delete is on its way while its node confirms the delete */
    STORY_SHARE, /* a node loses its last increments, which a peer has, and counts again before they meet */
    STORY_HIDDEN, /* a PERSIST is on its way while its key expires elsewhere */
    STORY_IMAGE, /* a node gets a disk back from a clean stop before its last increments, and counts alone */
    STORY_REBORN, /* a key expires, is written again after its tombstone was dropped, and a node restarts */
    STORY_APPLICATIONS, /* the situations for which the rules of expiry exist: parts_applications.c */
    STORY_ORPHAN, /* like STORY_HIDDEN, but the writer crashes, and only a third node has the PERSIST */
    STORY_SEARCH, /* a new node knows only a new peer, which cannot reach the node with the data */
    STORY_PART, /* a new node gets a part of the data from a new peer, which then ends */
    STORY_FIRST, /* a delta brings the new life of a key to a node that still has the expired one */
    STORY_TYPES, /* a late delete changes a score in a key that is also a stream */
    STORY_WITNESS, /* a damaged node meets only a peer that had just begun to fetch its data */
    STORY_HOLLOW, /* a hash is deleted while the walk of a snapshot is among its fields */
    STORY_BASE, /* the history must shrink after a flush, and the link of its next base fails */
    STORY_COUNT
};

/* Which one is told in the run with that plan. */
enum story_kind story_drawn(const struct sim_plan *plan);

/* Makes the plan one in which the story can be told. This can change its mode. */
void story_plan(struct sim_plan *plan, enum story_kind kind);

void story_open(struct sim *s);

/* To be called after each step of the phase under faults. */
void story_step(struct sim *s);

#endif
