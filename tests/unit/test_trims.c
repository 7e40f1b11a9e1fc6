/* Long ranges of lists and sorted sets go with few records, and what other nodes write meanwhile stays. */
#include "unit.h"
#include "visitor.h"

#include "kv/data/replica.h"

#include <stdio.h>

#define COUNT 2000U
#define BATCH 100U

/* Longer than the members need to confirm a write, and than the first seconds of a node. */
#define CONFIRM_MS 6000U

static struct replica *replica_of(struct pair *p, uint32_t node)
{
    return &p->nodes[node].node->replica;
}

/* Runs a line on the first node: on its leader port if it has one. Returns the number of records that it has written. */
static uint64_t trim(struct pair *p, const char *line)
{
    char text[4096];
    struct visitor v;
    uint64_t before = replica_of(p, 0)->changed_records;
    snprintf(text, sizeof text, "%s\n", line);
    if (p->nodes[0].config.leader_port == 0) {
        assert_null(strstr(pair_command(p, 0, line), "ERR"));
        return replica_of(p, 0)->changed_records - before;
    }
    assert_true(visitor_open(&v, p, 0));
    session_read(&v.session, pair_now(p, 0), bytes_text(text));
    uint64_t records = replica_of(p, 0)->changed_records - before;
    assert_null(strstr(visitor_wait(&v), "ERR"));
    session_close(&v.session);
    return records;
}

/* Adds the elements first … first + COUNT - 1 to the list l and the sorted set z. */
static void add(struct pair *p, unsigned first)
{
    for (unsigned at = first; at < first + COUNT; at += BATCH) {
        char items[2048] = "RPUSH l";
        char members[2048] = "ZADD z";
        for (unsigned i = at; i < at + BATCH; i++) {
            snprintf(items + strlen(items), 16, " %u", i);
            snprintf(members + strlen(members), 24, " %u %u", i, i);
        }
        trim(p, items);
        trim(p, members);
    }
}

static struct pair *start(void **state, bool has_leader)
{
    struct pair *p = *state;
    (has_leader ? pair_start_with_leader : pair_start_all)(p);
    pair_run(p, 2000);
    add(p, 0);
    pair_run(p, CONFIRM_MS);
    return p;
}

/* answer: with spaces for the line ends. */
static void assert_everywhere(struct pair *p, const char *line, const char *answer)
{
    char got[256];
    pair_run(p, CONFIRM_MS);
    for (uint32_t node = 0; node < p->size; node++) {
        snprintf(got, sizeof got, "%s", pair_command(p, node, line));
        for (char *at = got; (at = strchr(at, '\n')) != NULL;)
            *at = ' ';
        assert_string_equal(got, answer);
    }
    assert_true(pair_is_equal(p));
}

/* The writes of the second node stay on their way, but its links last. */
static void stall(struct pair *p, bool on)
{
    for (uint32_t node = 0; node < p->size; node++)
        p->stalled[1][node] = on;
}

PAIR_TEST(3, trim_of_the_oldest_elements_is_one_record)
{
    struct pair *p = start(state, true);
    assert_int_equal(trim(p, "LTRIM l 1000 -1"), 1);
    assert_int_equal(trim(p, "LTRIM l -2 -1"), 1);
    assert_int_equal(trim(p, "ZREMRANGEBYSCORE z -inf 999"), 1);
    assert_int_equal(trim(p, "ZREMRANGEBYRANK z 0 -3"), 1);
    assert_everywhere(p, "LRANGE l 0 -1", "2 1998 1999");
    assert_everywhere(p, "ZRANGE z 0 -1", "2 1998 1999");
}

PAIR_TEST(3, trim_of_all_is_one_record_soon_after_the_last_push)
{
    struct pair *p = start(state, true);
    for (int round = 0; round < 4; round++) {
        add(p, COUNT);
        pair_run(p, 3 * NODE_TICK_MS);
        assert_int_equal(trim(p, "LTRIM l 1 0"), 1);
        assert_int_equal(trim(p, "ZREMRANGEBYSCORE z -inf +inf"), 1);
    }
    assert_everywhere(p, "DBSIZE", "0");
}

static void check_few_stay(struct pair *p)
{
    assert_int_equal(trim(p, "LTRIM l 1000 1001"), 1 + 2 + 1);
    assert_int_equal(trim(p, "ZREMRANGEBYRANK z 1 -2"), 2 + 1);
    assert_everywhere(p, "LRANGE l 0 -1", "2 1000 1001");
    assert_everywhere(p, "ZRANGE z 0 -1 WITHSCORES", "4 0 0 1999 1999");
}

PAIR_TEST(3, trim_on_the_leader_writes_the_few_elements_that_stay)
{
    check_few_stay(start(state, true));
}

