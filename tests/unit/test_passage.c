/* What an entrance keeps, and what it may send again: docs/internals/failover.md. test_crashes.c has rule 15. */
#include "entrance.h"

#define TERM    ENTRANCE_TERM
#define REQUEST "INCR n\n"
#define REPLY   "1\n"

static const struct checkpoint ANSWERED = {.input = sizeof REQUEST - 1, .output = sizeof REPLY - 1};

static struct ticket resume(struct entrance *e, uint64_t term)
{
    assert_true(passage_may_resume(&e->passage, term));
    entrance_connect(e, term);
    return entrance_ticket(e);
}

static struct ticket fail_over(struct entrance *e)
{
    entrance_lose_leader(e);
    return resume(e, e->passage.term + 1);
}

/* --- rule 1: the kept input --- */

ENTRANCE_TEST(failover_rule_1_the_next_leader_gets_exactly_the_input_after_the_checkpoint)
{
    entrance_send(e, REQUEST "GET a\n");
    entrance_answer(e, REPLY, ANSWERED);
    entrance_lose_leader(e);
    entrance_send(e, "GET b\n");
    struct ticket ticket = resume(e, TERM + 1);
    assert_bytes_are(buffer_bytes(&e->guest->in), "GET a\nGET b\n");
    assert_int_equal(ticket.point.input, ANSWERED.input);
    assert_int_equal(ticket.repeated, strlen(REQUEST "GET a\n"));
    assert_int_equal(ticket.doubt_term, TERM);
}

ENTRANCE_TEST(failover_rule_1_an_entrance_keeps_one_mebibyte_and_no_more)
{
    entrance_send_zeros(e, PASSAGE_KEPT_BYTES);
    fail_over(e);
    entrance_send_zeros(e, 1);
    entrance_lose_leader(e);
    entrance_assert_closed(e, OBSTACLE_INPUT);
}

ENTRANCE_TEST(failover_rule_1_answered_input_never_stands_in_for_dropped_input)
{
    entrance_send_zeros(e, PASSAGE_KEPT_BYTES);
    entrance_send(e, REQUEST);
    entrance_answer(e, "", (struct checkpoint){.input = PASSAGE_KEPT_BYTES});
    entrance_lose_leader(e);
    entrance_assert_closed(e, OBSTACLE_INPUT);
}

ENTRANCE_TEST(failover_rule_1_a_connection_can_resume_again_once_its_dropped_input_is_answered)
{
    entrance_send_zeros(e, PASSAGE_KEPT_BYTES + 1);
    entrance_send(e, REQUEST);
    entrance_answer(e, "", (struct checkpoint){.input = PASSAGE_KEPT_BYTES + 1});
    fail_over(e);
    assert_bytes_are(buffer_bytes(&e->guest->in), REQUEST);
}

ENTRANCE_TEST(failover_rule_1_input_without_memory_for_its_copy_counts_as_dropped)
{
    failing_allocator_arm(&e->here.memory, 1);
    entrance_send(e, REQUEST);
    entrance_send(e, "GET a\n");
    entrance_answer(e, REPLY, ANSWERED);
    assert_bytes_are(buffer_bytes(&e->guest->in), REQUEST "GET a\n");
    fail_over(e);
    assert_bytes_are(buffer_bytes(&e->guest->in), "GET a\n");
}

ENTRANCE_TEST(failover_rule_1_a_connection_closes_if_its_input_would_have_a_hole)
{
    failing_allocator_arm(&e->here.memory, 2); /* the tunnel's copy */
    assert_false(passage_send(&e->passage, e->now, bytes_text(REQUEST)));

    entrance_reset(e);
    entrance_lose_leader(e);
    failing_allocator_arm(&e->here.memory, 1);
    assert_false(passage_send(&e->passage, e->now, bytes_text(REQUEST)));
}

ENTRANCE_TEST(failover_rule_1_an_entrance_reads_no_client_whose_input_cannot_leave)
{
    entrance_send_zeros(e, 2 * TUNNEL_WINDOW_BYTES - 1);
    entrance_deliver(e);
    assert_true(passage_wants_input(&e->passage));
    entrance_send_zeros(e, 1);
    assert_false(passage_wants_input(&e->passage));

    tunnel_take(e->guest);
    entrance_deliver(e);
    assert_true(passage_wants_input(&e->passage));
}

