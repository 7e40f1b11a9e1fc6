/* Snapshots: what they replace, what they need, and a crash at each of their steps. */
#include "records.h"
#include "stored.h"
#include "unit.h"

#include "kv/peer/tombstone_gc.h"

#include <errno.h>

static void start(struct stored *t)
{
    stored_open(t, STORAGE_SYNC_ALWAYS);
    assert_int_equal(stored_start(t), 0);
    stored_settle(t);
}

static void write_some(struct stored *t, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (t->write_count % 5 == 4)
            stored_delete(t, t->write_count % STORED_KEYS);
        else
            stored_write(t, t->write_count % STORED_KEYS);
        stored_settle(t);
    }
}

/* Values of a kilobyte, so that a walk takes many slices. Nothing is flushed. */
static void put_many(struct stored *t, uint32_t count, char fill)
{
    char key[16], value[1024];
    memset(value, fill, sizeof value);
    for (uint32_t i = 0; i < count; i++) {
        snprintf(key, sizeof key, "many%u", i);
        struct record rec = {.key = bytes_text(key), .value = bytes_of(value, sizeof value)};
        assert_int_equal(replica_write(&t->node->replica, t->now, &rec), 0);
    }
}

static void write_many(struct stored *t, uint32_t count, char fill)
{
    put_many(t, count, fill);
    stored_turn(t);
}

static uint32_t files(const struct stored *t, const char *with)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < t->disk.file_count; i++)
        count += strstr(t->disk.files[i]->name, with) != nullptr;
    return count;
}

/* A crash, a start, and the very same store as before. */
static void assert_comes_back(struct stored *t, enum memory_crash how)
{
    struct store *before = store_new(&t->allocator.allocator, 1);
    assert_non_null(before);
    records_copy_store(before, t->node->replica.store);
    stored_crash(t, how);
    assert_int_equal(stored_start(t), 0);
    assert_false(t->node->replica.refilling);
    assert_true(records_same_store(before, t->node->replica.store));
    store_free(before);
}

TEST(storage_snapshot_replaces_the_segments_before_it)
{
    struct stored t;
    start(&t);
    write_some(&t, 40);
    assert_int_equal(storage_snapshot(t.storage), 0);
    stored_settle(&t);
    assert_int_equal(files(&t, "snapshot-"), 1);
    assert_int_equal(files(&t, ".tmp"), 0);
    assert_null(stored_file(&t, "journal", 1));
    assert_int_equal(t.storage->snapshots, 1);
    write_some(&t, 3);
    assert_comes_back(&t, MEMORY_POWER_CUT_LOSES);
    assert_int_equal(stored_covered(&t, &t), t.write_count);
    /* And the one before is replaced by the next. */
    assert_int_equal(storage_snapshot(t.storage), 0);
    stored_settle(&t);
    assert_int_equal(files(&t, "snapshot-"), 1);
    assert_comes_back(&t, MEMORY_POWER_CUT_LOSES);
    stored_close(&t);
}

TEST(storage_snapshot_is_made_while_writes_go_on)
{
    struct stored t;
    uint32_t slices = 0;
    start(&t);
    write_many(&t, 1000, 'a');
    stored_settle(&t);
    assert_int_equal(storage_snapshot(t.storage), 0);
    while (t.storage->snapshots == 0 && slices < 10000) {
        uint64_t before = t.storage->snapshot.dump.bytes;
        stored_turn(&t);
        if (t.storage->snapshot.dump.stage == DUMP_FILE_WRITING && before > 0) {
            slices++;
            assert_in_range(t.storage->snapshot.dump.bytes - before, 0,
                            STORAGE_SNAPSHOT_STEP_BYTES + 2048);
            if (t.write_count < 30)
                stored_write(&t, slices % STORED_KEYS);
            write_many(&t, 3, (char)('b' + slices % 20));
        }
        stored_finish(&t);
    }
    assert_in_range(slices, 5, 1000);
    assert_comes_back(&t, MEMORY_KILL);
    assert_comes_back(&t, MEMORY_POWER_CUT_LOSES);
    stored_close(&t);
}

/* What the next turn writes of the snapshot. */
static uint64_t step_of(struct stored *t)
{
    uint64_t before = t->storage->snapshot.dump.bytes;
    stored_turn(t);
    return t->storage->snapshot.dump.bytes - before;
}

