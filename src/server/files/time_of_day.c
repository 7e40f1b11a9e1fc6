/* Finds a time of day on the local clock. */
#include "time_of_day.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

static int64_t local_clock_s(time_t unix_s)
{
    struct tm local;
    return unix_s + (localtime_r(&unix_s, &local) != nullptr ? local.tm_gmtoff : 0);
}

/* Tries each minute, because mktime() may return either side of a skipped or repeated hour. */
uint64_t time_of_day_next_ms(uint32_t minute, uint64_t after_ms)
{
    const int64_t day_s = 86400, at_s = (int64_t)minute * 60;
    time_t unix_s = (time_t)(after_ms / 1000);
    tzset();
    const int64_t local_s = local_clock_s(unix_s);
    const int64_t goal_s = ((local_s - at_s) / day_s + 1) * day_s + at_s;
    unix_s -= local_s % 60;
    while (local_clock_s(unix_s) < goal_s)
        unix_s += 60;
    return (uint64_t)unix_s * 1000;
}

const char *time_of_day_unknown_zone(void)
{
    char path[PATH_MAX];
    struct stat status;
    const char *zone = getenv("TZ"), *zones = getenv("TZDIR");
    if (zone == nullptr)
        return nullptr;
    zone += zone[0] == ':';
    const bool is_rule = strcspn(zone, "0123456789") < strcspn(zone, "/"); /* such as CET-1 */
    if (zone[0] == '\0' || is_rule || strcmp(zone, "UTC") == 0)
        return nullptr;
    snprintf(path, sizeof path, "%s/%s", zones != nullptr ? zones : "/usr/share/zoneinfo", zone);
    return stat(zone[0] == '/' ? zone : path, &status) == 0 && S_ISREG(status.st_mode) ? nullptr
                                                                                       : zone;
}
