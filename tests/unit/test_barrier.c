/* Each condition of a barrier holds it up by itself. */
#include "confirming.h"
#include "unit.h"

#include "kv/peer/barrier.h"
#include "kv/peer/blank.h"

static const struct barrier_goal ALL = {.need = BARRIER_NEEDS_ALL};
static const struct barrier_goal MAJORITY = {.need = BARRIER_NEEDS_MAJORITY};

/* Who answers the barrier's questions. */
enum { NOBODY = 0, B = 1, C = 2, SETTLED = 4 };

static void answer(struct confirming *t, struct member *m, unsigned who)
{
    confirming_set(&m->confirmed, t->replica->origin, t->replica->acks_wanted);
    if ((who & SETTLED) != 0)
        m->settled_stamp = t->replica->acks_wanted;
}

/* Returns the outcome of a new barrier after so much time. */
static enum barrier_outcome after(struct confirming *t, uint64_t ms, struct barrier_goal goal,
                                  unsigned who)
{
    struct barrier b;
    barrier_init(&b, t->mesh);
    barrier_begin(&b, goal, t->time);
    enum barrier_outcome outcome = barrier_step(&b, t->time);
    for (uint64_t passed = 0; passed < ms && outcome == BARRIER_WAITS; passed += 100) {
        if ((who & B) != 0)
            answer(t, t->b, who);
        if ((who & C) != 0)
            answer(t, t->c, who);
        t->time.mono_ms += 100;
        t->time.wall_ms += 100;
        outcome = barrier_step(&b, t->time);
    }
    barrier_close(&b);
    return outcome;
}

static bool passes(struct confirming *t, struct barrier_goal goal, unsigned who)
{
    enum barrier_outcome outcome = after(t, BARRIER_TIMEOUT_MS, goal, who);
    assert_int_not_equal(outcome, BARRIER_WAITS);
    return outcome == BARRIER_PASSED;
}

CONFIRMING_TEST(barrier_needs_new_confirmations_of_as_many_as_its_goal_says)
{
    struct confirming *t = *state;
    assert_true(passes(t, ALL, B | C));
    assert_false(passes(t, ALL, B));
    assert_true(passes(t, MAJORITY, B));
    assert_false(passes(t, MAJORITY, NOBODY));
    confirming_unlink(t->b);
    confirming_unlink(t->c);
    assert_false(passes(t, MAJORITY, NOBODY));
    assert_int_equal(after(t, 0, (struct barrier_goal){}, NOBODY), BARRIER_PASSED);
}

CONFIRMING_TEST(barrier_waits_a_while_for_each_linked_member)
{
    struct confirming *t = *state;
    assert_int_equal(after(t, BARRIER_PATIENCE_MS - 100, MAJORITY, B), BARRIER_WAITS);
    confirming_unlink(t->c);
    assert_int_equal(after(t, 100, MAJORITY, B), BARRIER_PASSED);
}

CONFIRMING_TEST(barrier_counts_a_confirmation_only_after_all_have_the_record)
{
    struct confirming *t = *state;
    struct barrier b;
    struct barrier_goal goal = {BARRIER_NEEDS_ALL, {.origin = CONFIRMING_WRITER, .stamp = t->now}};
    confirming_limit(t->c, CONFIRMING_WRITER, t->past);
    assert_false(passes(t, goal, B | C));
    barrier_init(&b, t->mesh);
    barrier_begin(&b, goal, t->time);
    assert_int_equal(barrier_step(&b, t->time), BARRIER_WAITS);
    confirming_limit(t->c, CONFIRMING_WRITER, t->now);
    for (int round = 0; round < 2; round++) {
        answer(t, t->b, B);
        answer(t, t->c, C);
        assert_int_equal(barrier_step(&b, t->time), round == 0 ? BARRIER_WAITS : BARRIER_PASSED);
    }
    barrier_close(&b);
}

CONFIRMING_TEST(barrier_counts_no_member_whose_disk_fails)
{
    struct confirming *t = *state;
    t->c->refusals = REPLICA_DISK_FAILS;
    assert_false(passes(t, ALL, B | C));
}