TEST(storage_snapshot_takes_small_steps_while_somebody_is_served)
{
    struct stored t;
    const uint64_t record = 1024 + 64;
    start(&t);
    write_many(&t, 3000, 'a');
    stored_settle(&t);
    assert_int_equal(storage_snapshot(t.storage), 0);
    while (t.storage->snapshot.dump.bytes == 0) {
        stored_turn(&t);
        stored_finish(&t);
    }
    for (uint32_t i = 0; i < 20; i++) {
        t.node->replica.counters.commands++; /* reads, say */
        assert_in_range(step_of(&t), STORAGE_SNAPSHOT_SERVING_BYTES,
                        STORAGE_SNAPSHOT_SERVING_BYTES + record);
    }
    /* Not at full speed in each turn that happens to bring nothing. */
    t.now.mono_ms += STORAGE_SNAPSHOT_IDLE_MS - 1;
    assert_in_range(step_of(&t), 1, STORAGE_SNAPSHOT_SERVING_BYTES + record);
    t.now.mono_ms++;
    assert_in_range(step_of(&t), STORAGE_SNAPSHOT_STEP_BYTES, STORAGE_SNAPSHOT_STEP_BYTES + record);
    /* The snapshot grows faster than the journal, but within a limit. */
    uint64_t journal = t.storage->current.bytes;
    put_many(&t, 20, 'b');
    uint64_t step = step_of(&t), grown = t.storage->current.bytes - journal;
    assert_in_range(grown, 20 * 1024, 30 * 1024);
    assert_in_range(step, STORAGE_SNAPSHOT_JOURNAL_TIMES * grown,
                    STORAGE_SNAPSHOT_JOURNAL_TIMES * grown + record);
    put_many(&t, 500, 'c');
    assert_in_range(step_of(&t), STORAGE_SNAPSHOT_STEP_BYTES_MAX,
                    STORAGE_SNAPSHOT_STEP_BYTES_MAX + record);
    stored_close(&t);
}

/* The room that a segment was made with. */
static uint64_t room_of(const struct stored *t, unsigned number)
{
    const struct memory_file *f = stored_file(t, "journal", number);
    assert_non_null(f);
    return f->now.size;
}

TEST(storage_segments_grow_with_the_data)
{
    unit_skip_in_valgrind();
    struct stored t;
    const uint64_t slack = 64u << 10;
    stored_open(&t, STORAGE_SYNC_ALWAYS);
    t.config.segment_bytes = 2u << 20;
    assert_int_equal(stored_start(&t), 0);
    stored_settle(&t);
    assert_int_equal(room_of(&t, 1), STORAGE_SEGMENT_BYTES_FIRST + slack);
    put_many(&t, 21000, 'a'); /* 22 MB: a sixteenth is between the first and the largest */
    stored_settle(&t);
    write_many(&t, 100, 'b'); /* in a segment that was made when there was nothing yet */
    stored_settle(&t);
    uint64_t part = store_live_bytes(t.node->replica.store) / STORAGE_SEGMENT_PART;
    for (uint32_t i = 0; i < 20; i++) {
        write_many(&t, 100, 'b');
        stored_settle(&t);
    }
    assert_int_equal(room_of(&t, (unsigned)t.storage->current.number), part + slack);
    put_many(&t, 42000, 'c');
    stored_settle(&t);
    for (uint32_t i = 0; i < 40; i++) {
        write_many(&t, 100, 'd');
        stored_settle(&t);
    }
    assert_int_equal(room_of(&t, (unsigned)t.storage->current.number), (2u << 20) + slack);
    stored_close(&t);
}

TEST(storage_snapshot_begins_when_the_journal_has_outgrown_the_data)
{
    struct stored t;
    start(&t);
    t.storage->config.snapshot_bytes = 3000;
    write_some(&t, 10);
    assert_int_equal(t.storage->snapshots, 0);
    write_some(&t, 40);
    stored_pass(&t, 200);
    stored_settle(&t);
    assert_int_equal(t.storage->snapshots, 1);
    assert_true(storage_journal_bytes(t.storage) < 3000);
    /* Not, if there is so much more data. */
    write_many(&t, 10, 'x');
    stored_settle(&t);
    stored_pass(&t, 200);
    stored_settle(&t);
    assert_int_equal(t.storage->snapshots, 1);
    stored_close(&t);
}

