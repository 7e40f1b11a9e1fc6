/* The way back from a disk: whatever was done to its files, what comes back is true, and what is lost
 * is told. */
#include "stored.h"
#include "unit.h"

#include "kv/base/hash.h"
#include "kv/data/restore_entry.h"

#include <errno.h>

/* A small journal: twelve writes in five batches, each synced before the next but the last. */
#define BATCHES 5u

/* … and how many fill one segment and begin another. */
#define WRITES 64u

static const uint32_t BATCH_ENDS[BATCHES] = {3, 5, 6, 10, 12};

static void write_small(struct stored *t)
{
    for (uint32_t b = 0; b < BATCHES; b++) {
        while (t->write_count < BATCH_ENDS[b]) {
            if (t->write_count % 4 == 3)
                stored_delete(t, t->write_count % STORED_KEYS);
            else
                stored_write(t, t->write_count % STORED_KEYS);
        }
        stored_settle(t);
    }
}

/* t has written a small journal, and died. */
static void open_small(struct stored *t)
{
    stored_open(t, STORAGE_SYNC_ALWAYS);
    assert_int_equal(stored_start(t), 0);
    stored_settle(t);
    write_small(t);
    stored_crash(t, MEMORY_KILL);
}

/* A second one, on a copy of its disk. */
static void open_copy(struct stored *t, const struct stored *of)
{
    stored_open(t, STORAGE_SYNC_ALWAYS);
    t->now = of->now;
    stored_take_disk(t, &of->disk, MEMORY_KILL);
}

static bool is_end_of_batch(uint32_t count)
{
    for (uint32_t b = 0; b < BATCHES; b++) {
        if (BATCH_ENDS[b] == count)
            return true;
    }
    return count == 0;
}

/* The node has started from changed files. Either it has all records that its vector covers, and reports
 * the rest as a torn tail. Or it reports damage, and waits for its peers before it serves clients. */
static void assert_nothing_is_silent(struct stored *t, const struct stored *of)
{
    const struct recovery *r = &t->storage->recovery;
    uint32_t covered = stored_covered(t, of);
    stored_assert_holds(t, of, 0);
    if (t->node->replica.refilling) {
        assert_true(r->damaged && !r->torn);
        assert_int_equal(covered, 0);
        return;
    }
    assert_true(is_end_of_batch(covered));
    if (covered < of->write_count)
        assert_true(r->torn && r->damaged_position >= r->synced);
}

/* After a torn tail was cut off nothing is wrong any more. */
static void assert_starts_cleanly(struct stored *t, const struct stored *of)
{
    uint32_t before = stored_covered(t, of);
    struct record rec = {.key = bytes_text("another"), .value = bytes_text("x")};
    assert_int_equal(replica_write(&t->node->replica, t->now, &rec), 0);
    stored_settle(t);
    stored_crash(t, MEMORY_POWER_CUT_LOSES);
    t->runs++;
    assert_int_equal(stored_start(t), 0);
    assert_false(t->storage->recovery.damaged);
    assert_int_equal(stored_covered(t, of), before);
    stored_assert_holds(t, of, before);
}

TEST(storage_recover_gives_back_what_was_written)
{
    struct stored t, copy;
    open_small(&t);
    open_copy(&copy, &t);
    assert_int_equal(stored_start(&copy), 0);
    assert_false(copy.node->replica.refilling || copy.node->replica.loading);
    assert_false(copy.storage->recovery.damaged);
    assert_int_equal(stored_covered(&copy, &t), 12);
    stored_assert_holds(&copy, &t, 12);
    assert_int_equal(copy.storage->recovery.records, 12);
    assert_int_equal(storage_recover_percent(copy.storage), 100);
    /* What it writes now comes after all that. */
    stored_write(&copy, 0);
    assert_true(copy.writes[0].stamp > t.writes[11].stamp);
    stored_close(&copy);
    stored_close(&t);
}

TEST(storage_recover_of_an_empty_directory_is_an_empty_node)
{
    struct stored t;
    stored_open(&t, STORAGE_SYNC_ALWAYS);
    assert_int_equal(stored_start(&t), 0);
    assert_int_equal(store_live_count(t.node->replica.store), 0);
    assert_non_null(stored_file(&t, "journal", 1));
    stored_close(&t);
}

