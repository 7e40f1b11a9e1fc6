/* Rewinding a data directory: which mark is chosen, and what is refused. */
#include "stored.h"
#include "unit.h"

#include "kv/base/hash.h"
#include "kv/disk/rewind.h"

#include <errno.h>

#define PEER    77u
#define HOUR_MS 3600000u

struct past {
    struct stored t;
    struct rewind rewind;
};

static int set_up(void **state)
{
    struct past *p = *state = test_malloc(sizeof *p);
    stored_open(&p->t, STORAGE_SYNC_ALWAYS);
    rewind_init(&p->rewind, &p->t.allocator.allocator, nullptr, &p->t.disk.disk);
    return stored_start(&p->t);
}

static int tear_down(void **state)
{
    struct past *p = *state;
    rewind_close(&p->rewind);
    stored_close(&p->t);
    test_free(p);
    return 0;
}

/* Ends the batch, and lets a second pass. Returns the time before. */
static uint64_t end_batch(struct past *p)
{
    uint64_t ms = p->t.now.wall_ms;
    stored_turn(&p->t);
    stored_pass(&p->t, 1000);
    stored_settle(&p->t);
    return ms;
}

static uint64_t set(struct past *p, uint32_t key)
{
    assert_int_equal(stored_write(&p->t, key), 0);
    return end_batch(p);
}

static void flush(struct past *p, uint8_t database)
{
    struct record rec = {.database = database, .tombstone = true, .flush = true};
    assert_int_equal(replica_write(&p->t.node->replica, p->t.now, &rec), 0);
    end_batch(p);
}

/* As in a delta, the vector does not cover the record. */
static void receive(struct past *p, const char *key, uint64_t ms)
{
    struct record rec = {.key = bytes_text(key), .stamp = stamp_of_wall(ms), .origin = PEER};
    assert_int_equal(replica_receive(&p->t.node->replica, &rec), 0);
}

static int try_load(struct past *p, const struct rewind_point *point, uint64_t *keys)
{
    struct node_config config = p->t.node->replica.config;
    struct replica r = {};
    assert_int_equal(replica_init(&r, &config, &p->t.allocator.allocator, p->t.now), 0);
    int error = rewind_load(&p->rewind, point, &r, p->t.now);
    *keys = store_live_count(r.store);
    replica_close(&r);
    return error;
}

/* Returns -1 if the time is outside the history. */
static int64_t keys_at(struct past *p, uint64_t ms)
{
    uint64_t keys;
    assert_int_equal(rewind_scan(&p->rewind, ms), 0);
    if (!p->rewind.at.found)
        return -1;
    assert_int_equal(try_load(p, &p->rewind.at, &keys), 0);
    return (int64_t)keys;
}

/* The time must be no guess. */
static void assert_keys_at(struct past *p, uint64_t ms, int64_t keys)
{
    assert_int_equal(keys_at(p, ms), keys);
    assert_false(p->rewind.target_is_guess);
}

static bool is_guess(struct past *p, uint64_t ms)
{
    assert_int_equal(rewind_scan(&p->rewind, ms), 0);
    return p->rewind.target_is_guess;
}

static uint64_t keys_before_flush(struct past *p)
{
    uint64_t keys;
    assert_int_equal(rewind_scan(&p->rewind, REWIND_LATEST), 0);
    assert_non_null(rewind_meant_flush(&p->rewind));
    assert_int_equal(try_load(p, &rewind_meant_flush(&p->rewind)->before, &keys), 0);
    return keys;
}

FIXTURE_TEST(rewind_gives_the_state_of_each_time_across_a_crash)
{
    struct past *p = *state;
    uint64_t first = set(p, 0), second = set(p, 1);
    stored_crash(&p->t, MEMORY_KILL);
    assert_int_equal(stored_start(&p->t), 0);
    uint64_t third = set(p, 2);
    assert_int_equal(keys_at(p, first - 1), -1);
    assert_int_equal(keys_at(p, second - 1), 1);
    assert_int_equal(keys_at(p, second), 2);
    assert_true(p->rewind.at.was_away);
    assert_int_equal(keys_at(p, third + 3600000), 3);
    assert_false(p->rewind.at.was_away);
}

