/* Whether the node that answers at an address is the one that a tool expects. */
#include "unit.h"

#include "../../src/tools/shared/hallmarks.h"

#define OLD_NODE "name:one\ncluster:shop\nstate:ready\nreaches_majority:1\n"
#define NODE(id) OLD_NODE "cluster_id:" id "\n"

static bool is_same_cluster(const char *known, const char *found)
{
    const struct hallmarks expected = hallmarks_of_cluster(bytes_text(known));
    return hallmarks_match(&expected, bytes_text(found));
}

TEST(hallmarks_tell_clusters_of_one_name_apart_by_their_ids)
{
    assert_true(is_same_cluster(NODE("a1"), NODE("a1")));
    assert_false(is_same_cluster(NODE("a1"), NODE("b2")));
}

TEST(hallmarks_accept_a_node_without_an_id_on_either_side)
{
    assert_true(is_same_cluster(NODE("a1"), OLD_NODE));
    assert_true(is_same_cluster(OLD_NODE, NODE("a1")));
    assert_true(is_same_cluster(NODE("a1"), NODE("-")));
    assert_false(is_same_cluster(NODE("a1"), "cluster:other\n" OLD_NODE));
    assert_false(is_same_cluster("realm:live\n" NODE("a1"), "realm:test\n" OLD_NODE));
}

TEST(hallmarks_ignore_the_id_of_a_node_that_has_yet_to_meet_its_cluster)
{
    assert_true(is_same_cluster(NODE("a1"), "state:joining\n" NODE("b2")));
    assert_true(is_same_cluster(NODE("a1"), "reaches_majority:0\n" NODE("b2")));
    assert_true(is_same_cluster("state:joining\n" NODE("b2"), NODE("a1")));
}

TEST(hallmarks_refuse_a_copy_in_another_realm)
{
    struct hallmarks expected = hallmarks_of_cluster(bytes_text("realm:live\n" NODE("a1")));
    assert_false(hallmarks_match(&expected, bytes_text("realm:test\n" NODE("a1"))));
    assert_true(hallmarks_match(&expected, bytes_text(NODE("a1"))));
    expected.needs_equal_realm = true;
    assert_false(hallmarks_match(&expected, bytes_text(NODE("a1"))));
}

TEST(hallmarks_know_a_member_by_its_run_even_if_it_has_other_data)
{
    const struct hallmarks expected = {.name = "one", .cluster_id = "a1", .run_id = "77"};
    assert_true(hallmarks_match(&expected, bytes_text("run_id:7700\n" NODE("b2"))));
    assert_false(hallmarks_match(&expected, bytes_text("run_id:7800\n" NODE("a1"))));
    assert_false(hallmarks_match(&expected, bytes_text(NODE("a1"))));
}

TEST(hallmarks_of_a_member_are_its_name_and_its_id_while_it_is_up)
{
    struct hallmarks member =
        hallmarks_of_member(bytes_text("member:one\nstate:up\ncluster_id:a1\n"));
    assert_true(hallmarks_match(&member, bytes_text(NODE("a1"))));
    assert_false(hallmarks_match(&member, bytes_text(NODE("b2"))));
    assert_false(hallmarks_match(&member, bytes_text("name:two\n" NODE("a1"))));
    member = hallmarks_of_member(bytes_text("member:one\nstate:joining\ncluster_id:a1\n"));
    assert_true(hallmarks_match(&member, bytes_text(NODE("b2"))));
}
