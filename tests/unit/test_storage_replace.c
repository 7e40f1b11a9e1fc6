/* A file goes, or counts as replaced, only when its successor is complete. */
#include "restarting.h"
#include "unit.h"

#include "../../src/disk/storage_internal.h"
#include "kv/data/replica_log.h"

static void step(struct stored *t)
{
    stored_turn(t);
    stored_finish(t);
}

RESTARTING_TEST(replace_removes_the_oldest_segment_first_and_the_old_snapshot_last)
{
    struct stored *t = *state;
    restarting_snapshot(t);
    restarting_rotate(t);
    restarting_rest(t);
    assert_int_equal(storage_snapshot(t->storage), 0);
    for (int i = 0; stored_file(t, "snapshot", 2) != nullptr; i++) {
        assert_true(i < 1000);
        stored_turn(t);
        stored_turn(t);
        assert_true(!t->storage->removal.busy || stored_file(t, "snapshot", 4) != nullptr);
        stored_finish(t);
        assert_true(stored_file(t, "journal", 2) != nullptr ||
                    stored_file(t, "snapshot", 4) != nullptr);
        assert_true(stored_file(t, "journal", 3) != nullptr ||
                    stored_file(t, "journal", 2) == nullptr);
    }
    assert_null(stored_file(t, "journal", 3));
}

static void notice_loss(struct stored *t, const char *name)
{
    t->storage->config.look_ms = 1000;
    memory_disk_lose(&t->disk, name);
    for (int i = 0; t->storage->lost.stage == STORAGE_WHOLE; i++) {
        assert_true(i < 100);
        if (!stored_finish(t))
            stored_pass(t, 100);
    }
}

RESTARTING_TEST(replace_counts_no_promise_before_the_lost_files_are_written_again)
{
    struct stored *t = *state;
    struct oplog *log = &t->node->replica.log;
    notice_loss(t, "journal-0000000000000001");
    log->now.promised = RESTARTING_TERM;
    for (int i = 0; t->storage->lost.stage != STORAGE_WHOLE; i++) {
        assert_true(i < 1000);
        assert_int_equal(log->written.promised, 0);
        stored_pass(t, 100);
        step(t);
    }
    restarting_rest(t);
    assert_int_equal(log->synced.promised, RESTARTING_TERM);
}

RESTARTING_TEST(replace_writes_into_no_lost_segment_that_was_created_ahead)
{
    struct stored *t = *state;
    stored_write(t, 0);
    stored_turn(t);
    t->storage->current.limit = 2 * t->storage->current.bytes;
    step(t);
    assert_non_null(t->storage->next);
    memory_disk_lose(&t->disk, "journal-0000000000000002");
    notice_loss(t, "journal-0000000000000001");
    t->storage->config.look_ms = 0;
    restarting_rest(t);
    assert_int_equal(stored_write(t, 1), 0);
    restarting_rest(t);
    restarting_crash(t, MEMORY_POWER_CUT_LOSES);
    stored_assert_holds(t, t, 2);
}

static void add_member(struct stored *t, const char *line)
{
    buffer_append_text(&t->node->replica.members_text, line);
    t->node->replica.members_generation++;
}

RESTARTING_TEST(replace_counts_the_members_as_written_only_after_the_rename)
{
    struct stored *t = *state;
    add_member(t, "b 10.0.0.2 8080 7\n");
    assert_false(storage_members_are_written(t->storage));
    stored_pass(t, 100);
    assert_true(stored_finish(t));
    assert_false(storage_members_are_written(t->storage));
    add_member(t, "c 10.0.0.3 8080 7\n");
    stored_pass(t, 100);
    assert_true(stored_finish(t));
    assert_false(storage_members_are_written(t->storage));
    restarting_rest(t);
    assert_true(storage_members_are_written(t->storage));
}

RESTARTING_TEST(replace_writes_a_deleted_list_of_members_again)
{
    struct stored *t = *state;
    add_member(t, "b 10.0.0.2 8080 7\n");
    restarting_rest(t);
    t->storage->config.look_ms = 1000;
    memory_disk_lose(&t->disk, STORAGE_MEMBERS_NAME);
    restarting_rest(t);
    assert_non_null(memory_disk_find(&t->disk, STORAGE_MEMBERS_NAME));
}

RESTARTING_TEST(replace_closes_no_file_that_a_sync_uses)
{
    struct stored *t = *state;
    storage_sync_now(t->storage, t->now);
    t->storage->lost.stage = STORAGE_LOST;
    stored_turn(t);
    assert_non_null(t->storage->current.file);
    assert_true(stored_finish(t));
    stored_turn(t);
    assert_null(t->storage->current.file);
}

RESTARTING_TEST(replace_finishes_even_a_large_snapshot_at_a_stop_if_files_are_lost)
{
    struct stored *t = *state;
    uint8_t *value = calloc(1, 1U << 20);
    for (uint8_t key = 0; key < 17; key++) {
        struct record rec = {.key = bytes_of(&key, 1),
                             .value = bytes_of(value, 1U << 20),
                             .stamp = 10,
                             .origin = RESTARTING_PEER};
        assert_int_equal(replica_restore_record(&t->node->replica, &rec), 0);
    }
    free(value);
    notice_loss(t, "journal-0000000000000001");
    for (int i = 0; t->storage->snapshot.dump.stage != DUMP_FILE_WRITING; i++) {
        assert_true(i < 100);
        stored_pass(t, 100);
        step(t);
    }
    storage_stop(t->storage, t->now);
    while (stored_finish(t)) {
    }
    stored_turn(t);
    assert_int_not_equal(t->storage->snapshot.dump.stage, DUMP_FILE_ABANDONING);
}

RESTARTING_TEST(replace_publishes_a_snapshot_only_after_the_sync_of_what_it_has_met)
{
    struct stored *t = *state;
    const struct dump_file *dump = &t->storage->snapshot.dump;
    assert_int_equal(storage_snapshot(t->storage), 0);
    for (int i = 0; i < 100 && dump->stage != DUMP_FILE_WRITING; i++)
        step(t);
    stored_write(t, 0);
    for (int i = 0; i < 1000; i++)
        storage_step(t->storage, t->now);
    assert_int_equal(dump->stage, DUMP_FILE_WRITTEN);
    for (int i = 0; i < 100 && t->storage->snapshots == 0; i++)
        step(t);
    assert_int_equal(t->storage->snapshots, 1);
    assert_true(vector_covers(&t->node->replica.durable, t->writes[0].origin, t->writes[0].stamp));
}

/* Only the journal has the promise. A snapshot notes it again in a new segment, before it replaces the old ones. */
RESTARTING_TEST(replace_begins_no_snapshot_if_its_segment_cannot_be_begun)
{
    struct stored *t = *state;
    assert_int_equal(replica_promise(&t->node->replica, RESTARTING_TERM), 0);
    restarting_rest(t);
    restarting_rotate(t);
    restarting_rest(t);
    storage_create_segment(t->storage, t->storage->current.number + 1);
    stored_settle(t);
    assert_int_equal(storage_snapshot(t->storage), 0);
    t->disk.dials.write_error_one_in = 1;
    stored_turn(t);
    t->disk.dials.write_error_one_in = 0;
    restarting_rest(t);
    restarting_crash(t, MEMORY_KILL);
    assert_int_equal(t->node->replica.log.now.promised, RESTARTING_TERM);
}
