/* The samples of the last minute. */
#include "client.h"

#include "kv/client/call_samples.h"

static uint64_t quick_clock(void *owner)
{
    return ++*(uint64_t *)owner;
}

static struct clients *start_sampling(struct pair *p, uint64_t *now_us)
{
    static struct call_samples samples;
    pair_start(p, 0);
    memset(&samples, 0, sizeof samples);
    struct clients *clients = &p->nodes[0].node->clients;
    clients->host =
        (struct node_host){.owner = now_us, .monotonic_us = quick_clock, .samples = &samples};
    return clients;
}

static void send_as(struct pair *p, const char *name, const char *line, unsigned times)
{
    assert_true(session_set_label(&p->nodes[0].session, SESSION_NAME, bytes_text(name)));
    while (times-- > 0)
        pair_command(p, 0, line);
}

CLIENT_TEST(samples_name_the_busiest_clients_for_a_minute)
{
    struct pair *p = *state;
    struct busy_client busiest[2];
    struct call_load total;
    uint64_t now_us = 0;
    const struct clients *clients = start_sampling(p, &now_us);
    send_as(p, "probe", "PING", 3);
    send_as(p, "shop", "GET k", 2000);
    send_as(p, "crawler", "HGETALL h", 8000);
    struct moment now = pair_now(p, 0);
    now.mono_ms += 59000;
    assert_int_equal(call_samples_busiest(clients, now, busiest, 2, &total), 2);
    assert_string_equal(busiest[0].client.name, "crawler");
    assert_string_equal(busiest[1].client.name, "shop");
    assert_in_range(busiest[0].load.calls, 8000, 8200);
    assert_in_range(total.calls, 10003, 10400);
    now.mono_ms += 21000;
    assert_int_equal(call_samples_busiest(clients, now, busiest, 2, &total), 0);
}

CLIENT_TEST(samples_keep_long_names_apart_wherever_they_differ)
{
#define LONG_PART "checkout-service-production-europe-west-"
    struct pair *p = *state;
    struct busy_client busiest[4];
    struct call_load total;
    uint64_t now_us = 0;
    const struct clients *clients = start_sampling(p, &now_us);
    send_as(p, LONG_PART "1" LONG_PART "pod1", "GET k", 800);
    send_as(p, LONG_PART "1" LONG_PART "pod2", "GET k", 200);
    send_as(p, LONG_PART "2" LONG_PART "pod2", "GET k", 200);
    assert_int_equal(call_samples_busiest(clients, pair_now(p, 0), busiest, 4, &total), 3);
    assert_int_equal(strlen(busiest[0].client.name), SAMPLE_NAME_BYTES - 1);
    assert_memory_equal(busiest[0].client.name, "checkout-service-", 17);
    assert_non_null(strstr(busiest[0].client.name, "europe-west-pod1"));
#undef LONG_PART
}

CLIENT_TEST(a_full_slice_keeps_the_sums_and_the_costly_calls)
{
    struct pair *p = *state;
    struct busy_client busiest[2];
    struct call_load total;
    uint64_t now_us = 0;
    struct clients *clients = start_sampling(p, &now_us);
    const struct bytes words[] = {bytes_text("GET"), bytes_text("k")};
    const struct command_call call = {.clients = clients,
                                      .session = &p->nodes[0].session,
                                      .command = command_find(&clients->commands, words[0]),
                                      .words = words,
                                      .word_count = 2,
                                      .now = pair_now(p, 0)};
    send_as(p, "report", "", 0);
    call_samples_offer(&call, (struct call_load){.calls = 1, .us = 2000000});
    send_as(p, "shop", "", 0);
    for (unsigned i = 0; i < 100000; i++)
        call_samples_offer(&call, (struct call_load){.calls = 100});
    assert_int_equal(call_samples_busiest(clients, call.now, busiest, 2, &total), 2);
    assert_in_range(total.calls, 9000000, 11000000);
    assert_int_equal(total.us, 2000000);
}

static void count_key(void *counts, const struct call_sample *sample, struct call_load load)
{
    ((uint64_t *)counts)[sample->key[0] == 'a'] += load.calls;
}

CLIENT_TEST(a_loop_over_as_many_keys_as_the_interval_fakes_no_hot_key)
{
    struct pair *p = *state;
    uint64_t now_us = 0, counts[2] = {};
    const struct clients *clients = start_sampling(p, &now_us);
    for (unsigned i = 0; i < 100 * STATISTICS_INTERVAL; i++)
        pair_command(p, 0, i % STATISTICS_INTERVAL == 0 ? "GET a" : "GET b");
    call_samples_visit(clients->host.samples, pair_now(p, 0).mono_ms, count_key, counts);
    assert_true(counts[1] * 20 < counts[0]);
}
