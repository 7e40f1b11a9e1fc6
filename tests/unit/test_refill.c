/* After damage to its disk, a node trusts only a comparison with a peer that has had its data. */
#include "comparing.h"
#include "unit.h"

COMPARING_TEST(refill_serves_no_delta)
{
    struct comparing *c = *state;
    comparing_dial(c);
    c->f.node->replica.refilling = true;
    peer_ask(&c->f.x, nullptr);
    situation_assert_ended(&c->f, "must first get its own data back");
}

static void meet_empty_peer(struct comparing *c, struct vector *witnesses, bool has_remains)
{
    struct replica *r = &c->f.node->replica;
    comparing_vector(c, witnesses, 1, 0);
    r->refilling = true;
    r->has_remains = has_remains;
    r->before_damage = witnesses;
    peer_open(&c->f.x, c->f.node, c->f.pair.now, LINK_RECEIVER);
    peer_hello(&c->f.x, nullptr, 0);
}

static void assert_witness_refills(struct comparing *c, struct vector *witnesses)
{
    struct replica *r = &c->f.node->replica;
    assert_null(c->f.node->mesh.delta_source);
    peer_heartbeat(&c->f.x, witnesses);
    peer_delta_begin(&c->f.x, 0, witnesses);
    assert_true(r->refilling);
    peer_delta_finish(&c->f.x);
    assert_false(r->refilling);
    r->before_damage = nullptr;
    vector_close(witnesses);
}

COMPARING_TEST(refill_compares_its_remains_only_with_a_witness)
{
    struct comparing *c = *state;
    static struct vector witnesses;
    meet_empty_peer(c, &witnesses, true);
    assert_witness_refills(c, &witnesses);
}

COMPARING_TEST(refill_does_not_end_with_the_delta_of_an_empty_peer)
{
    struct comparing *c = *state;
    static struct vector witnesses;
    meet_empty_peer(c, &witnesses, false);
    peer_delta_begin(&c->f.x, 0, nullptr);
    peer_delta_finish(&c->f.x);
    assert_witness_refills(c, &witnesses);
}