TEST(storage_snapshot_is_one_at_a_time_and_none_before_the_node_is_refilled)
{
    struct stored t;
    start(&t);
    write_some(&t, 3);
    t.node->replica.refilling = true;
    assert_int_equal(storage_snapshot(t.storage), 0);
    assert_int_equal(storage_snapshot(t.storage), -EALREADY);
    stored_settle(&t);
    assert_int_equal(t.storage->snapshots, 0);
    t.node->replica.refilling = false;
    stored_settle(&t);
    assert_int_equal(t.storage->snapshots, 1);
    stored_close(&t);
}

/* It gives up, cleans up behind itself, and is made a minute later. */
static void check_abandoned(struct stored *t)
{
    assert_int_equal(t->storage->snapshots, 0);
    assert_int_equal(t->storage->snapshots_failed, 1);
    assert_int_equal(files(t, "snapshot-"), 0);
    t->disk.dials = (struct memory_dials){};
    write_some(t, 3);
    stored_settle(t);
    assert_int_equal(t->storage->snapshots, 0);
    stored_pass(t, STORAGE_SNAPSHOT_RETRY_MS);
    stored_settle(t);
    assert_int_equal(t->storage->snapshots, 1);
    assert_comes_back(t, MEMORY_POWER_CUT_LOSES);
}

static bool has_come_to(const struct stored *t, enum dump_file_stage stage)
{
    const struct storage_snapshot *p = &t->storage->snapshot;
    return p->dump.stage == stage && (stage != DUMP_FILE_NONE || p->cleaning);
}

/* DUMP_FILE_NONE: until it has its name, and what it covers is being removed. */
static void turns_until(struct stored *t, enum dump_file_stage stage)
{
    for (uint32_t i = 0; i < 1000 && !has_come_to(t, stage); i++) {
        stored_turn(t);
        if (!has_come_to(t, stage))
            stored_finish(t);
    }
    assert_true(has_come_to(t, stage));
}

TEST(storage_snapshot_without_space_is_given_up_and_made_later)
{
    struct stored t;
    start(&t);
    write_some(&t, 3);
    assert_int_equal(storage_snapshot(t.storage), 0);
    turns_until(&t, DUMP_FILE_CREATING);
    t.disk.dials.capacity_bytes = 1;
    stored_settle(&t);
    check_abandoned(&t);
    stored_close(&t);
}

TEST(storage_snapshot_whose_sync_fails_is_given_up_and_the_node_goes_on)
{
    struct stored t;
    start(&t);
    t.storage->config.snapshot_step_bytes = 1; /* the segments' syncs end meanwhile */
    write_some(&t, 10);
    assert_int_equal(storage_snapshot(t.storage), 0);
    turns_until(&t, DUMP_FILE_PUBLISHING);
    assert_false(t.storage->sync.busy); /* the next sync is the snapshot's */
    t.disk.dials.next_sync_fails = true;
    stored_finish(&t);
    stored_settle(&t);
    assert_false(t.storage->fatal);
    check_abandoned(&t);
    stored_close(&t);
}

/* Takes a snapshot of so much data that it is synced in parts, up to the given stage. */
static void begin_large_snapshot(struct stored *t, enum dump_file_stage stage)
{
    start(t);
    t->storage->config.snapshot_bytes = UINT64_MAX;
    write_many(t, DUMP_FILE_SYNC_BYTES / 1024 + 1000, 'x');
    stored_settle(t);
    t->storage->config.snapshot_step_bytes = DUMP_FILE_SYNC_BYTES / 64;
    assert_int_equal(storage_snapshot(t->storage), 0);
    turns_until(t, stage);
}

/* The kernel reports the error only once, so the last sync would succeed. */
TEST(storage_snapshot_is_given_up_if_the_sync_of_a_part_fails)
{
    struct stored t;
    unit_skip_in_valgrind();
    begin_large_snapshot(&t, DUMP_FILE_SYNCING);
    t.disk.dials.next_sync_fails = true;
    stored_settle(&t);
    assert_false(t.storage->fatal);
    assert_int_equal(files(&t, "snapshot-"), 0);
    assert_comes_back(&t, MEMORY_POWER_CUT_LOSES);
    stored_close(&t);
}

