/* The rules for orphans delete nothing else. */
#include "lives.h"
#include "unit.h"

#include "../../src/peer/sync/orphans.h"
#include "kv/peer/tombstone_gc.h"

static void delete_arrives(struct comparing *c, struct record rec)
{
    rec.tombstone = true;
    rec.stamp = 20;
    assert_int_equal(orphans_before_delete(&c->f.node->mesh, c->f.pair.now, &rec), 0);
}

COMPARING_TEST(orphans_of_a_delete_are_only_raised_parts_that_lose_their_expiry)
{
    struct comparing *c = *state;
    struct record linked = {.part = bytes_text("m"),
                            .since = 31,
                            .stamp = 600,
                            .origin = PEER_ORIGIN,
                            .kind = RECORD_MEMBER};
    comparing_link(c);
    for (unsigned key = 0; key < 4; key++)
        lives_expiry(c, key, key == 1 ? 22 : 10, 60000);
    lives_element(c, 0, 31, 600);
    lives_element(c, 1, 31, 600); /* the expiry outlives the delete */
    lives_element(c, 2, 600, 600); /* a later life */
    lives_hold(c, 3, linked);
    lives_element(c, 4, 31, 600); /* no expiry */
    lives_expiry(c, 5, 10, -(int64_t)c->f.pair.now.wall_ms); /* PERSIST */
    lives_element(c, 5, 31, 600);
    delete_arrives(c, (struct record){.flush = true});
    assert_int_equal(lives_elements(c, 0), 1); /* all drops were confirmed */
    c->f.node->replica.unconfirmed_stamp = 30;
    lives_hold(
        c, 0,
        (struct record){.stamp = 10, .expires_ms = c->f.pair.now.wall_ms + 60000, .database = 1});
    delete_arrives(c, (struct record){.flush = true, .database = 1});
    delete_arrives(c, lives_record(c, 2, (struct record){}));
    assert_int_equal(lives_elements(c, 0), 1);
    delete_arrives(c, (struct record){.flush = true});
    for (unsigned key = 0; key < 6; key++)
        assert_int_equal(lives_elements(c, key), key != 0);
}

COMPARING_TEST(orphans_of_a_drop_get_tombstones_and_a_later_life_stays)
{
    struct comparing *c = *state;
    struct replica *r = &c->f.node->replica;
    uint64_t orphan = PAST_STAMP + 2, later = stamp_of_wall(c->f.pair.now.wall_ms);
    struct record found,
        part = lives_record(
            c, 0, (struct record){.part = bytes_of(&orphan, sizeof orphan), .kind = RECORD_MEMBER});
    lives_expiry(c, 0, 10, -60000);
    lives_element(c, 0, 10, orphan);
    lives_element(c, 0, later, later);
    r->unconfirmed_stamp = 10;
    r->has_peers = true;
    while (store_expire(r->store, c->f.pair.now.wall_ms, 1000)) {
    }
    tombstone_gc(&c->f.node->mesh, c->f.pair.now);
    assert_true(store_find_removed(r->store, &part, &found));
    assert_int_equal(lives_elements(c, 0), 1);
}

/* An expiry with `since` 10 arrives again. True if the node deletes it. */
static bool deletes_repeated(struct comparing *c, unsigned key, uint64_t dependency, uint64_t stamp)
{
    struct replica *r = &c->f.node->replica;
    uint8_t value[EXPIRY_DEPENDENT_BYTES];
    uint64_t before = r->last_write;
    struct expiry x = {.expires_ms = c->f.pair.now.wall_ms + 60000,
                       .dependency_origin = FIRST_ORIGIN,
                       .dependency_stamp = dependency};
    struct record rec = {.value = expiry_write_dependent(&x, value),
                         .since = 10,
                         .stamp = stamp,
                         .kind = RECORD_EXPIRY};
    rec = lives_record(c, key, rec);
    assert_int_equal(orphans_before_expiry(r, c->f.pair.now, &rec), 0);
    return r->last_write != before;
}

COMPARING_TEST(orphans_an_expiry_is_deleted_only_if_it_repeats_one_that_was_here)
{
    struct comparing *c = *state;
    lives_element(c, 0, 600, 600);
    assert_false(deletes_repeated(c, 0, 10, 2000));
    c->f.node->replica.unconfirmed_stamp = 30;
    assert_false(deletes_repeated(c, 0, 8, 2000));
    assert_false(deletes_repeated(c, 0, PAST_STAMP + 2, 2000));
    assert_false(deletes_repeated(c, 0, 10, PAST_STAMP));
    assert_true(deletes_repeated(c, 0, 10, 2000));
    assert_false(deletes_repeated(c, 0, 10, 2002));
}

COMPARING_TEST(orphans_a_repeated_expiry_stays_unless_only_a_later_life_is_here)
{
    struct comparing *c = *state;
    c->f.node->replica.unconfirmed_stamp = 30;
    lives_element(c, 0, 8, 8);
    lives_element(c, 1, 31, 31);
    lives_element(c, 2, 20, 600);
    lives_hold(c, 3, (struct record){.part = bytes_text("m"), .stamp = 600, .kind = RECORD_MEMBER});
    lives_hold(c, 4, (struct record){.stamp = 8});
    lives_hold(c, 5, (struct record){.stamp = 20, .tombstone = true});
    lives_expiry(c, 6, 10, 60000);
    for (unsigned key = 4; key < 7; key++)
        lives_element(c, key, 600, 600);
    for (unsigned key = 0; key < 8; key++)
        assert_false(deletes_repeated(c, key, 10, 2000));
}

COMPARING_TEST(orphans_a_lost_expiry_leaves_the_one_that_has_replaced_it)
{
    struct comparing *c = *state;
    struct record gone[] = {{.stamp = 10}, {.stamp = 20, .origin = FIRST_ORIGIN - 1}};
    lives_expiry(c, 0, 20, -1000); /* a renewal may still come */
    lives_element(c, 0, 10, 600);
    for (size_t i = 0; i < 2; i++) {
        struct record rec = lives_record(c, 0, gone[i]);
        rec.kind = RECORD_EXPIRY;
        rec.tombstone = true;
        assert_int_equal(orphans_remove_expiry(&c->f.node->mesh, c->f.pair.now, &rec), 0);
        assert_int_equal(lives_elements(c, 0), 1);
        assert_true(lives_expires(c, 0));
    }
}
