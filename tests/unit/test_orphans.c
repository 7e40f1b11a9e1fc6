/* After unconfirmed drops, no part stays without the expiry under which it was written. */
#include "pair.h"
#include "unit.h"

#define AWAY_MS 25000u /* long enough for an unconfirmed drop, and for two scrubs */

enum { A, B, C };

/* Each type with parts. A line has the number of the write, which is also the number of the key's element. */
static const char *const ADDS[] = {"HSET k0 f%u v",      "SADD k1 m%u",    "ZINCRBY k2 1 m%u",
                                   "RPUSH k3 %u",        "INCRBY k4 %u",   "PFADD k5 e%u",
                                   "SETBIT k6 %u0000 1", "XADD k7 * f %u", "HINCRBY k8 f %u"};
#define KEYS (unsigned)(sizeof ADDS / sizeof ADDS[0])

static void add(struct pair *p, uint32_t node, unsigned number)
{
    char line[64];
    for (unsigned i = 0; i < KEYS; i++) {
        snprintf(line, sizeof line, ADDS[i], number);
        assert_null(strstr(pair_command(p, node, line), "ERR"));
    }
}

/* format: has one %u. reply: NULL = any. */
static void each(struct pair *p, uint32_t node, const char *format, const char *reply)
{
    char line[64];
    for (unsigned i = 0; i < KEYS; i++) {
        snprintf(line, sizeof line, format, i);
        const char *got = pair_command(p, node, line);
        if (reply != nullptr && strcmp(got, reply) != 0)
            fail_msg("%s on %s: %s, not %s", line, p->nodes[node].name, got, reply);
    }
}

/* full: bits of the nodes whose --tombstone-memory is always full. */
static void start(struct pair *p, unsigned full)
{
    for (uint32_t i = 0; i < p->size; i++)
        p->nodes[i].config.tombstone_memory_bytes = (full >> i) & 1;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_command(p, A, "SET live 1"); /* an empty node compares no lists */
}

static void assert_everywhere(struct pair *p, const char *format, const char *reply)
{
    for (uint32_t i = 0; i < p->size; i++) {
        each(p, i, format, reply);
        assert_int_equal(pair_info(p, i, "divergence_repaired"), 0);
    }
    assert_true(pair_is_equal(p));
}

/* The last write of a run that has died is in no vector. It reaches A without the expiry, which A has dropped. */
PAIR_TEST(2, orphans_a_write_that_no_vector_covers_goes_with_the_expiry)
{
    struct pair *p = *state;
    start(p, 1u << A | 1u << B);
    struct replica *a = &p->nodes[A].node->replica, *b = &p->nodes[B].node->replica;
    struct record own, stray = {.key = bytes_text("k1"),
                                .part = bytes_text("stray"),
                                .kind = RECORD_MEMBER,
                                .stamp = stamp_of_wall(p->now.wall_ms),
                                .origin = 999};
    pair_command(p, A, "SADD k1 m\nPEXPIRE k1 1000");
    pair_settle(p);
    b->unconfirmed_stamp = a->last_write;
    pair_run(p, 2000);
    assert_int_equal(replica_receive(b, &stray), 0);
    for (unsigned i = 0; i < AWAY_MS / 100 && (store_find_in(a->store, 0, stray.key, &own) ||
                                               store_find_in(b->store, 0, stray.key, &own));
         i++)
        pair_run(p, 100);
    assert_int_equal(replica_receive(a, &stray), 0);
    pair_run(p, AWAY_MS);
    assert_everywhere(p, "PTTL k%u", "-2");
}

/* B adds under the expiry, while A deletes the keys. Neither hears the other. */
static void add_and_delete(struct pair *p, unsigned full, const char *expire, const char *delete)
{
    start(p, full);
    add(p, A, 1);
    each(p, A, expire, "1");
    pair_run(p, 1000);
    pair_cut(p, A, B);
    each(p, A, delete, nullptr);
    pair_run(p, 100);
    pair_command(p, B, "DEL other");
    pair_run(p, AWAY_MS);
    add(p, B, 2);
}

