/* Files are deleted or changed while the node runs: the storage notices it, and writes all data again. */
#include "stored.h"
#include "unit.h"

#include <errno.h>

#define WRITES  12u
#define LOOK_MS 1000u

static void open_written(struct stored *t)
{
    stored_open(t, STORAGE_SYNC_ALWAYS);
    t->config.look_ms = LOOK_MS;
    assert_int_equal(stored_start(t), 0);
    for (uint32_t i = 0; i < WRITES; i++)
        i % 4 == 3 ? stored_delete(t, i % STORED_KEYS) : stored_write(t, i % STORED_KEYS);
    stored_settle(t);
}

static void lose(struct stored *t, const char *kind)
{
    bool lost = false;
    for (uint32_t i = t->disk.file_count; i > 0; i--) {
        const char *name = t->disk.files[i - 1]->name;
        if (name[0] != 0 && strncmp(name, kind, strlen(kind)) == 0) {
            memory_disk_lose(&t->disk, name);
            lost = true;
        }
    }
    assert_true(lost);
}

/* Time passes, turn by turn, until the storage has noticed the loss. */
static void notice(struct stored *t)
{
    for (uint32_t i = 0; i < 2 * LOOK_MS / 100 && t->storage->error == 0; i++) {
        stored_pass(t, 100);
        while (t->storage->error == 0 && stored_finish(t)) {
        }
    }
    assert_int_equal(t->storage->error, -ESTALE);
}

static void pass_until_whole(struct stored *t)
{
    for (uint32_t i = 0; i < 100 && t->storage->error != 0; i++) {
        stored_pass(t, 100);
        stored_turn(t);
        stored_finish(t);
    }
    assert_int_equal(t->storage->error, 0);
    stored_settle(t);
}

static void assert_restart_holds(struct stored *t, uint32_t count)
{
    struct stored written = *t;
    stored_crash(t, MEMORY_POWER_CUT_LOSES);
    assert_int_equal(stored_start(t), 0);
    assert_false(t->storage->recovery.damaged);
    assert_int_equal(stored_covered(t, &written), count);
    stored_assert_holds(t, &written, count);
}

TEST(storage_writes_all_data_again_after_files_were_deleted)
{
    static const char *const kinds[] = {"", "journal", "journal-0000000000000002"};
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        struct stored t;
        open_written(&t);
        if (i == 2) {
            assert_int_equal(storage_snapshot(t.storage), 0);
            stored_settle(&t);
        }
        lose(&t, kinds[i]);
        notice(&t);
        pass_until_whole(&t);
        stored_write(&t, 1);
        stored_settle(&t);
        assert_restart_holds(&t, WRITES + 1);
        stored_close(&t);
    }
}

static void make_empty(struct stored *t, const char *name)
{
    memory_file_cut(memory_disk_find(&t->disk, name), 0);
}

static void cut_the_end(struct stored *t, const char *name)
{
    struct memory_file *f = memory_disk_find(&t->disk, name);
    memory_file_cut(f, memory_file_used(f) - 1);
}

/* As `cp` does. The new content is longer. */
static void overwrite(struct stored *t, const char *name)
{
    static const uint8_t content[100000] = "text";
    struct disk *d = &t->disk.disk;
    struct disk_file *f;
    uint64_t size;
    assert_int_equal(d->open(d, name, &f, &size), 0);
    assert_int_equal(d->truncate(d, f, 0), 0);
    assert_int_equal(disk_write_all(d, f, 0, bytes_of(content, sizeof content)), 0);
    d->close(d, f);
}

static void assert_change_is_noticed(void (*change)(struct stored *, const char *),
                                     const char *name, uint32_t looks, bool writes)
{
    struct stored t;
    open_written(&t);
    assert_int_equal(storage_snapshot(t.storage), 0);
    stored_settle(&t);
    stored_write(&t, 0);
    stored_settle(&t);
    for (uint32_t ms = 0; ms < looks * LOOK_MS; ms += 100) {
        stored_pass(&t, 100);
        stored_settle(&t);
    }
    change(&t, name);
    if (writes) {
        stored_write(&t, 1);
        stored_settle(&t);
    }
    notice(&t);
    pass_until_whole(&t);
    stored_write(&t, 2);
    stored_settle(&t);
    assert_restart_holds(&t, WRITES + 2 + writes);
    stored_close(&t);
}

