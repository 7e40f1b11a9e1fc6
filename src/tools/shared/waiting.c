#include "waiting.h"

#include "kv/options/escape.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <uv.h>

#define WAITING_TEXT_BYTES 4096u

/* In the environment, because a connection does not know its tool. */
#define WAITING_SILENCE "SIMPLE_KV_WAITS_SILENTLY"

void waiting_tell(struct waiting *w, const char *whom, const char *why)
{
    char text[WAITING_TEXT_BYTES], shown[WAITING_TEXT_BYTES];
    (void)snprintf(text, sizeof text, "Waiting for %s: %s", whom, why);
    escape_text(shown, sizeof shown, text, strlen(text), ESCAPE_TEXT);
    if (!w->has_told && getenv(WAITING_SILENCE) == nullptr)
        (void)fprintf(stderr, "%s\n", shown);
    w->has_told = true;
}

void waiting_sleep(struct waiting *w, unsigned ms, const char *whom, const char *why)
{
    uint64_t now_ms = uv_hrtime() / 1000000;
    if (w->begun_ms == 0)
        w->begun_ms = now_ms;
    if (now_ms - w->begun_ms >= WAITING_QUIET_MS)
        waiting_tell(w, whom, why);
    uv_sleep(ms);
}

void waiting_silence(void)
{
    setenv(WAITING_SILENCE, "1", 1);
}