/* The backlogs no longer have the writes, so deltas bring them. */
static void heal(struct pair *p)
{
    for (uint32_t i = A; i <= B; i++) {
        struct backlog *backlog = &p->nodes[i].node->replica.backlog;
        backlog_skip(backlog, backlog->last);
    }
    pair_reset(p, A, B);
    pair_heal(p, A, B);
    pair_run(p, AWAY_MS);
}

/* As if a delta had come, and the link had broken before the one in the other direction. */
static void copy_records(struct pair *p, uint32_t from, uint32_t to)
{
    struct store_cursor c;
    struct record rec;
    uint32_t work = 0;
    store_pass_begin(&c, p->nodes[from].node->replica.store, STORE_RECORDS, 0, STORE_PARTITIONS);
    while (store_pass_next(&c, &work, UINT32_MAX, &rec))
        assert_int_equal(replica_receive(&p->nodes[to].node->replica, &rec), 0);
    store_cursor_close(&c);
}

/* On B, the expiry of A replaces that of B's own write. A drops the key before it gets this write. */
PAIR_TEST(2, orphans_an_unseen_write_expires_although_a_newer_expiry_was_dropped)
{
    struct pair *p = *state;
    start(p, 1u << A);
    pair_cut(p, A, B);
    pair_run(p, AWAY_MS);
    add(p, B, 1);
    each(p, B, "PEXPIRE k%u 1000", "1");
    pair_run(p, 100);
    add(p, A, 2);
    each(p, A, "PEXPIRE k%u 1000", "1");
    copy_records(p, A, B);
    /* The clock of B stands still, as if B were down. So B compares the keys before its sweep hides them. */
    for (unsigned ms = 0; ms < AWAY_MS; ms += 100) {
        p->nodes[B].clock_ahead_ms -= 100;
        pair_run(p, 100);
    }
    p->nodes[B].clock_ahead_ms = 0;
    assert_int_equal(store_part_count(p->nodes[A].node->replica.store), 0);
    heal(p);
    assert_everywhere(p, "PTTL k%u", "-2");
}

PAIR_TEST(2, orphans_an_unseen_write_keeps_its_expiry_if_the_delete_was_dropped)
{
    struct pair *p = *state;
    add_and_delete(p, 1u << A | 1u << B, "EXPIRE k%u 100", "DEL k%u");
    heal(p);
    assert_everywhere(p, "EXISTS k%u", "1");
    pair_run(p, 50000);
    assert_everywhere(p, "PTTL k%u", "-2");
}

PAIR_TEST(2, orphans_an_unseen_write_that_has_expired_does_not_return)
{
    struct pair *p = *state;
    add_and_delete(p, 1u << A, "EXPIRE k%u 30", "DEL k%u");
    pair_run(p, AWAY_MS);
    heal(p);
    assert_everywhere(p, "PTTL k%u", "-2");
}

PAIR_TEST(2, orphans_the_old_expiry_does_not_end_a_later_life)
{
    struct pair *p = *state;
    add_and_delete(p, 1u << A, "EXPIRE k%u 100", "DEL k%u");
    add(p, A, 3);
    heal(p);
    assert_everywhere(p, "TTL k%u", "-1");
}

PAIR_TEST(2, orphans_a_late_delete_removes_what_was_written_under_the_expiry)
{
    struct pair *p = *state;
    add_and_delete(p, 1u << B, "EXPIRE k%u 1000", "DEL k%u");
    heal(p);
    assert_everywhere(p, "PTTL k%u", "-2");
}

PAIR_TEST(2, orphans_a_late_flush_removes_what_was_written_under_the_expiry)
{
    struct pair *p = *state;
    add_and_delete(p, 1u << B, "EXPIRE k%u 1000", "FLUSHDB\nEXISTS k%u");
    heal(p);
    assert_everywhere(p, "PTTL k%u", "-2");
}

