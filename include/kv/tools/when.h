/* Reads and prints times as people type them, in the local time zone (TZ). */
#ifndef KV_TOOLS_WHEN_H
#define KV_TOOLS_WHEN_H

#include <stdint.h>

#define WHEN_TEXT_BYTES 64u

/* Reads "1h30m", "10 minutes ago", "14:15" (the last such time), "2026-12-28 14:15:30.5 +01:00", or "@" and Unix seconds or
 * ms. Returns NULL and sets *ms, or returns a literal that says what was expected. */
const char *when_parse(const char *text, uint64_t now_ms, uint64_t *ms);

/* Writes a time such as "2026-12-28 14:15:07.311 UTC", which when_parse() reads back. Returns `text`. */
const char *when_text(uint64_t ms, char text[WHEN_TEXT_BYTES]);

#endif
