/* Rosters, identities and forced removals, by themselves. The simulator checks their rules. */
#include "unit.h"

#include "kv/data/roster.h"
#include "kv/peer/forced_removals.h"

#include <stdio.h>

TEST(roster_is_read_back_whole_and_never_from_half_a_row)
{
    struct roster roster = {}, back;
    uint8_t encoded[ROSTER_BYTES_MAX];
    roster_admit(&roster, "a", 1);
    roster_admit(&roster, "b", 2);
    roster_settle(&roster);
    roster_admit(&roster, "a", 3);
    roster_remove(&roster, "b", ROSTER_FORGOTTEN, 4);
    size_t size = roster_encode(&roster, encoded);
    for (size_t cut = 1; cut < size; cut++)
        assert_int_equal(roster_is_valid(bytes_of(encoded, cut)), cut == size / 2);
    assert_true(roster_decode(&back, bytes_of(encoded, size)));
    assert_true(roster_is_equal(&roster, &back) && roster_is_joint(&back));
    assert_false(roster_is_valid(bytes_of(encoded + size / 2, size / 2))); /* no new voter */
}

TEST(roster_makes_room_with_the_node_that_has_left_first)
{
    struct roster roster = {};
    char name[16];
    roster_admit(&roster, "voter", 1);
    for (unsigned i = 1; i <= ROSTER_ROWS_MAX; i++) {
        snprintf(name, sizeof name, "gone%u", i);
        roster_remove(&roster, name, ROSTER_RENAMED, 0);
    }
    assert_null(roster_find(&roster, "gone1"));
    assert_non_null(roster_find(&roster, "voter"));
    assert_non_null(roster_find(&roster, name));
}

TEST(roster_keeps_the_seat_of_a_node_that_is_renamed_again_and_again)
{
    struct roster roster = {};
    struct identity who = {.id = 2};
    char name[16];
    roster_admit(&roster, "name0", 1);
    for (unsigned i = 0; i < 3 * IDENTITY_NAMES_MAX; i++) {
        snprintf(name, sizeof name, "name%u", i);
        identity_rename(&who, name);
        assert_string_equal(who.names[0], name);
        assert_ptr_equal(roster_seat_of(&roster, ROSTER_NEW, &who), &roster.rows[0]);
    }
}

TEST(forced_removals_of_a_node_that_was_away_do_not_undo_a_return)
{
    struct forced_removals all = {};
    forced_removals_add(&all, "b", 1000);
    struct forced_removal old = all.list[0];
    assert_true(forced_removals_have(&all, "b") && !forced_removals_have(&all, "c"));
    forced_removals_revoke(&all, "b");
    forced_removals_merge(&all, old);
    assert_false(forced_removals_have(&all, "b"));
    forced_removals_add(&all, "b", 500); /* by a clock that is behind */
    assert_true(forced_removals_have(&all, "b"));
}