TEST(storage_stops_without_waiting_for_a_large_snapshot)
{
    struct stored t;
    unit_skip_in_valgrind();
    begin_large_snapshot(&t, DUMP_FILE_WRITING);
    uint64_t keys = store_live_count(t.node->replica.store);
    stored_stop(&t);
    assert_int_equal(files(&t, "snapshot-"), 0);
    assert_int_equal(stored_start(&t), 0);
    assert_int_equal(store_live_count(t.node->replica.store), keys);
    stored_close(&t);
}

TEST(storage_stops_only_after_the_snapshot_that_replaces_salvaged_files)
{
    unit_skip_in_valgrind();
    for (int has_begun = 0; has_begun < 2; has_begun++) {
        struct stored t;
        begin_large_snapshot(&t, DUMP_FILE_WRITING);
        stored_stop(&t);
        memory_file_flip(stored_file(&t, "journal", 1), 8 * 200);
        t.config.expects_peers = false;
        t.config.snapshot_step_bytes = DUMP_FILE_SYNC_BYTES / 64;
        t.config.salvage = true;
        assert_int_equal(stored_start(&t), 0);
        uint64_t keys = store_live_count(t.node->replica.store);
        if (has_begun)
            turns_until(&t, DUMP_FILE_WRITING);
        stored_stop(&t);
        t.config.salvage = false;
        assert_int_equal(stored_start(&t), 0);
        assert_int_equal(store_live_count(t.node->replica.store), keys);
        stored_close(&t);
    }
}

TEST(storage_stops_without_the_snapshot_that_a_paused_script_holds_up)
{
    struct stored t;
    start(&t);
    write_some(&t, 10);
    t.storage->config.snapshot_step_bytes = 1;
    assert_int_equal(storage_snapshot(t.storage), 0);
    turns_until(&t, DUMP_FILE_WRITING);
    t.node->replica.request.paused = true;
    stored_stop(&t);
    assert_int_equal(files(&t, "snapshot-"), 0);
    assert_int_equal(stored_start(&t), 0);
    stored_assert_holds(&t, &t, 10);
    stored_close(&t);
}

/* The walk may have met half of a request, whose other half only the journal can have. */
TEST(storage_snapshot_is_given_up_if_the_journal_takes_no_writes_at_its_end)
{
    struct stored t;
    start(&t);
    write_some(&t, 3);
    assert_int_equal(storage_snapshot(t.storage), 0);
    turns_until(&t, DUMP_FILE_WRITING);
    stored_write(&t, 0);
    t.disk.dials.write_error_one_in = 1;
    assert_int_equal(storage_write(t.storage, t.now), -EIO);
    t.disk.dials.write_error_one_in = 0;
    stored_settle(&t);
    assert_int_equal(t.storage->snapshots_failed, 1);
    assert_int_equal(files(&t, "snapshot-"), 0);
    stored_pass(&t, 2 * STORAGE_RETRY_MS);
    stored_settle(&t);
    assert_comes_back(&t, MEMORY_POWER_CUT_LOSES);
    stored_close(&t);
}

/* The last write came during the walk, and the node has died before a later mark could say that it was synced. */
static void crash_after_a_walk_with_a_write(struct stored *t)
{
    start(t);
    write_some(t, 3);
    assert_int_equal(storage_snapshot(t->storage), 0);
    turns_until(t, DUMP_FILE_WRITING);
    stored_write(t, 0);
    stored_settle(t);
    assert_int_equal(t->storage->snapshots, 1);
    stored_crash(t, MEMORY_KILL);
    t->runs++;
}

TEST(storage_snapshot_shows_that_damage_during_its_walk_is_no_torn_tail)
{
    struct stored t;
    crash_after_a_walk_with_a_write(&t);
    struct memory_file *journal = stored_file(&t, "journal", 2);
    memory_file_flip(journal, 8 * (memory_file_used(journal) - 1));
    t.config.expects_peers = true;
    assert_int_equal(stored_start(&t), 0);
    assert_true(t.node->replica.refilling);
    stored_close(&t);
}

