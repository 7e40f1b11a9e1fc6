/* Eviction: which keys go, and what their tombstones do on other nodes. */
#include "client.h"

#include <stdio.h>

#define LIMIT_BYTES 100000u

static struct replica *replica_at(struct pair *p, uint32_t node)
{
    return &p->nodes[node].node->replica;
}

static void start_caches(struct pair *p, enum eviction_policy policy)
{
    for (uint32_t i = 0; i < p->size; i++) {
        p->nodes[i].config.max_memory_bytes = LIMIT_BYTES;
        p->nodes[i].config.eviction_policy = policy;
    }
    pair_start_all(p);
    pair_run(p, 3000);
}

/* Each key counts as about 300 bytes. */
static void write_keys(struct pair *p, uint32_t node, const char *prefix, unsigned count)
{
    char line[64];
    for (unsigned i = 0; i < count; i++) {
        snprintf(line, sizeof line, "SET %s%u value", prefix, i);
        assert_string_equal(pair_command(p, node, line), "OK");
        assert_true(eviction_counted_bytes(replica_at(p, node)) <= LIMIT_BYTES);
        pair_settle(p);
    }
}

static void evict_all(struct pair *p, uint32_t node)
{
    assert_string_equal(pair_command(p, node, "CONFIG SET maxmemory 1"), "OK");
    pair_run(p, 200);
    assert_string_equal(pair_command(p, node, "CONFIG SET maxmemory 100000"), "OK");
}

CLIENT_TEST(eviction_policy_is_set_by_its_name)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "CONFIG SET maxmemory-policy Volatile-TTL", "OK");
    assert_true(client_is_refused(p, "CONFIG SET maxmemory-policy lru", "allkeys-lru"));
    assert_answer(p, "CONFIG GET maxmemory-policy", "2\nmaxmemory-policy\nvolatile-ttl");
}

PAIR_TEST(1, eviction_spares_a_key_that_is_read)
{
    struct pair *p = *state;
    char prefix[16];
    start_caches(p, EVICTION_ALLKEYS_LRU);
    assert_answer(p, "SET hot 1", "OK");
    for (unsigned i = 0; i < 100; i++) {
        snprintf(prefix, sizeof prefix, "cold%u:", i);
        write_keys(p, 0, prefix, 20);
        assert_answer(p, "GET hot", "1");
    }
    assert_true(pair_info(p, 0, "evicted_keys") > 1500);
}

PAIR_TEST(1, eviction_takes_all_types_whole_and_leaves_no_memory_counted)
{
    struct pair *p = *state;
    static const char *const writes[] = {"HSET h a 1 b 2", "RPUSH l a b",  "SADD s a b",
                                         "ZADD z 1 a",     "XADD x * a 1", "INCR n",
                                         "PFADD p a",      "EXPIRE h 99",  "SETBIT b 99999 1"};
    start_caches(p, EVICTION_ALLKEYS_LRU);
    for (size_t i = 0; i < sizeof writes / sizeof writes[0]; i++)
        assert_null(strstr(pair_command(p, 0, writes[i]), "ERR"));
    evict_all(p, 0);
    assert_int_equal(pair_info(p, 0, "evicted_keys"), 8);
    assert_int_equal(store_part_count(replica_at(p, 0)->store), 0);
    assert_int_equal(eviction_counted_bytes(replica_at(p, 0)), 0);
}

PAIR_TEST(1, eviction_waits_for_the_end_of_a_script)
{
    struct pair *p = *state;
    start_caches(p, EVICTION_ALLKEYS_LRU);
    assert_answer(p,
                  "EVAL \"for i = 1, 999 do redis.call('SET', i, i) end "
                  "return redis.call('DBSIZE')\" 0",
                  "999");
    assert_true(eviction_counted_bytes(replica_at(p, 0)) <= LIMIT_BYTES);
}

