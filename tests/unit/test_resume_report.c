/* The words for resumed and closed connections. */
#include "unit.h"

#include "kv/peer/resume_report.h"

TEST(resume_report_has_room_for_all_reasons)
{
    struct resume_counts counts = {};
    char text[RESUME_REASONS_BYTES];
    assert_int_equal(resume_report_reasons(&counts, text), 0);
    assert_string_equal(text, "-");
    for (size_t i = 0; i < OBSTACLES; i++)
        counts.closed[i] = UINT64_MAX;
    resume_report_reasons(&counts, text);
    assert_true(strlen(text) < sizeof text - 1);
}

TEST(resume_report_tells_each_failover_once_and_no_reset)
{
    static struct notices notices;
    struct resume_report report = {};
    struct resume_counts counts = {.resumed = 5};
    struct notice notice;
    resume_report_tick(&report, &counts, &notices, 1000);
    counts.closed[OBSTACLE_TRANSACTION] = 1;
    counts.closed[OBSTACLE_DOUBT] = 2;
    resume_report_tick(&report, &counts, &notices, 1000 + RESUME_REPORT_MS);
    assert_true(notice_take(&notices, &notice));
    assert_non_null(strstr(notice.text, ": 5 resumed, 3 closed; reasons: transaction=1,doubt=2"));

    counts.resumed++;
    for (uint64_t ms = 10000; ms < 30000; ms += 1000) {
        if (ms == 20000)
            counts = (struct resume_counts){};
        resume_report_tick(&report, &counts, &notices, ms);
    }
    assert_true(notice_take(&notices, &notice));
    assert_non_null(strstr(notice.text, ": 1 resumed, 0 closed"));
    assert_false(notice_take(&notices, &notice));
}