PAIR_TEST(1, trim_on_a_lone_node_writes_the_few_elements_that_stay)
{
    check_few_stay(start(state, true));
}

/* A node that the others have forgotten may have added to the key. */
PAIR_TEST(3, trim_on_a_local_port_makes_no_cut)
{
    struct pair *p = start(state, false);
    assert_int_equal(trim(p, "LTRIM l 1000 -1"), 1000);
}

PAIR_TEST(1, trim_on_the_local_port_of_a_lone_node_makes_no_cut)
{
    assert_int_equal(trim(start(state, false), "ZREMRANGEBYRANK z 0 999"), 1000);
}

PAIR_TEST(3, trim_on_a_local_port_makes_no_cut_beside_a_leader)
{
    struct pair *p = start(state, true);
    uint64_t before = replica_of(p, 1)->changed_records;
    pair_command(p, 1, "LTRIM l 1 0");
    assert_int_equal(replica_of(p, 1)->changed_records - before, COUNT);
}

PAIR_TEST(3, trim_removes_young_elements_one_by_one)
{
    struct pair *p = start(state, true);
    trim(p, "RPUSH l a b c");
    assert_int_equal(trim(p, "LTRIM l -1 -1"), 1 + 2);
    assert_everywhere(p, "LRANGE l 0 -1", "1 c");
}

static void check_adds_stay(struct pair *p)
{
    stall(p, true);
    pair_command(p, 1, "LPUSH l other");
    pair_command(p, 1, "ZADD z 5 other");
    pair_run(p, 1500);
    assert_int_equal(trim(p, "LTRIM l 1 0") + trim(p, "ZREMRANGEBYRANK z 0 -1"), 2);
    stall(p, false);
    assert_everywhere(p, "LRANGE l 0 -1", "1 other");
    assert_everywhere(p, "ZRANGE z 0 -1", "1 other");
}

PAIR_TEST(3, trim_on_the_leader_keeps_what_a_local_port_has_added)
{
    check_adds_stay(start(state, true));
}

PAIR_TEST(3, trim_keeps_the_expiry_and_what_was_added_under_it)
{
    struct pair *p = start(state, true);
    trim(p, "PEXPIREAT l 99999999999999");
    trim(p, "PEXPIREAT z 99999999999999");
    pair_run(p, CONFIRM_MS);
    check_adds_stay(p);
    assert_everywhere(p, "PEXPIRETIME l", "99999999999999");
}

PAIR_TEST(1, trim_of_all_ends_the_expiry)
{
    struct pair *p = start(state, true);
    trim(p, "EXPIRE z 1000");
    assert_in_range(trim(p, "ZREMRANGEBYRANK z 0 -1"), 1, 2);
    trim(p, "ZADD z 1 new");
    assert_everywhere(p, "TTL z", "-1");
}

PAIR_TEST(3, trim_undoes_no_pop_or_change_of_an_element_that_stays)
{
    struct pair *p = start(state, true);
    stall(p, true);
    pair_command(p, 1, "LPOP l");
    pair_command(p, 1, "LSET l 0 changed");
    pair_command(p, 1, "ZREM z 0");
    pair_command(p, 1, "ZINCRBY z 10 1");
    pair_run(p, 1500);
    assert_int_equal(trim(p, "LTRIM l 0 2") + trim(p, "ZREMRANGEBYRANK z 3 -1"), 2 * (3 + 1));
    stall(p, false);
    assert_everywhere(p, "LRANGE l 0 -1", "2 changed 2");
    assert_everywhere(p, "ZRANGE z 0 -1 WITHSCORES", "4 2 2 1 11");
}

PAIR_TEST(3, trim_loses_no_increment_of_a_member_that_stays)
{
    struct pair *p = start(state, true);
    pair_command(p, 1, "ZINCRBY z -1 0");
    pair_run(p, CONFIRM_MS);
    stall(p, true);
    pair_command(p, 1, "ZINCRBY z -1 0");
    trim(p, "ZREMRANGEBYRANK z 1 -1");
    stall(p, false);
    assert_everywhere(p, "ZRANGE z 0 -1 WITHSCORES", "2 0 -2");
}

/* A cut would leave the increment alone, as a score below the range. */
PAIR_TEST(3, trim_removes_an_old_member_with_a_young_increment)
{
    struct pair *p = start(state, true);
    trim(p, "ZINCRBY z 1 1500");
    trim(p, "ZREMRANGEBYSCORE z 3 +inf");
    assert_everywhere(p, "ZRANGE z 0 -1 WITHSCORES", "6 0 0 1 1 2 2");
    add(p, COUNT);
    trim(p, "ZINCRBY z 1 2500");
    pair_run(p, CONFIRM_MS);
    assert_int_equal(trim(p, "ZREMRANGEBYSCORE z 3 +inf"), 3 + 1);
}

