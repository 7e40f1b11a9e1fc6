/* A client increments a field, and then calls HEXPIRE. The increment must expire, whatever arrives in between. */
#include "pair.h"
#include "unit.h"

#define DEADLINE_MS 30000U
#define EXPIRE_CALL "HPEXPIRE h 30000 FIELDS 1 f"

enum { A, B, C };

static struct pair *started(void **state)
{
    pair_start_all(*state);
    pair_run(*state, 7000);
    return *state;
}

static void assert_all(struct pair *p, const char *line, const char *answer)
{
    for (uint32_t node = A; node < p->size; node++)
        assert_string_equal(pair_command(p, node, line), answer);
}

/* A begins a counter with these commands, and C deletes it. Then B, which has seen neither, adds 1.
 * In the end, B has A's counter, but not C's delete. */
static void count_beside_a_delete(struct pair *p, const char *commands)
{
    pair_cut(p, A, B);
    pair_cut(p, B, C);
    pair_command(p, A, commands);
    pair_run(p, 100);
    pair_cut(p, A, C);
    assert_string_equal(pair_command(p, C, "HDEL h f"), "1");
    pair_run(p, 100);
    assert_string_equal(pair_command(p, B, "HINCRBY h f 1"), "1");
    pair_heal(p, A, B);
    pair_run(p, 100);
    assert_string_equal(pair_command(p, B, "HGET h f"), "11");
}

static void deliver_the_delete(struct pair *p)
{
    pair_heal(p, A, C);
    pair_heal(p, B, C);
    pair_run(p, 3000);
}

PAIR_TEST(3, field_renewal_stays_with_an_increment_that_outlives_the_first_deadline)
{
    struct pair *p = started(state);
    count_beside_a_delete(p, "HINCRBY h f 10\nHEXPIRE h 900 FIELDS 1 f");
    pair_command(p, B, EXPIRE_CALL);
    deliver_the_delete(p);
    assert_all(p, "HGET h f", "1");
    pair_run(p, DEADLINE_MS);
    assert_all(p, "EXISTS h", "0");
}

/* HEXPIRE finds no field. The delete then removes the deadline that hides B's increment. */
PAIR_TEST(3, field_increment_that_a_late_deadline_hides_from_hexpire_does_not_return)
{
    struct pair *p = started(state);
    count_beside_a_delete(p, "HINCRBY h f 10\nHPEXPIRE h 500 FIELDS 1 f");
    pair_run(p, 500);
    assert_string_equal(pair_command(p, B, "HEXISTS h f"), "0");
    pair_command(p, B, EXPIRE_CALL);
    deliver_the_delete(p);
    assert_all(p, "EXISTS h", "0");
    pair_run(p, DEADLINE_MS);
    assert_all(p, "EXISTS h", "0");
}

/* B's field begins after the key has expired, so it returns as soon as the old life is deleted. */
PAIR_TEST(2, field_that_a_late_expiry_of_its_key_hides_gets_its_deadline)
{
    struct pair *p = started(state);
    pair_cut(p, A, B);
    pair_command(p, A, "HSET h g 1\nPEXPIRE h 100");
    pair_run(p, 500);
    assert_string_equal(pair_command(p, B, "HINCRBY h f 1"), "1");
    p->stalled[A][B] = false;
    pair_settle(p);
    assert_string_equal(pair_command(p, B, "HEXISTS h f"), "0");
    pair_command(p, B, EXPIRE_CALL);
    pair_heal(p, A, B);
    pair_run(p, DEADLINE_MS / 2);
    assert_all(p, "HLEN h\nHGET h f", "1\n1");
    pair_run(p, DEADLINE_MS / 2);
    assert_all(p, "EXISTS h", "0");
}
