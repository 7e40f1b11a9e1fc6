/* The bus, from node 0 of shard a to node 1 of shard b. */
#include "client.h"

#include "kv/base/check.h"
#include "kv/client/migration.h"
#include "kv/peer/messages.h"
#include "kv/server/shards_file.h"

#include <errno.h>

static struct clients *clients_at(struct pair *p, uint32_t node)
{
    return &p->nodes[node].node->clients;
}

static struct bus_target *only_target(struct pair *p)
{
    return container_of(clients_at(p, 0)->bus.targets.next, struct bus_target, all);
}

static void start_shards(struct pair *p)
{
    char error[SHARDS_FILE_ERROR_BYTES];
    for (uint32_t i = 0; i < 2; i++) {
        struct shard_map *map = allocator_zalloc(&p->allocator.allocator, sizeof *map);
        assert_true(
            shards_file_read(map, bytes_text("a 0-16383 a:1\nb - b:1"), i == 0 ? "a" : "b", error));
        p->nodes[i].peers = 0;
        pair_start(p, i);
        migration_use_file(clients_at(p, i), map, p->now);
    }
    pair_command(p, 1, "SUBSCRIBE news");
}

/* A new connection, which delivers byte by byte. spoiled: the byte that it changes, from 1; 0 = none. Returns 0 or the
 * receiver's error. */
static int64_t carry(struct pair *p, const char *shard, size_t spoiled)
{
    struct bus_reader reader = {};
    struct buffer wire;
    int64_t used = 0;
    buffer_init(&wire, &p->allocator.allocator);
    bus_greet(clients_at(p, 0), only_target(p), shard, &wire);
    while (only_target(p)->next != nullptr)
        bus_write(clients_at(p, 0), only_target(p), p->now, &wire, buffer_size(&wire) + 35);
    if (spoiled > 0 && spoiled <= buffer_size(&wire))
        wire.data[spoiled - 1] ^= 0xff;
    for (size_t start = 0, end = 1; end <= buffer_size(&wire) && used >= 0; end++) {
        used =
            bus_read(clients_at(p, 1), &reader, p->now, bytes_of(wire.data + start, end - start));
        start += used > 0 ? (size_t)used : 0;
    }
    buffer_close(&wire);
    pair_settle(p);
    return used < 0 ? used : 0;
}

PAIR_TEST(2, bus_delivers_a_repeated_message_once)
{
    struct pair *p = *state;
    start_shards(p);
    pair_command(p, 0, "PUBLISH news first");
    assert_int_equal(carry(p, "b", 0), 0);
    assert_non_null(strstr(pair_replies(p, 1), "first"));
    assert_int_equal(carry(p, "b", 0), 0);
    assert_string_equal(pair_replies(p, 1), "");
}

PAIR_TEST(2, bus_gives_no_message_to_a_client_that_has_connected_after_it)
{
    struct pair *p = *state;
    start_shards(p);
    pair_command(p, 0, "PUBLISH news first");
    pair_run(p, 100);
    p->nodes[1].session.opened_mono_ms = p->now.mono_ms;
    pair_command(p, 0, "PUBLISH news second");
    pair_run(p, 100);
    carry(p, "b", 0);
    const char *got = pair_replies(p, 1);
    assert_null(strstr(got, "first"));
    assert_non_null(strstr(got, "second"));
}

PAIR_TEST(2, bus_refuses_another_shard_or_realm_and_survives_wrong_bytes)
{
    struct pair *p = *state;
    start_shards(p);
    pair_command(p, 0, "PUBLISH news first");
    assert_int_equal(carry(p, "c", 0), -EPERM);
    assert_int_equal(carry(p, "b", 3), -EBADMSG);
    for (size_t spoiled = 1; spoiled < 60; spoiled++)
        carry(p, "b", spoiled);
    assert_int_equal(bus_confirm(&clients_at(p, 0)->bus, only_target(p), bytes_text("too high")),
                     -EBADMSG);
    clients_at(p, 0)->replica->config.realm = "test";
    clients_at(p, 1)->replica->config.realm = "production";
    assert_int_equal(carry(p, "b", 0), -EPERM);
}

PAIR_TEST(2, bus_counts_a_message_that_is_too_old_or_finds_no_memory)
{
    struct pair *p = *state;
    start_shards(p);
    pair_command(p, 0, "PUBLISH news first");
    pair_run(p, BUS_BACKLOG_MS - 1000);
    assert_int_equal(pair_info(p, 0, "shards_messages_dropped"), 0);
    pair_run(p, 2000);
    assert_int_equal(pair_info(p, 0, "shards_messages_dropped"), 1);
    failing_allocator_arm(&p->allocator, 1);
    bus_send(clients_at(p, 0), p->now, &(struct message){.kind = TOPIC_CHANNEL});
    assert_true(failing_allocator_disarm(&p->allocator));
    assert_int_equal(pair_info(p, 0, "shards_messages_dropped"), 2);
    assert_int_equal(pair_info(p, 0, "shards_messages_bytes"), 0);
}
