/* What a start learns from the journal about a clock that was ahead: the skew, and the shifts of 0.7.0. */
#include "stored.h"
#include "unit.h"

#include "kv/data/replica_log.h"

#define AHEAD_MS UINT64_C(3600000)
#define TERM     (OPLOG_TERM_MARK + 1)

struct fixture {
    struct stored t;
    struct stamp_shift shift;
    uint64_t before; /* the stamp of what was written by a clock that was right … */
    uint64_t ahead; /* … and ahead of time */
};

static uint64_t stamp_of(struct stored *t, const char *key, uint64_t *origin)
{
    struct record rec;
    assert_true(store_find(t->node->replica.store, bytes_text(key), &rec));
    *origin = rec.origin;
    return rec.stamp;
}

static void open_fixture(struct fixture *f)
{
    uint64_t origin;
    memset(f, 0, sizeof *f);
    stored_open(&f->t, STORAGE_SYNC_ALWAYS);
    assert_int_equal(stored_start(&f->t), 0);
    assert_int_equal(stored_write(&f->t, 0), 0);
    f->shift = (struct stamp_shift){
        .after = f->t.node->replica.clock.stamps.last, .by = stamp_of_wall(AHEAD_MS), .origin = 99};
    f->shift.floor = f->shift.after;
    f->t.now.wall_ms += AHEAD_MS;
    assert_int_equal(stored_write(&f->t, 1), 0);
    stored_settle(&f->t);
    f->before = stamp_of(&f->t, "key0", &origin);
    f->ahead = stamp_of(&f->t, "key1", &origin);
}

TEST(storage_shift_of_an_old_journal_is_repeated_once_by_each_start)
{
    struct fixture f;
    uint64_t origin;
    open_fixture(&f);
    stored_end_with_shift(&f.t, &f.shift);
    f.t.now.wall_ms -= AHEAD_MS;
    for (int start = 0; start < 3; start++) {
        assert_int_equal(stored_start(&f.t), 0);
        const struct replica *r = &f.t.node->replica;
        assert_false(r->refilling || clock_has_skew(&r->clock));
        assert_int_equal(stamp_of(&f.t, "key0", &origin), f.before);
        uint64_t stamp = stamp_of(&f.t, "key1", &origin);
        assert_int_equal(stamp, stamp_shifted(&f.shift, f.ahead));
        assert_true(origin == f.shift.origin && vector_covers(&r->vector, origin, stamp));
        assert_int_equal(start == 1 ? storage_snapshot(f.t.storage) : 0, 0);
        stored_settle(&f.t);
        stored_crash(&f.t, MEMORY_KILL);
    }
    stored_close(&f.t);
}

TEST(storage_shift_is_not_skipped_by_a_start_that_lacks_memory)
{
    struct fixture f;
    uint64_t origin;
    bool failed = true;
    open_fixture(&f);
    stored_end_with_shift(&f.t, &f.shift);
    for (uint64_t n = 1; failed; n++) {
        struct stored t;
        stored_open(&t, STORAGE_SYNC_ALWAYS);
        t.now = f.t.now;
        stored_take_disk(&t, &f.t.disk, MEMORY_KILL);
        failing_allocator_arm(&t.allocator, n);
        int outcome = stored_start(&t);
        failed = failing_allocator_disarm(&t.allocator);
        assert_true(outcome == 0 || failed);
        if (outcome == 0)
            assert_int_equal(stamp_of(&t, "key1", &origin), stamp_shifted(&f.shift, f.ahead));
        stored_close(&t);
    }
    stored_close(&f.t);
}

/* What peers have said is in every mark, and in a snapshot. */
TEST(storage_remembers_that_stamps_are_ahead_of_time)
{
    for (int snapshot = 0; snapshot < 2; snapshot++) {
        struct fixture f;
        open_fixture(&f);
        f.t.node->replica.clock.ahead = f.shift;
        f.t.node->replica.clock.ahead.origin = 0;
        stored_pass(&f.t, 2000);
        assert_int_equal(snapshot ? storage_snapshot(f.t.storage) : 0, 0);
        stored_settle(&f.t);
        stored_crash(&f.t, MEMORY_POWER_CUT_LOSES);
        f.t.now.wall_ms -= AHEAD_MS; /* set right meanwhile */
        f.t.now.wall_ms += 60000;
        assert_int_equal(stored_start(&f.t), 0);
        assert_true(f.t.node->replica.clock.ahead.after == f.shift.after);
        assert_int_equal(f.t.node->replica.clock.skew_ms, AHEAD_MS);
        stored_crash(&f.t, MEMORY_KILL);
        stored_close(&f.t);
    }
}

static uint64_t expiry_of(struct stored *t, const char *key)
{
    struct record rec;
    assert_true(store_find(t->node->replica.store, bytes_text(key), &rec));
    return rec.expires_ms;
}

static void accept_entry(struct stored *t, uint64_t stamp)
{
    struct oplog log;
    struct oplog_entry e;
    struct record rec = {.key = bytes_text("uncommitted"), .stamp = stamp, .origin = TERM};
    oplog_init(&log, &t->allocator.allocator);
    log.term = TERM;
    log.last = stamp;
    record_encode(&rec, oplog_reserve(&log, record_bytes(&rec)));
    buffer_added(&log.entries, record_bytes(&rec));
    assert_true(oplog_read(oplog_seal(&log), &e));
    assert_int_equal(replica_promise(&t->node->replica, TERM), 0);
    assert_int_equal(replica_accept(&t->node->replica, &e, nullptr), 0);
    oplog_close(&log);
}

/* The tail may be committed, so the peers must adopt this skew. */
TEST(storage_finds_a_skew_that_only_the_tail_of_the_log_has)
{
    struct stored t;
    stored_open(&t, STORAGE_SYNC_ALWAYS);
    assert_int_equal(stored_start(&t), 0);
    accept_entry(&t, stamp_of_wall(t.now.wall_ms + AHEAD_MS));
    assert_int_equal(storage_write(t.storage, t.now), 0);
    stored_crash(&t, MEMORY_KILL);
    assert_int_equal(stored_start(&t), 0);
    struct replica *r = &t.node->replica;
    assert_true(oplog_has_tail(&r->log));
    assert_in_range(r->clock.skew_ms, AHEAD_MS - 1000, AHEAD_MS);
    stored_crash(&t, MEMORY_KILL);
    stored_close(&t);
}

TEST(storage_shift_of_an_old_journal_moves_expiries_unless_it_says_otherwise)
{
    for (int keeps = 0; keeps < 2; keeps++) {
        struct fixture f;
        open_fixture(&f);
        struct record rec = {.key = bytes_text("lock"), .expires_ms = f.t.now.wall_ms + 600000};
        assert_int_equal(replica_write(&f.t.node->replica, f.t.now, &rec), 0);
        f.shift.keeps_expiries = keeps;
        stored_end_with_shift(&f.t, &f.shift);
        f.t.now.wall_ms -= AHEAD_MS;
        assert_int_equal(stored_start(&f.t), 0);
        assert_int_equal(expiry_of(&f.t, "lock"), rec.expires_ms - (keeps ? 0 : AHEAD_MS));
        stored_close(&f.t);
    }
}
