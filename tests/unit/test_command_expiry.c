/* Commands on when keys expire. */
#include "client.h"

#include <inttypes.h>

CLIENT_TEST(setex_expires_to_the_millisecond)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "SETEX k 2 v", "OK");
    p->now.wall_ms += 1999;
    assert_answer(p, "GET k", "v");
    p->now.wall_ms += 1;
    assert_answer(p, "GET k", "NOT_FOUND");
    assert_answer(p, "EXISTS k", "0");
    assert_answer(p, "TTL k", "-2");
    assert_answer(p, "DEL k", "0");
    assert_answer(p, "KEYS *", "0");
    assert_answer(p, "EXPIRE k 5", "0");
    assert_answer(p, "PERSIST k", "0");
    assert_answer(p, "TYPE k", "none");
    assert_answer(p, "SETNX k new", "1");
}

CLIENT_TEST(setex_refuses_odd_times)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_true(client_is_refused(p, "SETEX k 0 v", "1 second or more"));
    assert_true(client_is_refused(p, "SETEX k -5 v", "1 second or more"));
    assert_true(client_is_refused(p, "SETEX k 1.5 v", "whole number of seconds"));
    assert_true(client_is_refused(p, "SETEX k soon v", "not 'soon'"));
    assert_true(client_is_refused(p, "SETEX k 9223372036854775 v", "number of seconds"));
    assert_true(client_is_refused(p, "SETEX k 99999999999999999999 v", "whole number"));
    assert_true(client_is_refused(p, "PSETEX k 0 v", "1 millisecond or more"));
    assert_answer(p, "SETEX k 9999999999 v", "OK");
    assert_answer(p, "TTL k", "9999999999");
}

CLIENT_TEST(ttl_rounds_to_the_nearest_second)
{
    struct pair *p = *state;
    pair_start(p, 0);
    pair_command(p, 0, "SETEX k 10 v");
    assert_answer(p, "TTL k", "10");
    p->now.wall_ms += 499;
    assert_answer(p, "TTL k", "10");
    p->now.wall_ms += 2;
    assert_answer(p, "TTL k", "9");
    assert_answer(p, "PTTL k", "9499");
}

CLIENT_TEST(every_clock_and_unit_names_the_same_time)
{
    struct pair *p = *state;
    char words[64], answer[32];
    pair_start(p, 0);
    p->now.wall_ms += 1000 - p->now.wall_ms % 1000;
    uint64_t now_ms = pair_now(p, 0).wall_ms;
    const struct {
        const char *name;
        uint64_t time;
    } cases[] = {{"EXPIRE", 7},
                 {"PEXPIRE", 7000},
                 {"EXPIREAT", now_ms / 1000 + 7},
                 {"PEXPIREAT", now_ms + 7000}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        assert_resp(p, "SET k v", "+OK");
        assert_resp(p, "EXPIRETIME k", ":-1");
        snprintf(words, sizeof words, "%s k %" PRIu64, cases[i].name, cases[i].time);
        assert_resp(p, words, ":1");
        assert_resp(p, "TTL k", ":7");
        assert_resp(p, "PTTL k", ":7000");
        snprintf(answer, sizeof answer, ":%" PRIu64, now_ms / 1000 + 7);
        assert_resp(p, "EXPIRETIME k", answer);
        snprintf(answer, sizeof answer, ":%" PRIu64, now_ms + 7000);
        assert_resp(p, "PEXPIRETIME k", answer);
    }
    assert_resp(p, "PTTL missing", ":-2");
    assert_resp(p, "PEXPIRETIME missing", ":-2");
}