FIXTURE_TEST(rewind_steps_back_from_a_catch_up_unless_it_is_inexact)
{
    struct past *p = *state;
    uint64_t first = set(p, 0);
    receive(p, "half", first);
    uint64_t during = end_batch(p);
    assert_int_equal(keys_at(p, during), 1);
    assert_int_equal(p->rewind.at.left_out, 1);
    assert_int_equal(p->rewind.at.lacked_ms, first);
    p->rewind.inexact = true;
    assert_int_equal(keys_at(p, during), 2);
    assert_false(p->rewind.at.exact);
    p->rewind.inexact = false;
    receive(p, "other half", first);
    assert_int_equal(vector_advance(&p->t.node->replica.vector, PEER, stamp_of_wall(first)), 0);
    end_batch(p);
    assert_int_equal(keys_at(p, REWIND_LATEST), 3);
}

/* The snapshot then has its position in the journal, but its walk has not begun. */
static void begin_snapshot(struct past *p)
{
    assert_int_equal(storage_snapshot(p->t.storage), 0);
    while (p->t.storage->snapshot.dump.stage != DUMP_FILE_CREATING) {
        stored_finish(&p->t);
        stored_turn(&p->t);
    }
}

FIXTURE_TEST(rewind_uses_no_base_for_a_time_during_its_walk)
{
    struct past *p = *state;
    set(p, 0);
    begin_snapshot(p);
    struct memory_disk history;
    memory_disk_init(&history, 1);
    memory_disk_add(&history, "journal-0000000000000001",
                    memory_file_bytes(stored_file(&p->t, "journal", 1)));
    uint64_t begun = p->t.now.wall_ms;
    p->t.now.wall_ms += 10;
    p->t.now.mono_ms += 10;
    uint64_t written = set(p, 1);
    assert_int_equal(keys_at(p, begun), -1);
    assert_int_equal(keys_at(p, written), 2);
    p->rewind.history = &history.disk;
    assert_int_equal(keys_at(p, begun), 1);
    memory_disk_close(&history);
}

/* Begins a snapshot, and gives the rewind a history with the segment before it. */
static void begin_second_base(struct past *p, struct memory_disk *history)
{
    begin_snapshot(p);
    memory_disk_init(history, 1);
    memory_disk_add(history, "journal-0000000000000001",
                    memory_file_bytes(stored_file(&p->t, "journal", 1)));
    p->rewind.history = &history->disk;
}

/* Unlike set(), it does not let the snapshot go on. */
static uint64_t set_before_walk(struct past *p, uint32_t key)
{
    p->t.now.wall_ms += 10;
    p->t.now.mono_ms += 10;
    assert_int_equal(stored_write(&p->t, key), 0);
    stored_turn(&p->t);
    return p->t.now.wall_ms;
}

FIXTURE_TEST(rewind_keeps_the_earlier_base_until_the_walk_of_the_next_has_ended)
{
    struct past *p = *state;
    struct memory_disk history;
    set(p, 0);
    begin_second_base(p, &history);
    uint64_t during = set_before_walk(p, 1);
    set_before_walk(p, 2);
    end_batch(p);
    memory_disk_add(&history, "base-0000000000000002-00000000ffffffff",
                    memory_file_bytes(stored_file(&p->t, "snapshot", 2)));
    assert_int_equal(keys_at(p, during), 2);
    memory_disk_close(&history);
}

FIXTURE_TEST(rewind_does_not_reach_the_time_of_a_base_whose_journal_is_damaged)
{
    struct past *p = *state;
    struct memory_disk history;
    uint64_t first = set(p, 0);
    begin_second_base(p, &history);
    uint64_t offset = p->t.storage->current.bytes, damaged = set_before_walk(p, 1);
    set_before_walk(p, 2);
    end_batch(p);
    /* As if the snapshot had begun with a segment that had entries already. */
    struct memory_file *snapshot = stored_file(&p->t, "snapshot", 2);
    struct segment_header header;
    assert_true(segment_header_decode(&header, memory_file_bytes(snapshot)) > 0);
    header.created_ms = damaged + 1;
    segment_header_encode(&header, snapshot->now.at);
    set(p, 3);
    memory_file_flip(stored_file(&p->t, "journal", 2), (offset + 20) * 8);
    assert_int_equal(keys_at(p, first), 1);
    assert_int_equal(keys_at(p, damaged), -1);
    memory_file_flip(stored_file(&p->t, "journal", 2), 0); /* its header has a time, too */
    assert_int_equal(keys_at(p, first), 1);
    assert_int_equal(keys_at(p, damaged), -1);
    memory_disk_close(&history);
}

