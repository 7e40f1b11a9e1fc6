/* Streams: what a comparison with Redis cannot show, because it depends on the time, on sizes or on peers. */
#include "client.h"

CLIENT_TEST(xadd_and_xtrim_remove_large_entries_in_short_steps)
{
    struct pair *p = *state;
    char words[1100];
    pair_start(p, 0);
    for (int i = 0; i < 120; i++) {
        snprintf(words, sizeof words, "XADD x MAXLEN ~ 20 * data %0*d", i % 2 == 0 ? 1 : 1000, i);
        pair_command(p, 0, words);
        assert_in_range(strtoul(pair_command(p, 0, "XLEN x"), nullptr, 10), i < 20 ? i + 1 : 20,
                        35);
    }
    assert_answer(p, "XTRIM x MAXLEN ~ 19", "0");
    pair_command(p, 0, "XTRIM x MAXLEN ~ 3");
    assert_answer(p, "XLEN x", "3");
}

CLIENT_TEST(a_group_that_has_read_all_of_a_capped_stream_has_no_lag)
{
    struct pair *p = *state;
    pair_start(p, 0);
    pair_command(p, 0, "XADD x 1 f v\nXGROUP CREATE x g 0\nXREADGROUP GROUP g c STREAMS x >");
    for (int i = 0; i < 9; i++)
        pair_command(p, 0, "XADD x MAXLEN 3 * f v");
    assert_non_null(strstr(pair_command(p, 0, "XINFO GROUPS x"), "\nentries-read\n1\nlag\n3"));
    pair_command(
        p, 0, "XREADGROUP GROUP g c STREAMS x >\nXADD x * f v\nXREADGROUP GROUP g c STREAMS x >");
    assert_non_null(strstr(pair_command(p, 0, "XINFO GROUPS x"), "\nentries-read\n11\nlag\n0"));
}

CLIENT_TEST(commands_on_one_consumer_do_not_read_the_pending_entries_of_others)
{
    static const char *const ASKED[][2] = {
        {"XPENDING x g", "2001\n1-0\n2001-0\nbusy\n1999\nlate\n2"},
        {"XINFO CONSUMERS x g", "late\npending\n2\n"},
        {"XINFO STREAM x FULL COUNT 1", "pel-count\n1999\n"},
        {"XPENDING x g (7 + 9 late", "2001-0\nlate\n"},
        {"XREADGROUP GROUP g late STREAMS x 0", "7-0\nf\nv\n2001-0\nf\nv"},
        {"XGROUP DELCONSUMER x g late", "2"},
        {"XPENDING x g", "1999\n1-0\n2000-0\nbusy\n1999"}};
    struct pair *p = *state;
    pair_start(p, 0);
    const struct store *s = p->nodes[0].node->replica.store;
    for (int i = 1; i <= 2001; i++) {
        char words[40];
        snprintf(words, sizeof words, "XADD x %d f v", i);
        pair_command(p, 0, words);
    }
    pair_command(p, 0, "XGROUP CREATE x g 0\nXREADGROUP GROUP g busy COUNT 2000 STREAMS x >");
    pair_command(p, 0, "XREADGROUP GROUP g late STREAMS x >\nXCLAIM x g late 0 7");
    for (size_t i = 0; i < sizeof ASKED / sizeof ASKED[0]; i++) {
        uint64_t steps = store_steps(s);
        const char *answer = pair_command(p, 0, ASKED[i][0]);
        if (strstr(answer, ASKED[i][1]) == nullptr)
            fail_msg("%s: %s", ASKED[i][0], answer);
        assert_in_range(store_steps(s) - steps, 1, 30);
    }
}

CLIENT_TEST(xpending_includes_both_ends_of_its_range)
{
    struct pair *p = *state;
    pair_start(p, 0);
    pair_command(p, 0, "XADD x 1 f v\nXADD x 2 f v\nXADD x 3 f v");
    pair_command(p, 0, "XGROUP CREATE x g 0\nXREADGROUP GROUP g c STREAMS x >");
    assert_resp(p, "XPENDING x g 2-0 2-0 9", "*1\r\n*4\r\n$3\r\n2-0\r\n$1\r\nc\r\n:0\r\n:1");
}

static void assert_times(struct pair *p, uint32_t node, const char *wanted)
{
    const char *times = strstr(pair_command(p, node, "XINFO CONSUMERS x g"), "idle\n");
    assert_non_null(times);
    assert_string_equal(times, wanted);
}

#define POLL "XREADGROUP GROUP g c STREAMS x >"

PAIR_TEST(2, a_consumer_that_polls_in_vain_is_inactive_but_not_idle)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_command(p, 0, "XGROUP CREATE x g $ MKSTREAM\n" POLL);
    pair_run(p, 1000);
    assert_times(p, 1, "idle\n1000\ninactive\n-1");
    pair_command(p, 0, "XADD x * f v\n" POLL);
    pair_run(p, 3000);
    pair_command(p, 1, POLL);
    pair_run(p, 500);
    assert_times(p, 0, "idle\n500\ninactive\n3500");
    uint64_t written = pair_info(p, 0, "master_repl_offset");
    pair_command(p, 0, POLL);
    assert_int_equal(pair_info(p, 0, "master_repl_offset"), written);
    assert_true(pair_is_equal(p));
}

/* Its write is not confirmed in time, but the command has no reply yet that an error could replace. */
PAIR_TEST(2, a_new_consumer_that_waits_gets_one_reply)
{
    struct pair *p = *state;
    p->nodes[0].config.min_acks = 1;
    p->nodes[0].config.ack_timeout_ms = 200;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_command(p, 1, "XGROUP CREATE x g $ MKSTREAM");
    pair_settle(p);
    p->stalled[0][1] = true;
    assert_answer(p, "XREADGROUP GROUP g c BLOCK 500 STREAMS x >", "");
    pair_run(p, 1000);
    assert_string_equal(pair_replies(p, 0), "NOT_FOUND");
}

CLIENT_TEST(the_limit_of_a_trim_does_not_count_the_entries_that_acked_keeps)
{
    struct pair *p = *state;
    pair_start(p, 0);
    for (int i = 0; i < 9; i++)
        pair_command(p, 0, "XADD x * f v");
    pair_command(p, 0, "XGROUP CREATE x g 0\nXREADGROUP GROUP g c COUNT 3 STREAMS x >");
    pair_command(p, 0, "XREADGROUP GROUP g c NOACK COUNT 3 STREAMS x >");
    assert_answer(p, "XTRIM x MAXLEN ~ 0 LIMIT 2 ACKED", "2");
    assert_answer(p, "XTRIM x MAXLEN ~ 0 LIMIT 2 ACKED", "1");
    assert_answer(p, "XLEN x", "6");
}

CLIENT_TEST(rmw_reject_refuses_deletions_that_depend_on_acknowledgements)
{
    static const char *const refused[] = {"XDELEX x ACKED IDS 1 1", "XACKDEL x g ACKED IDS 1 1",
                                          "XTRIM x MAXLEN 0 ACKED", "XADD x ACKED MAXLEN 0 2 f v"};
    struct pair *p = *state;
    p->nodes[0].config.rmw_reject = true;
    pair_start(p, 0);
    assert_resp(p, "XADD x 1 f v", "$3\r\n1-0");
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++)
        assert_non_null(strstr(client_send(p, refused[i]), "(--rmw reject)"));
    assert_resp(p, "XDELEX x DELREF IDS 1 1", "*1\r\n:1");
}