ENTRANCE_TEST(failover_rule_1_an_entrance_learns_when_a_full_tunnel_has_room_again)
{
    entrance_send(e, REQUEST);
    entrance_deliver(e);
    assert_null(tunnels_next_changed(&e->here.changed));

    entrance_reset(e);
    entrance_send_zeros(e, TUNNEL_WINDOW_BYTES);
    entrance_deliver(e);
    assert_ptr_equal(tunnels_next_changed(&e->here.changed), e->passage.tunnel);
}

ENTRANCE_TEST(failover_rule_1_little_input_waits_for_the_next_leader)
{
    entrance_lose_leader(e);
    entrance_send_zeros(e, PASSAGE_WAITING_BYTES - 1);
    assert_true(passage_wants_input(&e->passage));
    entrance_send_zeros(e, 1);
    assert_false(passage_wants_input(&e->passage));
}

ENTRANCE_TEST(failover_rule_1_only_a_small_buffer_outlasts_the_answer_to_its_input)
{
    entrance_send(e, REQUEST);
    entrance_answer(e, REPLY, ANSWERED);
    assert_int_not_equal(e->passage.kept.capacity, 0);
    entrance_send_zeros(e, 100000);
    entrance_answer(e, "", (struct checkpoint){.input = e->passage.input - 1});
    assert_int_equal(buffer_size(&e->passage.kept), 1);
    entrance_answer(e, "", (struct checkpoint){.input = e->passage.input});
    assert_int_equal(e->passage.kept.capacity, 0);
}

ENTRANCE_TEST(failover_rule_1_a_closed_connection_keeps_no_input)
{
    entrance_end_guest(e);
    entrance_send(e, REQUEST);
    passage_end_input(&e->passage);
    assert_int_equal(buffer_size(&e->passage.kept), 0);
    entrance_assert_closed(e, OBSTACLE_NONE);
}

/* --- rule 2: checkpoints --- */

ENTRANCE_TEST(failover_rule_2_a_checkpoint_that_goes_back_closes_the_connection)
{
    entrance_send(e, REQUEST);
    entrance_answer(e, REPLY, ANSWERED);
    entrance_answer(e, "", (struct checkpoint){.input = ANSWERED.input - 1});
    entrance_assert_closed(e, OBSTACLE_NONE);
}

ENTRANCE_TEST(failover_rule_2_a_checkpoint_beyond_the_input_closes_the_connection)
{
    entrance_send(e, REQUEST);
    entrance_answer(e, "", (struct checkpoint){.input = ANSWERED.input + 1});
    entrance_assert_closed(e, OBSTACLE_NONE);
}

static void send_state(struct entrance *e, size_t size)
{
    static uint8_t zeros[CHECKPOINT_STATE_BYTES_MAX];
    buffer_append(&e->guest->checkpoint.state, bytes_of(zeros, size));
    entrance_answer(e, "", (struct checkpoint){});
}

ENTRANCE_TEST(failover_rule_2_a_state_that_the_entrance_cannot_keep_closes_the_connection)
{
    send_state(e, CHECKPOINT_STATE_BYTES_MAX);
    assert_int_equal(fail_over(e).state.size, CHECKPOINT_STATE_BYTES_MAX);
    send_state(e, 1);
    entrance_assert_closed(e, OBSTACLE_NONE);

    entrance_reset(e);
    failing_allocator_arm(&e->here.memory, 2); /* the first copy is the tunnel's */
    send_state(e, 1);
    entrance_assert_closed(e, OBSTACLE_NONE);
}

ENTRANCE_TEST(failover_rule_2_a_ticket_has_the_later_position_of_checkpoint_and_progress)
{

    entrance_answer(e, "", (struct checkpoint){.position = {TERM + 1, 10}});
    tunnels_tell_progress(&e->leader.carrier, (struct oplog_position){TERM + 1, 20});
    entrance_deliver(e);
    assert_int_equal(fail_over(e).point.position.stamp, 20);

    entrance_answer(e, "", (struct checkpoint){.position = {TERM + 2, 40}});
    tunnels_tell_progress(&e->leader.carrier, (struct oplog_position){TERM + 2, 30});
    entrance_deliver(e);
    assert_int_equal(fail_over(e).point.position.stamp, 40);
}

