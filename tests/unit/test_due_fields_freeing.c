/* The tombstone that frees a due field deletes all that its deadline hides, and nothing else. */
#include "confirming.h"
#include "unit.h"

#include "kv/peer/expiry.h"

/* Returns the field, which was due ten seconds after t->past. */
static struct record hold_field(struct confirming *t)
{
    struct record field = {.key = bytes_text("k"),
                           .part = bytes_text("f"),
                           .stamp = t->past,
                           .origin = CONFIRMING_WRITER,
                           .expires_ms = stamp_wall_ms(t->past) + 10000,
                           .kind = RECORD_FIELD};
    confirming_hold(t, field);
    t->replica->joining = false;
    return field;
}

/* The key's own record is older than the field. */
static void hold_key(struct confirming *t, uint64_t origin, uint64_t expires_ms)
{
    confirming_hold(t, (struct record){.key = bytes_text("k"),
                                       .stamp = t->past - stamp_span(10000),
                                       .origin = origin,
                                       .expires_ms = expires_ms,
                                       .tombstone = expires_ms != 0});
}

static bool frees(struct confirming *t)
{
    while (store_expire(t->replica->store, t->time.wall_ms, 1000)) {
    }
    t->mesh->sweep.goal_ms = t->time.wall_ms;
    expiry_free_fields(t->mesh, t->time);
    return t->replica->last_write != 0;
}

CONFIRMING_TEST(fields_freed_end_at_their_deadline)
{
    struct confirming *t = *state;
    struct record gone, field = hold_field(t);
    assert_true(frees(t));
    assert_true(store_find_removed(t->replica->store, &field, &gone));
    assert_int_equal(record_since(&gone), stamp_of_wall(field.expires_ms));
}

CONFIRMING_TEST(fields_freed_need_a_node_that_has_joined_and_has_the_store)
{
    struct confirming *t = *state;
    hold_field(t);
    t->replica->joining = true;
    assert_false(frees(t));
    t->replica->joining = false;
    t->replica->request.paused = true;
    assert_false(frees(t));
    t->replica->request.paused = false;
    assert_true(frees(t));
}

CONFIRMING_TEST(fields_freed_uncover_no_string)
{
    struct confirming *t = *state;
    struct record shown;
    hold_key(t, CONFIRMING_WRITER, 0);
    hold_field(t);
    assert_true(frees(t));
    assert_false(store_get_in(t->replica->store, 0, bytes_text("k"), t->time.wall_ms, &shown));
}

CONFIRMING_TEST(fields_freed_are_not_those_that_go_with_their_key)
{
    struct confirming *t = *state;
    hold_key(t, CONFIRMING_WRITER, stamp_wall_ms(t->past) + 1000);
    hold_field(t);
    assert_false(frees(t));
}

/* The writer's clock is behind its stamps, so both records end at their stamps. */
CONFIRMING_TEST(fields_freed_are_not_those_whose_stamp_ends_them_after_their_key)
{
    struct confirming *t = *state;
    const uint64_t begun = t->past - stamp_span(5000);
    confirming_hold(t, (struct record){.key = bytes_text("k"),
                                       .stamp = t->past - stamp_span(1000),
                                       .origin = CONFIRMING_WRITER,
                                       .expires_ms = stamp_wall_ms(begun) + 2000,
                                       .tombstone = true,
                                       .since = begun - 1});
    confirming_hold(t, (struct record){.key = bytes_text("k"),
                                       .part = bytes_text("f"),
                                       .since = begun,
                                       .stamp = t->past,
                                       .origin = CONFIRMING_WRITER,
                                       .expires_ms = stamp_wall_ms(begun) + 1000,
                                       .kind = RECORD_FIELD});
    t->replica->joining = false;
    assert_false(frees(t));
}

CONFIRMING_TEST(fields_freed_include_those_under_an_expiry_that_no_vector_covers)
{
    struct confirming *t = *state;
    hold_key(t, 99, stamp_wall_ms(t->past) + 1000);
    hold_field(t);
    assert_true(frees(t));
}

CONFIRMING_TEST(fields_freed_include_those_of_a_later_life)
{
    struct confirming *t = *state;
    hold_key(t, CONFIRMING_WRITER, stamp_wall_ms(t->past) - 1000);
    hold_field(t);
    assert_true(frees(t));
}

/* A renewal of the key may be on its way. */
CONFIRMING_TEST(fields_freed_leave_their_expired_key_as_it_is)
{
    struct confirming *t = *state;
    struct record key;
    hold_key(t, 99, stamp_wall_ms(t->past) + 1000);
    hold_field(t);
    assert_true(frees(t));
    assert_true(store_find(t->replica->store, bytes_text("k"), &key));
    assert_int_equal(key.origin, 99);
}