TEST(storage_recover_from_a_journal_cut_at_every_byte)
{
    struct stored t;
    open_small(&t);
    uint64_t size = memory_file_used(stored_file(&t, "journal", 1));
    uint64_t stride = unit_rounds(20) < 20 ? 7 : 1;
    for (uint64_t cut = 0; cut < size; cut += stride) {
        struct stored copy;
        open_copy(&copy, &t);
        memory_file_cut(stored_file(&copy, "journal", 1), cut);
        assert_int_equal(stored_start(&copy), 0);
        assert_false(
            copy.node->replica.refilling); /* the end alone is missing: nothing says it was there */
        uint32_t covered = stored_covered(&copy, &t);
        assert_true(is_end_of_batch(covered));
        stored_assert_holds(&copy, &t, covered);
        assert_starts_cleanly(&copy, &t);
        stored_close(&copy);
    }
    stored_close(&t);
}

static void flip_every_bit(struct stored *t, const char *kind)
{
    uint64_t bits = 8 * memory_file_used(stored_file(t, kind, kind[0] == 's' ? 2 : 1));
    uint64_t stride = unit_rounds(20) < 20 ? 61 : 1;
    uint32_t torn = 0, refilling = 0;
    for (uint64_t bit = 0; bit < bits; bit += stride) {
        struct stored copy;
        open_copy(&copy, t);
        memory_file_flip(stored_file(&copy, kind, kind[0] == 's' ? 2 : 1), bit);
        assert_int_equal(stored_start(&copy), 0);
        assert_true(copy.storage->recovery.damaged);
        assert_nothing_is_silent(&copy, t);
        torn += copy.storage->recovery.torn;
        refilling += copy.node->replica.refilling;
        if (copy.storage->recovery.torn)
            assert_starts_cleanly(&copy, t);
        stored_close(&copy);
    }
    assert_true(refilling > 0);
    assert_int_equal(torn > 0, kind[0] == 'j');
}

TEST(storage_recover_never_loads_a_flipped_bit_of_a_journal)
{
    struct stored t;
    open_small(&t);
    flip_every_bit(&t, "journal");
    stored_close(&t);
}

TEST(storage_recover_never_loads_a_flipped_bit_of_a_snapshot)
{
    struct stored t;
    stored_open(&t, STORAGE_SYNC_ALWAYS);
    assert_int_equal(stored_start(&t), 0);
    stored_settle(&t);
    write_small(&t);
    assert_int_equal(storage_snapshot(t.storage), 0);
    stored_settle(&t);
    stored_crash(&t, MEMORY_KILL);
    assert_null(stored_file(&t, "journal", 1));
    flip_every_bit(&t, "snapshot");
    stored_close(&t);
}

/* Returns the offset of the first mark that follows a record. */
static size_t find_first_batch_end(struct bytes file, size_t *mark_bytes)
{
    struct segment_entry e = {.kind = ENTRY_MARK};
    for (size_t at = SEGMENT_HEADER_BYTES;; at += *mark_bytes) {
        bool follows_record = e.kind == ENTRY_RECORD;
        int64_t size = segment_entry_decode(&e, bytes_after(file, at));
        assert_true(size > 0);
        *mark_bytes = (size_t)size;
        if (follows_record && e.kind == ENTRY_MARK)
            return at;
    }
}

/* As after a misdirected write, each entry has a valid checksum. Only the marks can tell. */
TEST(storage_recover_notices_intact_entries_in_the_wrong_place)
{
    static const uint8_t filler[200];
    for (int moves_mark = 0; moves_mark <= 1; moves_mark++) {
        struct stored t;
        uint8_t entry[256];
        size_t size;
        open_small(&t);
        struct memory_file *f = stored_file(&t, "journal", 1);
        size_t end = find_first_batch_end(memory_file_bytes(f), &size);
        if (moves_mark) {
            memcpy(entry, memory_file_bytes(f).data + end, size);
        } else { /* one record covers the whole batch */
            struct record rec = {.key = bytes_text("foreign"), .stamp = 1, .origin = 9};
            size = end - SEGMENT_HEADER_BYTES;
            rec.value = bytes_of(filler, size - record_bytes(&rec));
            record_encode(&rec, entry);
        }
        memory_file_put(f, SEGMENT_HEADER_BYTES, bytes_of(entry, size));
        assert_int_equal(stored_start(&t), 0);
        assert_string_equal(t.storage->recovery.damage,
                            moves_mark ? "a mark of another place" : "records are missing");
        assert_true(t.node->replica.refilling);
        assert_nothing_is_silent(&t, &t);
        stored_close(&t);
    }
}

