/* A start finds the position of the last bypass, or none: never an earlier one. */
#include "restarting.h"
#include "unit.h"

#include <errno.h>

/* Returns the stamp that a start in this boot finds, or 0. */
static uint64_t restart(struct stored *t, uint64_t boot)
{
    stored_crash(t, MEMORY_KILL);
    t->disk.disk.create_now = memory_disk_create_now;
    assert_int_equal(stored_begin(t), 0);
    struct replica *r = &t->node->replica;
    r->config.boot = boot;
    while (node_recover(t->node, t->now) > 0)
        stored_finish(t);
    return r->bypass_keeper.has_found ? r->bypass_keeper.found.stamp : 0;
}

static bool keep(struct stored *t, uint64_t stamp)
{
    struct bypass_keeper *k = &t->node->replica.bypass_keeper;
    return k->keep(k->owner, (struct oplog_position){RESTARTING_TERM, stamp});
}

RESTARTING_TEST(bypass_file_counts_only_if_it_is_intact_and_of_this_boot)
{
    struct stored *t = *state;
    restart(t, 0);
    assert_true(keep(t, 10));
    assert_int_equal(restart(t, 0), 0);
    restart(t, 1);
    assert_true(keep(t, 10) && keep(t, 20));
    assert_int_equal(restart(t, 2), 0);
    assert_int_equal(restart(t, 1), 20);
    memory_file_flip(memory_disk_find(&t->disk, STORAGE_BYPASS_NAME), 8 * 16);
    assert_int_equal(restart(t, 1), 0);
}

RESTARTING_TEST(bypass_file_is_emptied_or_refuses_if_it_cannot_be_written)
{
    struct stored *t = *state;
    restart(t, 1);
    assert_true(keep(t, 10));
    t->disk.dials = (struct memory_dials){.claim_error = -EROFS};
    restart(t, 1);
    assert_false(keep(t, 20));
    t->disk.dials = (struct memory_dials){};
    restart(t, 1);
    t->disk.dials = (struct memory_dials){.write_error_one_in = 1, .is_read_only = true};
    assert_false(keep(t, 20));
    t->disk.dials.is_read_only = false;
    assert_true(keep(t, 20));
    t->disk.dials = (struct memory_dials){};
    assert_int_equal(restart(t, 1), 0);
}