/* The snapshot calls the header of its segment synced. A new file in its place would not be, until its first sync. */
TEST(storage_snapshot_keeps_its_segment_if_the_first_entry_is_torn)
{
    static const uint8_t zeros[SEGMENT_HEADER_BYTES];
    struct stored t;
    start(&t);
    write_some(&t, 3);
    assert_int_equal(storage_snapshot(t.storage), 0);
    stored_settle(&t);
    stored_crash(&t, MEMORY_KILL);
    memory_file_put(stored_file(&t, "journal", 2), SEGMENT_HEADER_BYTES + 1, bytes_text("torn"));
    assert_int_equal(stored_start(&t), 0);
    assert_true(t.storage->recovery.torn);
    stored_write(&t, 0);
    stored_turn(&t);
    struct memory_file *unsynced = stored_file(&t, "journal", (unsigned)t.storage->current.number);
    stored_crash(&t, MEMORY_KILL);
    memory_file_put(unsynced, 0, bytes_of(zeros, sizeof zeros));
    assert_int_equal(stored_start(&t), 0);
    assert_false(t.node->replica.refilling);
    stored_close(&t);
}

TEST(storage_snapshot_begins_no_history_if_the_journal_of_its_walk_is_lost)
{
    struct stored t;
    crash_after_a_walk_with_a_write(&t);
    memory_file_cut(stored_file(&t, "journal", 2), SEGMENT_HEADER_BYTES);
    t.config.history_ms = 60000;
    assert_int_equal(stored_start(&t), 0);
    stored_pass(&t, 1000);
    stored_settle(&t);
    assert_int_not_equal(t.disk.link_count, 0);
    for (uint32_t i = 0; i < t.disk.link_count; i++)
        assert_null(strstr(t.disk.links[i].name, "base-0000000000000002"));
    stored_close(&t);
}

TEST(storage_snapshot_is_written_again_if_a_crash_follows_the_loss_of_its_journal)
{
    struct stored t;
    crash_after_a_walk_with_a_write(&t);
    memory_file_cut(stored_file(&t, "journal", 2), SEGMENT_HEADER_BYTES);
    assert_int_equal(stored_start(&t), 0);
    t.storage->snapshot.wanted = false; /* as if it took long */
    write_some(&t, 3);
    stored_settle(&t);
    stored_crash(&t, MEMORY_KILL);
    t.runs++;
    assert_int_equal(stored_start(&t), 0);
    stored_settle(&t);
    assert_false(t.node->replica.refilling);
    assert_int_equal(t.storage->snapshots, 1);
    stored_close(&t);
}

TEST(storage_snapshot_is_written_again_if_the_journal_of_its_walk_is_lost)
{
    struct stored t;
    crash_after_a_walk_with_a_write(&t);
    memory_file_cut(stored_file(&t, "journal", 2), SEGMENT_HEADER_BYTES);
    assert_int_equal(stored_start(&t), 0);
    assert_int_equal(stored_told(&t, "files are missing"), 1);
    stored_settle(&t);
    assert_int_equal(t.storage->snapshots, 1);
    stored_close(&t);
}

TEST(storage_snapshot_bears_every_failing_allocation)
{
    bool failed = true;
    for (uint64_t n = 1; failed; n++) {
        struct stored t;
        start(&t);
        write_some(&t, 20);
        failing_allocator_arm(&t.allocator, n);
        assert_int_equal(storage_snapshot(t.storage), 0);
        stored_settle(&t);
        failed = failing_allocator_disarm(&t.allocator);
        stored_pass(&t, STORAGE_SNAPSHOT_RETRY_MS);
        stored_settle(&t);
        assert_int_equal(t.storage->snapshots, 1);
        assert_comes_back(&t, MEMORY_POWER_CUT_LOSES);
        stored_close(&t);
    }
}

TEST(storage_snapshot_leaves_to_the_next_start_what_it_cannot_remove)
{
    struct stored t;
    start(&t);
    write_some(&t, 40);
    assert_int_equal(storage_snapshot(t.storage), 0);
    turns_until(&t, DUMP_FILE_NONE);
    t.disk.dials.request_error_one_in = 1;
    stored_settle(&t);
    assert_non_null(stored_file(&t, "journal", 1));
    t.disk.dials.request_error_one_in = 0;
    assert_comes_back(&t, MEMORY_POWER_CUT_LOSES);
    stored_settle(&t);
    assert_null(stored_file(&t, "journal", 1));
    stored_close(&t);
}

