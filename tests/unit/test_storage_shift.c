/* Moving stamps that were made ahead of time, on the disk: a crash at any of its steps leaves the records as
 * they were, or as they are to be. */
#include "stored.h"
#include "unit.h"

#include "kv/data/replica_log.h"
#include "kv/data/shift.h"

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
    f->t.node->replica.clock.is_confirmed = true;
    f->t.now.wall_ms += AHEAD_MS;
    assert_int_equal(stored_write(&f->t, 1), 0);
    stored_settle(&f->t);
    f->before = stamp_of(&f->t, "key0", &origin);
    f->ahead = stamp_of(&f->t, "key1", &origin);
}

/* Whether the node that starts from that disk has moved the stamps. */
static bool starts_moved(struct fixture *f, const struct memory_disk *disk, enum memory_crash how)
{
    struct stored t;
    uint64_t origin;
    stored_open(&t, STORAGE_SYNC_ALWAYS);
    t.now = f->t.now;
    stored_take_disk(&t, disk, how);
    assert_int_equal(stored_start(&t), 0);
    assert_false(t.node->replica.refilling);
    assert_true(stamp_of(&t, "key0", &origin) == f->before);
    uint64_t stamp = stamp_of(&t, "key1", &origin);
    bool moved = origin == f->shift.origin;
    assert_true(stamp == (moved ? stamp_shifted(&f->shift, f->ahead) : f->ahead));
    assert_true(vector_covers(&t.node->replica.vector, origin, stamp));
    stored_crash(&t, MEMORY_KILL);
    stored_close(&t);
    return moved;
}

TEST(storage_shift_is_done_by_the_next_start_wholly_or_not_at_all)
{
    uint32_t moved = 0, steps = 0;
    for (bool reached = true; reached; steps++) {
        struct fixture f;
        struct memory_disk copy;
        open_fixture(&f);
        memory_disk_init(&copy, 1);
        memory_disk_copy_at(&f.t.disk, f.t.disk.steps + steps, &copy);
        assert_true(storage_may_shift(f.t.storage));
        assert_int_equal(storage_shift(f.t.storage, f.t.now, &f.shift), 0);
        stored_settle(&f.t);
        reached = f.t.disk.copied;
        if (reached) {
            for (enum memory_crash how = MEMORY_KILL; how <= MEMORY_POWER_CUT_LOSES; how++)
                moved += starts_moved(&f, &copy, how);
        }
        stored_crash(&f.t, MEMORY_POWER_CUT_LOSES);
        assert_true(starts_moved(&f, &f.t.disk, MEMORY_KILL));
        stored_close(&f.t);
        memory_disk_close(&copy);
    }
    assert_true(moved > 0 && moved < 3 * (steps - 1));
}

