/* Forgetting: a member that stays away holds up no deletes any longer, and is one again when it
 * returns; by FORGET, by time, and by hearsay. */
#include "pair.h"
#include "peer.h"
#include "records.h"
#include "unit.h"

#define FORGET_AFTER_MS 12000u

static void start_meshed(struct pair *p)
{
    pair_start_all(p);
    pair_run(p, 3000);
    assert_true(pair_is_meshed(p));
}

static struct member *member(struct pair *p, uint32_t node, const char *name)
{
    return members_find(&p->nodes[node].node->mesh.members, bytes_text(name));
}

static bool forgotten(struct pair *p, uint32_t node, const char *name)
{
    return !member_is_active(member(p, node, name));
}

static bool peers_tell(struct pair *p, uint32_t node, const char *text)
{
    return strstr(pair_command(p, node, "PEERS"), text) != nullptr;
}

static uint64_t tombstones(struct pair *p, uint32_t node)
{
    return store_tombstone_count(p->nodes[node].node->replica.store);
}

/* --- the command --------------------------------------------------------------------------- */

PAIR_TEST(3, command_forget_refuses_whom_it_does_not_know)
{
    struct pair *p = *state;
    char line[512] = "FORGET ";
    pair_start(p, 0);
    assert_string_equal(pair_command(p, 0, "FORGET nobody"),
                        "ERROR no member 'nobody'; PEERS lists them");
    memset(line + 7, 'x', 400);
    const char *reply = pair_command(p, 0, line);
    assert_non_null(strstr(reply, "ERROR no member 'xxxx"));
    assert_true(strlen(reply) < 120);
}

PAIR_TEST(3, command_forget_refuses_who_is_linked)
{
    struct pair *p = *state;
    start_meshed(p);
    assert_string_equal(pair_command(p, 0, "FORGET b"),
                        "ERROR member 'b' is linked; only one that is gone can be forgotten");
    /* In one direction is enough. */
    struct member *b = members_find(&p->nodes[0].node->mesh.members, bytes_text("b"));
    struct link *sender = b->sender;
    b->sender = nullptr;
    assert_non_null(b->receiver);
    assert_string_equal(pair_command(p, 0, "FORGET b"),
                        "ERROR member 'b' is linked; only one that is gone can be forgotten");
    b->sender = sender;
    assert_false(forgotten(p, 0, "b"));
}

PAIR_TEST(3, command_forget_forgets_who_is_gone_everywhere)
{
    struct pair *p = *state;
    start_meshed(p);
    pair_command(p, 0, "SET k v");
    pair_run(p, 1000);
    pair_stop(p, 2);
    pair_run(p, 1000);
    pair_command(p, 1, "DEL k");
    pair_run(p, 20000);
    assert_int_equal(tombstones(p, 0), 1);
    assert_true(peers_tell(p, 0, "name=c address=10.0.0.3:8080 state=down"));
    assert_string_equal(pair_command(p, 0, "FORGET c"), "OK");
    uint64_t when = member_gone_ms(member(p, 0, "c"));
    assert_true(when == p->now.wall_ms);
    pair_run(p, 2000);
    assert_true(forgotten(p, 0, "c") && forgotten(p, 1, "c"));
    assert_true(member_gone_ms(member(p, 1, "c")) == when); /* the time goes round with it */
    for (uint32_t i = 0; i < 2; i++) {
        assert_int_equal(tombstones(p, i), 0);
        assert_true(peers_tell(p, i, "name=c address=10.0.0.3:8080 state=forgotten"));
        assert_int_equal(pair_info(p, i, "members_forgotten"), 1);
        assert_int_equal(pair_info(p, i, "peers_expected"), 1);
    }
    assert_string_equal(pair_command(p, 0, "FORGET c"), "OK");
    assert_true(member_gone_ms(member(p, 0, "c")) == when);
}