/* A catch-up ends without a batch, a snapshot follows at once, and the node crashes. may_mark: unlike 0.12.0. */
static void crash_after_a_catch_up(struct past *p, struct memory_disk *history, bool may_mark)
{
    uint64_t first = set(p, 0);
    receive(p, "of the peer", first);
    end_batch(p);
    begin_second_base(p, history);
    assert_int_equal(vector_advance(&p->t.node->replica.vector, PEER, stamp_of_wall(first)), 0);
    if (!may_mark)
        assert_int_equal(vector_advance(&p->t.storage->marked, PEER, stamp_of_wall(first)), 0);
    stored_settle(&p->t);
    stored_crash(&p->t, MEMORY_KILL);
    assert_int_equal(stored_start(&p->t), 0);
}

FIXTURE_TEST(rewind_counts_a_vector_entry_that_only_a_snapshot_has)
{
    struct past *p = *state;
    struct memory_disk history;
    crash_after_a_catch_up(p, &history, false);
    memory_disk_add(&history, "base-0000000000000002-00000000ffffffff",
                    memory_file_bytes(stored_file(&p->t, "snapshot", 2)));
    assert_int_equal(keys_at(p, set(p, 1)), 3);
    memory_disk_close(&history);
}

FIXTURE_TEST(rewind_finds_the_end_of_a_catch_up_if_the_snapshot_after_it_is_no_base)
{
    struct past *p = *state;
    struct memory_disk history;
    crash_after_a_catch_up(p, &history, true);
    assert_int_equal(keys_at(p, set(p, 1)), 3);
    memory_disk_close(&history);
}

/* The walk passes the key, and then misses the fields. So its records have no trace of the delete.
 * history: gets the segment before the snapshot. Returns the time before the delete. */
static uint64_t delete_hash_during_walk(struct past *p, struct memory_disk *history)
{
    struct replica *r = &p->t.node->replica;
    struct record field = {.key = bytes_text("hash"), .kind = RECORD_FIELD};
    struct record delete = {.key = field.key, .tombstone = true};
    static const char *const names[] = {"a", "b", "c"};
    for (size_t i = 0; i < 3; i++) {
        struct record rec = field;
        rec.part = rec.value = bytes_text(names[i]);
        assert_int_equal(replica_write(r, p->t.now, &rec), 0);
    }
    end_batch(p);
    p->t.storage->config.snapshot_step_bytes = 1;
    begin_snapshot(p);
    memory_disk_init(history, 1);
    memory_disk_add(history, "journal-0000000000000001",
                    memory_file_bytes(stored_file(&p->t, "journal", 1)));
    while (!p->t.storage->snapshot.dump.dump.cursor.in_parts) {
        stored_finish(&p->t);
        stored_turn(&p->t);
    }
    uint64_t before = p->t.now.wall_ms;
    p->t.now.wall_ms += 10;
    p->t.now.mono_ms += 10;
    assert_int_equal(replica_write(r, p->t.now, &delete), 0);
    end_batch(p);
    return before;
}

FIXTURE_TEST(rewind_refuses_a_time_whose_fields_a_delete_has_hidden_from_the_only_snapshot)
{
    struct past *p = *state;
    struct memory_disk history;
    uint64_t before = delete_hash_during_walk(p, &history);
    memory_disk_close(&history);
    assert_int_equal(keys_at(p, before), -1);
    assert_int_equal(keys_at(p, REWIND_LATEST), 0);
}

FIXTURE_TEST(rewind_calls_a_time_in_the_walk_of_the_only_snapshot_inexact)
{
    struct past *p = *state;
    struct memory_disk history;
    uint64_t before = delete_hash_during_walk(p, &history);
    memory_disk_close(&history);
    p->rewind.inexact = true;
    assert_true(keys_at(p, before) >= 0);
    assert_true(p->rewind.at.in_walk && !p->rewind.at.exact && p->rewind.has_inexact);
    assert_int_equal(keys_at(p, REWIND_LATEST), 0);
    assert_true(!p->rewind.at.in_walk && p->rewind.at.exact);
}

/* Takes the position out of the end mark, as if 0.5.0 had written the snapshot. */
static void make_snapshot_old(struct past *p)
{
    struct memory_file *f = stored_file(&p->t, "snapshot", (unsigned)p->t.storage->snapshot.number);
    struct segment_entry e;
    uint8_t *at = f->now.at + SEGMENT_HEADER_BYTES;
    struct bytes rest = bytes_after(memory_file_bytes(f), SEGMENT_HEADER_BYTES);
    int64_t size;
    while ((size = segment_entry_decode(&e, rest)) > 0 &&
           (e.kind != ENTRY_MARK || !mark_ends(e.mark.type))) {
        at += size;
        rest = bytes_after(rest, (size_t)size);
    }
    assert_true(size > 0 && get_u64(at + 20) == e.mark.synced);
    put_u64(at + 20, 0);
    put_u32(at, hash_checksum(bytes_of(at + 4, (size_t)size - 4)));
}