TEST(storage_writes_all_data_again_after_a_file_was_changed)
{
    static const char *const names[] = {"journal-0000000000000002", "snapshot-0000000000000002"};
    for (size_t i = 0; i < 2; i++) {
        assert_change_is_noticed(make_empty, names[i], 2, false);
        assert_change_is_noticed(cut_the_end, names[i], 2, false);
        assert_change_is_noticed(overwrite, names[i], 2, false);
    }
}

/* The write makes an emptied file as long as before. */
TEST(storage_notices_a_changed_file_also_after_the_next_write)
{
    for (uint32_t looks = 0; looks <= 2; looks++) {
        assert_change_is_noticed(make_empty, "journal-0000000000000002", looks, true);
        assert_change_is_noticed(overwrite, "journal-0000000000000002", looks, true);
    }
}

/* With --fsync always, a reply that waits for its sync must not come before the older data is on the
 * disk again, either. */
TEST(storage_confirms_nothing_before_all_data_is_written_again)
{
    struct stored t;
    bool synced = false;
    open_written(&t);
    t.storage->config.snapshot_step_bytes = 1; /* a record in each turn */
    lose(&t, "journal");
    notice(&t);
    stored_write(&t, 2);
    while (t.storage->error != 0) {
        assert_false(replica_is_durable(&t.node->replica, t.writes[WRITES].stamp));
        stored_pass(&t, 100);
        stored_turn(&t);
        stored_finish(&t);
        synced = synced || (t.storage->lost.stage == STORAGE_REWRITING &&
                            t.storage->synced > t.storage->current.start);
    }
    assert_true(synced);
    stored_settle(&t);
    assert_true(replica_is_durable(&t.node->replica, t.writes[WRITES].stamp));
    assert_restart_holds(&t, WRITES + 1);
    stored_close(&t);
}

enum loss { NOTICED, NOT_NOTICED, DURING_A_LOOK, EMPTIED };

static void assert_stop_writes_again(enum loss loss)
{
    struct stored t;
    open_written(&t);
    if (loss == DURING_A_LOOK) {
        stored_pass(&t, LOOK_MS);
        assert_true(t.storage->lost.look.busy);
        t.storage->lost.look.expected = (struct bytes){}; /* it has seen the files already */
    }
    if (loss == EMPTIED)
        make_empty(&t, "journal-0000000000000001");
    else
        lose(&t, loss == NOT_NOTICED ? "journal" : "");
    if (loss == NOTICED)
        notice(&t);
    struct stored written = t;
    storage_stop(t.storage, t.now);
    for (uint32_t i = 0; i < 1000 && !storage_is_stopped(t.storage); i++) {
        stored_pass(&t, 100);
        stored_turn(&t);
        stored_finish(&t);
    }
    assert_true(storage_is_stopped(t.storage));
    stored_crash(&t, MEMORY_POWER_CUT_LOSES);
    assert_int_equal(stored_start(&t), 0);
    stored_assert_holds(&t, &written, WRITES);
    stored_close(&t);
}

TEST(storage_writes_all_data_again_when_it_stops)
{
    for (enum loss loss = NOTICED; loss <= EMPTIED; loss++)
        assert_stop_writes_again(loss);
}

/* Files were deleted, and the disk is too full for a snapshot. */
static void fail_to_write_again(struct stored *t)
{
    open_written(t);
    lose(t, "");
    notice(t);
    for (uint32_t i = 0; i < 100 && t->storage->snapshots_failed == 0; i++) {
        stored_pass(t, 100);
        if (t->storage->lost.stage == STORAGE_REWRITING && t->storage->current.file != nullptr)
            t->disk.dials.capacity_bytes = memory_disk_used(&t->disk);
        stored_turn(t);
        stored_finish(t);
    }
    assert_int_equal(t->storage->snapshots_failed, 1);
}