PAIR_TEST(3, command_forget_takes_an_address_that_was_never_met)
{
    struct pair *p = *state;
    pair_start(p, 0);
    pair_start(p, 1);
    pair_run(p, 3000);
    pair_command(p, 0, "SET k v\nDEL k");
    pair_run(p, 20000);
    assert_int_equal(tombstones(p, 0), 1);
    assert_string_equal(pair_command(p, 0, "FORGET 10.0.0.3:8080"), "OK");
    assert_true(peers_tell(p, 0, "name=? address=10.0.0.3:8080 state=forgotten"));
    pair_run(p, 2000);
    assert_int_equal(tombstones(p, 0), 0);
    assert_int_equal(tombstones(p, 1), 1); /* an address is a node's own affair */
    pair_start(p, 2);
    pair_run(p, 12000);
    assert_true(pair_is_meshed(p));
    assert_int_equal(pair_info(p, 0, "peers_expected"), 2);
}

/* --- returning ----------------------------------------------------------------------------- */

PAIR_TEST(3, node_lets_a_forgotten_member_return_with_its_writes_but_not_with_deleted_keys)
{
    struct pair *p = *state;
    char keys[2][16], deleted[32], kept[32], line[64];
    records_keys_of_partition(7, keys, 2); /* so that what is kept is in the list */
    snprintf(deleted, sizeof deleted, "GET %s", keys[0]);
    snprintf(kept, sizeof kept, "GET %s", keys[1]);
    start_meshed(p);
    snprintf(line, sizeof line, "SET %s v\nSET %s v", keys[0], keys[1]);
    pair_command(p, 0, line);
    pair_run(p, 1000);
    pair_cut(p, 0, 2);
    pair_cut(p, 1, 2);
    pair_run(p, 8000);
    snprintf(line, sizeof line, "DEL %s", keys[0]);
    pair_command(p, 0, line);
    assert_string_equal(pair_command(p, 2, "SET own v"), "OK");
    assert_string_equal(pair_command(p, 1, "FORGET c"), "OK");
    pair_run(p, 10000);
    assert_int_equal(tombstones(p, 0) + tombstones(p, 1), 0);
    assert_string_equal(pair_command(p, 2, deleted), "v");
    pair_heal(p, 0, 2);
    pair_heal(p, 1, 2);
    pair_run(p, 15000);
    assert_true(pair_is_meshed(p));
    assert_true(pair_is_equal(p));
    for (uint32_t i = 0; i < 3; i++) {
        assert_string_equal(pair_command(p, i, deleted), "NOT_FOUND");
        assert_string_equal(pair_command(p, i, "GET own"), "v");
        assert_string_equal(pair_command(p, i, kept), "v");
        assert_int_equal(p->nodes[i].node->replica.counters.divergence_repaired, 0);
        assert_int_equal(pair_info(p, i, "members_forgotten"), 0);
    }
    assert_true(p->nodes[2].node->replica.counters.comparisons_received > 0);
    /* It counts again: what it has not confirmed stays. */
    pair_cut(p, 0, 2);
    pair_cut(p, 1, 2);
    snprintf(line, sizeof line, "DEL %s", keys[1]);
    pair_command(p, 0, line);
    pair_run(p, 20000);
    assert_int_equal(tombstones(p, 0), 1);
}

/* c starts with a record that a and b lack. While they fetch it with a delta, c accepts a write and is cut
 * off. */
