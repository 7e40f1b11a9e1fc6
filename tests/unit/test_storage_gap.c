/* A start from a directory that was copied while its node ran. */
#include "restarting.h"
#include "unit.h"

#include "kv/disk/journal_gap.h"

/* Bytes that a tool has read before the node wrote them. */
enum gap_kind {
    GAP_SHORT_FILE,
    GAP_ZEROS,
    GAP_HALF_ENTRY,
    GAP_HOLE,
    GAP_BLANK_FILE,
    GAP_BLANK_HEADER
};

/* Writes key0 and key1 to segment 1, and key2 and key3 to the next two. Returns the offset of key1. */
static uint64_t write_three_segments(struct stored *t)
{
    stored_write(t, 0);
    restarting_rest(t);
    const uint64_t offset = t->storage->current.bytes;
    for (uint32_t key = 1; key <= 3; key++) {
        if (key > 1)
            restarting_rotate(t);
        stored_write(t, key);
        restarting_rest(t);
    }
    stored_crash(t, MEMORY_KILL);
    return offset;
}

static void put_zeros(struct memory_file *f, uint64_t offset, uint64_t size)
{
    static const uint8_t zeros[1024];
    assert_true(size <= sizeof zeros);
    memory_file_put(f, offset, bytes_of(zeros, size));
}

/* Returns how many keys come before the gap. */
static uint32_t make_gap(struct stored *t, enum gap_kind kind)
{
    uint64_t offset = write_three_segments(t);
    struct memory_file *first = stored_file(t, "journal", 1);
    struct memory_file *second = stored_file(t, "journal", 2);
    if (kind == GAP_BLANK_FILE || kind == GAP_BLANK_HEADER) {
        put_zeros(second, 0, kind == GAP_BLANK_FILE ? second->now.size : SEGMENT_HEADER_BYTES);
        return 2;
    }
    offset += kind == GAP_HALF_ENTRY ? RECORD_HEADER_BYTES : 0;
    if (kind == GAP_SHORT_FILE)
        memory_file_cut(first, offset);
    else
        put_zeros(first, offset, kind == GAP_HOLE ? RECORD_HEADER_BYTES : first->now.size - offset);
    return 1;
}

static void assert_has_only(struct stored *t, uint32_t count)
{
    assert_false(t->node->replica.refilling);
    assert_int_equal(store_live_count(t->node->replica.store), count);
    assert_int_equal(stored_covered(t, t), count);
}

static void assert_is_damaged(struct stored *t)
{
    assert_int_equal(stored_start(t), 0);
    assert_true(t->node->replica.refilling);
    assert_false(t->storage->recovery.torn);
}

static void for_each_gap(void (*test)(struct stored *t, uint32_t count))
{
    for (int kind = GAP_SHORT_FILE; kind <= GAP_BLANK_HEADER; kind++) {
        void *state = nullptr;
        assert_int_equal(restarting_set_up(&state), 0);
        test(state, make_gap(state, (enum gap_kind)kind));
        assert_int_equal(restarting_tear_down(&state), 0);
    }
}

static void start_copy(struct stored *t, uint32_t count)
{
    t->disk.disk.may_have_gap = true;
    assert_int_equal(stored_start(t), 0);
    assert_has_only(t, count);
    assert_int_equal(stored_told(t, "its journal has a gap"), 1);
    assert_non_null(memory_disk_find(&t->disk, "journal-0000000000000003.damaged"));
    restarting_rest(t);
    t->disk.disk.may_have_gap = false;
    restarting_crash(t, MEMORY_POWER_CUT_LOSES);
    assert_has_only(t, count);
    assert_false(t->storage->recovery.damaged);
}

TEST(gap_ends_the_journal_of_a_copy)
{
    for_each_gap(start_copy);
}

static void start_original(struct stored *t, uint32_t)
{
    assert_is_damaged(t);
}

TEST(gap_is_damage_in_an_original)
{
    for_each_gap(start_original);
}

static void salvage_copy(struct stored *t, uint32_t)
{
    t->disk.disk.may_have_gap = t->config.salvage = true;
    assert_int_equal(stored_start(t), 0);
    assert_true(restarting_has(t, "key3"));
}

TEST(gap_does_not_end_a_salvage)
{
    for_each_gap(salvage_copy);
}

RESTARTING_TEST(gap_is_no_excuse_for_a_flipped_bit)
{
    struct stored *t = *state;
    const uint64_t offset = write_three_segments(t);
    memory_file_flip(stored_file(t, "journal", 1), 8 * offset);
    t->disk.disk.may_have_gap = true;
    assert_is_damaged(t);
}

RESTARTING_TEST(gap_is_no_excuse_for_a_missing_segment)
{
    struct stored *t = *state;
    write_three_segments(t);
    memory_disk_lose(&t->disk, "journal-0000000000000002");
    t->disk.disk.may_have_gap = true;
    assert_is_damaged(t);
}

RESTARTING_TEST(gap_is_no_excuse_for_a_missing_snapshot)
{
    struct stored *t = *state;
    stored_write(t, 0);
    restarting_snapshot(t);
    stored_write(t, 1);
    restarting_rest(t);
    stored_crash(t, MEMORY_KILL);
    memory_disk_lose(&t->disk, "snapshot-0000000000000002");
    t->disk.disk.may_have_gap = true;
    assert_is_damaged(t);
}

/* The snapshot may have half of a request, whose rest is only in the journal. */
RESTARTING_TEST(gap_is_damage_within_the_walk_of_the_snapshot)
{
    struct stored *t = *state;
    stored_write(t, 0);
    t->storage->config.snapshot_step_bytes = 1;
    assert_int_equal(storage_snapshot(t->storage), 0);
    while (t->storage->snapshot.dump.stage != DUMP_FILE_WRITING) {
        stored_finish(t);
        stored_turn(t);
    }
    stored_write(t, 1);
    restarting_rest(t);
    restarting_rotate(t);
    stored_write(t, 2);
    restarting_rest(t);
    stored_crash(t, MEMORY_KILL);
    assert_non_null(stored_file(t, "snapshot", 2));
    memory_file_cut(stored_file(t, "journal", 2), SEGMENT_HEADER_BYTES);
    t->disk.disk.may_have_gap = true;
    assert_is_damaged(t);
    assert_true(journal_gap_is_found(&t->storage->recovery));
}
