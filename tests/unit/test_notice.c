/* Notices: a bounded queue of texts. */
#include "unit.h"

#include "kv/base/notice.h"

static struct notices notices;

static int set_up(void **)
{
    memset(&notices, 0, sizeof notices);
    return 0;
}

TEST_WITH(notice_take_gives_them_in_order, set_up, nullptr)
{
    struct notice n;
    notice_add(&notices, NOTICE_INFO, "first %d", 1);
    notice_add(&notices, NOTICE_WARN, "second");
    assert_true(notice_take(&notices, &n));
    assert_string_equal(n.text, "first 1");
    assert_int_equal(n.level, NOTICE_INFO);
    assert_true(notice_take(&notices, &n));
    assert_string_equal(n.text, "second");
    assert_int_equal(n.level, NOTICE_WARN);
    assert_false(notice_take(&notices, &n));
}

TEST_WITH(notice_add_goes_round_its_queue, set_up, nullptr)
{
    struct notice n;
    char expected[16];
    for (int i = 0; i < 500; i++) {
        notice_add(&notices, NOTICE_DEBUG, "%d", i);
        if (i < 10)
            continue;
        snprintf(expected, sizeof expected, "%d", i - 10);
        assert_true(notice_take(&notices, &n));
        assert_string_equal(n.text, expected);
    }
}

TEST_WITH(notice_add_counts_what_has_no_room, set_up, nullptr)
{
    struct notice n;
    for (int i = 0; i < NOTICES_MAX + 7; i++)
        notice_add(&notices, NOTICE_INFO, "%d", i);
    for (int i = 0; i < NOTICES_MAX; i++)
        assert_true(notice_take(&notices, &n));
    assert_true(notice_take(&notices, &n));
    assert_string_equal(n.text, "7 further events were not logged");
    assert_int_equal(n.level, NOTICE_WARN);
    assert_false(notice_take(&notices, &n));
}

TEST_WITH(notice_warn_once_repeats_a_text_only_after_a_while, set_up, nullptr)
{
    struct notice n;
    uint64_t begin_ms = 5;
    notice_warn_once(&notices, begin_ms, nullptr, "refused %s", "a");
    notice_warn_once(&notices, begin_ms + NOTICE_QUIET_MS - 1, nullptr, "refused %s", "a");
    notice_warn_once(&notices, begin_ms + NOTICE_QUIET_MS - 1, nullptr, "refused %s", "b");
    notice_warn_once(&notices, begin_ms + NOTICE_QUIET_MS, nullptr, "refused %s", "a");
    for (const char *wanted = "aba"; *wanted != 0; wanted++) {
        assert_true(notice_take(&notices, &n));
        assert_int_equal(n.level, NOTICE_WARN);
        assert_int_equal(n.text[strlen("refused ")], *wanted);
    }
    assert_false(notice_take(&notices, &n));
}

TEST_WITH(notice_add_cuts_a_text_that_is_too_long, set_up, nullptr)
{
    struct notice n;
    notice_add(&notices, NOTICE_INFO, "%0*d", 2 * NOTICE_TEXT_BYTES, 1);
    assert_true(notice_take(&notices, &n));
    assert_int_equal(strlen(n.text), NOTICE_TEXT_BYTES - 1);
}
