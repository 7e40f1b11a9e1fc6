/* The C library reads the dates and knows the zones. This file adds spans, fractions, and the check for daylight saving. */
#include "kv/tools/when.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#define WHEN_EXPECTED                                                                              \
    "expected before-flush, latest, a span such as 10m or 1h30m, a time such as 14:15 or "         \
    "\"2026-12-28 14:15:30 UTC\", or @ and a Unix time"

#define DAY_S 86400

/* Unix times of today have 10 digits in seconds, and 13 in ms. */
#define UNIX_S_DIGITS  10u
#define UNIX_MS_DIGITS 13u

static const char *when_skip_spaces(const char *at)
{
    return at + strspn(at, " ");
}

/* Reads a fraction, if one follows. Returns its thousandths. */
static uint64_t when_fraction(const char **at)
{
    uint64_t thousandths = 0;
    if ((**at != '.' && **at != ',') || !isdigit((unsigned char)(*at)[1]))
        return 0;
    for (uint64_t weight = 100; isdigit((unsigned char)*++*at); weight /= 10)
        thousandths += weight * (uint64_t)(**at - '0');
    return thousandths;
}

/* Returns its ms, or 0 if the letters name no unit. */
static uint64_t when_unit(const char *at, size_t letters)
{
    static const struct {
        const char *name;
        uint64_t ms;
    } units[] = {{"seconds", 1000},  {"secs", 1000},       {"minutes", 60000},
                 {"mins", 60000},    {"hours", 3600000},   {"hrs", 3600000},
                 {"days", 86400000}, {"weeks", 604800000}, {"ms", 1}};
    for (size_t i = 0; letters > 0 && i < sizeof units / sizeof units[0]; i++) {
        if (strncasecmp(at, units[i].name, letters) == 0)
            return units[i].ms;
    }
    return 0;
}

static const char *when_span(const char *at, uint64_t now_ms, uint64_t *ms)
{
    uint64_t span = 0;
    at += *at == '-';
    do {
        size_t digits = strspn(at, "0123456789"), letters = 0;
        if (digits == 0 || digits > 9)
            return WHEN_EXPECTED;
        uint64_t whole = strtoull(at, nullptr, 10);
        at += digits;
        uint64_t thousandths = when_fraction(&at);
        at = when_skip_spaces(at);
        while (isalpha((unsigned char)at[letters]))
            letters++;
        uint64_t unit = when_unit(at, letters);
        if (unit == 0)
            return *at == 0
                       ? "a number needs its unit, as in 10s, 10m or 1h30m; a time of day needs "
                         "its minutes, as in 10:00"
                       : WHEN_EXPECTED;
        span += whole * unit + thousandths * unit / 1000;
        if (span > now_ms)
            return "this is before 1970";
        at = when_skip_spaces(at + letters);
    } while (*at != 0 && strcasecmp(at, "ago") != 0);
    *ms = now_ms - span;
    return nullptr;
}

static const char *when_unix(const char *at, uint64_t *ms)
{
    size_t digits = strspn(at, "0123456789");
    uint64_t number = strtoull(at, nullptr, 10);
    at += digits;
    *ms = digits == UNIX_S_DIGITS ? number * 1000 + when_fraction(&at) : number;
    return *at == 0 && (digits == UNIX_S_DIGITS || digits == UNIX_MS_DIGITS)
               ? nullptr
               : "expected a Unix time in seconds (10 digits) or in ms (13 digits)";
}

/* Reads "am" or "pm", if it follows. */
static const char *when_half_day(const char *at, struct tm *clock)
{
    bool is_pm = strncasecmp(at, "pm", 2) == 0;
    if ((!is_pm && strncasecmp(at, "am", 2) != 0) || (at[2] != 0 && at[2] != ' ') ||
        clock->tm_hour < 1 || clock->tm_hour > 12)
        return at;
    clock->tm_hour = clock->tm_hour % 12 + (is_pm ? 12 : 0);
    return when_skip_spaces(at + 2);
}

/* Reads the rest of the text. False if it is no zone. Names such as IST are ambiguous, except the machine's present one. */
static bool when_zone(const char *at, const struct tm *local, long *offset_s)
{
    struct tm zone = {};
    *offset_s = local->tm_gmtoff;
    if (local->tm_zone != nullptr && strcasecmp(at, local->tm_zone) == 0)
        return true;
    if (strncasecmp(at, "UTC", 3) == 0 || strncasecmp(at, "GMT", 3) == 0)
        at += 3;
    else if (*at == 'z')
        at++;
    if (*at != 0)
        at = strptime(at, "%z", &zone);
    *offset_s = zone.tm_gmtoff;
    return at != nullptr && *when_skip_spaces(at) == 0;
}