/* Otherwise the search for its receipts would begin after them. */
ENTRANCE_TEST(failover_rule_2_a_leader_that_sends_no_checkpoint_does_not_move_the_position)
{
    entrance_send(e, REQUEST);
    entrance_deliver(e);
    entrance_yield(e);
    resume(e, TERM + 1);
    assert_int_equal(fail_over(e).point.position.term, TERM);
}

ENTRANCE_TEST(failover_rule_2_replies_before_a_checkpoint_reach_a_client_without_room)
{
    entrance_send(e, REQUEST);
    buffer_append(&e->guest->out, bytes_text(REPLY));
    e->guest->checkpoint.point = ANSWERED;
    e->guest->checkpoint.is_set = true;
    tunnel_send(e->guest);
    entrance_deliver(e);
    passage_receive(&e->passage, e->now, &e->replies, false);
    assert_int_equal(buffer_size(&e->replies), 0);

    tunnels_cut_all(&e->here.carrier);
    passage_receive(&e->passage, e->now, &e->replies, false);
    assert_bytes_are(buffer_bytes(&e->replies), REPLY);
    assert_int_equal(e->passage.state, PASSAGE_CUT);
}

/* --- rule 3: obstacles --- */

ENTRANCE_TEST(failover_rule_3_an_obstacle_closes_the_connection)
{
    for (enum obstacle o = OBSTACLE_NONE + 1; o < OBSTACLES; o++) {
        entrance_reset(e);
        entrance_answer(e, "", (struct checkpoint){.obstacle = o});
        entrance_lose_leader(e);
        entrance_assert_closed(e, o);
    }
}

ENTRANCE_TEST(failover_rule_3_the_next_leader_judges_an_obstacle_that_a_receipt_may_have_removed)
{
    for (enum obstacle o = OBSTACLE_NONE + 1; o < OBSTACLES; o++) {
        entrance_reset(e);
        entrance_answer(e, "", (struct checkpoint){.obstacle = o});
        entrance_send(e, REQUEST);
        entrance_lose_leader(e);
        if (o == OBSTACLE_TRANSACTION || o == OBSTACLE_UNFINISHED || o == OBSTACLE_NEWEST_ENTRY)
            assert_int_equal(resume(e, TERM + 1).point.obstacle, o);
        else
            entrance_assert_closed(e, o);
    }
}

ENTRANCE_TEST(failover_rule_3_a_subscriber_of_sentinel_does_not_resume)
{
    e->guest->mark = 1;
    entrance_yield(e);
    entrance_assert_closed(e, OBSTACLE_OBSERVER);
}

/* --- rule 4: final checkpoints --- */

ENTRANCE_TEST(failover_rule_4_input_after_a_final_checkpoint_is_not_in_doubt)
{
    entrance_send(e, REQUEST);
    entrance_answer(e, "", (struct checkpoint){.is_final = true});
    entrance_yield(e);
    struct ticket ticket = resume(e, TERM + 1);
    assert_int_equal(ticket.doubt_term, 0);
    assert_int_equal(ticket.repeated, 0);
    assert_bytes_are(buffer_bytes(&e->guest->in), REQUEST);

    assert_int_equal(fail_over(e).doubt_term, TERM + 1); /* it was final only for its leader */
}

ENTRANCE_TEST(failover_rule_4_a_connection_does_not_return_to_a_term_that_is_over)
{
    entrance_lose_leader(e);
    resume(e, TERM);
    entrance_yield(e);
    assert_false(passage_may_resume(&e->passage, TERM));
    assert_true(passage_may_resume(&e->passage, TERM + 1));
}

ENTRANCE_TEST(failover_rule_4_a_connection_returns_to_a_lone_node_which_has_no_terms)
{
    entrance_lose_leader(e);
    resume(e, 0);
    entrance_yield(e);
    assert_true(passage_may_resume(&e->passage, 0));
}

/* --- rule 7: doubt --- */

ENTRANCE_TEST(failover_rule_7_unanswered_input_goes_to_no_earlier_term)
{
    entrance_send(e, REQUEST);
    entrance_lose_leader(e);
    assert_false(passage_may_resume(&e->passage, TERM - 1));
    assert_true(passage_may_resume(&e->passage, TERM));
}

ENTRANCE_TEST(failover_rule_7_input_that_no_leader_has_got_may_go_to_any_term)
{
    entrance_lose_leader(e);
    entrance_send(e, REQUEST);
    assert_int_equal(resume(e, TERM - 1).doubt_term, 0);
}

