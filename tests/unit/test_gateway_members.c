/* What a gateway recalls of the members, and which of them it reports as unreachable. */
#include "lobby.h"

struct saved {
    uint8_t bytes[GATEWAY_MEMORY_BYTES];
    size_t size;
};

static bool is_dialled(struct lobby *l, const struct gateway_carrier *c)
{
    while (gateway_next_dial(l->gateway, l->now) != nullptr)
        ;
    return c->state == GATEWAY_CARRIER_DIALS;
}

/* Returns the place of the carrier that the gateway will add. */
static struct gateway_carrier *replace_third(struct lobby *l)
{
    l->news.places[2].host = bytes_text("10.0.0.4");
    return &l->gateway->carriers[3];
}

static struct bytes save_and_restart(struct lobby *l, struct saved *s)
{
    l->gateway->config.keeps_members = true;
    replace_third(l);
    lobby_lead(l, l->a);
    s->size = buffer_size(&l->gateway->memory);
    memcpy(s->bytes, buffer_bytes(&l->gateway->memory).data, s->size);
    lobby_reset(l);
    return bytes_of(s->bytes, s->size);
}

static struct gateway_carrier *restart_and_recall(struct lobby *l)
{
    struct saved s;
    const struct bytes memory = save_and_restart(l, &s);
    assert_true(gateway_recall(l->gateway, l->now, memory));
    return &l->gateway->carriers[3];
}

LOBBY_TEST(gateway_dials_a_recalled_member_after_the_given_addresses)
{
    struct gateway_carrier *recalled = restart_and_recall(l);
    assert_false(is_dialled(l, recalled));
    lobby_pass(l, 1000);
    assert_true(is_dialled(l, recalled));
    lobby_lead(l, recalled);
    assert_ptr_equal(l->gateway->leader, recalled);
}

LOBBY_TEST(gateway_takes_another_cluster_only_from_a_given_address)
{
    struct gateway_carrier *recalled = restart_and_recall(l);
    l->news.cluster = bytes_text("theirs");
    lobby_lead(l, recalled);
    assert_null(l->gateway->leader);
    l->news.cluster = bytes_text("ours");
    l->news.marks[0]++;
    lobby_lead(l, recalled);
    assert_null(l->gateway->leader);
    lobby_lead(l, l->a);
    assert_ptr_equal(l->gateway->leader, l->a);
    assert_false(recalled->is_named);
}

LOBBY_TEST(gateway_recalls_nothing_that_is_damaged_foreign_or_late)
{
    struct saved s;
    const struct bytes memory = save_and_restart(l, &s);
    for (size_t i = 0; i < s.size; i++) {
        assert_false(gateway_recall(l->gateway, l->now, bytes_of(s.bytes, i)));
        s.bytes[i] ^= 1;
        assert_false(gateway_recall(l->gateway, l->now, memory));
        s.bytes[i] ^= 1;
    }
    l->gateway->config.user = "another";
    assert_false(gateway_recall(l->gateway, l->now, memory));
    l->gateway->config.user = nullptr;
    lobby_lead(l, l->a);
    assert_true(gateway_recall(l->gateway, l->now, memory));
    assert_int_equal(l->gateway->carrier_count, 3);
    assert_true(gateway_add_address(l->gateway, "10.0.0.9", LOBBY_PORT));
    assert_false(gateway_recall(l->gateway, l->now, memory));
}

static bool reports(struct lobby *l)
{
    struct gateway_carrier *leader = l->gateway->leader;
    buffer_close(&leader->out);
    lobby_greet(l, leader);
    return buffer_size(&leader->out) > 0;
}

LOBBY_TEST(gateway_reports_a_new_member_until_it_answers)
{
    struct gateway_carrier *added = replace_third(l);
    lobby_lead(l, l->a);
    lobby_break(l, l->c);
    assert_true(is_dialled(l, added));
    assert_false(reports(l));
    lobby_break(l, added);
    assert_true(reports(l));
    lobby_pass(l, 5500);
    assert_true(is_dialled(l, added));
    lobby_hint(l, l->b);
    lobby_say(l, added, "-LOADING it joins\r\n");
    assert_false(reports(l));
}

