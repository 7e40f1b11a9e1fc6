/* The states that a node has had, for --with history. The checker notes one for each batch that the node gives to its disk.
 * It reads them from the node's store, so it shares no code with the history or the rewind. */
#ifndef PASTS_H
#define PASTS_H

#include "sim.h"

#define PAST_DATABASES 4u /* that clients of the simulator use */

struct past {
    uint64_t position; /* in the journal, where its batch begins */
    uint64_t wall_ms; /* by the clock of the node's stamps */
    uint64_t expired_ms; /* `sum` leaves out what expires by then */
    uint64_t sum; /* over the living records */
    uint64_t walked_ms, walked_sum; /* the same at the end of a snapshot's walk; 0 ms = none */
    uint64_t written; /* the greatest stamp in the store */
    uint64_t seen; /* the greatest stamp that the node knew of */
    /* A shift can move the greatest stamp below one that stays. So sim_history.stamps has all that count for `seen`,
     * from `stamps_at` to `stamps_end`. Those before `stored_end` are in the store. */
    size_t stamps_at, stored_end, stamps_end;
    uint64_t flushed[PAST_DATABASES];
    struct stamp_shift shift; /* that has led to it; by = 0: none */
    const struct past *next_shift; /* only in the copy of rewinds.c: the next state with a shift */
    bool is_ahead; /* the node knows that it must move its stamps */
    bool is_covered; /* the vector covers what the store has, or did before a shift */
    bool is_settled; /* it covers all that the node has ever merged */
    bool is_owed; /* the present journal has led through it: no crash or damage has undone it */
};

void pasts_open(struct sim *s, struct sim_node *n);
void pasts_close(struct sim_node *n);

/* The node has started, or may have moved its stamps. */
void pasts_started(struct sim *s, struct sim_node *n);
void pasts_shifted(struct sim *s, struct sim_node *n);

/* The disk was damaged or replaced. */
void pasts_void(struct sim_node *n);

/* Returns the states, oldest first. Borrowed until the next turn. */
struct past *pasts_of(const struct sim_node *n, size_t *count);

/* Appends a struct past_record for each living record. Sets what *p says about the store.
 * unshifted: see struct sim_history. stamps: gets the stamp of each record, or is NULL. */
void pasts_read(struct replica *r, const struct vector *unshifted, struct past *p,
                struct buffer *records, struct buffer *stamps);

/* True if the records from pasts_read() are the data of this state. */
bool pasts_match(const struct past *p, const struct buffer *records);

#endif