/* If the search overlooked the later marks, it would take the damage for a torn tail, and cut synced writes off. */
TEST(storage_recover_cuts_nothing_off_if_a_read_fails_after_damage)
{
    struct stored t, copy;
    open_small(&t);
    memory_file_flip(stored_file(&t, "journal", 1), 8 * (SEGMENT_HEADER_BYTES + 2));
    memory_file_cut(stored_file(&t, "journal", 1), memory_file_used(stored_file(&t, "journal", 1)));
    for (uint64_t round = 0; round < 50; round++) {
        open_copy(&copy, &t);
        random_init(&copy.disk.random, round);
        copy.disk.dials = (struct memory_dials){.read_error_one_in = 12, .short_one_in = 1};
        int outcome = stored_start(&copy);
        assert_true(outcome == -EIO || (outcome == 0 && copy.node->replica.refilling));
        assert_bytes_equal(memory_file_bytes(stored_file(&copy, "journal", 1)),
                           memory_file_bytes(stored_file(&t, "journal", 1)));
        stored_close(&copy);
    }
    stored_close(&t);
}

/* A journal of two segments, all synced. */
static void open_segments(struct stored *t)
{
    stored_open(t, STORAGE_SYNC_ALWAYS);
    assert_int_equal(stored_start(t), 0);
    for (uint32_t i = 0; i < WRITES; i++) {
        stored_write(t, i % STORED_KEYS);
        stored_settle(t);
    }
    assert_true(t->storage->current.number >= 2);
    stored_crash(t, MEMORY_KILL);
}

TEST(storage_recover_takes_a_lost_segment_for_damage)
{
    struct stored t, copy;
    open_segments(&t);
    open_copy(&copy, &t);
    memory_disk_lose(&copy.disk, stored_file(&copy, "journal", 1)->name);
    assert_int_equal(stored_start(&copy), 0);
    assert_true(copy.node->replica.refilling);
    assert_nothing_is_silent(&copy, &t);
    assert_non_null(strstr(copy.storage->recovery.damage, "the segment before it is missing"));
    /* What follows the hole stays, too. */
    stored_settle(&copy);
    assert_non_null(stored_file(&copy, "journal", 2));
    stored_crash(&copy, MEMORY_POWER_CUT_LOSES);
    assert_int_equal(stored_start(&copy), 0);
    assert_true(copy.node->replica.refilling);
    stored_close(&copy);
    stored_close(&t);
}

TEST(storage_recover_keeps_damaged_files_until_a_snapshot_has_replaced_them)
{
    struct stored t, copy;
    char aside[DISK_NAME_BYTES];
    open_segments(&t);
    open_copy(&copy, &t);
    struct memory_file *f = stored_file(&copy, "journal", 1);
    snprintf(aside, sizeof aside, "%.100s.damaged", f->name);
    memory_file_flip(f, 8 * 200);
    for (int again = 0; again < 2; again++) {
        assert_int_equal(stored_start(&copy), 0);
        assert_true(copy.node->replica.refilling);
        stored_settle(&copy);
        assert_non_null(stored_file(&copy, "journal", 1));
        stored_crash(&copy, MEMORY_KILL);
    }
    assert_int_equal(stored_start(&copy), 0);
    copy.node->replica.refilling = false; /* a peer has compared */
    stored_settle(&copy);
    assert_null(stored_file(&copy, "journal", 1));
    assert_non_null(memory_disk_find(&copy.disk, aside));
    stored_crash(&copy, MEMORY_KILL);
    assert_int_equal(stored_start(&copy), 0);
    assert_false(copy.node->replica.refilling);
    stored_close(&copy);
    stored_close(&t);
}