ENTRANCE_TEST(failover_rule_7_unanswered_input_of_a_lone_node_stays_in_doubt)
{
    entrance_lose_leader(e);
    resume(e, 0);
    entrance_send(e, REQUEST);
    entrance_lose_leader(e);
    entrance_assert_closed(e, OBSTACLE_DOUBT);
}

/* --- rule 8: the client --- */

ENTRANCE_TEST(failover_rule_8_output_after_the_checkpoint_closes_a_connection_without_input)
{
    entrance_reply(e, "a part of a message");
    entrance_lose_leader(e);
    entrance_assert_closed(e, OBSTACLE_REPLY);
}

ENTRANCE_TEST(failover_rule_8_the_input_of_a_client_that_has_left_goes_to_no_other_leader)
{
    entrance_send(e, REQUEST);
    passage_end_input(&e->passage);
    entrance_deliver(e);
    assert_true(e->guest->ended);
    entrance_lose_leader(e);
    entrance_assert_closed(e, OBSTACLE_ENDED);

    entrance_reset(e);
    entrance_send(e, REQUEST);
    entrance_lose_leader(e);
    passage_end_input(&e->passage);
    entrance_assert_closed(e, OBSTACLE_ENDED);
}

ENTRANCE_TEST(failover_rule_8_the_last_input_reaches_the_leader_unless_the_entrance_drops_it)
{
    for (int drops = 0; drops <= 1; drops++) {
        entrance_reset(e);
        entrance_send(e, REQUEST);
        passage_close(&e->passage, drops);
        entrance_deliver(e);
        assert_bytes_are(buffer_bytes(&e->guest->in), drops ? "" : REQUEST);
    }
}

/* --- rule 9: refused tickets --- */

ENTRANCE_TEST(failover_rule_9_the_entrance_counts_why_a_leader_has_closed_the_connection)
{
    e->guest->refusal = OBSTACLE_REPEAT;
    entrance_end_guest(e);
    entrance_assert_closed(e, OBSTACLE_REPEAT);

    entrance_reset(e);
    fail_over(e);
    entrance_end_guest(e);
    entrance_assert_closed(e, OBSTACLE_NO_ROOM);

    entrance_reset(e);
    fail_over(e);
    entrance_answer(e, "", (struct checkpoint){});
    entrance_end_guest(e); /* as after QUIT */
    entrance_assert_closed(e, OBSTACLE_NONE);
    assert_int_equal(e->counts.resumed, 1);
}

/* Without its ticket, the leader would take the input for that of a new connection, and run it again. */
ENTRANCE_TEST(failover_rule_9_no_input_leaves_without_its_ticket_whichever_allocation_fails)
{
    for (uint64_t n = 1;; n++) {
        entrance_reset(e);
        entrance_send(e, REQUEST);
        entrance_lose_leader(e);
        failing_allocator_arm(&e->here.memory, n);
        bool is_open = passage_open(&e->passage, e->now, &e->here.carrier, TERM + 1,
                                    (struct oplog_position){});
        assert_int_equal(is_open, !failing_allocator_disarm(&e->here.memory));
        if (is_open)
            break;
        entrance_assert_closed(e, OBSTACLE_NO_ROOM);
        for (const struct tunnel *t = e->here.carrier.all; t != nullptr; t = t->hh.next)
            assert_int_equal(buffer_size(&t->ticket) + buffer_size(&t->out), 0);
    }
}

/* --- rule 12: timeouts --- */

ENTRANCE_TEST(failover_rule_12_a_ticket_says_how_long_the_first_unanswered_command_has_waited)
{
    assert_int_equal(fail_over(e).waited_ms, 0);
    entrance_send(e, REQUEST);
    e->now.mono_ms += 100;
    entrance_send(e, "BLPOP jobs 0\n");
    e->now.mono_ms += 20;
    assert_int_equal(passage_ticket(&e->passage, e->now, TERM).waited_ms, 120);

    entrance_answer(e, REPLY, ANSWERED);
    e->now.mono_ms += 30;
    entrance_answer(e, "", ANSWERED);
    assert_int_equal(fail_over(e).waited_ms, 30);
    e->now.mono_ms += UINT32_MAX;
    assert_int_equal(fail_over(e).waited_ms, UINT32_MAX);
}
