/* cache-keys: only the named keys are evicted, and the node knows how much memory they take. */
#include "client.h"
#include "visitor.h"

#include "kv/peer/beginning.h"

#include <stdio.h>

#define LIMIT_BYTES 400000U

static struct replica *replica_at(struct pair *p, uint32_t node)
{
    return &p->nodes[node].node->replica;
}

static void start_with_cache(struct pair *p)
{
    for (uint32_t i = 0; i < p->size; i++) {
        p->nodes[i].config.max_memory_bytes = LIMIT_BYTES;
        p->nodes[i].config.max_value_bytes = LIMIT_BYTES;
    }
    pair_start_all(p);
    pair_run(p, 3000);
    assert_answer(p, "CONFIG SET cache-keys db1,cache:*,!cache:lock:*", "OK");
    pair_run(p, 500);
}

/* Each value has 2,000 bytes. */
static void write_values(struct pair *p, const char *prefix, unsigned count, const char *options)
{
    char line[128];
    for (unsigned i = 0; i < count; i++) {
        (void)snprintf(line, sizeof line,
                       "EVAL return(redis.call('SET',KEYS[1],string.rep('v',2000)%s)) 1 %s%u",
                       options, prefix, i);
        assert_answer(p, line, "OK");
        pair_settle(p);
    }
}

static void assert_estimate_is_near(struct pair *p, uint32_t node, uint64_t bytes)
{
    assert_in_range(store_cache_bytes(replica_at(p, node)->store), bytes - (bytes / 8),
                    bytes + (LIMIT_BYTES / 8));
}

static bool matches(const char *setting, uint8_t database, const char *key)
{
    struct cache_keys keys;
    assert_true(cache_keys_parse(bytes_text(setting), &keys));
    return cache_keys_match(&keys, database, bytes_text(key));
}

TEST(cache_keys_are_databases_and_prefixes_without_their_exceptions)
{
    assert_true(matches("db1 cache:*", 1, "any"));
    assert_true(matches("db1 cache:*", 7, "cache:"));
    assert_false(matches("db1 cache:*", 0, "cache"));
    assert_false(matches("db1 cache:*", 0, ""));
    assert_false(matches("!cache:lock:*,cache:*", 0, "cache:lock:a"));
    assert_false(matches("db1 !lock:*", 1, "lock:a"));
    assert_false(matches("", 0, "a"));
}

PAIR_TEST(1, cache_keys_refuses_a_wrong_value_with_an_example_and_changes_nothing)
{
    static const char *const wrong[] = {"*", "cache", "a*b*", "c?:*", "!a*", "db256", "db", ","};
    struct pair *p = *state;
    char line[96];
    start_with_cache(p);
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        (void)snprintf(line, sizeof line, "CONFIG SET maxmemory 1 cache-keys %s", wrong[i]);
        assert_true(client_is_refused(p, line, "cache:*"));
    }
    assert_answer(p, "CONFIG GET cache-keys", "2\ncache-keys\ndb1,cache:*,!cache:lock:*");
    assert_int_equal(replica_at(p, 0)->config.max_memory_bytes, LIMIT_BYTES);
}

PAIR_TEST(2, cache_keys_spares_other_keys_and_collections_without_an_expiry)
{
    struct pair *p = *state;
    start_with_cache(p);
    assert_answer(p, "SETEX session 99 v", "OK");
    assert_answer(p, "SETEX cache:lock:a 99 v", "OK");
    assert_answer(p, "SADD cache:tag a", "1");
    assert_answer(p, "RPUSH cache:queue a", "1");
    assert_answer(p, "HSET cache:hash a 1", "1");
    assert_answer(p, "SADD cache:brief a", "1");
    assert_answer(p, "EXPIRE cache:brief 99", "1");
    write_values(p, "cache:", 1500, "");
    for (uint32_t node = 0; node < 2; node++) {
        assert_string_equal(
            pair_command(p, node, "EXISTS session cache:lock:a cache:tag cache:queue"), "4");
        assert_string_equal(pair_command(p, node, "EXISTS cache:hash cache:brief"), "0");
    }
}

PAIR_TEST(1, cache_keys_gives_way_to_other_keys_and_is_not_emptied_in_vain)
{
    struct pair *p = *state;
    start_with_cache(p);
    write_values(p, "cache:", 300, "");
    write_values(p, "job:", 120, "");
    const uint64_t evicted = pair_info(p, 0, "evicted_keys");
    assert_true(
        client_is_refused(p, "EVAL redis.call('SET','large',string.rep('v',200000)) 0", "OOM"));
    pair_run(p, 500);
    assert_int_equal(pair_info(p, 0, "evicted_keys"), evicted);
    assert_true(eviction_cache_bytes(replica_at(p, 0)) > 50000);
}

/* No time passes, so no count corrects the estimate. A large tree is freed only after its merge. */
PAIR_TEST(2, cache_keys_estimate_follows_evicted_hashes_on_a_peer)
{
    struct pair *p = *state;
    char line[160];
    start_with_cache(p);
    for (unsigned i = 0; i < 60; i++) {
        (void)snprintf(line, sizeof line,
                       "EVAL \"for i=1,200 do redis.call('HSET',KEYS[1],i,string.rep('v',99)) "
                       "end\" 1 cache:%u",
                       i);
        assert_null(strstr(pair_command(p, 0, line), "ERR"));
        pair_settle(p);
        while (node_free_some(p->nodes[1].node)) {
        }
    }
    assert_true(pair_info(p, 0, "evicted_keys") > 30);
    assert_estimate_is_near(p, 1, store_held_bytes(replica_at(p, 1)->store));
}

