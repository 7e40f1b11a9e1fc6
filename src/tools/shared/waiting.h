/* A tool that waits for over two seconds says once for what, on standard error. */
#ifndef KV_TOOLS_SHARED_WAITING_H
#define KV_TOOLS_SHARED_WAITING_H

#include <stdint.h>

#define WAITING_QUIET_MS 2000u

/* Begins zeroed. */
struct waiting {
    uint64_t begun_ms;
    bool has_told;
};

/* Prints "Waiting for WHOM: WHY", unless this wait has done so. */
void waiting_tell(struct waiting *w, const char *whom, const char *why);

/* The pause of a loop that polls. Calls waiting_tell() if the first pause was WAITING_QUIET_MS ago. */
void waiting_sleep(struct waiting *w, unsigned ms, const char *whom, const char *why);

/* From now on, no wait of this process prints anything. Call it before a thread starts. */
void waiting_silence(void);

#endif
