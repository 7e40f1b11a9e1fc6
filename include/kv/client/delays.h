/* Measures for how much of the last ten seconds this node has kept clients waiting, and why.
 *
 * Only waits of DELAY_LONG_MS count, so a busy node that answers promptly has none. Nor do those that a client asks for or
 * causes by itself: blocking commands, WAIT, backups, and replies that it does not read. Nothing is done for each command. */
#ifndef KV_CLIENT_DELAYS_H
#define KV_CLIENT_DELAYS_H

#include "kv/client/waits.h"

#define DELAY_LONG_MS    500U
#define DELAY_WINDOW_MS  10000U
#define DELAY_PROBLEM_MS 5000U

/* The first two keep the node from all other work. */
enum delay_cause {
    DELAY_SCRIPT,
    DELAY_TURN,
    DELAY_DISK,
    DELAY_PEERS,
    DELAY_LEADER,
    DELAY_PAUSE,
    DELAY_MEMORY,
    DELAY_CAUSES
};

/* Begins zeroed. */
struct delays {
    uint64_t slot; /* the number of the newest quarter of a second */
    uint64_t slots[DELAY_CAUSES]; /* bit i: clients waited in the quarter `slot - i` */
    uint64_t script_mono_ms; /* since when each turn has ended within a script; 0 = not now */
    uint64_t look_mono_ms; /* when the next look at the sessions is due */
    struct held_client {
        uint64_t id, commands; /* of its session; id 0 = there is none */
        uint64_t since_mono_ms;
    } held; /* one whose next command waits */
};

struct delay_sum {
    uint64_t ms; /* for any cause */
    uint64_t blocked_ms; /* for DELAY_SCRIPT or DELAY_TURN */
    enum delay_cause cause; /* of most of the time */
};

/* Notes a wait that has lasted until now. Waits may overlap, and the same one may be noted again. */
void delays_note(struct delays *d, enum delay_cause cause, uint64_t mono_ms, uint64_t waited_ms);

/* Notes a turn, or its beginning. turn: without the time in which the process stood still. */
void delays_note_turn(struct delays *d, const struct clients *clients, uint64_t mono_ms,
                      struct turn_times turn);

/* Notes the turn and all other waits. Call it after waits_end_turn(). */
void delays_end_turn(struct delays *d, const struct clients *clients, const struct waits *w,
                     uint64_t mono_ms, struct turn_times turn);

/* Returns the waits of the last DELAY_WINDOW_MS. */
struct delay_sum delays_sum(const struct delays *d, uint64_t mono_ms);

/* Returns what follows "because of". */
const char *delay_cause_text(enum delay_cause cause);

#endif