PAIR_TEST(3, node_keeps_deleted_what_it_got_before_a_delta_was_complete)
{
    struct pair *p = *state;
    struct record k,
        old = {.key = bytes_text("old"), .value = bytes_text("v"), .stamp = 5, .origin = 7};
    struct vector covered, dropped;
    pair_start(p, 0);
    pair_start(p, 1);
    pair_run(p, 3000);
    pair_start(p, 2);
    struct replica *c = &p->nodes[2].node->replica, *b = &p->nodes[1].node->replica;
    vector_init(&covered, c->allocator);
    vector_init(&dropped, c->allocator);
    assert_int_equal(vector_advance(&covered, old.origin, old.stamp), 0);
    assert_int_equal(replica_restore_record(c, &old), 0);
    assert_int_equal(replica_restore(c, &covered, &dropped), 0);
    vector_close(&covered);
    struct link *l;
    while ((l = pair_link(p, 1, 2, LINK_RECEIVER)) == nullptr || !l->delta_in.begun) {
        p->chunk_bytes = 300;
        if (!pair_turn(p))
            pair_tick(p);
    }
    assert_string_equal(pair_command(p, 2, "SET k v"), "OK");
    while (!store_find(b->store, bytes_text("k"), &k))
        assert_true(pair_turn(p));
    assert_true(l->delta_in.begun && l->gap_open);
    pair_cut(p, 0, 2);
    pair_cut(p, 1, 2);
    p->chunk_bytes = 0;
    pair_run(p, 8000);
    assert_string_equal(pair_command(p, 1, "DEL k"), "1");
    assert_string_equal(pair_command(p, 0, "FORGET c"), "OK");
    pair_run(p, 10000);
    assert_int_equal(tombstones(p, 0) + tombstones(p, 1), 0);
    pair_heal(p, 0, 2);
    pair_heal(p, 1, 2);
    pair_run(p, 15000);
    assert_true(pair_is_meshed(p) && pair_is_equal(p));
    for (uint32_t i = 0; i < 3; i++) {
        assert_string_equal(pair_command(p, i, "GET k"), "NOT_FOUND");
        assert_string_equal(pair_command(p, i, "GET old"), "v");
    }
}

/* --- by time ------------------------------------------------------------------------------- */

PAIR_TEST(3, node_forgets_who_is_away_for_too_long_and_nobody_sooner)
{
    struct pair *p = *state;
    for (uint32_t i = 0; i < 3; i++)
        p->nodes[i].config.forget_after_ms = FORGET_AFTER_MS;
    start_meshed(p);
    pair_run(p, 2 * FORGET_AFTER_MS); /* who is there is not forgotten */
    assert_false(forgotten(p, 0, "b") || forgotten(p, 0, "c"));
    pair_stop(p, 2);
    pair_run(p, FORGET_AFTER_MS - 500);
    assert_false(forgotten(p, 0, "c"));
    pair_start(p, 2); /* an absence that ends begins anew the next time */
    pair_run(p, 8000);
    pair_stop(p, 2);
    pair_run(p, FORGET_AFTER_MS - 500);
    assert_false(forgotten(p, 0, "c"));
    pair_run(p, 1000);
    assert_true(forgotten(p, 0, "c") && forgotten(p, 1, "c"));
}

PAIR_TEST(3, node_forgets_an_address_that_nobody_answers_at)
{
    struct pair *p = *state;
    p->nodes[0].config.forget_after_ms = FORGET_AFTER_MS;
    pair_start(p, 0);
    pair_start(p, 1);
    pair_run(p, FORGET_AFTER_MS - 500);
    assert_int_equal(pair_info(p, 0, "peers_expected"), 2);
    pair_run(p, 1000);
    assert_int_equal(pair_info(p, 0, "peers_expected"), 1);
    assert_false(forgotten(p, 0, "b"));
}

/* Otherwise it would seem for ever that a node is missing, and that its deletes were not confirmed. */
PAIR_TEST(3, node_does_not_forget_its_own_address)
{
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    p->nodes[0].config.forget_after_ms = FORGET_AFTER_MS;
    pair_start(p, 0);
    struct address *own = mesh_add_peer(&p->nodes[0].node->mesh, bytes_text("own"), 1);
    own->own = true;
    pair_run(p, FORGET_AFTER_MS + 500);
    assert_false(address_is_forgotten(own));
}

/* The time counts from when DNS or etcd has listed it first. */
PAIR_TEST(3, node_forgets_a_listed_address_later)
{
    struct pair *p = *state;
    p->nodes[0].peers = 0;
    p->nodes[0].config.forget_after_ms = FORGET_AFTER_MS;
    pair_start(p, 0);
    pair_run(p, FORGET_AFTER_MS);
    struct members *members = &p->nodes[0].node->mesh.members;
    members_list_address(members, 1, bytes_text("10.0.0.9"), 1, p->now.mono_ms);
    pair_run(p, FORGET_AFTER_MS - 500);
    assert_false(address_is_forgotten(members->addresses[0]));
    pair_run(p, 1000);
    assert_true(address_is_forgotten(members->addresses[0]));
}