/* Finds the times at which the local clock shows `shown`, which is counted like UTC. Returns how many: 0, 1 or 2. */
static int when_local(time_t shown, time_t found[2])
{
    int count = 0;
    for (time_t near = shown - DAY_S; near <= shown + DAY_S; near += (time_t)2 * DAY_S) {
        struct tm around, then;
        localtime_r(&near, &around);
        time_t t = shown - around.tm_gmtoff;
        localtime_r(&t, &then);
        if (then.tm_gmtoff == around.tm_gmtoff && (count == 0 || found[0] != t))
            found[count++] = t;
    }
    return count;
}

/* day: 0:00 of the date, counted like UTC; -1 = the last day that has had this time. */
static const char *when_clock(const char *at, time_t day, uint64_t now_ms, uint64_t *ms)
{
    struct tm clock = {}, local;
    time_t now = (time_t)(now_ms / 1000), found[2];
    long offset_s = 0;
    uint64_t fraction = 0;
    if ((at = strptime(at, "%H:%M", &clock)) == nullptr)
        return WHEN_EXPECTED;
    if (*at == ':') {
        if ((at = strptime(at, ":%S", &clock)) == nullptr)
            return WHEN_EXPECTED;
        fraction = when_fraction(&at);
    }
    at = when_half_day(when_skip_spaces(at), &clock);
    localtime_r(&now, &local);
    bool has_zone = *at != 0;
    if (has_zone && !when_zone(at, &local, &offset_s))
        return "expected after the time nothing, UTC, the zone of this machine, or an offset such "
               "as +01:00";
    time_t shown =
        (day >= 0 ? day : (now + (has_zone ? offset_s : local.tm_gmtoff)) / DAY_S * DAY_S) +
        (time_t)clock.tm_hour * 3600 + (time_t)clock.tm_min * 60 + clock.tm_sec;
    int count;
    for (;; shown -= DAY_S) {
        found[0] = shown - offset_s;
        count = has_zone ? 1 : when_local(shown, found);
        if (day >= 0 || count == 0 || found[0] <= now)
            break;
    }
    if (count == 0)
        return "the clocks have skipped this time for daylight saving; add the offset, such as "
               "+01:00";
    if (count == 2 && found[1] <= now)
        return "the clocks have shown this time twice for daylight saving; add the offset, such as "
               "+01:00";
    *ms = (uint64_t)found[0] * 1000 + fraction;
    return found[0] < 0 ? "this is before 1970" : nullptr;
}

/* Turns "Mon Dec 28 14:15:07 CET 2026", as date(1) prints it, into "2026-12-28 14:15:07 CET". Returns other texts as they are. */
static const char *when_reorder(const char *text, char ordered[WHEN_TEXT_BYTES])
{
    struct tm date = {};
    const char *clock = strptime(text, "%a %b %d ", &date), *year = strrchr(text, ' ');
    if (clock == nullptr || year == nullptr || year <= clock)
        return text;
    int size = snprintf(ordered, WHEN_TEXT_BYTES, "%s-%d-%d %.*s", year + 1, date.tm_mon + 1,
                        date.tm_mday, (int)(year - clock), clock);
    return size < (int)WHEN_TEXT_BYTES ? ordered : text;
}

const char *when_parse(const char *text, uint64_t now_ms, uint64_t *ms)
{
    struct tm date = {};
    char ordered[WHEN_TEXT_BYTES];
    tzset();
    text = when_reorder(when_skip_spaces(text), ordered);
    if (*text == '@' || strspn(text, "0123456789") >= UNIX_S_DIGITS)
        return when_unix(text + (*text == '@'), ms);
    const char *rest = strptime(text, "%Y-%m-%d", &date);
    if (rest == nullptr)
        return strchr(text, ':') != nullptr ? when_clock(text, -1, now_ms, ms)
                                            : when_span(text, now_ms, ms);
    int day_of_month = date.tm_mday;
    time_t day = timegm(&date);
    if (day < 0 || date.tm_mday != day_of_month)
        return "expected a date that exists, with the year first, such as 2026-12-28";
    if (*when_skip_spaces(rest) == 0)
        return "a date needs a time, as in \"2026-12-28 14:15\"";
    return strchr("Tt _", *rest) != nullptr ? when_clock(rest + 1, day, now_ms, ms) : WHEN_EXPECTED;
}

const char *when_text(uint64_t ms, char text[WHEN_TEXT_BYTES])
{
    struct tm local = {};
    time_t seconds = (time_t)(ms / 1000);
    tzset();
    localtime_r(&seconds, &local);
    size_t size = strftime(text, WHEN_TEXT_BYTES, "%Y-%m-%d %H:%M:%S", &local);
    long minutes = labs(local.tm_gmtoff) / 60;
    if (minutes == 0)
        snprintf(text + size, WHEN_TEXT_BYTES - size, ".%03u UTC", (unsigned)(ms % 1000));
    else
        snprintf(text + size, WHEN_TEXT_BYTES - size, ".%03u %c%02ld:%02ld", (unsigned)(ms % 1000),
                 local.tm_gmtoff < 0 ? '-' : '+', minutes / 60, minutes % 60);
    return text;
}
