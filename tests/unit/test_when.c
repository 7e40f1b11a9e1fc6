/* Times as people type them. */
#include "unit.h"

#include "kv/tools/when.h"

#include <stdlib.h>
#include <time.h>

#define NOON_MS UINT64_C(1798459200000) /* 2026-12-28 12:00 UTC */
#define HOUR_MS INT64_C(3600000)
#define BERLIN  "CET-1CEST,M3.5.0,M10.5.0/3"

static void use_zone(const char *zone)
{
    assert_int_equal(zone == nullptr ? unsetenv("TZ") : setenv("TZ", zone, 1), 0);
    tzset();
}

TEST(when_reads_spans_times_and_dates)
{
    static const struct {
        const char *text;
        int64_t ms; /* after noon */
    } cases[] = {{"10m", -600000},
                 {"90s", -90000},
                 {"500ms", -500},
                 {"1h30m", -5400000},
                 {"1.5h", -5400000},
                 {"-2d", -48 * HOUR_MS},
                 {"10m ago", -600000},
                 {"1 hour 10 minutes ago", -4200000},
                 {"12:15", -2700000},
                 {"13:00:01", 1000 - 24 * HOUR_MS},
                 {"12:15 pm", -2700000},
                 {"12:15AM UTC", 900000 - 12 * HOUR_MS},
                 {"12:15 CET", -2700000},
                 {"Mon Dec 28 13:00:01 CET 2026", 1000},
                 {"Mon Dec 28 01:00:01 PM UTC 2026", HOUR_MS + 1000},
                 {"9:00 UTC", -3 * HOUR_MS},
                 {"2026-12-28 14:15", 4500000},
                 {"2026-12-28T12:00:01.25Z", 1250},
                 {"2026-12-28T12:00:00.123456789-0230", 9000123},
                 {"2026-12-28 12:00 +01:00", -HOUR_MS},
                 {"@1798459200.5", 500},
                 {"@1798459200007", 7},
                 {"1798459201", 1000}};
    use_zone(BERLIN);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        uint64_t ms = 0;
        assert_null(when_parse(cases[i].text, NOON_MS, &ms));
        assert_int_equal(ms, NOON_MS + (uint64_t)cases[i].ms);
    }
    use_zone(nullptr);
}

TEST(when_refuses_what_is_ambiguous)
{
    static const char *const cases[][2] = {{"10", "needs its unit"},
                                           {"1h30", "needs its unit"},
                                           {"2 months", "expected before-flush"},
                                           {"", "expected before-flush"},
                                           {"25:00", "expected before-flush"},
                                           {"14:15 am", "after the time"},
                                           {"12:15 IST", "an offset"},
                                           {"2026-12-28", "needs a time"},
                                           {"2026-02-30 10:00", "a date that exists"},
                                           {"2026-10-25 02:30", "twice"},
                                           {"2026-03-29 02:30", "skipped"},
                                           {"@17984592000", "10 digits"},
                                           {"999999999w", "1970"}};
    use_zone(BERLIN);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        const char *expected = when_parse(cases[i][0], NOON_MS, &(uint64_t){});
        assert_non_null(expected);
        assert_non_null(strstr(expected, cases[i][1]));
    }
    use_zone(nullptr);
}

TEST(when_reads_back_what_it_prints)
{
    static const char *const cases[][2] = {{"UTC0", "2026-12-28 12:00:00.007 UTC"},
                                           {BERLIN, "2026-12-28 13:00:00.007 +01:00"},
                                           {"NST3:30", "2026-12-28 08:30:00.007 -03:30"}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        char text[WHEN_TEXT_BYTES];
        uint64_t ms = 0;
        use_zone(cases[i][0]);
        assert_string_equal(when_text(NOON_MS + 7, text), cases[i][1]);
        assert_null(when_parse(text, 0, &ms));
        assert_int_equal(ms, NOON_MS + 7);
    }
    use_zone(nullptr);
}