PAIR_TEST(1, eviction_makes_no_room_for_a_value_above_the_limit)
{
    struct pair *p = *state;
    start_caches(p, EVICTION_ALLKEYS_LRU);
    write_keys(p, 0, "k", 10);
    assert_answer(p, "CONFIG SET maxmemory 5000", "OK");
    char line[6000];
    snprintf(line, sizeof line, "SET large %05500d", 0);
    assert_true(client_is_refused(p, line, "memory is full"));
    assert_answer(p, "DBSIZE", "10");
}

PAIR_TEST(2, eviction_is_announced_on_all_nodes)
{
    struct pair *p = *state;
    start_caches(p, EVICTION_ALLKEYS_LRU);
    assert_answer(p, "CONFIG SET notify-keyspace-events Ee", "OK");
    assert_answer(p, "SET victim 1", "OK");
    pair_command(p, 1, "SUBSCRIBE __keyevent@0__:evicted");
    pair_run(p, 200);
    evict_all(p, 0);
    assert_non_null(strstr(pair_replies(p, 1), "victim"));
}

PAIR_TEST(2, eviction_loses_against_a_value_that_is_on_its_way)
{
    struct pair *p = *state;
    start_caches(p, EVICTION_VOLATILE_LRU);
    assert_resp(p, "SET k old EX 1000", "+OK");
    pair_run(p, 200);
    pair_cut(p, 0, 1);
    assert_resp(p, "SET k new", "+OK");
    pair_run(p, 200);
    evict_all(p, 1);
    assert_string_equal(pair_command(p, 1, "DBSIZE"), "0");
    pair_heal(p, 0, 1);
    pair_run(p, 1000);
    assert_string_equal(pair_command(p, 1, "GET k"), "new");
    assert_true(pair_is_equal(p));
}

/* After a drop, a new part begins later than the expiry under which it is written. */
PAIR_TEST(2, eviction_leaves_no_field_without_its_expiry)
{
    struct pair *p = *state;
    start_caches(p, EVICTION_ALLKEYS_LRU);
    assert_answer(p, "HSET session a 1", "1");
    assert_answer(p, "EXPIRE session 1000", "1");
    pair_run(p, 200);
    assert_answer(p, "DEL other", "0");
    pair_run(p, replica_at(p, 0)->config.max_clock_drift_ms + 5000);
    assert_int_equal(store_tombstone_count(replica_at(p, 0)->store), 0);
    pair_cut(p, 0, 1);
    assert_answer(p, "HSET session b 2", "1");
    evict_all(p, 1);
    pair_heal(p, 0, 1);
    pair_run(p, 1000);
    client_assert_both(p, "EXISTS session", "0");
}

PAIR_TEST(3, eviction_frees_the_room_once_and_takes_it_from_an_idle_writer)
{
    struct pair *p = *state;
    start_caches(p, EVICTION_ALLKEYS_LRU);
    write_keys(p, 0, "old", 500);
    write_keys(p, 1, "new", 1500);
    assert_true(pair_is_equal(p));
    assert_int_equal(pair_info(p, 2, "evicted_keys"), 0);
    assert_true(eviction_counted_bytes(replica_at(p, 2)) > LIMIT_BYTES / 10 * 9);
    assert_string_equal(pair_command(p, 2, "KEYS old*"), "0");
}

/* If all keys with parts waited for a scrub, a cache of hashes would grow, and search in vain after each write. */
PAIR_TEST(1, eviction_during_a_delta_spares_only_the_key_that_arrives)
{
    struct pair *p = *state;
    struct record gone;
    start_caches(p, EVICTION_ALLKEYS_LRU);
    assert_answer(p, "HSET arrives a 1", "1");
    assert_answer(p, "HSET other a 1", "1");
    struct replica *r = replica_at(p, 0);
    struct eviction_run run = {.now = pair_now(p, 0), .receives_delta = true, .budget = 100000};
    r->config.max_memory_bytes = 1;
    r->eviction.arriving = record_hash(0, bytes_text("arrives"));
    assert_true(eviction_next(r, &run, &gone));
    assert_true(bytes_equal(gone.key, bytes_text("other")));
    assert_int_equal(replica_write(r, run.now, &gone), 0);
    assert_false(eviction_next(r, &run, &gone));
}