static uint32_t fields_at(struct past *p, uint64_t ms)
{
    struct replica *r = &p->t.node->replica, loaded = {};
    struct record found;
    assert_int_equal(rewind_scan(&p->rewind, ms), 0);
    assert_int_equal(replica_init(&loaded, &r->config, &p->t.allocator.allocator, p->t.now), 0);
    assert_int_equal(rewind_load(&p->rewind, &p->rewind.at, &loaded, p->t.now), 0);
    struct store_cursor c;
    uint32_t work = 0, fields = 0;
    store_pass_begin(&c, loaded.store, STORE_RECORDS, 0, STORE_PARTITIONS);
    while (store_pass_next(&c, &work, UINT32_MAX, &found))
        fields += found.kind == RECORD_FIELD;
    replica_close(&loaded);
    return fields;
}

FIXTURE_TEST(rewind_finds_the_fields_that_a_delete_has_hidden_from_an_old_snapshot)
{
    struct past *p = *state;
    struct memory_disk history;
    uint64_t before = delete_hash_during_walk(p, &history);
    make_snapshot_old(p);
    p->rewind.history = &history.disk;
    assert_int_equal(fields_at(p, before), 3);
    memory_disk_close(&history);
}

FIXTURE_TEST(rewind_takes_the_end_of_the_walk_of_an_old_base_from_its_name)
{
    struct past *p = *state;
    struct memory_disk history;
    char name[DISK_NAME_BYTES];
    uint64_t before = delete_hash_during_walk(p, &history);
    make_snapshot_old(p);
    snprintf(name, sizeof name, "base-0000000000000002-%016llx",
             (unsigned long long)p->t.storage->snapshot.journal_needed);
    memory_disk_add(&history, name, memory_file_bytes(stored_file(&p->t, "snapshot", 2)));
    p->rewind.history = &history.disk;
    assert_int_equal(fields_at(p, before), 3);
    memory_disk_close(&history);
}

FIXTURE_TEST(rewind_corrects_the_stamps_of_a_clock_that_was_ahead)
{
    struct past *p = *state;
    uint64_t first = set(p, 0);
    p->t.now.wall_ms += 3600000;
    uint64_t second = set(p, 1) - 3600000;
    p->t.now.wall_ms -= 3600000;
    uint64_t third = set(p, 2);
    assert_keys_at(p, first, 1);
    assert_keys_at(p, second, 2);
    assert_keys_at(p, third, 3);
}

static void restart(struct past *p, int64_t later_ms)
{
    stored_stop(&p->t);
    p->t.now.wall_ms += (uint64_t)later_ms;
    assert_int_equal(stored_start(&p->t), 0);
}

/* What the tick of a node does if its peers agree with its clock, or if it has none. */
static void confirm_clock(struct past *p)
{
    struct clock *c = &p->t.node->replica.clock;
    clock_stamp_ms(c, p->t.now);
    clock_settle(c);
}

FIXTURE_TEST(rewind_knows_the_lead_of_each_run_after_a_correction_while_the_node_was_down)
{
    struct past *p = *state;
    uint64_t first = set(p, 0);
    p->t.now.wall_ms += HOUR_MS;
    uint64_t second = set(p, 1) - HOUR_MS;
    restart(p, 60000 - (int64_t)HOUR_MS);
    assert_int_equal(p->t.node->replica.clock.ahead.by, 0);
    uint64_t third = set(p, 2), fourth = set(p, 3);
    assert_keys_at(p, third, 3);
    restart(p, 60000);
    assert_int_equal(p->t.node->replica.clock.ahead.by, 0); /* no stamps may move for such a lead */
    uint64_t fifth = set(p, 4);
    flush(p, 0);
    assert_keys_at(p, third, 3);
    assert_keys_at(p, fourth, 4);
    assert_keys_at(p, fifth, 5);
    assert_int_equal(p->rewind.at.written_ms, fifth);
    assert_in_range(rewind_meant_flush(&p->rewind)->ms, fifth + 1000, p->t.now.wall_ms);
    assert_true(is_guess(p, first) && is_guess(p, second));
}