TEST(storage_shift_is_not_skipped_by_a_start_that_lacks_memory)
{
    struct fixture f;
    uint64_t origin;
    bool failed = true;
    open_fixture(&f);
    assert_int_equal(storage_shift(f.t.storage, f.t.now, &f.shift), 0);
    stored_settle(&f.t);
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

TEST(storage_shift_waits_for_a_snapshot_that_has_some_records_as_they_were)
{
    struct fixture f;
    open_fixture(&f);
    assert_int_equal(storage_snapshot(f.t.storage), 0);
    for (uint32_t i = 0; f.t.storage->snapshot.dump.stage != DUMP_FILE_WRITING; i++) {
        assert_true(i < 100);
        stored_turn(&f.t);
        stored_finish(&f.t);
        stored_pass(&f.t, 100);
    }
    assert_false(storage_may_shift(f.t.storage));
    stored_settle(&f.t);
    assert_true(storage_may_shift(f.t.storage));
    stored_crash(&f.t, MEMORY_KILL);
    stored_close(&f.t);
}

/* Otherwise the next start would read the snapshot, then the segment, and move the stamps once more. */
TEST(no_snapshot_begins_in_the_segment_that_tells_of_a_shift)
{
    struct fixture f;
    open_fixture(&f);
    for (uint32_t i = 0; f.t.storage->ended.file == NULL; i++) {
        assert_true(i < 100000);
        f.t.write_count = 0; /* none is looked for */
        assert_int_equal(stored_write(&f.t, 2), 0);
        assert_int_equal(storage_write(f.t.storage, f.t.now), 0);
        if (f.t.storage->next == NULL && f.t.storage->ended.file == NULL)
            stored_settle(&f.t); /* the next segment is created when this one is half full */
    }
    assert_int_equal(storage_shift(f.t.storage, f.t.now, &f.shift), 0);
    uint64_t number = f.t.storage->current.number;
    assert_int_equal(storage_snapshot(f.t.storage), 0);
    stored_settle(&f.t);
    assert_true(f.t.storage->snapshots == 1 && f.t.storage->snapshot.number > number);
    stored_crash(&f.t, MEMORY_KILL);
    stored_close(&f.t);
}

/* What peers have said is in every mark, and in a snapshot. */
TEST(storage_remembers_that_stamps_are_ahead_of_time)
{
    for (int snapshot = 0; snapshot < 2; snapshot++) {
        struct fixture f;
        open_fixture(&f);
        f.t.node->replica.clock.due = f.shift;
        f.t.node->replica.clock.due.origin = 0;
        stored_pass(&f.t, 2000);
        assert_int_equal(snapshot ? storage_snapshot(f.t.storage) : 0, 0);
        stored_settle(&f.t);
        stored_crash(&f.t, MEMORY_POWER_CUT_LOSES);
        f.t.now.wall_ms -= AHEAD_MS; /* set right meanwhile */
        f.t.now.wall_ms += 60000;
        assert_int_equal(stored_start(&f.t), 0);
        assert_true(f.t.node->replica.clock.due.after == f.shift.after);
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

/* The node restarts before the shift, and after it. In a second case, its journal does not have the due shift. */
TEST(storage_remembers_that_the_corrected_clock_has_made_an_expiry)
{
    for (int is_due = 0; is_due < 2; is_due++) {
        struct fixture f;
        open_fixture(&f);
        f.t.now.wall_ms -= AHEAD_MS;
        struct replica *r = &f.t.node->replica;
        struct record rec = {.key = bytes_text("lock"),
                             .stamp = clock_stamp(&r->clock, f.t.now),
                             .origin = 5,
                             .expires_ms = f.t.now.wall_ms + 600000};
        r->clock.due.by = is_due ? r->clock.due.by : 0;
        assert_int_equal(replica_merge(r, &rec, false), STORE_MERGED);
        stored_pass(&f.t, 2000);
        stored_crash(&f.t, MEMORY_KILL);
        assert_int_equal(stored_start(&f.t), 0);
        struct stamp_shift shift = shift_plan(&f.t.node->replica, f.t.now);
        assert_true(shift.after < rec.stamp);
        assert_int_equal(storage_shift(f.t.storage, f.t.now, &shift), 0);
        stored_crash(&f.t, MEMORY_KILL);
        assert_int_equal(stored_start(&f.t), 0);
        assert_int_equal(expiry_of(&f.t, "lock"), rec.expires_ms);
        stored_crash(&f.t, MEMORY_KILL);
        stored_close(&f.t);
    }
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
    assert_int_equal(replica_accept(&t->node->replica, &e, NULL), 0);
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
    assert_false(shift_spares_log(r, t.now));
    stored_crash(&t, MEMORY_KILL);
    stored_close(&t);
}

static void merge_lock(struct stored *t)
{
    struct replica *r = &t->node->replica;
    struct record rec = {.key = bytes_text("lock"),
                         .stamp = clock_stamp(&r->clock, t->now),
                         .origin = 5,
                         .expires_ms = t->now.wall_ms + 600000};
    assert_int_equal(replica_merge(r, &rec, false), STORE_MERGED);
    stored_pass(t, 2000);
}

/* Only the wrong clock has made an expiry, or the corrected one has, too. A snapshot and one more wrong start
 * do not change that. */
TEST(storage_corrects_expiries_after_a_clock_was_corrected_while_the_node_was_down)
{
    for (int renews = 0; renews < 2; renews++) {
        struct fixture f;
        open_fixture(&f);
        merge_lock(&f.t);
        stored_crash(&f.t, MEMORY_KILL);
        f.t.now.wall_ms -= AHEAD_MS;
        assert_int_equal(stored_start(&f.t), 0);
        if (renews)
            merge_lock(&f.t);
        assert_int_equal(storage_snapshot(f.t.storage), 0);
        stored_settle(&f.t);
        for (int restart = 0; restart < 2; restart++) {
            stored_crash(&f.t, MEMORY_KILL);
            f.t.now.wall_ms += restart == 0 ? AHEAD_MS : -AHEAD_MS;
            assert_int_equal(stored_start(&f.t), 0);
        }
        struct stamp_shift shift = shift_plan(&f.t.node->replica, f.t.now);
        assert_int_equal(storage_shift(f.t.storage, f.t.now, &shift), 0);
        stored_crash(&f.t, MEMORY_KILL);
        assert_int_equal(stored_start(&f.t), 0);
        assert_in_range(expiry_of(&f.t, "lock") - f.t.now.wall_ms, 590000, 610000);
        stored_crash(&f.t, MEMORY_KILL);
        stored_close(&f.t);
    }
}

static void restart_at(struct stored *t, uint64_t wall_ms)
{
    stored_crash(t, MEMORY_KILL);
    t->now.wall_ms = wall_ms;
    assert_int_equal(stored_start(t), 0);
}

TEST(storage_remembers_an_expiry_that_the_wrong_clock_has_not_made)
{
    struct fixture f;
    open_fixture(&f);
    struct record rec = {.key = bytes_text("lock"), .expires_ms = f.t.now.wall_ms + 600000};
    assert_int_equal(replica_write(&f.t.node->replica, f.t.now, &rec), 0);
    stored_pass(&f.t, 2000);
    restart_at(&f.t, f.t.now.wall_ms - AHEAD_MS);
    assert_true(shift_plan(&f.t.node->replica, f.t.now).keeps_expiries);
    assert_int_equal(f.t.node->replica.unconfirmed_stamp, 0);
    stored_crash(&f.t, MEMORY_KILL);
    stored_close(&f.t);
}

TEST(storage_keeps_expiries_if_two_runs_were_ahead_by_different_amounts)
{
    for (uint64_t more_ms = 0; more_ms <= AHEAD_MS; more_ms += AHEAD_MS) {
        struct fixture f;
        open_fixture(&f);
        assert_int_equal(vector_advance(&f.t.node->replica.vector, 5, f.before), 0); /* a peer */
        assert_int_equal(stored_write(&f.t, 2), 0);
        stored_pass(&f.t, 2000);
        restart_at(&f.t, f.t.now.wall_ms + more_ms);
        assert_int_equal(stored_write(&f.t, 3), 0);
        stored_pass(&f.t, 2000);
        restart_at(&f.t, f.t.now.wall_ms - more_ms - AHEAD_MS);
        assert_int_equal(shift_plan(&f.t.node->replica, f.t.now).keeps_expiries, more_ms != 0);
        stored_crash(&f.t, MEMORY_KILL);
        stored_close(&f.t);
    }
}
