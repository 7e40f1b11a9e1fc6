/* The view: what a node knows of the connections between other nodes. */
#include "pair.h"
#include "unit.h"

#include "kv/server/view.h"

struct fixture {
    struct pair *pair;
    struct view_past past;
    struct view view;
};

/* Three linked nodes, seen by node a. */
static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    void *pair;
    pair_set_up_3(&pair);
    f->pair = pair;
    pair_start_all(f->pair);
    pair_run(f->pair, 2000);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    void *pair = f->pair;
    free(f);
    return pair_tear_down(&pair);
}

/* Lets time pass, while the node looks as often as the server does. */
static void look(struct fixture *f, uint32_t node, uint64_t ms)
{
    for (uint64_t passed = 0; passed < ms; passed += PAIR_STEP_MS) {
        pair_run(f->pair, PAIR_STEP_MS);
        view_note(&f->past, f->pair->nodes[node].node, pair_now(f->pair, node));
    }
    view_take(&f->view, f->pair->nodes[node].node, &f->past, pair_now(f->pair, node));
}

static void restart(struct fixture *f, uint32_t node)
{
    pair_stop(f->pair, node);
    pair_start(f->pair, node);
    f->past = (struct view_past){};
}

FIXTURE_TEST(view_sorts_the_nodes_by_name)
{
    struct fixture *f = *state;
    look(f, 2, 1000);
    assert_int_equal(f->view.count, 3);
    assert_string_equal(f->view.nodes[0].name, "a");
    assert_string_equal(f->view.nodes[1].name, "b");
    assert_string_equal(f->view.nodes[2].name, "c");
    assert_true(f->view.nodes[2].self);
}

FIXTURE_TEST(view_finds_no_delay_between_linked_nodes)
{
    struct fixture *f = *state;
    for (int i = 0; i < 100; i++) {
        look(f, 0, 300);
        for (uint32_t j = 0; j < 3; j++) {
            assert_true(view_is_linked(&f->view.nodes[j]));
            assert_null(view_late(&f->view, &f->view.nodes[j]));
        }
    }
}

/* b and c then exchange their data through a. */
FIXTURE_TEST(view_shows_that_two_other_nodes_are_apart)
{
    struct fixture *f = *state;
    const struct view_node *nodes = f->view.nodes;
    pair_cut(f->pair, 1, 2);
    look(f, 0, 10000);
    for (int i = 0; i < 100; i++) {
        look(f, 0, 300);
        assert_ptr_equal(view_late(&f->view, &nodes[1]), &nodes[2]);
        assert_ptr_equal(view_late(&f->view, &nodes[2]), &nodes[1]);
        assert_null(view_late(&f->view, &nodes[0]));
    }
    pair_heal(f->pair, 1, 2);
    look(f, 0, 20000);
    assert_null(view_late(&f->view, &nodes[1]));
}

FIXTURE_TEST(view_tells_a_node_that_is_apart_from_one_that_is_down)
{
    struct fixture *f = *state;
    const struct view_node *nodes = f->view.nodes;
    pair_cut(f->pair, 1, 2);
    look(f, 1, 20000);
    assert_false(view_is_linked(&nodes[2]));
    assert_ptr_equal(view_witness(&f->view, &nodes[2]), &nodes[0]);
    pair_stop(f->pair, 2);
    look(f, 1, 15000);
    assert_null(view_witness(&f->view, &nodes[2]));
}

/* Only a has met the new run of c. */
FIXTURE_TEST(view_hears_of_a_node_that_started_again_while_it_was_apart)
{
    struct fixture *f = *state;
    const struct view_node *nodes = f->view.nodes;
    pair_cut(f->pair, 1, 2);
    pair_stop(f->pair, 2);
    look(f, 1, 15000);
    assert_null(view_witness(&f->view, &nodes[2]));
    pair_start(f->pair, 2);
    look(f, 1, 15000);
    assert_ptr_equal(view_witness(&f->view, &nodes[2]), &nodes[0]);
    /* b itself starts again, and has never met c. */
    restart(f, 1);
    look(f, 1, 15000);
    assert_ptr_equal(view_witness(&f->view, &nodes[2]), &nodes[0]);
    pair_stop(f->pair, 2);
    look(f, 1, 15000);
    assert_null(view_witness(&f->view, &nodes[2]));
}

FIXTURE_TEST(view_never_takes_a_node_that_stops_for_one_that_is_apart)
{
    struct fixture *f = *state;
    pair_stop(f->pair, 2);
    for (int i = 0; i < 100; i++) {
        look(f, 0, 100);
        assert_false(view_is_linked(&f->view.nodes[2]));
        assert_null(view_witness(&f->view, &f->view.nodes[2]));
    }
}

FIXTURE_TEST(view_does_not_hear_a_node_that_has_died_just_before_a_restart)
{
    struct fixture *f = *state;
    pair_stop(f->pair, 2);
    restart(f, 1);
    for (int i = 0; i < 120; i++) {
        look(f, 1, 100);
        for (uint32_t j = 0; j < f->view.count; j++) {
            if (!view_is_linked(&f->view.nodes[j]))
                assert_null(view_witness(&f->view, &f->view.nodes[j]));
        }
    }
    assert_true(view_is_linked(&f->view.nodes[0]));
    assert_string_equal(f->view.nodes[2].name, "c");
}
