/* A moment in time. The core reads no clock; the server passes the time to it. */
#ifndef KV_BASE_MOMENT_H
#define KV_BASE_MOMENT_H

#include <stdint.h>

struct moment {
    uint64_t wall_ms; /* Unix ms, for stamps and expiry; may jump */
    uint64_t mono_ms; /* in ms, for deadlines and timeouts; never goes back */
    uint32_t fraction_us; /* of the wall clock: 0 to 999 microseconds after wall_ms */
};

#define MOMENT_NEVER UINT64_MAX

#endif