TEST(storage_recover_refuses_damage_without_peers_and_says_what_helps)
{
    struct stored t, copy;
    open_segments(&t);
    open_copy(&copy, &t);
    memory_file_flip(stored_file(&copy, "journal", 1), 8 * 200);
    copy.config.expects_peers = false;
    assert_int_equal(stored_start(&copy), -EBADMSG);
    assert_non_null(strstr(copy.storage->reason, "journal-0000000000000001 is damaged at offset"));
    assert_non_null(strstr(copy.storage->reason, "--salvage"));
    stored_crash(&copy, MEMORY_KILL);
    copy.config.salvage = true;
    assert_int_equal(stored_start(&copy), 0);
    assert_false(copy.node->replica.refilling);
    assert_int_equal(store_live_count(copy.node->replica.store),
                     STORED_KEYS); /* all but one write */
    stored_assert_holds(&copy, &t, 0);
    stored_close(&copy);
    stored_close(&t);
}

static void raise_version(struct memory_file *f)
{
    uint8_t header[SEGMENT_HEADER_BYTES];
    memcpy(header, memory_file_bytes(f).data, sizeof header);
    header[8]++;
    put_u32(header + 60, hash_checksum(bytes_of(header, 60)));
    memory_file_put(f, 0, bytes_of(header, sizeof header));
}

TEST(storage_recover_refuses_another_format_version)
{
    struct stored t;
    open_small(&t);
    raise_version(stored_file(&t, "journal", 1));
    assert_int_equal(stored_start(&t), -EPROTONOSUPPORT);
    assert_non_null(strstr(t.storage->reason, "another version"));
    stored_crash(&t, MEMORY_KILL);
    stored_close(&t);
}

/* Everything on the disk is as it was. */
static void assert_same_disk(const struct memory_disk *a, const struct memory_disk *b)
{
    assert_int_equal(a->file_count, b->file_count);
    for (uint32_t i = 0; i < a->file_count; i++) {
        const struct memory_file *f = memory_disk_find(b, a->files[i]->name);
        assert_non_null(f);
        assert_bytes_equal(memory_file_bytes(f), memory_file_bytes(a->files[i]));
    }
}

TEST(storage_recover_read_only_changes_nothing_and_tells_all)
{
    for (int damage = 0; damage < 3; damage++) {
        struct stored t, copy;
        open_segments(&t);
        struct memory_file *f = stored_file(&t, "journal", damage == 1 ? 1 : 2);
        if (damage > 0)
            memory_file_flip(f, 8 * (damage == 1 ? 200 : memory_file_used(f) - 60));
        open_copy(&copy, &t);
        copy.config.read_only = true;
        assert_int_equal(stored_start(&copy), 0);
        const struct recovery *r = &copy.storage->recovery;
        assert_int_equal(r->damaged, damage > 0);
        if (damage > 0)
            assert_int_equal(r->torn, damage == 2);
        stored_pass(&copy, 5000);
        stored_crash(&copy, MEMORY_KILL);
        assert_same_disk(&copy.disk, &t.disk);
        stored_close(&copy);
        stored_close(&t);
    }
}

TEST(storage_recover_repairs_a_torn_tail_when_told_to)
{
    struct stored t;
    open_segments(&t);
    struct memory_file *f = stored_file(&t, "journal", 2);
    memory_file_flip(f, 8 * (memory_file_used(f) - 60));
    t.config.read_only = t.config.repair_tail = true;
    assert_int_equal(stored_start(&t), 0);
    assert_true(t.storage->recovery.torn);
    stored_crash(&t, MEMORY_KILL);
    t.config.repair_tail = false;
    assert_int_equal(stored_start(&t), 0);
    assert_false(t.storage->recovery.damaged);
    stored_close(&t);
}

/* t has saved a small journal in a snapshot, and died. */
static void open_saved(struct stored *t)
{
    stored_open(t, STORAGE_SYNC_ALWAYS);
    assert_int_equal(stored_start(t), 0);
    stored_settle(t);
    write_small(t);
    assert_int_equal(storage_snapshot(t->storage), 0);
    stored_settle(t);
    stored_crash(t, MEMORY_KILL);
}

/* The directory has only the snapshot of another node, under this name. */
static struct memory_file *open_given(struct stored *t, const struct stored *of, const char *name)
{
    stored_open(t, STORAGE_SYNC_ALWAYS);
    t->runs = 50;
    return memory_disk_add(&t->disk, name, memory_file_bytes(stored_file(of, "snapshot", 2)));
}