PAIR_TEST(3, node_forgets_nobody_when_no_time_is_given)
{
    struct pair *p = *state;
    start_meshed(p);
    pair_stop(p, 2);
    p->now.mono_ms += UINT64_C(366) * 24 * 3600 * 1000;
    pair_run(p, 8000);
    assert_false(forgotten(p, 0, "c"));
}

/* --- hearsay ------------------------------------------------------------------------------- */

PAIR_TEST(3, node_listens_to_who_has_forgotten_somebody_it_has_not_met_since)
{
    struct pair *p = *state;
    struct peer x;
    p->nodes[0].peers = 2;
    p->nodes[1].peers = 1;
    pair_start(p, 0);
    pair_start(p, 1);
    pair_run(p, 3000);
    pair_stop(p, 1);
    pair_run(p, 1000);
    struct node *n = p->nodes[0].node;
    /* Clocks may differ by this much. */
    uint64_t met = member(p, 0, "b")->clock_ms - n->replica.config.max_clock_drift_ms;
    peer_open(&x, n, p->now, LINK_RECEIVER);
    peer_hello(&x, nullptr, 0);
    peer_members_forgotten(&x, "b", met);
    pair_run(p, 1000);
    assert_false(forgotten(p, 0, "b"));
    uint64_t generation = n->mesh.members.generation;
    peer_members_forgotten(&x, "b", met + 1);
    peer_members_forgotten(&x, "b", met); /* from one that forgot it earlier */
    pair_run(p, 1000);
    assert_true(member_gone_ms(member(p, 0, "b")) == met + 1);
    assert_true(n->mesh.members.generation > generation); /* it is passed on */
    peer_members_forgotten(&x, "a", met + 1); /* itself */
    peer_members_forgotten(&x, "nobody", met + 1);
    pair_run(p, 1000);
    assert_null(members_find(&n->mesh.members, bytes_text("nobody")));
    assert_null(members_find(&n->mesh.members, bytes_text("a")));
    assert_int_not_equal(x.link.state, LINK_CLOSED);
    peer_close(&x);
}

/* Within --max-clock-drift, its clock cannot show that it has spoken since. It must still count for the majority. */
PAIR_TEST(3, node_does_not_forget_again_who_has_returned_and_is_gone_soon)
{
    struct pair *p = *state;
    start_meshed(p);
    pair_stop(p, 2);
    pair_run(p, 300);
    assert_string_equal(pair_command(p, 0, "FORGET c"), "OK");
    pair_run(p, 300);
    assert_true(forgotten(p, 1, "c"));
    pair_start(p, 2);
    pair_run(p, 300);
    pair_stop(p, 2);
    pair_run(p, 1000);
    assert_false(forgotten(p, 0, "c") || forgotten(p, 1, "c"));
}

/* Nodes notice at different times that a member is gone. */
PAIR_TEST(3, node_listens_before_it_has_noticed_that_the_member_is_gone)
{
    struct pair *p = *state;
    start_meshed(p);
    pair_cut(p, 1, 2); /* c hangs for b, while a has already lost it */
    pair_stop(p, 2);
    pair_run(p, 1000);
    assert_string_equal(pair_command(p, 0, "FORGET c"), "OK");
    pair_run(p, 1000);
    assert_false(forgotten(p, 1, "c"));
    pair_run(p, LINK_SILENCE_MS);
    assert_true(forgotten(p, 1, "c"));
}

/* A node that hangs reads what its peers sent before they were killed, but later. */
PAIR_TEST(3, node_is_not_misled_by_what_a_dead_member_has_said)
{
    struct pair *p = *state;
    struct peer x;
    start_meshed(p);
    pair_stop(p, 2);
    pair_run(p, 1000);
    assert_string_equal(pair_command(p, 0, "FORGET c"), "OK");
    p->now.mono_ms += 60000;
    p->now.wall_ms += 60000;
    peer_open(&x, p->nodes[1].node, p->now, LINK_RECEIVER);
    x.name = "c";
    x.clock_ahead_ms = -61000;
    peer_hello(&x, nullptr, 0);
    assert_false(forgotten(p, 1, "c"));
    peer_close(&x);
    pair_run(p, 10000);
    assert_true(forgotten(p, 1, "c"));
}

