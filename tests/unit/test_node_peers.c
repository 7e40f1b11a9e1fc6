/* The node and its members: who has confirmed what, who is behind and by how much; and a node for
 * which there is no memory. */
#include "pair.h"
#include "unit.h"

static int set_up(void **state)
{
    struct pair *p = calloc(1, sizeof *p);
    if (p == nullptr)
        return 1;
    pair_open(p, 1);
    pair_start(p, 0);
    *state = p;
    return 0;
}

static int tear_down(void **state)
{
    pair_close(*state);
    free(*state);
    return 0;
}

static struct node *node_of(struct pair *p)
{
    return p->nodes[0].node;
}

static struct record record_of(const char *key, const char *value)
{
    return (struct record){.key = bytes_text(key), .value = bytes_text(value)};
}

FIXTURE_TEST(node_new_without_memory_gives_back_everything)
{
    struct pair *p = *state;
    for (uint64_t n = 1;; n++) {
        struct failing_allocator allocator;
        failing_allocator_init(&allocator);
        failing_allocator_arm(&allocator, n);
        struct node *node = node_new(&node_of(p)->replica.config, &allocator.allocator, p->now);
        bool failed = failing_allocator_disarm(&allocator);
        assert_int_equal(node == nullptr, failed);
        if (node != nullptr)
            node_free(node);
        assert_int_equal(allocator.live, 0);
        if (!failed) {
            assert_true(n > 4);
            return;
        }
    }
}

FIXTURE_TEST(node_receive_discards_what_was_here_and_is_gone)
{
    struct pair *p = *state;
    struct node *n = node_of(p);
    struct record found, rec = record_of("k", "v");
    rec.origin = 7;
    rec.stamp = 1000;
    assert_int_equal(vector_advance(&n->replica.vector, 7, 1000), 0);
    assert_int_equal(replica_receive(&n->replica, &rec), 0);
    assert_false(store_find(n->replica.store, rec.key, &found));
    rec.stamp = 1001;
    assert_int_equal(replica_receive(&n->replica, &rec), 0);
    assert_true(store_find(n->replica.store, rec.key, &found));
}

FIXTURE_TEST(confirmations_count_members_whose_vector_covers_the_stamp)
{
    struct pair *p = *state;
    struct node *n = node_of(p);
    struct member *a = members_add(&n->mesh.members, bytes_text("x"));
    struct member *b = members_add(&n->mesh.members, bytes_text("y"));
    assert_int_equal(mesh_confirmations(&n->mesh, n->replica.origin, 100), 0);
    assert_int_equal(vector_advance(&a->confirmed, n->replica.origin, 100), 0);
    assert_int_equal(vector_advance(&b->confirmed, n->replica.origin + 1, 1000), 0);
    assert_int_equal(mesh_confirmations(&n->mesh, n->replica.origin, 100), 1);
    assert_int_equal(mesh_confirmations(&n->mesh, n->replica.origin, 101), 0);
    assert_int_equal(vector_advance(&b->confirmed, n->replica.origin, 99), 0);
    assert_int_equal(mesh_confirmations(&n->mesh, n->replica.origin, 100), 1);
    assert_int_equal(mesh_confirmations(&n->mesh, n->replica.origin, 99), 2);
}

FIXTURE_TEST(before_any_write_whoever_is_linked_confirms)
{
    struct pair *p = *state;
    struct node *n = node_of(p);
    struct link some_link = {.state = LINK_CLOSED};
    struct member *m = members_add(&n->mesh.members, bytes_text("x"));
    assert_int_equal(mesh_confirmations(&n->mesh, n->replica.origin, 0), 0);
    m->sender = &some_link;
    assert_int_equal(mesh_confirmations(&n->mesh, n->replica.origin, 0), 1);
    m->sender = nullptr;
}

FIXTURE_TEST(lag_is_the_age_of_what_was_confirmed_last)
{
    struct pair *p = *state;
    struct node *n = node_of(p);
    struct member *m = members_add(&n->mesh.members, bytes_text("x"));
    struct record rec = record_of("k", "v");
    uint64_t start = p->now.wall_ms;
    p->now.wall_ms = start + 1000;
    assert_int_equal(mesh_lag_ms(&n->mesh, m, p->now), 0);
    assert_int_equal(replica_write(&n->replica, p->now, &rec), 0);
    p->now.wall_ms = start + 3000;
    assert_int_equal(mesh_lag_ms(&n->mesh, m, p->now), 3000);
    assert_int_equal(vector_advance(&m->confirmed, n->replica.origin, rec.stamp), 0);
    assert_int_equal(mesh_lag_ms(&n->mesh, m, p->now), 0);
    assert_int_equal(replica_write(&n->replica, p->now, &rec), 0);
    p->now.wall_ms = start + 3500;
    assert_int_equal(mesh_lag_ms(&n->mesh, m, p->now), 2500);
    p->now.wall_ms = start; /* the clock went back */
    assert_int_equal(mesh_lag_ms(&n->mesh, m, p->now), 0);
}
