/* A fiber: a function with a stack of its own, which can pause anywhere and continue later.
 *
 * Lua cannot pause within pcall or a callback of its library, so a long script needs this. */
#ifndef KV_SCRIPT_FIBER_H
#define KV_SCRIPT_FIBER_H

#include <stddef.h>

/* The system gives memory only to the part of the stack that is used. A function that needs more
 * hits a guard: the process crashes, and no other memory is overwritten. */
#define FIBER_STACK_BYTES (16u << 20)

struct allocator;
struct fiber;

/* Returns NULL when out of memory. The same fiber can run one function after another. */
struct fiber *fiber_new(struct allocator *allocator);

/* Frees the fiber and its stack, even if its function has paused. */
void fiber_free(struct fiber *f);

/* Runs the function on the fiber's stack. Returns true if it has returned, false if it paused. */
bool fiber_run(struct fiber *f, void (*function)(void *argument), void *argument);

/* Continues a function that has paused. Returns the same as fiber_run(). */
bool fiber_continue(struct fiber *f);

/* Called by the function: pauses it until the next fiber_continue(). */
void fiber_pause(struct fiber *f);

/* Called by the function: returns how much of the stack is left. */
size_t fiber_unused_bytes(const struct fiber *f);

#endif