PAIR_TEST(2, orphans_a_late_delete_leaves_the_next_life)
{
    struct pair *p = *state;
    add_and_delete(p, 1u << B, "EXPIRE k%u 1000", "DEL k%u");
    add(p, A, 3);
    heal(p);
    assert_everywhere(p, "PTTL k%u", "-1");
    assert_string_equal(pair_command(p, B, "HLEN k0\nHGET k0 f3\nGET k4"), "1\nv\n3");
}

PAIR_TEST(2, orphans_a_counter_keeps_the_expiry_of_its_value)
{
    struct pair *p = *state;
    start(p, 1u << A);
    pair_command(p, A, "SETEX n 100 10");
    pair_run(p, 1000);
    pair_cut(p, A, B);
    pair_command(p, A, "DEL n");
    pair_command(p, B, "INCR n");
    pair_run(p, AWAY_MS);
    heal(p);
    for (uint32_t i = A; i <= B; i++)
        assert_string_equal(pair_command(p, i, "GET n\nTTL n"), "1\n49");
}

/* A rate limiter sets the expiry only if INCR returns 1. So the counter must never show without it. */
PAIR_TEST(2, orphans_an_unseen_increment_brings_its_expiry_before_any_comparison)
{
    struct pair *p = *state;
    start(p, 1u << A);
    pair_command(p, B, "INCR hits\nEXPIRE hits 100");
    pair_run(p, 1000);
    pair_cut(p, A, B);
    pair_command(p, A, "DEL hits");
    pair_run(p, AWAY_MS);
    const struct replica *b = &p->nodes[B].node->replica;
    pair_command(p, B, "INCR hits");
    uint64_t records = b->changed_records;
    pair_command(p, B, "INCR hits");
    assert_int_equal(b->changed_records, records + 1); /* the expiry is repeated only once */
    copy_records(p, B, A);
    assert_string_equal(pair_command(p, A, "INCR hits"), "4");
    heal(p);
    pair_run(p, 60000);
    for (uint32_t i = A; i <= B; i++)
        assert_string_equal(pair_command(p, i, "PTTL hits"), "-2");
}

PAIR_TEST(2, orphans_a_repeated_expiry_that_has_passed_does_not_end_a_later_life)
{
    struct pair *p = *state;
    start(p, 1u << A);
    each(p, B, "INCR k%u", "1");
    each(p, B, "EXPIRE k%u 30", "1");
    pair_run(p, 1000);
    pair_cut(p, A, B);
    each(p, A, "DEL k%u", "1");
    pair_run(p, AWAY_MS);
    each(p, B, "INCR k%u", "2");
    add(p, A, 3);
    add(p, A, 4);
    pair_run(p, AWAY_MS);
    heal(p);
    assert_everywhere(p, "TTL k%u", "-1");
}

PAIR_TEST(2, orphans_a_volatile_policy_does_not_evict_a_later_life_without_an_expiry)
{
    struct pair *p = *state;
    for (uint32_t i = A; i <= B; i++)
        p->nodes[i].config.eviction_policy = EVICTION_VOLATILE_LRU;
    add_and_delete(p, 1u << A, "EXPIRE k%u 100", "DEL k%u");
    add(p, A, 3);
    heal(p);
    assert_everywhere(p, "TTL k%u", "-1");
}

/* B first compares with C, which has the delete but not the next life. So B writes the old expiry again. */
PAIR_TEST(3, orphans_an_expiry_that_a_comparison_has_repeated_does_not_end_a_later_life)
{
    struct pair *p = *state;
    pair_cut(p, B, C);
    add_and_delete(p, 1u << A | 1u << C, "EXPIRE k%u 200", "DEL k%u");
    pair_cut(p, A, C);
    add(p, A, 3);
    pair_heal(p, B, C);
    pair_run(p, AWAY_MS);
    each(p, C, "EXISTS k%u", "1");
    pair_heal(p, A, C);
    heal(p);
    assert_everywhere(p, "TTL k%u", "-1");
}
