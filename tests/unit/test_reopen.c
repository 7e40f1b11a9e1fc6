/* After a rollback, the leader opens its tail again. In these tests no follower gets the tail, so a command that runs has
 * waited for no round trip. */
#include "unit.h"
#include "visitor.h"

#include "kv/data/replica_log.h"
#include "kv/leader/voting.h"

#include <stdio.h>

static void hold_commits(struct pair *p, bool holds)
{
    p->stalled[0][1] = p->stalled[0][2] = holds;
}

/* The visitor's first command stays in the tail. */
static void begin_with_tail(struct pair *p, struct visitor *v, const char *line)
{
    pair_start_with_leader(p);
    assert_true(visitor_open(v, p, 0));
    hold_commits(p, true);
    assert_string_equal(visitor_ask(v, line), "");
}

/* Lets enough time pass for one replica_reopen(). */
static bool runs_at_once(struct visitor *v, const char *line)
{
    const struct replica *r = &visitor_node(v)->replica;
    uint64_t commands = r->counters.commands;
    assert_false(r->log.is_open);
    v->pair->now.mono_ms += 2;
    v->pair->now.wall_ms += 2;
    assert_string_equal(visitor_ask(v, line), "");
    return r->counters.commands > commands;
}

static void end_with_count(struct visitor *v, const char *count)
{
    hold_commits(v->pair, false);
    visitor_wait(v);
    pair_run(v->pair, NODE_TICK_MS);
    for (uint32_t i = 0; i < v->pair->size; i++)
        assert_string_equal(pair_command(v->pair, i, "GET n"), count);
    assert_true(pair_is_equal(v->pair));
    session_close(&v->session);
}

PAIR_TEST(3, reopen_follows_a_sweep_and_the_use_of_local_ports)
{
    struct pair *p = *state;
    struct visitor v;
    begin_with_tail(p, &v, "INCR n\n");
    pair_run(p, NODE_TICK_MS);
    assert_true(runs_at_once(&v, "INCR n\n"));
    assert_string_equal(pair_command(p, 0, "GET n"), "NOT_FOUND");
    assert_true(runs_at_once(&v, "INCR n\n"));
    assert_string_equal(pair_command(p, 0, "SET near 1"), "OK");
    assert_true(runs_at_once(&v, "INCR n\n"));
    assert_string_equal(pair_command(p, 1, "SET far 1"), "OK");
    pair_settle(p);
    assert_true(runs_at_once(&v, "INCR n\n"));
    assert_string_equal(pair_command(p, 0, "GET n"), "NOT_FOUND");
    end_with_count(&v, "5");
}

PAIR_TEST(3, reopen_waits_for_the_commit_if_a_key_of_the_tail_has_changed)
{
    struct visitor v;
    begin_with_tail(*state, &v, "INCR n\n");
    assert_string_equal(pair_command(*state, 0, "INCR n"), "1");
    assert_false(runs_at_once(&v, "INCR n\n"));
    end_with_count(&v, "3");
}

PAIR_TEST(3, reopen_waits_for_the_commit_after_a_flush)
{
    struct visitor v;
    begin_with_tail(*state, &v, "SET k v\n");
    assert_string_equal(pair_command(*state, 0, "FLUSHALL"), "OK");
    assert_false(runs_at_once(&v, "INCR n\n"));
    end_with_count(&v, "1");
}

PAIR_TEST(3, reopen_happens_at_most_once_in_a_millisecond)
{
    struct visitor v;
    begin_with_tail(*state, &v, "INCR n\n");
    pair_command(*state, 0, "GET n");
    assert_true(runs_at_once(&v, "INCR n\n"));
    pair_command(*state, 0, "GET n");
    visitor_ask(&v, "INCR n\n");
    assert_false(visitor_node(&v)->replica.log.is_open);
    end_with_count(&v, "3");
}

PAIR_TEST(3, reopen_wakes_a_local_client_that_has_not_seen_the_tail)
{
    struct pair *p = *state;
    struct visitor v;
    begin_with_tail(p, &v, "RPUSH jobs first\n");
    assert_string_equal(pair_command(p, 0, "BLPOP jobs 0"), "");
    visitor_ask(&v, "INCR n\n");
    assert_string_equal(pair_replies(p, 0), "");
    hold_commits(p, false);
    visitor_wait(&v);
    assert_non_null(strstr(pair_replies(p, 0), "first"));
    end_with_count(&v, "1");
}

static void *refuse_memory(struct allocator *, void *, size_t)
{
    return nullptr;
}

static void reopen_without_memory(struct pair *p)
{
    struct allocator before = p->allocator.allocator;
    assert_string_equal(pair_command(p, 0, "DBSIZE"), "0");
    p->allocator.allocator.resize = refuse_memory;
    replica_reopen(&p->nodes[0].node->replica, pair_now(p, 0));
    p->allocator.allocator = before;
}

/* The store keeps a small undo log after a rollback, and frees a large one. Without an undo log, it cannot roll back. */
PAIR_TEST(3, reopen_without_memory_loses_no_record)
{
    struct pair *p = *state;
    struct visitor v;
    char line[32];
    begin_with_tail(p, &v, "SET first v\n");
    const struct oplog *log = &visitor_node(&v)->replica.log;
    reopen_without_memory(p);
    assert_false(log->is_open);
    assert_true(runs_at_once(&v, "INCR n\n"));
    for (unsigned i = 0; i < 5000; i++) {
        snprintf(line, sizeof line, "SET key%u v\n", i);
        session_read(&v.session, pair_now(p, 0), bytes_text(line));
    }
    visitor_wait(&v);
    pair_tick(p);
    reopen_without_memory(p);
    assert_true(log->is_partial && log->must_close);
    end_with_count(&v, "1");
    assert_string_equal(pair_command(p, 0, "DBSIZE"), "5002");
}

static struct allocator unlimited;

static void *refuse_large(struct allocator *allocator, void *pointer, size_t size)
{
    return size < 20000 ? unlimited.resize(allocator, pointer, size) : nullptr;
}

/* A delta could take the entry from the tail before the next attempt. */
PAIR_TEST(3, commit_without_memory_writes_the_merged_records_once)
{
    struct pair *p = *state;
    struct visitor v;
    struct record rec;
    begin_with_tail(p, &v,
                    "EVAL \"redis.call('SET','small','v') "
                    "redis.call('SET','large',string.rep('v',30000))\" 0\n");
    struct node *node = visitor_node(&v);
    struct replica *r = &node->replica;
    assert_string_equal(pair_command(p, 0, "DBSIZE"), "0");
    r->outbox.open = true;
    assert_int_equal(outbox_reserve(&r->outbox, 1u << 20), 0);
    unlimited = p->allocator.allocator;
    p->allocator.allocator.resize = refuse_large;
    for (unsigned i = 0; i < 2; i++)
        follower_apply(&node->mesh, pair_now(p, 0), r->log.now.end);
    p->allocator.allocator = unlimited;
    r->outbox.open = false;
    assert_true(store_find_in(r->store, 0, bytes_text("small"), &rec));
    assert_true(oplog_has_tail(&r->log));
    assert_int_equal(r->outbox.records, 1);
    assert_true(record_read(&rec, buffer_bytes(&r->outbox.batch)) > 0);
    assert_true(bytes_equal(rec.key, bytes_text("small")));
    end_with_count(&v, "NOT_FOUND");
    assert_string_equal(pair_command(p, 0, "DBSIZE"), "2");
}