TEST(storage_recover_starts_from_a_snapshot_of_any_name_alone_in_the_directory)
{
    struct stored t, copy;
    open_saved(&t);
    open_given(&copy, &t, "backup of monday");
    assert_int_equal(stored_start(&copy), 0);
    stored_assert_holds(&copy, &t, 12);
    stored_close(&copy);
    stored_close(&t);
}

static uint32_t fresh_restores(const struct stored *t)
{
    const struct vector *v = &t->node->replica.vector;
    uint32_t count = 0;
    for (uint32_t i = 0; i < v->count; i++)
        count += restore_is_entry(&v->entries[i]) && v->entries[i].stamp == RESTORE_FRESH;
    return count;
}

/* Without the entry, a node of the old cluster could link, and undo the restore. */
TEST(storage_recover_notes_a_start_from_a_backup_in_the_vector_and_no_other_start)
{
    struct stored t, copy;
    open_saved(&t);
    open_given(&copy, &t, "monday");
    assert_int_equal(stored_start(&copy), 0);
    assert_int_equal(fresh_restores(&copy), 1);
    assert_int_equal(stored_start(&t), 0);
    assert_int_equal(fresh_restores(&t), 0);
    stored_close(&copy);
    stored_close(&t);
}

/* A start that meets a failure has all the data, or refuses and leaves it to the next one. Ends the failures. */
static void assert_starts_whole_or_not_at_all(struct stored *t, const struct stored *of)
{
    int outcome = stored_start(t);
    t->allocator.fail_at = 0;
    t->disk.dials = (struct memory_dials){};
    if (outcome == 0)
        stored_assert_holds(t, of, of->write_count);
    else if (t->node != nullptr)
        assert_non_null(strstr(t->storage->reason, "cannot start from the data directory"));
    if (t->node != nullptr)
        stored_crash(t, MEMORY_KILL);
    assert_int_equal(stored_start(t), 0);
    stored_assert_holds(t, of, of->write_count);
}

TEST(storage_recover_never_starts_empty_beside_a_backup_whatever_fails)
{
    struct stored t, copy;
    bool failed = true;
    open_saved(&t);
    for (uint64_t n = 1; failed; n++) {
        open_given(&copy, &t, "monday");
        failing_allocator_arm(&copy.allocator, n);
        assert_starts_whole_or_not_at_all(&copy, &t);
        failed = copy.allocator.failed;
        stored_close(&copy);
    }
    for (uint64_t round = 0; round < 50; round++) {
        open_given(&copy, &t, "monday");
        random_init(&copy.disk.random, round);
        copy.disk.dials = (struct memory_dials){.read_error_one_in = 10, .request_error_one_in = 2};
        assert_starts_whole_or_not_at_all(&copy, &t);
        stored_close(&copy);
    }
    stored_close(&t);
}

TEST(storage_recover_refuses_a_backup_of_another_format_version)
{
    struct stored t, copy;
    open_saved(&t);
    raise_version(open_given(&copy, &t, "monday"));
    assert_int_equal(stored_start(&copy), -EPROTONOSUPPORT);
    assert_non_null(strstr(copy.storage->reason, "monday was written by another version"));
    stored_close(&copy);
    stored_close(&t);
}

TEST(storage_recover_names_a_kept_dump_and_does_not_load_it)
{
    struct stored t, copy;
    open_saved(&t);
    open_given(&copy, &t, "dump.rdb.1.kept");
    assert_int_equal(stored_start(&copy), 0);
    assert_true(store_is_empty(copy.node->replica.store));
    assert_int_equal(stored_told(&copy, "dump.rdb.1.kept is not loaded"), 1);
    stored_close(&copy);
    stored_close(&t);
}

TEST(storage_recover_bears_every_failing_allocation)
{
    struct stored t;
    bool failed = true;
    open_segments(&t);
    for (uint64_t n = 1; failed; n++) {
        struct stored copy;
        open_copy(&copy, &t);
        failing_allocator_arm(&copy.allocator, n);
        int outcome = stored_start(&copy);
        failed = failing_allocator_disarm(&copy.allocator);
        assert_true(outcome == 0 || failed);
        if (outcome == 0)
            stored_assert_holds(&copy, &t, WRITES);
        if (copy.node != nullptr)
            stored_crash(&copy, MEMORY_KILL);
        /* It has done no harm. */
        assert_int_equal(stored_start(&copy), 0);
        assert_false(copy.storage->recovery.damaged);
        stored_assert_holds(&copy, &t, WRITES);
        stored_close(&copy);
    }
    stored_close(&t);
}

