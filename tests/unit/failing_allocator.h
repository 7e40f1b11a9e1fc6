/* A allocator that fails where it is told to, knows what was not given back, and may have a limit.
 *
 * A growing allocation always moves, so that a pointer kept too long is found by the sanitizer. */
#ifndef FAILING_ALLOCATOR_H
#define FAILING_ALLOCATOR_H

#include "kv/base/allocator.h"

#include <stdint.h>

struct failing_allocator {
    struct allocator allocator; /* what is handed to the code under test */
    uint64_t calls; /* allocations and growths asked for */
    uint64_t fail_at; /* the call that fails; 0 = none */
    bool failed; /* whether it has come to that */
    uint64_t live; /* allocations not given back */
    uint64_t moved; /* those of them that allocator.move has made */
    uint64_t live_bytes;
    uint64_t limit_bytes; /* more of them at a time abort; 0 = no limit */
};

void failing_allocator_init(struct failing_allocator *h);

/* Makes the n-th call from now fail (1 = the next), that one only; 0 makes none fail. */
void failing_allocator_arm(struct failing_allocator *h, uint64_t n);

/* Ends what failing_heap_arm began. Returns whether the call was reached and failed. */
bool failing_allocator_disarm(struct failing_allocator *h);

#endif