TEST(storage_writes_all_data_again_soon_after_room_was_made)
{
    struct stored t;
    fail_to_write_again(&t);
    for (uint32_t i = 0; i < 50; i++) {
        stored_pass(&t, 100);
        stored_turn(&t);
        stored_finish(&t);
    }
    assert_in_range(t.storage->snapshots_failed, 3, 6);
    assert_int_equal(stored_told(&t, "the snapshot failed"), 1);
    t.disk.dials.capacity_bytes = 0;
    for (uint32_t i = 0; i < 20 && t.storage->error != 0; i++) {
        stored_pass(&t, 100);
        stored_turn(&t);
        stored_finish(&t);
    }
    assert_int_equal(t.storage->error, 0);
    stored_settle(&t);
    assert_restart_holds(&t, WRITES);
    stored_close(&t);
}

TEST(storage_tries_once_more_when_it_stops)
{
    for (int room = 0; room < 2; room++) {
        struct stored t;
        fail_to_write_again(&t);
        if (room)
            t.disk.dials.capacity_bytes = 0;
        struct stored written = t;
        stored_stop(&t);
        assert_int_equal(stored_start(&t), 0);
        stored_assert_holds(&t, &written, room ? WRITES : 0);
        stored_close(&t);
    }
}

/* Its data is incomplete, so no snapshot can save it. */
TEST(storage_stops_without_a_snapshot_if_it_waits_for_a_peer)
{
    struct stored t;
    open_written(&t);
    lose(&t, "");
    notice(&t);
    t.node->replica.refilling = true;
    storage_stop(t.storage, t.now);
    for (uint32_t i = 0; i < 100 && !storage_is_stopped(t.storage); i++) {
        stored_pass(&t, 100);
        stored_turn(&t);
        stored_finish(&t);
    }
    assert_true(storage_is_stopped(t.storage));
    stored_close(&t);
}

TEST(storage_does_not_miss_files_that_it_has_removed_itself)
{
    struct stored t;
    open_written(&t);
    for (uint32_t i = 0; i < 20; i++) {
        stored_write(&t, i % STORED_KEYS);
        assert_int_equal(storage_snapshot(t.storage), 0);
        for (uint32_t turn = 0; turn < 50; turn++) {
            t.disk.dials.latency_ms = 300;
            stored_pass(&t, 100);
            stored_turn(&t);
            stored_finish(&t);
            assert_int_equal(t.storage->error, 0);
        }
        stored_settle(&t);
    }
    stored_close(&t);
}

/* The snapshot relies on its segment, which is gone. */
TEST(storage_begins_a_snapshot_anew_if_files_are_deleted_during_it)
{
    struct stored t;
    open_written(&t);
    t.storage->config.snapshot_step_bytes = 1;
    assert_int_equal(storage_snapshot(t.storage), 0);
    while (t.storage->snapshot.dump.dump.records < 2) {
        stored_finish(&t);
        stored_turn(&t);
    }
    for (uint32_t key = 0; key < STORED_KEYS; key++)
        stored_write(&t, key);
    stored_turn(&t);
    lose(&t, "journal");
    notice(&t);
    assert_int_equal(t.storage->snapshot.dump.stage, DUMP_FILE_WRITING);
    while (t.storage->lost.stage == STORAGE_LOST) {
        stored_finish(&t);
        stored_turn(&t);
    }
    assert_int_equal(t.storage->snapshot.dump.stage, DUMP_FILE_NONE);
    pass_until_whole(&t);
    assert_restart_holds(&t, WRITES + STORED_KEYS);
    stored_close(&t);
}

TEST(storage_notices_deleted_files_also_after_looks_that_failed)
{
    struct stored t;
    open_written(&t);
    t.disk.dials.request_error_one_in = 1;
    for (uint32_t ms = 0; ms < 4 * LOOK_MS; ms += 100) {
        stored_pass(&t, 100);
        stored_finish(&t);
    }
    assert_int_equal(stored_told(&t, "cannot check if the files"), 1);
    assert_int_equal(t.storage->error, 0);
    t.disk.dials.request_error_one_in = 0;
    lose(&t, "journal");
    notice(&t);
    pass_until_whole(&t);
    assert_restart_holds(&t, WRITES);
    stored_close(&t);
}