FIXTURE_TEST(rewind_dates_what_follows_the_correction_of_a_clock_that_all_peers_had_confirmed)
{
    struct past *p = *state;
    uint64_t first = set(p, 0);
    p->t.now.wall_ms += HOUR_MS;
    uint64_t second = set(p, 1) - HOUR_MS;
    set(p, 4);
    confirm_clock(p);
    p->t.now.wall_ms -= HOUR_MS;
    uint64_t third = set(p, 2);
    set(p, 3);
    assert_keys_at(p, third, 4);
    assert_int_equal(p->rewind.at.left_out, 0);
    assert_int_equal(keys_at(p, first), 1);
    assert_int_equal(keys_at(p, second), 2);
    assert_true(p->rewind.target_is_guess);
}

FIXTURE_TEST(rewind_notices_that_an_earlier_run_had_the_wrong_clock_already)
{
    struct past *p = *state;
    uint64_t first = set(p, 0) - 30000;
    set(p, 1);
    restart(p, 2000);
    stored_pass(&p->t, 60000);
    uint64_t third = set(p, 2) - 30000;
    p->t.now.wall_ms -= 30000;
    set(p, 3);
    assert_keys_at(p, third, 3);
    assert_true(is_guess(p, first));
}

FIXTURE_TEST(rewind_doubts_the_times_before_a_restart_that_has_ended_a_lead)
{
    struct past *p = *state;
    set(p, 0);
    p->t.now.wall_ms -= HOUR_MS;
    uint64_t second = set(p, 1) + HOUR_MS;
    restart(p, HOUR_MS);
    assert_true(is_guess(p, second));
    confirm_clock(p);
    uint64_t third = set(p, 2);
    set(p, 3);
    assert_keys_at(p, third, 3);
    assert_true(is_guess(p, second));
}

FIXTURE_TEST(rewind_knows_that_an_idle_node_has_had_its_clock_set_back_again)
{
    struct past *p = *state;
    set(p, 0);
    p->t.now.wall_ms -= HOUR_MS;
    const uint64_t second = set(p, 1);
    set(p, 2);
    end_batch(p);
    p->t.now.wall_ms -= HOUR_MS;
    clock_stamp_ms(&p->t.node->replica.clock, p->t.now); /* as the tick of the mesh does */
    end_batch(p);
    end_batch(p);
    assert_int_equal(keys_at(p, second - HOUR_MS), 2);
}

FIXTURE_TEST(rewind_trusts_stamps_that_the_clock_has_come_back_to)
{
    struct past *p = *state;
    uint64_t first = set(p, 0);
    p->t.now.wall_ms -= HOUR_MS;
    uint64_t second = set(p, 1) + HOUR_MS;
    p->t.now.wall_ms += HOUR_MS;
    set(p, 2);
    assert_keys_at(p, first, 1);
    assert_keys_at(p, second, 2);
}

FIXTURE_TEST(rewind_doubts_the_times_of_stamps_that_a_start_finds_slightly_ahead)
{
    struct past *p = *state;
    uint64_t first = set(p, 0);
    restart(p, 1);
    assert_keys_at(p, first, 1);
    p->t.now.wall_ms += 5000;
    set(p, 1);
    restart(p, -5000);
    uint64_t third = set(p, 2);
    stored_pass(&p->t, 5000);
    assert_true(is_guess(p, third));
    assert_keys_at(p, set(p, 3), 4);
}

/* Returns the time of the record. */
static uint64_t hear_peer(struct past *p, const char *key)
{
    uint64_t ms = p->t.now.wall_ms;
    receive(p, key, ms);
    assert_int_equal(vector_advance(&p->t.node->replica.vector, PEER, stamp_of_wall(ms)), 0);
    return end_batch(p);
}

FIXTURE_TEST(rewind_trusts_a_start_just_after_a_record_of_a_peer_whose_clock_drifts)
{
    struct past *p = *state;
    uint64_t first = set(p, 0);
    p->t.now.wall_ms += 4000;
    hear_peer(p, "ahead");
    restart(p, -4000);
    set(p, 1);
    assert_keys_at(p, first, 1);
}

static void move_stamps(struct past *p)
{
    uint64_t after = p->t.node->replica.clock.ahead.after;
    struct stamp_shift shift = {
        .after = after, .by = stamp_span(HOUR_MS), .floor = after, .origin = PEER + 1};
    stored_end_with_shift(&p->t, &shift);
    assert_int_equal(stored_start(&p->t), 0);
    p->t.node->replica.origin = shift.origin; /* 0.7.0 went on without a restart */
}

static bool was_apart(struct past *p, uint64_t ms)
{
    assert_int_equal(rewind_scan(&p->rewind, ms), 0);
    assert_true(p->rewind.at.found);
    return p->rewind.at.was_apart;
}

