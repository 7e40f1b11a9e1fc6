/* INFO commandstats: calls, and the time that they took. */
#include "client.h"

/* Every look at the clock finds it 3 us later. */
static uint64_t monotonic_us(void *owner)
{
    uint64_t *now_us = owner;
    return *now_us += 3;
}

static void start(struct pair *p, uint64_t *now_us)
{
    pair_start(p, 0);
    struct node *n = p->nodes[0].node;
    n->clients.host.owner = now_us;
    n->clients.host.monotonic_us = monotonic_us;
}

/* field: after the name, such as "get:calls". */
static double number_of(struct pair *p, const char *field)
{
    char name[64];
    snprintf(name, sizeof name, "\ncmdstat_%s=", field);
    const char *found = strstr(pair_command(p, 0, "INFO commandstats"), name);
    return found == nullptr ? -1 : strtod(found + strlen(name), nullptr);
}

CLIENT_TEST(a_command_that_was_called_has_a_line)
{
    struct pair *p = *state;
    uint64_t now_us = 0;
    start(p, &now_us);
    assert_answer(p, "INFO commandstats", "1\n# Commandstats");
    pair_command(p, 0, "GET k\nget k\nSET k v\nINCR k\nGET\nNOSUCH\nCLIENT ID\nCLIENT FROB");
    assert_answer(
        p, "INFO commandstats",
        "6\n# Commandstats\n"
        "cmdstat_client|id:calls=1,usec=3,usec_per_call=3.00,rejected_calls=0,failed_calls=0\n"
        "cmdstat_get:calls=2,usec=6,usec_per_call=3.00,rejected_calls=1,failed_calls=0\n"
        "cmdstat_incr:calls=1,usec=3,usec_per_call=3.00,rejected_calls=0,failed_calls=1\n"
        "cmdstat_info:calls=1,usec=3,usec_per_call=3.00,rejected_calls=0,failed_calls=0\n"
        "cmdstat_set:calls=1,usec=3,usec_per_call=3.00,rejected_calls=0,failed_calls=0");
}

CLIENT_TEST(few_of_many_calls_are_timed_and_count_for_all)
{
    struct pair *p = *state;
    uint64_t now_us = 0;
    start(p, &now_us);
    for (uint32_t i = 0; i < 10 * STATISTICS_INTERVAL; i++)
        pair_command(p, 0, "GET k");
    assert_int_equal(now_us, 2 * 3 * (STATISTICS_INTERVAL + 9));
    assert_true(number_of(p, "get:calls") == 10 * STATISTICS_INTERVAL);
    assert_true(number_of(p, "get:calls=1270,usec") == 3 * 10 * STATISTICS_INTERVAL);
}

/* The slow log has the time of such a call taken in any case; it stands for no other. */
CLIENT_TEST(large_calls_count_for_themselves)
{
    struct pair *p = *state;
    uint64_t now_us = 0;
    static char line[(64u << 10) + 32];
    start(p, &now_us);
    for (uint32_t i = 0; i < STATISTICS_INTERVAL + 1; i++)
        pair_command(p, 0, "SET k v");
    snprintf(line, sizeof line, "SET k %0*d", 64 << 10, 1);
    for (int i = 0; i < 5; i++)
        pair_command(p, 0, line);
    assert_true(number_of(p, "set:calls=133,usec") == 3 * (2 * STATISTICS_INTERVAL + 5));
}

CLIENT_TEST(what_a_limit_refuses_is_rejected)
{
    struct pair *p = *state;
    p->nodes[0].config.max_memory_bytes = 1;
    p->nodes[0].config.rmw_reject = true;
    pair_start(p, 0);
    client_send(p, "SET k v");
    client_send(p, "SET k v NX");
    client_send(p, "INCR k");
    assert_non_null(
        strstr(pair_command(p, 0, "INFO commandstats"),
               "set:calls=0,usec=0,usec_per_call=0.00,rejected_calls=2,failed_calls=0"));
    assert_non_null(
        strstr(pair_command(p, 0, "INFO commandstats"),
               "incr:calls=0,usec=0,usec_per_call=0.00,rejected_calls=1,failed_calls=0"));
}

CLIENT_TEST(config_resetstat_begins_anew)
{
    struct pair *p = *state;
    uint64_t now_us = 0;
    start(p, &now_us);
    pair_command(p, 0, "GET k\nCLIENT ID\nCONFIG RESETSTAT");
    assert_answer(p, "INFO commandstats",
                  "2\n# Commandstats\ncmdstat_config|resetstat:calls=1,usec=3,usec_per_call=3.00,"
                  "rejected_calls=0,failed_calls=0");
}