TEST(storage_recover_ends_with_a_reason_when_the_disk_cannot_be_read)
{
    struct stored t;
    uint32_t ended = 0;
    open_segments(&t);
    for (uint64_t round = 0; round < 50; round++) {
        struct stored copy;
        open_copy(&copy, &t);
        random_init(&copy.disk.random, round);
        copy.disk.dials.read_error_one_in = 6;
        int outcome = stored_start(&copy);
        copy.disk.dials.read_error_one_in = 0;
        ended += outcome != 0;
        assert_int_equal(outcome, outcome == 0 ? 0 : -EIO);
        if (outcome != 0)
            assert_non_null(strstr(copy.storage->reason, "cannot start from the data directory"));
        stored_crash(&copy, MEMORY_KILL);
        assert_int_equal(stored_start(&copy), 0);
        stored_assert_holds(&copy, &t, WRITES);
        stored_close(&copy);
    }
    assert_true(ended > 10);
    stored_close(&t);
}

/* The same with a torn tail to be cut, unfinished files to be removed, and another crash on the way. */
TEST(storage_recover_bears_a_crash_at_each_of_its_own_steps)
{
    struct stored t;
    open_segments(&t);
    struct memory_file *f = stored_file(&t, "journal", 2);
    memory_file_cut(f, memory_file_used(f) - 7);
    memory_disk_add(&t.disk, "snapshot-0000000000000003.tmp", bytes_text("unfinished"));
    if (stored_file(&t, "journal", 3) != nullptr)
        memory_disk_lose(&t.disk, "journal-0000000000000003");
    memory_disk_add(&t.disk, "journal-0000000000000003", bytes_text("torn"));
    for (int how = 0; how < MEMORY_CRASHES; how++) {
        bool more = true;
        for (uint64_t step = 0; more; step++) {
            struct stored copy, second;
            open_copy(&copy, &t);
            open_copy(&second, &t);
            memory_disk_copy_at(&copy.disk, step, &second.disk);
            assert_int_equal(stored_start(&copy), 0);
            uint32_t covered = stored_covered(&copy, &t);
            more = copy.disk.copied;
            memory_disk_crash(&second.disk, (enum memory_crash)how);
            assert_int_equal(stored_start(&second), 0);
            assert_false(second.node->replica.refilling);
            assert_int_equal(stored_covered(&second, &t), covered);
            stored_assert_holds(&second, &t, covered);
            stored_close(&copy);
            stored_close(&second);
        }
    }
    stored_close(&t);
}

/* The rest of the disk can have an older record of the key, and the members that must confirm the delete. */
TEST(storage_recover_drops_no_tombstone_before_all_is_loaded)
{
    struct stored t;
    char key[16];
    uint64_t most = 0;
    stored_open(&t, STORAGE_SYNC_ALWAYS);
    assert_int_equal(stored_start(&t), 0);
    for (unsigned i = 0; i < 1000; i++) {
        snprintf(key, sizeof key, "key%u", i);
        struct record rec = {.key = bytes_text(key), .tombstone = true};
        assert_int_equal(replica_write(&t.node->replica, t.now, &rec), 0);
        stored_turn(&t);
    }
    stored_crash(&t, MEMORY_KILL);
    t.now.wall_ms += 60000;
    assert_int_equal(stored_begin(&t), 0);
    struct replica *r = &t.node->replica;
    r->config.tombstone_memory_bytes = 1;
    while (node_recover(t.node, t.now) > 0) {
        stored_finish(&t);
        t.now.mono_ms += NODE_TICK_MS;
        node_tick(t.node, t.now);
        node_turn(t.node, t.now);
        assert_int_equal(r->counters.tombstones_dropped, 0);
        most = store_tombstone_count(r->store);
    }
    assert_int_not_equal(most, 0);
    stored_close(&t);
}
