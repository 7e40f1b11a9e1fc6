/* The time of this machine. */
#ifndef KV_TOOLS_SHARED_WALL_CLOCK_H
#define KV_TOOLS_SHARED_WALL_CLOCK_H

#include <stdint.h>
#include <time.h>

/* Returns Unix milliseconds. To measure a wait, use upstream_clock_ms(). */
static inline uint64_t wall_clock_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

#endif
