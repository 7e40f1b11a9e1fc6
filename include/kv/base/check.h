/* CHECK aborts on a programming error, in every build.
 *
 * Never use it for bytes from a network or a disk: they need an error path and a test. */
#ifndef KV_BASE_CHECK_H
#define KV_BASE_CHECK_H

#include <stddef.h>

#define CHECK(condition) ((condition) ? (void)0 : check_failed(#condition, __FILE__, __LINE__))

/* Returns the struct of type `type` whose field `member` is at `pointer`. */
#define container_of(pointer, type, member)                                                        \
    ((type *)(void *)((char *)(pointer)-offsetof(type, member)))

/* Prints the condition and its location to standard error, and aborts. */
[[noreturn]] void check_failed(const char *condition, const char *file, int line);

#endif
