/* A connection with CLIENT TRACKING outlives its leader, and its cache does not. */
#include "stage.h"
#include "visitor.h"

#include <stdio.h>

/* The first node leads, the second one is next, and the third one passes its clients on. */
enum { OLD, NEXT, ENTRANCE };

#define DROP        CHECKPOINT_DROP_CACHE
#define INVALIDATES ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n"

static struct visitor *tracker_on(struct pair *p, uint32_t node, const char *lines)
{
    pair_start_with_leader(p);
    struct visitor *v = visitor_new(p, node);
    visitor_ask(v, "HELLO 3\n");
    visitor_ask(v, lines);
    return v;
}

/* Returns all that the client has got since it had read so much. */
static const char *got_since(struct visitor *v, size_t before)
{
    const char *got = visitor_wait(v);
    return v->got_bytes == before ? "" : got;
}

static void hand_over(struct pair *p, struct visitor *v)
{
    const size_t before = v->got_bytes;
    visitor_ask(visitor_new(p, OLD), "FAILOVER\n");
    pair_run(p, 500);
    assert_non_null(strstr(got_since(v, before), "invalidate\r\n_"));
    assert_int_equal(v->got_bytes - before,
                     2 * strlen(DROP)); /* from the entrance, and the leader */
}

static bool hears_of_write(struct visitor *v, const char *write)
{
    const size_t before = v->got_bytes;
    visitor_ask(visitor_new(v->pair, NEXT), write);
    return strstr(got_since(v, before), "invalidate") != nullptr;
}

TEST(tracking_goes_on_in_its_mode_at_the_next_leader)
{
    static const struct {
        const char *before, *after;
        bool hears;
    } cases[] = {
        {"CLIENT TRACKING ON\r\n", "GET k\r\n", true},
        {"CLIENT TRACKING ON OPTIN\r\n", "GET k\r\n", false},
        {"CLIENT TRACKING ON OPTIN\r\nCLIENT CACHING YES\r\n", "GET k\r\n", true},
        {"CLIENT TRACKING ON OPTOUT\r\n", "GET k\r\n", true},
        {"CLIENT TRACKING ON OPTOUT\r\nCLIENT CACHING NO\r\n", "GET k\r\n", false},
        {"CLIENT TRACKING ON NOLOOP\r\n", "GET k\r\nSET k own\r\nCLIENT TRACKINGINFO\r\n", false},
        {"CLIENT TRACKING ON BCAST\r\n", "", true},
        {"CLIENT TRACKING ON BCAST PREFIX j\r\n", "GET k\r\n", false},
        {"CLIENT TRACKING ON BCAST PREFIX k\r\nCLIENT TRACKING ON BCAST PREFIX j\r\n", "", true}};
    for (size_t i = 0; i < 2 * (sizeof cases / sizeof *cases); i++) {
        struct pair p;
        char flags[sizeof((struct visitor *)nullptr)->got];
        pair_open(&p, 3);
        struct visitor *v = tracker_on(&p, i % 2 == 0 ? ENTRANCE : OLD, cases[i / 2].before);
        (void)snprintf(flags, sizeof flags, "%s", visitor_ask(v, "CLIENT TRACKINGINFO\r\n"));
        hand_over(&p, v);
        assert_string_equal(visitor_ask(v, "CLIENT TRACKINGINFO\r\n"), flags);
        visitor_ask(v, cases[i / 2].after);
        assert_int_equal(hears_of_write(v, "SET k new\n"), cases[i / 2].hears);
        pair_close(&p);
    }
}

PAIR_TEST(3, tracking_holds_for_a_blocked_read_that_has_used_up_its_caching)
{
    struct visitor *v = tracker_on(
        *state, ENTRANCE,
        "CLIENT TRACKING ON OPTIN\r\nCLIENT CACHING YES\r\nXREAD BLOCK 0 STREAMS k 0\r\n");
    pair_run(*state, 200);
    hand_over(*state, v);
    const bool hears_of_first = hears_of_write(v, "XADD k 1-1 a b\n");
    assert_true(hears_of_write(v, "XADD k 2-1 a b\n") || hears_of_first);
}

STAGE_TEST(tracking_drops_the_cache_again_after_the_replies_from_a_receipt)
{
    stage_ask(g, "HELLO 3\n");
    stage_lose_reply(g, "CLIENT TRACKING ON BCAST PREFIX k\r\nEXISTS k\r\nINCR n\r\n");
    assert_string_equal(stage_resume(g), "+OK\r\n:0\r\n:1\r\n" DROP);
    stage_ask_beside(g, "SET k v\n");
    assert_string_equal(stage_commit(g), INVALIDATES);
}

STAGE_TEST(tracking_that_has_ended_leaves_nothing_in_the_state)
{
    stage_ask(g, "HELLO 3\n");
    const size_t plain_bytes = buffer_size(&g->e.passage.last.state);
    stage_ask(g, "CLIENT TRACKING ON BCAST PREFIX k\r\n");
    stage_ask(g, "CLIENT TRACKING OFF\r\n");
    assert_true(buffer_size(&g->e.passage.last.state) <= plain_bytes);
    assert_string_equal(stage_resume(g), "");
}

ENTRANCE_TEST(tracking_is_dropped_or_closed_when_the_entrance_loses_its_leader)
{
    enum { WHOLE, HALF_REPLY, UNFINISHED, CASES };
    for (int c = 0; c < CASES; c++) {
        entrance_reset(e);
        entrance_send(e, "GET k\nGET l\n");
        entrance_answer(
            e, "1",
            (struct checkpoint){.input = 6,
                                .output = 1,
                                .obstacle = c == UNFINISHED ? OBSTACLE_UNFINISHED : OBSTACLE_NONE,
                                .tracks = true});
        if (c == HALF_REPLY)
            entrance_reply(e, "$9");
        buffer_truncate(&e->replies, 0);
        entrance_lose_leader(e);
        if (c == WHOLE)
            assert_true(bytes_equal(buffer_bytes(&e->replies), bytes_text(DROP)));
        else
            entrance_assert_closed(e, c == HALF_REPLY ? OBSTACLE_REPLY : OBSTACLE_UNFINISHED);
    }
}
