/* A snapshot from the middle of a catch-up is no whole state. */
#include "restarting.h"
#include "unit.h"

#include "kv/disk/rewind.h"

static bool finds_exact_point(struct stored *t)
{
    struct rewind rewind;
    rewind_init(&rewind, &t->allocator.allocator, nullptr, &t->disk.disk);
    rewind.inexact = true;
    assert_int_equal(rewind_scan(&rewind, REWIND_LATEST), 0);
    bool found = rewind.at.found && rewind.at.exact;
    rewind_close(&rewind);
    return found;
}

RESTARTING_TEST(rewind_uses_a_base_only_after_the_vector_covers_its_records)
{
    struct stored *t = *state;
    struct record rec = {.key = bytes_text("half"),
                         .stamp = stamp_of_wall(t->now.wall_ms),
                         .origin = RESTARTING_PEER};
    assert_int_equal(replica_receive(&t->node->replica, &rec), 0);
    restarting_snapshot(t);
    stored_write(t, 0);
    restarting_rest(t);
    assert_false(finds_exact_point(t));
    assert_int_equal(vector_advance(&t->node->replica.vector, rec.origin, rec.stamp), 0);
    restarting_rest(t);
    assert_true(finds_exact_point(t));
}