FIXTURE_TEST(rewind_knows_that_peers_have_refused_a_node_until_its_shift)
{
    struct past *p = *state;
    uint64_t linked = hear_peer(p, "first");
    hear_peer(p, "second");
    uint64_t refused = end_batch(p);
    p->t.now.wall_ms += HOUR_MS;
    set(p, 0);
    p->t.now.wall_ms -= HOUR_MS;
    move_stamps(p);
    uint64_t linked_again = hear_peer(p, "overwritten");
    hear_peer(p, "last");
    assert_true(was_apart(p, refused));
    assert_false(was_apart(p, linked));
    assert_false(was_apart(p, linked_again + 500));
}

FIXTURE_TEST(rewind_knows_the_times_before_and_after_each_adopted_skew)
{
    struct past *p = *state;
    uint64_t times[6];
    for (uint32_t i = 0; i < 6; i++) {
        if (i == 2 || i == 4)
            clock_adopt(&p->t.node->replica.clock, p->t.now, (uint64_t)i * HOUR_MS);
        times[i] = set(p, i);
    }
    for (uint32_t i = 0; i < 6; i++)
        assert_keys_at(p, times[i], i + 1);
}

FIXTURE_TEST(rewind_goes_before_the_flush_that_has_done_the_harm)
{
    struct past *p = *state;
    for (uint32_t i = 0; i < 12; i++)
        set(p, i % 3);
    flush(p, 0);
    flush(p, 0);
    flush(p, 1);
    assert_int_equal(keys_before_flush(p), 3);
    set(p, 0);
    flush(p, 0);
    assert_int_equal(keys_before_flush(p), 3);
    stored_pass(&p->t, 60000);
    set(p, 0);
    flush(p, 0);
    assert_int_equal(keys_before_flush(p), 1);
}

FIXTURE_TEST(rewind_of_one_database_passes_over_the_flushes_of_others)
{
    struct past *p = *state;
    struct record other = {.database = 1, .key = bytes_text("other")};
    set(p, 0);
    set(p, 1);
    flush(p, 0);
    assert_int_equal(replica_write(&p->t.node->replica, p->t.now, &other), 0);
    end_batch(p);
    flush(p, 1);
    assert_int_equal(keys_before_flush(p), 1);
    rewind_databases_add(&p->rewind.flushes_of, 0);
    assert_int_equal(keys_before_flush(p), 2);
    begin_snapshot(p);
    set(p, 0);
    assert_int_equal(keys_at(p, REWIND_LATEST), 1);
    assert_true(p->rewind.base_flushes[0].stamp != 0 && p->rewind.base_flushes[1].stamp == 0);
}

FIXTURE_TEST(rewind_offers_no_state_before_a_flush_that_its_only_base_has)
{
    struct past *p = *state;
    struct record rec = {.tombstone = true, .flush = true};
    set(p, 0);
    begin_snapshot(p);
    assert_int_equal(replica_write(&p->t.node->replica, p->t.now, &rec), 0);
    set(p, 1);
    assert_int_equal(keys_at(p, REWIND_LATEST), 1);
    assert_null(rewind_meant_flush(&p->rewind));
}

FIXTURE_TEST(rewind_goes_before_the_first_copy_of_a_repeated_flush)
{
    struct past *p = *state;
    struct replica *r = &p->t.node->replica;
    for (uint32_t i = 0; i < 3; i++)
        set(p, i);
    flush(p, 0);
    set(p, 0);
    /* As from a peer that has moved its stamps. */
    struct record again = {.stamp = store_flushed(r->store, 0),
                           .origin = r->origin + 1,
                           .tombstone = true,
                           .flush = true};
    assert_true(replica_receive(r, &again) >= 0);
    end_batch(p);
    assert_int_equal(keys_before_flush(p), 3);
}

FIXTURE_TEST(rewind_sees_a_gap_if_the_empty_segment_of_a_base_is_missing)
{
    struct past *p = *state;
    uint64_t first = set(p, 0);
    begin_snapshot(p);
    stored_settle(&p->t);
    stored_crash(&p->t, MEMORY_KILL);
    assert_int_equal(stored_start(&p->t), 0);
    assert_int_equal(stored_file(&p->t, "journal", 2)->now.size, SEGMENT_HEADER_BYTES);
    set(p, 1);
    memory_disk_lose(&p->t.disk, "journal-0000000000000002");
    assert_int_equal(keys_at(p, first + 1000), 1);
    assert_int_equal(keys_at(p, REWIND_LATEST), 1);
    assert_int_equal(buffer_size(&p->rewind.faults), sizeof(struct rewind_fault));
}

