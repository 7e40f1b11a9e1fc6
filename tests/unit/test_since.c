/* When the life of a value began: which commands begin one, and what wins. */
#include "comparing.h"
#include "unit.h"

#include "kv/base/hash.h"

static struct record find(struct node *n, const char *key)
{
    struct record rec;
    assert_true(store_find(n->replica.store, bytes_text(key), &rec));
    return rec;
}

PAIR_TEST(1, since_stays_when_only_the_expiry_changes)
{
    static const char *const changes[] = {"EXPIRE k 100", "PEXPIRE k 200000", "GETEX k PERSIST",
                                          "GETEX k EX 9", "PERSIST k"};
    static const char *const writes[] = {"SET k 1",        "APPEND k 2", "INCR k",
                                         "SETRANGE k 1 5", "GETSET k 7", "SETBIT k 7 0",
                                         "SETEX k 9 v"};
    struct pair *p = *state;
    pair_start(p, 0);
    struct node *n = p->nodes[0].node;
    pair_command(p, 0, "SET k v");
    uint64_t begun = find(n, "k").stamp;
    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++) {
        pair_command(p, 0, changes[i]);
        struct record rec = find(n, "k");
        assert_int_equal(rec.stamp, n->replica.last_write);
        assert_true(rec.stamp > begun && record_since(&rec) == begun);
        assert_bytes_are(rec.value, "v");
    }
    for (size_t i = 0; i < sizeof writes / sizeof writes[0]; i++) {
        pair_command(p, 0, "EXPIRE k 100");
        pair_command(p, 0, writes[i]);
        assert_int_equal(find(n, "k").since, 0);
    }
    pair_command(p, 0, "EXPIRE k 100");
    pair_command(p, 0, "EXPIRE k 0");
    assert_true(find(n, "k").tombstone && find(n, "k").since == 0);
}

/* The write is earlier by its stamp, and on the other side of a split. */
PAIR_TEST(2, since_lets_a_write_win_against_a_later_expire)
{
    static const char *const writes[] = {"SET k new", "DEL k", "APPEND k er", "SETEX k 50 new"};
    static const char *const expected[] = {"new", "NOT_FOUND", "older", "new"};
    static const char *const changes[] = {"EXPIRE k 100", "PERSIST k", "GETEX k EX 10"};
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    for (size_t i = 0; i < 12; i++) {
        pair_command(p, 0, "SETEX k 900 old");
        pair_settle(p);
        pair_cut(p, 0, 1);
        pair_command(p, 0, writes[i % 4]);
        pair_run(p, 100);
        pair_command(p, 1, changes[i / 4]);
        assert_string_equal(pair_command(p, 1, "GET k"), "old");
        pair_heal(p, 0, 1);
        pair_run(p, 5000);
        for (uint32_t node = 0; node < 2; node++)
            assert_string_equal(pair_command(p, node, "GET k"), expected[i % 4]);
        assert_true(pair_is_equal(p));
    }
}

/* --- lists ------------------------------------------------------------------------------------ */

COMPARING_TEST(since_is_in_the_lists)
{
    struct comparing *c = *state;
    struct frame_reader payload;
    struct record changed = comparing_record(c->keys[0], 10, FIRST_ORIGIN);
    struct vector has;
    changed.since = 5;
    comparing_hold(c, &changed);
    peer_open(&c->f.x, c->f.node, c->f.pair.now, LINK_SENDER);
    peer_hello(&c->f.x, nullptr, 0);
    comparing_vector(c, &has, PAST_STAMP, 0);
    uint16_t group = (uint16_t)(c->partition / STORE_GROUP_PARTITIONS);
    peer_request(&c->f.x, PEER_SCRUBS, group, 1, &has, nullptr);
    vector_close(&has);
    assert_true(peer_take_until(&c->f.x, FRAME_DELTA_LIST, &payload));
    assert_int_equal(payload.rest.size, 32);
    assert_int_equal(frame_read_u64(&payload), hash_key(changed.key));
    assert_int_equal(frame_read_u64(&payload), FIRST_ORIGIN);
    assert_int_equal(frame_read_u64(&payload), 10);
    assert_int_equal(frame_read_u64(&payload), 5);
}

/* An unconfirmed drop may have deleted what is here, if what is listed is older by `since`. */
COMPARING_TEST(since_decides_which_of_two_is_older_when_lists_are_compared)
{
    struct comparing *c = *state;
    struct record here = comparing_record(c->keys[0], 20, FIRST_ORIGIN), there = here;
    struct record kept = comparing_record(c->keys[1], 20, FIRST_ORIGIN), newer = kept;
    struct vector has;
    there.stamp = 30; /* an EXPIRE of what was before */
    there.since = 10;
    kept.since = 10;
    newer.stamp = 15;
    comparing_hold(c, &here);
    comparing_hold(c, &kept);
    peer_open(&c->f.x, c->f.node, c->f.pair.now, LINK_RECEIVER);
    comparing_vector(c, &has, PAST_STAMP, PAST_STAMP);
    assert_int_equal(vector_advance(&has, c->f.x.origin, 100), 0);
    peer_hello(&c->f.x, &has, 100);
    peer_delta_begin(&c->f.x, PEER_CHECKED | PEER_BEHIND, &has);
    vector_close(&has);
    const struct peer_entry listed[] = {peer_entry_of(&there), peer_entry_of(&newer)};
    peer_delta_list(&c->f.x, listed, 2);
    peer_mark_listed(&c->f.x, c->partition + 1);
    assert_int_not_equal(c->f.x.link.state, LINK_CLOSED);
    assert_true(comparing_deleted(c, c->keys[0], 20, FIRST_ORIGIN));
    assert_true(comparing_has(c, c->keys[1], 20));
}