/* A tombstone that is dropped while the walk goes on is in no file that stays: the end of the snapshot has to
 * tell of it. */
TEST(storage_snapshot_ends_with_the_dropped_vector_of_its_end)
{
    struct stored t;
    start(&t);
    write_many(&t, 500, 'a');
    stored_settle(&t);
    assert_int_equal(storage_snapshot(t.storage), 0);
    turns_until(&t, DUMP_FILE_WRITING);
    stored_turn(&t);
    assert_int_equal(vector_advance(&t.node->replica.dropped, 77, 7), 0);
    stored_settle(&t);
    assert_int_equal(t.storage->snapshots, 1);
    stored_crash(&t, MEMORY_POWER_CUT_LOSES);
    assert_int_equal(stored_start(&t), 0);
    assert_true(vector_covers(&t.node->replica.dropped, 77, 7));
    stored_close(&t);
}

/* A tombstone in the partition that the walk comes to last, and an older record of its key. */
struct delete_and_older {
    char key[1][16];
    struct record deleted, older;
};

static void merge_covered(struct node *n, const struct record *rec, int outcome)
{
    assert_int_equal(replica_merge(&n->replica, rec, false), outcome);
    assert_int_equal(vector_advance(&n->replica.vector, rec->origin, rec->stamp), 0);
}

/* The tombstone could go, and the snapshot is at its beginning. */
static void delete_and_begin_to_walk(struct stored *t, struct delete_and_older *d)
{
    write_many(t, 500, 'a');
    records_keys_of_partition(STORE_PARTITIONS - 1, d->key, 1);
    d->deleted = (struct record){.key = bytes_text(d->key[0]),
                                 .stamp = t->node->replica.last_write,
                                 .origin = 7,
                                 .tombstone = true};
    d->older = (struct record){.key = d->deleted.key,
                               .value = bytes_text("old"),
                               .stamp = d->deleted.stamp - 1,
                               .origin = 8};
    merge_covered(t->node, &d->deleted, STORE_MERGED);
    stored_pass(t, STORAGE_EVERYSEC_MS);
    stored_settle(t);
    assert_true(vector_covers(&t->node->replica.durable, 7, d->deleted.stamp));
    t->now.wall_ms += t->node->replica.config.max_clock_drift_ms + 1000;
    t->storage->config.snapshot_step_bytes = 1;
    assert_int_equal(storage_snapshot(t->storage), 0);
    turns_until(t, DUMP_FILE_WRITING);
    stored_turn(t);
    assert_true(t->storage->snapshot.dump.dump.begun);
}

/* Else what is loaded claims the delete, and lets in what it had taken away. */
TEST(storage_snapshot_has_the_tombstones_that_its_vector_relies_on)
{
    struct stored t;
    struct delete_and_older d;
    start(&t);
    delete_and_begin_to_walk(&t, &d);
    merge_covered(t.node, &d.older, STORE_STALE);
    tombstone_gc(&t.node->mesh, t.now);
    assert_int_equal(store_tombstone_count(t.node->replica.store), 1);
    turns_until(&t, DUMP_FILE_NONE);
    tombstone_gc(&t.node->mesh, t.now);
    assert_int_equal(store_tombstone_count(t.node->replica.store), 0);
    stored_crash(&t, MEMORY_POWER_CUT_LOSES);
    assert_int_equal(stored_start(&t), 0);
    assert_true(vector_covers(&t.node->replica.vector, 7, d.deleted.stamp));
    assert_false(vector_covers(&t.node->replica.vector, 8, d.older.stamp));
    assert_int_equal(replica_merge(&t.node->replica, &d.older, false), STORE_STALE);
    stored_close(&t);
}

/* They are in the segment that stays. */
TEST(storage_snapshot_keeps_no_tombstones_that_are_newer)
{
    struct stored t;
    struct delete_and_older d;
    start(&t);
    delete_and_begin_to_walk(&t, &d);
    d.deleted.stamp = t.node->replica.clock.stamps.last + 1;
    merge_covered(t.node, &d.deleted, STORE_MERGED);
    stored_turn(&t);
    stored_finish(&t);
    merge_covered(t.node, &d.older, STORE_STALE);
    t.node->replica.config.tombstone_memory_bytes = 1;
    tombstone_gc(&t.node->mesh, t.now);
    assert_int_equal(store_tombstone_count(t.node->replica.store), 0);
    assert_in_range(t.storage->snapshot.dump.dump.walk.partition, 0, STORE_PARTITIONS / 2);
    stored_close(&t);
}