FIXTURE_TEST(rewind_ends_at_damage_and_asks_for_a_new_scan_if_a_file_goes)
{
    struct past *p = *state;
    uint64_t first = set(p, 0), offset = p->t.storage->current.bytes, keys;
    uint64_t second = set(p, 1);
    set(p, 2);
    memory_file_flip(stored_file(&p->t, "journal", 1), (offset + 20) * 8);
    assert_int_equal(keys_at(p, second), -1);
    assert_int_equal(buffer_size(&p->rewind.faults), sizeof(struct rewind_fault));
    assert_int_equal(keys_at(p, first), 1);
    memory_disk_lose(&p->t.disk, "journal-0000000000000001");
    assert_int_equal(try_load(p, &p->rewind.at, &keys), -ENOENT);
}

FIXTURE_TEST(rewind_asks_for_a_new_scan_if_a_file_changes)
{
    struct past *p = *state;
    uint64_t offset = p->t.storage->current.bytes, keys;
    set(p, 0);
    assert_int_equal(keys_at(p, set(p, 1)), 2);
    memory_file_flip(stored_file(&p->t, "journal", 1), (offset + 20) * 8);
    assert_int_equal(try_load(p, &p->rewind.at, &keys), -ENOENT);
    assert_string_equal(p->rewind.reason, "the files have changed while they were read");
}

/* A failure is reported. It never looks like a history that ends early. Returns the error. */
static int rewind_despite_failures(struct past *p, uint64_t ms, uint64_t failing_allocation)
{
    struct replica r = {};
    struct allocator *allocator = &p->t.allocator.allocator;
    rewind_close(&p->rewind);
    rewind_init(&p->rewind, allocator, nullptr, &p->t.disk.disk);
    assert_int_equal(replica_init(&r, &p->t.node->replica.config, allocator, p->t.now), 0);
    failing_allocator_arm(&p->t.allocator, failing_allocation);
    int error = rewind_scan(&p->rewind, ms);
    if (error == 0) {
        assert_true(p->rewind.at.found && rewind_meant_flush(&p->rewind) != nullptr);
        error = rewind_load(&p->rewind, &p->rewind.at, &r, p->t.now);
    }
    assert_true(error == 0 ? store_live_count(r.store) == 3 : p->rewind.reason[0] != 0);
    replica_close(&r);
    return error;
}

FIXTURE_TEST(rewind_is_right_or_fails_if_memory_or_reads_fail)
{
    struct past *p = *state;
    set(p, 0);
    assert_int_equal(storage_snapshot(p->t.storage), 0);
    end_batch(p);
    set(p, 1);
    uint64_t ms = set(p, 2);
    flush(p, 0);
    bool failed = true;
    for (uint64_t n = 1; failed; n++) {
        int error = rewind_despite_failures(p, ms, n);
        failed = failing_allocator_disarm(&p->t.allocator);
        assert_true(error == 0 || (error == -ENOMEM && failed));
    }
    p->t.disk.dials.read_error_one_in = 15;
    for (int round = 0; round < 100; round++) {
        int error = rewind_despite_failures(p, ms, 0);
        assert_true(error == 0 || error == -EIO);
    }
}

/* A load keeps only 128 files open. */
FIXTURE_TEST(rewind_loads_more_segments_than_it_keeps_open)
{
    struct past *p = *state;
    uint64_t keys = 0;
    for (char key[24]; p->t.storage->current.number < 140; keys++) {
        snprintf(key, sizeof key, "%u", (unsigned)keys);
        struct record rec = {.key = bytes_text(key)};
        assert_int_equal(replica_write(&p->t.node->replica, p->t.now, &rec), 0);
        p->t.storage->current.limit = 0; /* the segment is full */
        end_batch(p);
    }
    assert_int_equal(keys_at(p, REWIND_LATEST), keys);
}

FIXTURE_TEST(rewind_takes_a_torn_header_for_damage_only_if_entries_follow)
{
    struct past *p = *state;
    uint64_t written = set(p, 0);
    static const uint8_t torn[512] = "SIMPLEKV";
    memory_disk_add(&p->t.disk, "journal-0000000000000002", bytes_of(torn, sizeof torn));
    assert_int_equal(keys_at(p, written + 3600000), 1);
    assert_int_equal(buffer_size(&p->rewind.faults), 0);
    memory_file_put(stored_file(&p->t, "journal", 2), SEGMENT_HEADER_BYTES, bytes_text("entry"));
    assert_int_equal(keys_at(p, written + 3600000), -1);
}