PAIR_TEST(1, cache_keys_estimate_follows_expiries_and_flushes)
{
    struct pair *p = *state;
    struct replica *r = nullptr;
    start_with_cache(p);
    r = replica_at(p, 0);
    write_values(p, "cache:", 100, ",'EX',5");
    assert_estimate_is_near(p, 0, 200000);
    while (store_expire(r->store, pair_now(p, 0).wall_ms + 6000, UINT32_MAX)) {
    }
    assert_estimate_is_near(p, 0, 0);
    write_values(p, "cache:new:", 100, "");
    assert_answer(p, "FLUSHDB", "OK");
    pair_settle(p);
    assert_estimate_is_near(p, 0, 0);
}

PAIR_TEST(1, cache_keys_that_are_flushed_make_room_at_once)
{
    struct pair *p = *state;
    start_with_cache(p);
    write_values(p, "cache:", 300, "");
    assert_answer(p, "FLUSHDB", "OK");
    pair_settle(p);
    write_values(p, "job:", 20, "");
}

PAIR_TEST(1, cache_keys_that_are_tiny_give_way_with_their_tables)
{
    struct pair *p = *state;
    start_with_cache(p);
    assert_answer(p, "EVAL \"for i=1,1000 do redis.call('SET','cache:'..i,1) end return 1\" 0",
                  "1");
    pair_run(p, 500);
    assert_answer(p, "EVAL return(redis.call('SET','job',string.rep('v',300000))) 0", "OK");
}

/* Node 0 leads, and has written two cache keys. Then the local port of node 2 fills the cache. */
static void flood_follower(struct pair *p, bool is_cut_off)
{
    char line[96];
    for (uint32_t i = 0; i < p->size; i++)
        p->nodes[i].config.max_value_bytes = LIMIT_BYTES;
    pair_start_with_leader(p);
    struct visitor *v = visitor_new(p, 0);
    assert_answer(p, "CONFIG SET cache-keys cache:*", "OK");
    assert_string_equal(
        visitor_ask(v, "SET cache:page v\nSADD cache:set a\nEXPIRE cache:set 999\n"), "OK\n1\n1\n");
    pair_run(p, 500);
    if (is_cut_off) {
        pair_cut(p, 2, 0);
        pair_cut(p, 2, 1);
        pair_run(p, 3000);
    }
    replica_at(p, 2)->config.max_memory_bytes = LIMIT_BYTES / 8;
    for (unsigned i = 0; i < 2000; i++) {
        (void)snprintf(line, sizeof line, "SET cache:%u v", i);
        assert_string_equal(pair_command(p, 2, line), "OK");
        pair_settle(p);
    }
}

/* A PERSIST of the leader port may be on its way. */
PAIR_TEST(3, cache_keys_leaves_the_collections_of_the_log_to_the_leader)
{
    flood_follower(*state, false);
    assert_string_equal(pair_command(*state, 2, "EXISTS cache:set"), "1");
    assert_string_equal(pair_command(*state, 2, "EXISTS cache:page"), "0");
}

/* The majority may have changed the setting. */
PAIR_TEST(3, cache_keys_of_the_log_stay_on_a_node_without_a_leader)
{
    flood_follower(*state, true);
    assert_string_equal(pair_command(*state, 2, "EXISTS cache:set cache:page"), "2");
}

PAIR_TEST(2, cache_keys_of_an_option_go_along_with_a_policy_that_must_reach_all)
{
    struct pair *p = *state;
    assert_true(cache_keys_parse(bytes_text("db1"), &p->nodes[0].config.cache_keys));
    pair_start_all(p);
    pair_run(p, 3000);
    assert_answer(p, "CONFIG SET maxmemory-policy allkeys-lfu", "OK");
    pair_run(p, 200);
    assert_string_equal(replica_at(p, 1)->config.cache_keys.text, "db1");
    pair_stop(p, 0);
    p->nodes[0].config.cache_keys = (struct cache_keys){};
    pair_start(p, 0);
    pair_run(p, 6000);
    assert_int_equal(replica_at(p, 0)->config.eviction_policy, EVICTION_ALLKEYS_LFU);
    assert_string_equal(replica_at(p, 0)->config.cache_keys.text, "db1");
    pair_stop(p, 1);
    pair_run(p, 200);
    assert_true(client_is_refused(p, "CONFIG SET cache-keys db2", "is not linked"));
    assert_answer(p, "CONFIG SET cache-keys db2 maxmemory-policy noeviction", "OK");
}

/* Each SETTING arrives in a turn of its own. */
PAIR_TEST(2, cache_keys_arrives_before_a_policy_and_is_cleared_after_it)
{
    static const char *const lines[] = {"CONFIG SET maxmemory-policy allkeys-lru cache-keys db1",
                                        "CONFIG SET cache-keys \"\" maxmemory-policy noeviction"};
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    const struct node_config *peer = &replica_at(p, 1)->config;
    p->chunk_bytes = 1;
    for (size_t i = 0; i < 2; i++) {
        assert_answer(p, lines[i], "OK");
        for (bool is_busy = true; is_busy;) {
            is_busy = pair_turn(p);
            is_busy = pair_deliver(p) || is_busy;
            assert_true(peer->eviction_policy == EVICTION_NONE || peer->cache_keys.is_set);
        }
        pair_run(p, 200);
        assert_int_equal(peer->eviction_policy, i == 0 ? EVICTION_ALLKEYS_LRU : EVICTION_NONE);
        assert_int_equal(peer->cache_keys.is_set, i == 0);
    }
}

PAIR_TEST(1, cache_keys_makes_no_cache_of_a_node_without_a_disk)
{
    struct pair *p = *state;
    start_with_cache(p);
    assert_answer(p, "CONFIG SET maxmemory-policy allkeys-lru", "OK");
    assert_false(beginning_is_cache(&p->nodes[0].node->mesh));
}