/* Who was told of a member that had been forgotten by then does not call it back by that. */
PAIR_TEST(3, link_does_not_call_back_by_hearsay_who_was_forgotten)
{
    struct pair *p = *state;
    struct peer x;
    start_meshed(p);
    pair_stop(p, 2);
    pair_run(p, 1000);
    assert_string_equal(pair_command(p, 0, "FORGET c"), "OK");
    peer_open(&x, p->nodes[0].node, p->now, LINK_RECEIVER);
    peer_hello(&x, nullptr, 0);
    peer_members(&x, "c", "10.0.0.3", 8080);
    assert_true(forgotten(p, 0, "c"));
    peer_close(&x);
}

/* --- the majority -------------------------------------------------------------------------- */

static uint32_t size_at(struct pair *p, uint32_t node)
{
    return membership_size(&p->nodes[node].node->mesh.members);
}

PAIR_TEST(4, forget_shrinks_the_cluster_on_every_node_and_time_on_none)
{
    struct pair *p = *state;
    p->nodes[0].config.forget_after_ms = FORGET_AFTER_MS;
    start_meshed(p);
    pair_stop(p, 2);
    pair_stop(p, 3);
    pair_run(p, FORGET_AFTER_MS + 1000);
    assert_true(forgotten(p, 1, "c") && forgotten(p, 1, "d"));
    for (uint32_t i = 0; i < 2; i++)
        assert_int_equal(pair_info(p, i, "reaches_majority"), 0);
    assert_string_equal(pair_command(p, 0, "FORGET d"), "OK");
    pair_run(p, 1000);
    for (uint32_t i = 0; i < 2; i++)
        assert_int_equal(pair_info(p, i, "reaches_majority"), 1);
    pair_start(p, 3);
    pair_run(p, 3000);
    assert_true(size_at(p, 0) == 4 && size_at(p, 1) == 4);
}

PAIR_TEST(3, forget_without_the_mark_of_a_removal_is_a_timeout)
{
    struct pair *p = *state;
    struct peer x;
    start_meshed(p);
    pair_stop(p, 2);
    peer_open(&x, p->nodes[0].node, p->now, LINK_RECEIVER);
    peer_hello(&x, nullptr, 0);
    peer_members_forgotten(&x, "c", p->now.wall_ms);
    pair_run(p, 1000);
    for (uint32_t i = 0; i < 2; i++)
        assert_true(forgotten(p, i, "c") && member_counts(member(p, i, "c")));
    peer_close(&x);
}

static void restart_with_new_name(struct pair *p, uint32_t node, uint32_t number)
{
    struct buffer members;
    buffer_init(&members, &p->wire_allocator);
    buffer_append(&members, buffer_bytes(&p->nodes[node].node->replica.members_text));
    pair_stop(p, node);
    snprintf(p->nodes[node].name, sizeof p->nodes[node].name, "n%u", number);
    pair_start(p, node);
    buffer_append(&p->nodes[node].node->replica.members_text, buffer_bytes(&members));
    mesh_restore_members(&p->nodes[node].node->mesh);
    buffer_close(&members);
    pair_run(p, 500);
}

/* Each deployment renames all nodes, so the old names time out without a majority. */
PAIR_TEST(3, forget_after_keeps_a_cluster_working_whose_nodes_return_under_new_names)
{
    struct pair *p = *state;
    for (uint32_t i = 0; i < 3; i++)
        p->nodes[i].config.forget_after_ms = 2000;
    start_meshed(p);
    for (uint32_t names = 0; names < MEMBERS_MAX + 6; names += 3) {
        for (uint32_t i = 0; i < 3; i++)
            restart_with_new_name(p, i, names + i);
        pair_run(p, 3000);
        assert_int_equal(pair_info(p, 0, "peers_linked"), 2);
        assert_true(p->nodes[0].node->replica.clock.is_start_confirmed);
    }
    restart_with_new_name(p, 0, 999);
    pair_run(p, 1000);
    assert_int_equal(pair_info(p, 0, "reaches_majority"), 1);
}