PAIR_TEST(3, trim_makes_no_cut_while_a_node_is_away)
{
    struct pair *p = start(state, true);
    pair_stop(p, 2);
    pair_run(p, PAIR_STEP_MS);
    assert_int_equal(trim(p, "LTRIM l 1 0"), COUNT);
}

static void cut_off_the_third(struct pair *p)
{
    pair_cut(p, 0, 2);
    pair_cut(p, 1, 2);
    pair_run(p, 2 * (uint64_t)CONFIRM_MS);
}

PAIR_TEST(3, trim_makes_no_cut_while_a_node_has_timed_out)
{
    struct pair *p = start(state, true);
    replica_of(p, 0)->config.forget_after_ms = 1000;
    cut_off_the_third(p);
    assert_int_equal(pair_info(p, 0, "members_forgotten"), 1);
    assert_int_equal(trim(p, "LTRIM l 1 0"), COUNT);
}

static bool has_warned(struct pair *p, uint32_t node)
{
    struct notice notice;
    bool found = false;
    while (notice_take(&replica_of(p, node)->notices, &notice))
        found = found || strstr(notice.text, "that the leader never had") != NULL;
    return found;
}

/* The third node runs the line while it is away, and returns after its removal and a trim. */
static struct pair *trim_without_the_third(void **state, const char *line)
{
    struct pair *p = start(state, true);
    cut_off_the_third(p);
    pair_command(p, 2, line);
    trim(p, "FORGET c");
    pair_run(p, CONFIRM_MS);
    add(p, COUNT);
    pair_run(p, CONFIRM_MS);
    assert_int_equal(trim(p, "LTRIM l -2 -1"), 1);
    pair_heal(p, 0, 2);
    pair_heal(p, 1, 2);
    pair_run(p, CONFIRM_MS);
    assert_everywhere(p, "LRANGE l 0 -1", "2 3998 3999");
    return p;
}

PAIR_TEST(3, trim_does_not_wait_for_a_removed_node)
{
    struct pair *p = trim_without_the_third(state, "RPUSH other x");
    assert_everywhere(p, "LLEN other", "1");
    assert_false(has_warned(p, 0) || has_warned(p, 1) || has_warned(p, 2));
}

PAIR_TEST(3, trim_warns_if_it_deletes_what_a_removed_node_has_added)
{
    struct pair *p = trim_without_the_third(state, "RPUSH l x");
    assert_true(has_warned(p, 0) || has_warned(p, 1) || has_warned(p, 2));
}

PAIR_TEST(2, trim_warns_if_it_deletes_the_elements_of_a_joined_cluster)
{
    struct pair *p = *state;
    p->nodes[0].peers = p->nodes[1].peers = 0;
    p->nodes[0].config.leader_port = 6379;
    p->nodes[0].config.leader_timeout_ms = 1000;
    pair_start_all(p);
    pair_run(p, 1000);
    assert_string_equal(pair_command(p, 1, "RPUSH l x"), "1");
    pair_run(p, CONFIRM_MS);
    add(p, 0);
    assert_int_equal(trim(p, "LTRIM l -2 -1"), 1);
    mesh_add_peer(&p->nodes[1].node->mesh, bytes_text("10.0.0.1"), 8080);
    assert_everywhere(p, "LLEN l", "2");
    assert_true(has_warned(p, 0) || has_warned(p, 1));
}

PAIR_TEST(1, trim_keeps_the_rest_whichever_allocation_fails)
{
    struct pair *p = start(state, true);
    for (uint64_t call = 1; call < 30; call++) {
        trim(p, "DEL l z");
        add(p, 0);
        struct visitor v;
        assert_true(visitor_open(&v, p, 0));
        failing_allocator_arm(&p->allocator, call);
        session_read(&v.session, pair_now(p, 0), bytes_text("ZREMRANGEBYRANK z 2 -1\n"));
        failing_allocator_disarm(&p->allocator);
        session_close(&v.session);
        assert_string_equal(pair_command(p, 0, "ZRANGE z 0 1"), "2\n0\n1");
    }
}

PAIR_TEST(3, trim_aborts_a_transaction_that_watches_the_key_on_another_node)
{
    struct pair *p = start(state, true);
    pair_command(p, 1, "WATCH l");
    assert_int_equal(trim(p, "LTRIM l 200 -1"), 1);
    pair_run(p, PAIR_STEP_MS);
    pair_command(p, 1, "MULTI");
    pair_command(p, 1, "SET done 1");
    pair_command(p, 1, "EXEC");
    assert_everywhere(p, "EXISTS done", "0");
}