LOBBY_TEST(gateway_tries_each_member_again_after_a_minute)
{
    lobby_lead(l, l->a);
    lobby_hint(l, l->b);
    lobby_pass(l, 59000);
    assert_false(is_dialled(l, l->b));
    lobby_pass(l, 2000);
    assert_true(is_dialled(l, l->b));
}

LOBBY_TEST(gateway_reports_no_member_that_it_may_reach_by_an_alias)
{
    struct gateway_carrier *hidden = replace_third(l);
    lobby_lead(l, l->a);
    lobby_hint(l, l->c);
    lobby_break(l, hidden);
    assert_false(reports(l));
}

LOBBY_TEST(gateway_behind_a_balancer_neither_tries_nor_reports_members)
{
    struct gateway_carrier *hidden = replace_third(l);
    lobby_lead(l, l->c);
    assert_false(is_dialled(l, hidden));
    lobby_break(l, hidden);
    assert_false(reports(l));
}

/* --- a stranger at a member's address --- */

/* a has led, and has died. b has answered for our cluster, and now has another one. */
static void lose_leader_beside_stranger(struct lobby *l)
{
    lobby_lead(l, l->a);
    lobby_hint(l, l->b);
    lobby_hint(l, l->c);
    lobby_break(l, l->a);
    lobby_connect(l, l->a);
    lobby_break(l, l->a);
    l->news.marks[0]++;
}

LOBBY_TEST(gateway_stays_with_its_cluster_while_another_address_may_lead_there)
{
    enum { UNTRIED, WAITS, HAS_NO_LEADER, LOADS, CASES };
    for (int c = 0; c < CASES; c++) {
        lobby_reset(l);
        lose_leader_beside_stranger(l);
        if (c == WAITS)
            lobby_connect(l, l->c);
        if (c >= HAS_NO_LEADER)
            lobby_say(l, l->c, c == LOADS ? "-LOADING data\r\n" : "-LOADING no leader: few\r\n");
        lobby_lead(l, l->b);
        assert_null(l->gateway->leader);
        l->news.marks[0]--;
        lobby_lead(l, l->c);
        assert_ptr_equal(l->gateway->leader, l->c);
        assert_false(l->b->vouches); /* so the stranger stays out if the whole cluster stops */
    }
}

LOBBY_TEST(gateway_takes_a_new_cluster_once_no_address_has_the_old_one)
{
    enum { DEAD, REBUILT, REFUSES, CASES };
    for (int c = 0; c < CASES; c++) {
        lobby_reset(l);
        lose_leader_beside_stranger(l);
        lobby_connect(l, l->c);
        if (c == DEAD)
            lobby_break(l, l->c);
        else if (c == REBUILT)
            lobby_hint(l, l->c);
        else
            lobby_say(l, l->c, "-WRONGPASS no\r\n");
        lobby_lead(l, l->b);
        assert_ptr_equal(l->gateway->leader, l->b);
        assert_true(l->c->vouches);
    }
}

LOBBY_TEST(gateway_owes_its_goodbye_until_a_leader_has_greeted_it_again)
{
    assert_false(gateway_owes_goodbye(l->gateway, l->now));
    lobby_lead(l, l->a);
    gateway_say_goodbye(l->gateway);
    lobby_break(l, l->a);
    assert_true(gateway_owes_goodbye(l->gateway, l->now));
    assert_false(gateway_owes_goodbye(
        l->gateway, (struct moment){.mono_ms = l->now.mono_ms + LOBBY_ELECTION_MS}));
    l->news.term++;
    lobby_lead(l, l->b);
    assert_true(gateway_owes_goodbye(l->gateway, l->now));
    lobby_greet(l, l->b);
    assert_false(gateway_owes_goodbye(l->gateway, l->now));
}
