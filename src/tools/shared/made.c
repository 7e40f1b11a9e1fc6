#include "made.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>

const char *made_text(uint64_t created_ms, char text[MADE_TEXT_BYTES])
{
    static const struct {
        const char *name;
        uint64_t seconds;
    } UNITS[] = {{"days", 86400}, {"hours", 3600}, {"minutes", 60}, {"seconds", 1}};
    const time_t created = (time_t)(created_ms / 1000), now = time(nullptr);
    struct tm utc;
    if (created_ms == 0 || gmtime_r(&created, &utc) == nullptr) {
        snprintf(text, MADE_TEXT_BYTES, "an unknown time");
        return text;
    }
    size_t used = strftime(text, MADE_TEXT_BYTES, "%Y-%m-%d %H:%M:%S UTC", &utc), unit = 0;
    if (now < created + 2)
        return text;
    const uint64_t age_s = (uint64_t)(now - created);
    while (age_s < 2 * UNITS[unit].seconds)
        unit++;
    snprintf(text + used, MADE_TEXT_BYTES - used, ", %" PRIu64 " %s ago",
             age_s / UNITS[unit].seconds, UNITS[unit].name);
    return text;
}
