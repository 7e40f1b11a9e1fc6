/* Eviction: which keys go, and what their tombstones do on other nodes. */
#include "client.h"

#include <stdio.h>
#include <stdlib.h>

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

/* b gets the data of a higher limit from a, but not the limit. Another peer, which b cannot reach, may know it. */
PAIR_TEST(2, eviction_waits_for_peers_if_a_node_starts_above_its_limit)
{
    struct pair *p = *state;
    char line[64];
    start_caches(p, EVICTION_ALLKEYS_LRU);
    assert_string_equal(pair_command(p, 0, "CONFIG SET maxmemory 0"), "OK");
    pair_stop(p, 1);
    for (unsigned i = 0; i < 1000; i++) {
        snprintf(line, sizeof line, "SET old%u value", i);
        assert_string_equal(pair_command(p, 0, line), "OK");
    }
    p->nodes[1].config.join_timeout_ms = 1000;
    pair_start(p, 1);
    mesh_add_peer(&p->nodes[1].node->mesh, bytes_text("10.0.0.9"), 1);
    pair_run(p, 5000);
    assert_string_equal(pair_command(p, 1, "DBSIZE"), "1000");
    for (unsigned i = 0; i < 50; i++) {
        snprintf(line, sizeof line, "SET new%u value", i);
        assert_string_equal(pair_command(p, 1, line), "OK");
        pair_settle(p);
    }
    assert_in_range(pair_info(p, 1, "evicted_keys"), 25, 75);
    assert_string_equal(pair_command(p, 1, "CONFIG SET maxmemory 100000"), "OK");
    pair_run(p, 1000);
    assert_true(eviction_counted_bytes(replica_at(p, 1)) <= LIMIT_BYTES);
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

/* --- which keys stay --- */

static void use_keys(struct pair *p, uint32_t node, const char *format, unsigned count)
{
    char line[64];
    for (unsigned i = 0; i < count; i++) {
        snprintf(line, sizeof line, format, i);
        assert_null(strstr(pair_command(p, node, line), "ERR"));
        pair_settle(p);
    }
}

static unsigned count_keys(struct pair *p, uint32_t node, const char *prefix)
{
    char line[64];
    snprintf(line, sizeof line, "KEYS %s*", prefix);
    return (unsigned)strtoul(pair_command(p, node, line), nullptr, 10);
}

PAIR_TEST(2, eviction_spares_the_newest_keys_of_a_node_that_writes_little)
{
    struct pair *p = *state;
    char text[64];
    start_caches(p, EVICTION_ALLKEYS_LRU);
    write_keys(p, 1, "page", 400);
    for (unsigned step = 0; step < 400; step++) {
        snprintf(text, sizeof text, "page%u:", step);
        write_keys(p, 1, text, 2);
        snprintf(text, sizeof text, "SET lock%u me", step);
        assert_answer(p, text, "OK");
        pair_run(p, PAIR_STEP_MS);
        snprintf(text, sizeof text, "DEL lock%u", step - 3);
        assert_answer(p, text, step < 3 ? "0" : "1");
    }
}

PAIR_TEST(3, eviction_by_ttl_takes_the_keys_that_expire_first)
{
    struct pair *p = *state;
    start_caches(p, EVICTION_VOLATILE_TTL);
    use_keys(p, 0, "SETEX session%u 100000 v", 100);
    use_keys(p, 0, "HSET cart%u f v", 50);
    use_keys(p, 0, "EXPIRE cart%u 100000", 50);
    use_keys(p, 1, "SETEX page%u 600 v", 600);
    use_keys(p, 0, "SETEX image%u 600 v", 600);
    assert_true(pair_info(p, 1, "evicted_keys") > 300);
    assert_int_equal(count_keys(p, 2, "session") + count_keys(p, 2, "cart"), 150);
}

PAIR_TEST(3, eviction_by_frequency_keeps_keys_that_are_popular_on_another_node)
{
    struct pair *p = *state;
    start_caches(p, EVICTION_ALLKEYS_LFU);
    use_keys(p, 0, "SET popular%u v", 100);
    use_keys(p, 0, "HSET popular:%u f v", 100);
    use_keys(p, 1, "GET popular%u", 100);
    use_keys(p, 1, "HGET popular:%u f", 100);
    use_keys(p, 2, "SET crawled%u v", 1000);
    assert_true(pair_info(p, 2, "evicted_keys") > 800);
    assert_int_equal(count_keys(p, 0, "popular"), 200);
}

PAIR_TEST(2, eviction_by_frequency_keeps_popular_keys_after_a_restart)
{
    struct pair *p = *state;
    start_caches(p, EVICTION_ALLKEYS_LFU);
    use_keys(p, 0, "SET popular%u v", 100);
    for (unsigned i = 0; i < 100; i++)
        use_keys(p, 0, "GET popular%u", 100);
    pair_stop(p, 1);
    pair_start(p, 1);
    pair_run(p, 5000);
    use_keys(p, 1, "SET crawled%u v", 1000);
    assert_int_equal(count_keys(p, 0, "popular"), 100);
}

PAIR_TEST(1, eviction_by_frequency_forgets_what_was_popular_long_ago)
{
    struct pair *p = *state;
    start_caches(p, EVICTION_VOLATILE_LFU);
    use_keys(p, 0, "SET kept%u v", 10);
    use_keys(p, 0, "SETEX popular%u 100000 v", 50);
    use_keys(p, 0, "GET popular%u", 50);
    p->now.wall_ms += UINT64_C(10) * 60 * 1000;
    use_keys(p, 0, "SETEX new%u 100000 v", 1000);
    assert_int_equal(count_keys(p, 0, "popular"), 0);
    assert_int_equal(count_keys(p, 0, "kept"), 10);
}

static unsigned frequency_of(struct pair *p, uint32_t node)
{
    return (unsigned)strtoul(pair_command(p, node, "OBJECT FREQ k"), nullptr, 10);
}

/* Redis counts 10 after 100 uses, and 18 after 1,000. */
PAIR_TEST(2, eviction_frequency_is_the_logarithm_of_the_recent_uses_on_all_nodes)
{
    struct pair *p = *state;
    start_caches(p, EVICTION_ALLKEYS_LRU);
    assert_answer(p, "CONFIG SET maxmemory-policy allkeys-lfu", "OK");
    pair_run(p, 60000 - p->now.wall_ms % 60000);
    assert_answer(p, "SET k v", "OK");
    assert_answer(p, "OBJECT FREQ k", "5");
    assert_answer(p, "GET k", "v");
    pair_settle(p);
    client_assert_both(p, "OBJECT FREQ k", "6");
    use_keys(p, 0, "GET k", 500);
    use_keys(p, 1, "GET k", 500);
    unsigned frequency = frequency_of(p, 0);
    assert_in_range(frequency, 14, 26);
    assert_int_equal(frequency_of(p, 1), frequency);
    p->now.wall_ms += UINT64_C(3) * 60 * 1000;
    assert_int_equal(frequency_of(p, 0), frequency - 3);
    assert_answer(p, "DEL k", "1");
    assert_answer(p, "HSET k f v", "1");
    assert_answer(p, "OBJECT FREQ k", "5");
}

/* --- an evicted key goes whole --- */

static void cut_with_a_hash(struct pair *p, enum eviction_policy policy)
{
    start_caches(p, policy);
    assert_answer(p, "HSET user name n role r seen 0", "3");
    if (policy != EVICTION_ALLKEYS_LRU)
        assert_answer(p, "EXPIRE user 1000", "1");
    pair_run(p, 2000);
    pair_cut(p, 0, 1);
}

static void heal(struct pair *p)
{
    pair_heal(p, 0, 1);
    pair_run(p, 8000);
    assert_true(pair_is_equal(p));
}

static void overflow_backlog(struct pair *p, uint32_t node)
{
    pair_reset(p, 0, 1);
    use_keys(p, node, "DEL other%u", (unsigned)(replica_at(p, node)->config.backlog_bytes / 30));
}

/* Lets the node drop its tombstones unconfirmed, so that its peer must compare. */
static void drop_tombstones(struct pair *p, uint32_t node)
{
    overflow_backlog(p, node);
    replica_at(p, node)->config.tombstone_memory_bytes = 1;
    pair_run(p, 8000);
    assert_true(replica_at(p, node)->counters.tombstones_unconfirmed > 0);
}

PAIR_TEST(2, eviction_takes_the_rest_of_every_type_that_a_peer_has_added_to)
{
    struct pair *p = *state;
    static const char *const writes[] = {"HSET h f%u 1", "RPUSH l %u",    "SADD s %u",
                                         "ZADD z 1 m%u", "XADD x * f %u", "PFADD p %u"};
    char line[64];
    start_caches(p, EVICTION_ALLKEYS_LRU);
    assert_answer(p, "SET stock 100", "OK");
    for (unsigned round = 0; round < 2; round++) {
        for (size_t i = 0; i < sizeof writes / sizeof writes[0]; i++) {
            snprintf(line, sizeof line, writes[i], round);
            assert_null(strstr(pair_command(p, 0, line), "ERR"));
        }
        pair_run(p, 200);
        pair_cut(p, 0, 1);
    }
    assert_answer(p, "DECR stock", "99");
    evict_all(p, 1);
    heal(p);
    client_assert_both(p, "KEYS *", "0");
}

PAIR_TEST(2, eviction_that_arrives_after_unconfirmed_drops_leaves_a_new_key_without_an_expiry)
{
    struct pair *p = *state;
    cut_with_a_hash(p, EVICTION_VOLATILE_LRU);
    evict_all(p, 1);
    pair_run(p, 3000);
    assert_string_equal(pair_command(p, 1, "HSET user name new"), "1");
    drop_tombstones(p, 0);
    assert_answer(p, "HSET user seen 1", "0");
    heal(p);
    client_assert_both(p, "HLEN user\nHGET user name\nTTL user", "1\nnew\n-1");
}

PAIR_TEST(2, eviction_takes_the_rest_after_a_delta)
{
    struct pair *p = *state;
    cut_with_a_hash(p, EVICTION_VOLATILE_LRU);
    evict_all(p, 1);
    assert_answer(p, "PERSIST user", "1");
    assert_answer(p, "HSET user seen 1", "0");
    overflow_backlog(p, 1);
    uint64_t deltas = replica_at(p, 0)->counters.deltas_received;
    heal(p);
    assert_true(replica_at(p, 0)->counters.deltas_received > deltas);
    client_assert_both(p, "EXISTS user", "0");
}

PAIR_TEST(2, eviction_takes_a_fragment_that_the_evicting_node_has_written_to)
{
    struct pair *p = *state;
    cut_with_a_hash(p, EVICTION_ALLKEYS_LRU);
    evict_all(p, 1);
    assert_answer(p, "HSET user seen 1", "0");
    p->stalled[0][1] = false;
    pair_run(p, 200);
    assert_string_equal(pair_command(p, 1, "HSET user seen 2"), "0");
    p->stalled[0][1] = true;
    p->stalled[1][0] = false;
    pair_run(p, 200);
    heal(p);
    client_assert_both(p, "EXISTS user", "0");
}

PAIR_TEST(2, eviction_takes_the_rest_after_a_comparison)
{
    struct pair *p = *state;
    cut_with_a_hash(p, EVICTION_VOLATILE_LRU);
    evict_all(p, 1);
    assert_answer(p, "HSET user seen 1", "0");
    drop_tombstones(p, 1);
    /* The peer gets the new field before this node compares. */
    p->unreachable[0][1] = p->stalled[0][1] = p->stalled[1][0] = false;
    pair_run(p, 8000);
    assert_string_equal(pair_command(p, 1, "HLEN user"), "1");
    heal(p);
    assert_int_equal(replica_at(p, 0)->counters.comparisons_received, 1);
    client_assert_both(p, "EXISTS user", "0");
}

/* As after a restart, the writer's records are of an earlier run. */
PAIR_TEST(3, eviction_takes_the_rest_after_a_comparison_if_the_writer_has_ended)
{
    struct pair *p = *state;
    cut_with_a_hash(p, EVICTION_VOLATILE_LRU);
    pair_cut(p, 2, 1);
    evict_all(p, 1);
    assert_string_equal(pair_command(p, 2, "HSET user seen 1"), "0");
    pair_settle(p);
    pair_stop(p, 2);
    drop_tombstones(p, 1);
    p->unreachable[0][1] = p->stalled[0][1] = p->stalled[1][0] = false;
    pair_run(p, 8000);
    assert_string_equal(pair_command(p, 1, "HLEN user"), "1");
    heal(p);
    client_assert_both(p, "EXISTS user", "0");
}

PAIR_TEST(2, eviction_leaves_what_follows_a_delete)
{
    struct pair *p = *state;
    cut_with_a_hash(p, EVICTION_ALLKEYS_LRU);
    assert_string_equal(pair_command(p, 1, "DEL user"), "1");
    pair_run(p, 200);
    assert_answer(p, "HSET user seen 1", "0");
    heal(p);
    client_assert_both(p, "HKEYS user", "1\nseen");
}

PAIR_TEST(2, eviction_leaves_a_key_from_which_a_comparison_removes_a_field_on_an_idle_node)
{
    struct pair *p = *state;
    cut_with_a_hash(p, EVICTION_ALLKEYS_LRU);
    assert_string_equal(pair_command(p, 1, "HDEL user name"), "1");
    assert_string_equal(pair_command(p, 1, "HSET user seen 1"), "0");
    drop_tombstones(p, 1);
    heal(p);
    assert_int_equal(replica_at(p, 0)->counters.comparisons_received, 1);
    client_assert_both(p, "HLEN user", "2");
}

PAIR_TEST(3, eviction_leaves_the_next_life_that_an_idle_node_gets_first)
{
    struct pair *p = *state;
    cut_with_a_hash(p, EVICTION_ALLKEYS_LRU);
    evict_all(p, 1);
    assert_string_equal(pair_command(p, 2, "HSET user name m"), "1");
    pair_settle(p);
    heal(p);
    client_assert_both(p, "HKEYS user", "1\nname");
}

/* In each step, the records of the last step are on their way while both nodes write. */
PAIR_TEST(2, eviction_of_a_key_that_all_nodes_write_to_comes_to_an_end)
{
    struct pair *p = *state;
    char line[64];
    cut_with_a_hash(p, EVICTION_ALLKEYS_LRU);
    evict_all(p, 1);
    pair_heal(p, 0, 1);
    for (unsigned step = 0; step < 200; step++) {
        for (uint32_t node = 0; node < 2; node++) {
            snprintf(line, sizeof line, "HSET user f%u:%u 1", node, step);
            assert_string_equal(pair_command(p, node, line), "1");
        }
        pair_tick(p);
        pair_turn(p);
    }
    pair_run(p, 200);
    assert_in_range(strtoul(pair_command(p, 0, "HLEN user"), nullptr, 10), 380, 400);
}