/* What went during the walk and is newer than it is in no snapshot: the journal has to have it first. */
TEST(storage_snapshot_waits_for_the_sync_of_deletes_that_have_gone)
{
    struct stored t;
    struct delete_and_older d;
    struct record found;
    start(&t);
    delete_and_begin_to_walk(&t, &d);
    t.storage->config.sync = STORAGE_SYNC_NO;
    while (stored_finish(&t)) {
    }
    d.deleted.stamp = t.node->replica.clock.stamps.last + 1;
    merge_covered(t.node, &d.deleted, STORE_MERGED);
    t.node->replica.config.tombstone_memory_bytes = 1;
    tombstone_gc(&t.node->mesh, t.now);
    assert_int_equal(store_tombstone_count(t.node->replica.store), 0);
    turns_until(&t, DUMP_FILE_NONE);
    stored_crash(&t, MEMORY_POWER_CUT_LOSES);
    assert_int_equal(stored_start(&t), 0);
    assert_false(store_find(t.node->replica.store, d.deleted.key, &found));
    assert_true(vector_covers(&t.node->replica.dropped, d.deleted.origin, d.deleted.stamp));
    stored_close(&t);
}

/* --- a crash at every step ----------------------------------------------------------------- */

/* Writes through several rotations and two snapshots, with requests ending late. */
static void run_story(struct stored *t)
{
    t->disk.dials.latency_ms = 300;
    t->storage->config.snapshot_step_bytes = 1; /* writes go on between the steps */
    for (uint32_t i = 0; i < STORED_WRITES; i++) {
        if (i % 20 == 19)
            stored_delete(t, i % STORED_KEYS);
        else
            stored_write(t, i % STORED_KEYS);
        if (i == 60 || i == 95)
            storage_snapshot(t->storage);
        stored_turn(t);
        stored_pass(t, 100);
        while (memory_disk_next(&t->disk) <= t->now.mono_ms) {
            stored_finish(t);
            stored_turn(t);
        }
    }
    stored_settle(t);
}

/* The story, up to that step; then the crash. False when there is no such step. */
static bool crash_at(uint64_t step, enum storage_sync sync, enum memory_crash how)
{
    struct stored t, after;
    stored_open(&t, sync);
    stored_open(&after, sync);
    random_init(&after.disk.random, step);
    memory_disk_copy_at(&t.disk, step, &after.disk);
    assert_int_equal(stored_start(&t), 0);
    run_story(&t);
    bool reached = t.disk.copied;
    if (reached) {
        uint32_t owed =
            how == MEMORY_KILL ? stored_written_before(&t, step) : stored_synced_before(&t, step);
        memory_disk_crash(&after.disk, how);
        after.now = t.now;
        after.runs = 1000;
        assert_int_equal(stored_start(&after), 0);
        if (after.node->replica.refilling)
            fail_msg("step %llu: taken for damage: %s", (unsigned long long)step,
                     after.storage->recovery.damage);
        if (stored_covered(&after, &t) < owed)
            fail_msg("step %llu: %u writes of %u", (unsigned long long)step,
                     stored_covered(&after, &t), owed);
        stored_assert_holds(&after, &t, owed);
    }
    stored_close(&after);
    stored_close(&t);
    return reached;
}

static void crash_at_every_step(enum storage_sync sync)
{
    uint64_t stride = unit_rounds(20) < 20 ? 17 : 1, steps = 0;
    for (int how = 0; how < MEMORY_CRASHES; how++) {
        for (uint64_t step = 0; crash_at(step, sync, (enum memory_crash)how); step += stride)
            steps++;
    }
    assert_true(steps * stride > 3 * 100);
}

TEST(storage_keeps_what_it_had_confirmed_when_it_dies_at_any_step_under_always)
{
    crash_at_every_step(STORAGE_SYNC_ALWAYS);
}

TEST(storage_keeps_what_it_had_confirmed_when_it_dies_at_any_step_under_everysec)
{
    crash_at_every_step(STORAGE_SYNC_EVERYSEC);
}