FIXTURE_TEST(rewind_takes_no_shift_for_the_end_of_a_catch_up)
{
    struct past *p = *state;
    uint64_t first = set(p, 0);
    receive(p, "half", first);
    end_batch(p);
    struct stamp_shift shift = {.after = stamp_of_wall(p->t.now.wall_ms + 5000),
                                .by = stamp_of_wall(3600000),
                                .origin = PEER + 1};
    stored_end_with_shift(&p->t, &shift);
    assert_int_equal(stored_start(&p->t), 0);
    assert_int_equal(keys_at(p, REWIND_LATEST), 1);
}

/* The node learns that its clock has been an hour ahead since this time. */
static void doubt_clock_since(struct past *p, uint64_t ms)
{
    p->t.node->replica.clock.ahead =
        (struct stamp_shift){.after = stamp_of_wall(ms + 1), .by = stamp_of_wall(HOUR_MS)};
}

FIXTURE_TEST(rewind_finds_a_due_shift_that_only_the_base_has)
{
    struct past *p = *state;
    uint64_t first = set(p, 0);
    p->t.now.wall_ms += HOUR_MS;
    uint64_t second = set(p, 1) - HOUR_MS;
    doubt_clock_since(p, first);
    end_batch(p);
    begin_snapshot(p);
    stored_settle(&p->t);
    assert_int_equal(keys_at(p, second + 5000), 2);
}

FIXTURE_TEST(rewind_guesses_while_only_peers_say_that_the_clock_is_ahead)
{
    struct past *p = *state;
    uint64_t first = set(p, 0);
    p->t.now.wall_ms += HOUR_MS;
    doubt_clock_since(p, first);
    uint64_t second = set(p, 1) - HOUR_MS;
    set(p, 2);
    assert_int_equal(keys_at(p, second), 2);
    assert_true(p->rewind.target_is_guess);
}

FIXTURE_TEST(rewind_ignores_a_peer_whose_clock_has_jumped_back)
{
    struct past *p = *state;
    uint64_t first = set(p, 0);
    doubt_clock_since(p, first);
    uint64_t second = set(p, 1);
    set(p, 2);
    assert_keys_at(p, first, 1);
    assert_keys_at(p, second, 2);
}

FIXTURE_TEST(rewind_applies_no_shift_that_became_obsolete_before_a_snapshot)
{
    struct past *p = *state;
    struct memory_disk history;
    uint64_t first = set(p, 0);
    doubt_clock_since(p, first);
    assert_int_equal(stored_write(&p->t, 1), 0);
    begin_snapshot(p);
    memory_disk_init(&history, 1);
    memory_disk_add(&history, "journal-0000000000000001",
                    memory_file_bytes(stored_file(&p->t, "journal", 1)));
    assert_int_equal(stored_write(&p->t, 2), 0);
    assert_int_equal(storage_write(p->t.storage, p->t.now), 0);
    p->t.node->replica.clock.ahead.by = 0;
    stored_settle(&p->t);
    p->rewind.history = &history.disk;
    assert_int_equal(keys_at(p, first + 500), 1);
    memory_disk_close(&history);
}

FIXTURE_TEST(rewind_finds_a_flush_that_a_shift_moves_before_an_earlier_one)
{
    struct past *p = *state;
    set(p, 0);
    flush(p, 0);
    doubt_clock_since(p, set(p, 1));
    set(p, 2);
    flush(p, 0);
    assert_int_equal(keys_before_flush(p), 2);
}

FIXTURE_TEST(rewind_dates_a_base_by_a_stamp_that_stays_above_the_moved_ones)
{
    struct past *p = *state;
    uint64_t first = set(p, 0);
    receive(p, "stays", first + 3000);
    receive(p, "moves", first + 1000 + HOUR_MS);
    struct replica *r = &p->t.node->replica;
    assert_int_equal(vector_advance(&r->vector, PEER, stamp_of_wall(first + 1000 + HOUR_MS)), 0);
    begin_snapshot(p);
    stored_settle(&p->t);
    struct stamp_shift shift = {
        .after = stamp_of_wall(first + 4000), .by = stamp_of_wall(HOUR_MS), .origin = PEER + 1};
    stored_end_with_shift(&p->t, &shift);
    assert_int_equal(stored_start(&p->t), 0);
    assert_int_equal(keys_at(p, first + 2000), -1);
    assert_int_equal(keys_at(p, first + 3000), 3);
}