CONFIRMING_TEST(barrier_waits_for_all_that_the_confirming_members_had)
{
    struct confirming *t = *state;
    confirming_limit(t->c, CONFIRMING_WRITER, t->now + 2);
    assert_false(passes(t, ALL, B | C));
    assert_true(passes(t, MAJORITY, B));
}

CONFIRMING_TEST(barrier_without_tails_waits_for_the_tail_of_each_node)
{
    struct confirming *t = *state;
    struct barrier_goal goal = {.need = BARRIER_NEEDS_ALL, .without_tails = true};
    assert_false(passes(t, goal, B | C));
    assert_true(passes(t, goal, B | C | SETTLED));
    confirming_add_tail(t, t->now);
    assert_false(passes(t, goal, B | C | SETTLED));
    assert_true(passes(t, ALL, B | C));
}

CONFIRMING_TEST(barrier_waits_for_a_paused_request)
{
    struct confirming *t = *state;
    t->replica->request.paused = true;
    assert_false(passes(t, ALL, B | C));
    t->replica->request.paused = false;
}

CONFIRMING_TEST(barrier_needs_a_member_that_has_timed_out_and_counts_no_removed_one)
{
    struct confirming *t = *state;
    confirming_unlink(t->c);
    t->c->membership.state = MEMBERSHIP_TIMED_OUT;
    assert_false(passes(t, ALL, B));
    t->c->membership.state = MEMBERSHIP_REMOVED;
    confirming_limit(t->c, CONFIRMING_WRITER, t->now + 2);
    assert_true(passes(t, ALL, B));
    assert_false(passes(t, MAJORITY, NOBODY));
}

CONFIRMING_TEST(barrier_waits_for_the_third_node_if_one_of_two_has_lost_its_data)
{
    struct confirming *t = *state;
    t->b->refusals = MEMBER_IS_BLANK;
    assert_false(passes(t, MAJORITY, B));
    t->b->refusals = 0;
    t->replica->refilling = true;
    assert_false(passes(t, MAJORITY, B));
    t->c->refusals = REPLICA_DISK_FAILS;
    assert_true(passes(t, MAJORITY, B));
}

CONFIRMING_TEST(barrier_tells_if_the_linked_majority_has_lost_data)
{
    struct confirming *t = *state;
    t->b->refusals = t->c->refusals = MEMBER_IS_BLANK;
    assert_false(barrier_majority_lost_data(t->mesh)); /* no other node has more */
    confirming_unlink(t->c);
    assert_true(barrier_majority_lost_data(t->mesh));
    t->b->refusals = 0;
    assert_false(barrier_majority_lost_data(t->mesh));
    confirming_unlink(t->b);
    assert_false(barrier_reaches_majority(t->mesh));
    assert_false(barrier_majority_lost_data(t->mesh));
}

CONFIRMING_TEST(barrier_needs_most_of_the_old_and_of_the_new_voters)
{
    struct confirming *t = *state;
    struct election *e = &t->mesh->election;
    confirming_unlink(t->c);
    e->self.leader_port = 6379;
    e->quorum.rules = QUORUM_ROSTER;
    for (enum roster_set set = 0; set < ROSTER_SETS; set++) {
        e->quorum.sizes[set] = 2;
        e->own.seats[set].is_own = t->to_b.vote.seats[set].is_own = true;
    }
    for (enum roster_set set = 0; set < ROSTER_SETS; set++) {
        assert_false(barrier_majority_lost_data(t->mesh));
        t->to_b.vote.seats[set].is_own = false;
        assert_true(barrier_majority_lost_data(t->mesh));
        t->to_b.vote.seats[set].is_own = true;
    }
}

CONFIRMING_TEST(barrier_expects_a_leader_port_at_a_voter_that_it_has_not_met)
{
    struct confirming *t = *state;
    t->replica->log.voters.roster.count = 1;
    assert_false(barrier_may_elect(t->mesh));
    t->b->origin = 0;
    assert_true(barrier_may_elect(t->mesh));
    t->replica->log.voters.roster.count = 0;
    assert_false(barrier_may_elect(t->mesh));
}
