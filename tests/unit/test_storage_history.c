/* The history stays within its time and its space, and covers as much as they allow. */
#include "stored.h"
#include "unit.h"

#include "../../src/disk/history.h"
#include "kv/disk/history_names.h"
#include "kv/disk/rewind.h"

#include <errno.h>

#define MINUTE_MS UINT64_C(60000)
#define PERIOD_MS (10 * MINUTE_MS)

static void live_for(struct stored *t, uint64_t ms)
{
    for (uint64_t end_ms = t->now.mono_ms + ms; t->now.mono_ms < end_ms;) {
        t->now.mono_ms += 900;
        t->disk.wall_ms = t->now.wall_ms += 900;
        stored_pass(t, 100);
        do
            stored_turn(t);
        while (stored_finish(t) || storage_is_busy(t->storage));
    }
}

static void open_with_history(struct stored *t, uint64_t history_ms)
{
    stored_open(t, STORAGE_SYNC_EVERYSEC);
    t->config.history_ms = history_ms;
    t->disk.wall_ms = t->now.wall_ms;
    assert_int_equal(stored_start(t), 0);
}

static void put_value(struct stored *t, const char *key, struct bytes value)
{
    struct record rec = {.key = bytes_text(key), .value = value};
    assert_int_equal(replica_write(&t->node->replica, t->now, &rec), 0);
    stored_turn(t);
}

static bool disk_has_text(const struct stored *t, const char *text)
{
    for (uint32_t i = 0; i < t->disk.file_count; i++) {
        const struct memory_content *c = &t->disk.files[i]->now;
        for (size_t at = 0; at + strlen(text) <= c->stored; at++) {
            if (memcmp(c->at + at, text, strlen(text)) == 0)
                return true;
        }
    }
    return false;
}

static uint64_t covered_ms(const struct stored *t)
{
    assert_int_not_equal(t->storage->history.oldest_ms, 0);
    return t->now.wall_ms - t->storage->history.oldest_ms;
}

/* Returns the number of files in the newest chain. */
static uint32_t newest_chain(const struct stored *t, uint64_t *chain)
{
    struct history_name n;
    uint32_t files = 0;
    *chain = 0;
    for (uint32_t i = 0; i < t->disk.link_count; i++) {
        assert_true(history_path_parse(&n, t->disk.links[i].name));
        files = n.chain > *chain ? 1 : files + (n.chain == *chain);
        *chain = n.chain > *chain ? n.chain : *chain;
    }
    return files;
}

TEST(storage_history_always_covers_its_period_and_never_two_more)
{
    struct stored t;
    open_with_history(&t, PERIOD_MS);
    for (uint64_t minute = 1; minute <= 45; minute++) {
        put_value(&t, "key", bytes_text("value"));
        live_for(&t, MINUTE_MS);
        assert_in_range(covered_ms(&t), (minute < 10 ? minute : 10) * MINUTE_MS,
                        2 * PERIOD_MS + 5000);
        if (minute % 7 == 0) {
            stored_crash(&t, MEMORY_POWER_CUT);
            assert_int_equal(stored_start(&t), 0);
        }
    }
    assert_int_equal(stored_told(&t, "cannot"), 0);
    stored_close(&t);
}

TEST(storage_history_of_an_idle_node_loses_an_overwritten_value_and_then_rests)
{
    for (int has_snapshot = 0; has_snapshot <= 1; has_snapshot++) {
        struct stored t;
        static const uint8_t large[3000];
        open_with_history(&t, PERIOD_MS);
        put_value(&t, "large", bytes_of(large, sizeof large));
        put_value(&t, "key", bytes_text("the secret"));
        live_for(&t, MINUTE_MS);
        put_value(&t, "key", bytes_text("another"));
        if (has_snapshot) /* too large for a base */
            assert_int_equal(storage_snapshot(t.storage), 0);
        live_for(&t, PERIOD_MS);
        assert_true(disk_has_text(&t, "the secret"));
        live_for(&t, PERIOD_MS);
        assert_false(disk_has_text(&t, "the secret"));
        uint64_t bytes = t.storage->bytes_written;
        live_for(&t, 2 * PERIOD_MS);
        assert_int_equal(t.storage->bytes_written, bytes);
        stored_close(&t);
    }
}

TEST(storage_history_shrinks_in_steps_at_its_size_limit)
{
    struct stored t;
    static const uint8_t value[2000];
    char key[16];
    open_with_history(&t, PERIOD_MS);
    t.storage->config.history_bytes = 100000;
    t.storage->config.snapshot_bytes = 4000;
    for (unsigned second = 0; second < 300; second++) {
        snprintf(key, sizeof key, "key%u", second % 8);
        put_value(&t, key, bytes_of(value, sizeof value));
        live_for(&t, 1000);
        assert_true(memory_disk_history_bytes(&t.disk) <= 100000);
        assert_true(second < 30 || covered_ms(&t) >= 15000);
    }
    assert_int_equal(stored_told(&t, "the history is shorter"), 1);
    stored_close(&t);
}

TEST(storage_history_begins_at_once_with_the_files_that_a_start_finds)
{
    struct stored t;
    uint64_t chain;
    open_with_history(&t, 0);
    put_value(&t, "key", bytes_text("value"));
    assert_int_equal(storage_snapshot(t.storage), 0);
    live_for(&t, 5000);
    stored_stop(&t);
    assert_int_equal(t.disk.link_count, 0);
    t.config.history_ms = PERIOD_MS;
    assert_int_equal(stored_start(&t), 0);
    live_for(&t, 1000);
    assert_int_equal(covered_ms(&t), 1000);
    assert_int_equal(newest_chain(&t, &chain), 2);
    assert_int_equal(chain & 0xf, HISTORY_CHAIN_HAS_BASE);
    stored_close(&t);
}

/* The end of the snapshot's walk is not known in a later run, so the base counts only from the start of that run. */
TEST(storage_history_reports_no_time_before_a_base_that_a_later_run_has_linked)
{
    struct stored t;
    open_with_history(&t, PERIOD_MS);
    put_value(&t, "key", bytes_text("value"));
    assert_int_equal(storage_snapshot(t.storage), 0);
    live_for(&t, MINUTE_MS);
    uint64_t written_ms = t.disk.wall_ms = t.now.wall_ms;
    put_value(&t, "key", bytes_text("another"));
    t.config.history_bytes = 1;
    for (int run = 0; run < 2; run++) {
        stored_stop(&t);
        assert_int_equal(stored_start(&t), 0);
        live_for(&t, 5000);
        assert_in_range(t.storage->history.oldest_ms, written_ms, written_ms + 1000);
    }
    stored_close(&t);
}

TEST(storage_history_of_deleted_files_stays_for_a_period_beside_a_new_chain)
{
    struct stored t;
    uint64_t old_chain, chain;
    open_with_history(&t, PERIOD_MS);
    put_value(&t, "key", bytes_text("the secret"));
    stored_stop(&t);
    assert_int_equal(newest_chain(&t, &old_chain), 1);
    memory_disk_lose(&t.disk, "journal-0000000000000001");
    assert_int_equal(stored_start(&t), 0);
    put_value(&t, "key", bytes_text("a new life"));
    live_for(&t, PERIOD_MS - 5000);
    assert_true(disk_has_text(&t, "the secret"));
    assert_true(newest_chain(&t, &chain) > 0 && chain > old_chain);
    live_for(&t, 10000);
    assert_false(disk_has_text(&t, "the secret"));
    stored_close(&t);
}

TEST(storage_history_tells_of_earlier_data_only_if_it_has_some)
{
    for (int has_key = 0; has_key <= 1; has_key++) {
        struct stored t;
        open_with_history(&t, PERIOD_MS);
        if (has_key)
            put_value(&t, "key", bytes_text("value"));
        stored_stop(&t);
        memory_disk_lose(&t.disk, "journal-0000000000000001");
        assert_int_equal(stored_start(&t), 0);
        assert_int_equal(stored_told(&t, "has earlier data"), has_key);
        stored_close(&t);
    }
}

TEST(storage_history_begins_a_new_chain_after_a_day_without_a_run)
{
    for (uint64_t hours = 23; hours <= 25; hours += 2) {
        struct stored t;
        uint64_t old_chain, chain;
        open_with_history(&t, PERIOD_MS);
        put_value(&t, "key", bytes_text("value"));
        stored_stop(&t);
        assert_int_equal(newest_chain(&t, &old_chain), 1);
        t.disk.wall_ms = t.now.wall_ms += hours * 60 * MINUTE_MS;
        assert_int_equal(stored_start(&t), 0);
        live_for(&t, 5000);
        assert_true(newest_chain(&t, &chain) > 0);
        assert_int_equal(chain != old_chain, hours > 24);
        assert_int_equal(stored_told(&t, "has earlier data"), 0);
        stored_close(&t);
    }
}

TEST(storage_history_reports_no_future_after_a_clock_that_was_ahead)
{
    struct stored t;
    uint64_t year_ms = MINUTE_MS * 60 * 24 * 365;
    open_with_history(&t, PERIOD_MS);
    for (int minute = 0; minute < 30; minute++) {
        t.now.wall_ms += minute == 1 ? year_ms : 0;
        t.now.wall_ms -= minute == 25 ? year_ms : 0;
        put_value(&t, "key", bytes_text("value"));
        live_for(&t, MINUTE_MS);
    }
    assert_in_range(covered_ms(&t), PERIOD_MS, 3 * PERIOD_MS);
    stored_close(&t);
}

TEST(storage_history_reports_the_range_of_a_due_shift_only_while_it_is_due_and_marked)
{
    struct stored t;
    open_with_history(&t, PERIOD_MS);
    put_value(&t, "key", bytes_text("value"));
    live_for(&t, MINUTE_MS);
    uint64_t oldest_ms = t.storage->history.oldest_ms;
    t.node->replica.clock.ahead = (struct stamp_shift){.after = 2, .by = stamp_of_wall(5000)};
    storage_step(t.storage, t.now);
    assert_int_equal(t.storage->history.oldest_ms, oldest_ms);
    live_for(&t, 1000);
    assert_int_equal(t.storage->history.oldest_ms, oldest_ms - 5000);
    t.node->replica.clock.ahead.after = stamp_of_wall(oldest_ms - 1000); /* these stamps stay */
    live_for(&t, 2000);
    assert_int_equal(t.storage->history.oldest_ms, oldest_ms - 1000);
    t.node->replica.clock.ahead = (struct stamp_shift){};
    storage_step(t.storage, t.now);
    assert_int_equal(t.storage->history.oldest_ms, oldest_ms);
    stored_close(&t);
}

TEST(storage_history_dates_a_base_by_the_end_of_its_walk_however_slow_the_sync)
{
    struct stored t;
    open_with_history(&t, PERIOD_MS);
    t.storage->config.history_bytes = 1;
    put_value(&t, "key", bytes_text("value"));
    assert_int_equal(storage_snapshot(t.storage), 0);
    while (t.storage->snapshot.dump.stage != DUMP_FILE_PUBLISHING) {
        stored_finish(&t);
        stored_turn(&t);
    }
    uint64_t walked_ms = t.now.wall_ms;
    t.now.mono_ms += MINUTE_MS;
    t.now.wall_ms += MINUTE_MS;
    live_for(&t, 5000);
    assert_int_equal(t.storage->history.oldest_ms, walked_ms);
    stored_close(&t);
}

TEST(storage_history_removes_a_file_later_if_the_first_try_fails)
{
    struct stored t;
    open_with_history(&t, PERIOD_MS);
    put_value(&t, "key", bytes_text("value"));
    stored_stop(&t);
    t.config.history_ms = 0;
    assert_int_equal(stored_start(&t), 0);
    t.disk.dials.request_error_one_in = 1;
    live_for(&t, 5000);
    assert_int_equal(stored_told(&t, "cannot remove history/"), 1);
    t.disk.dials.request_error_one_in = 0;
    live_for(&t, 2000);
    assert_int_equal(t.disk.link_count, 0);
    stored_close(&t);
}

static int refuse_listing(struct disk *, struct buffer *)
{
    return -EIO;
}

/* The earlier run's clock was ahead, so its chain has the later name. */
TEST(storage_history_finds_its_files_later_if_the_start_cannot_list_them)
{
    struct stored t;
    uint64_t earlier, chain;
    open_with_history(&t, PERIOD_MS);
    put_value(&t, "key", bytes_text("the secret"));
    put_value(&t, "key", bytes_text("another"));
    stored_stop(&t);
    assert_int_not_equal(newest_chain(&t, &earlier), 0);
    struct disk working = t.disk.disk;
    t.disk.disk.list_history = refuse_listing;
    t.now.wall_ms -= 2 * MINUTE_MS;
    assert_int_equal(stored_start(&t), 0);
    assert_int_equal(stored_told(&t, "cannot list history"), 1);
    put_value(&t, "other", bytes_text("value"));
    live_for(&t, MINUTE_MS);
    t.disk.disk.list_history = working.list_history;
    live_for(&t, MINUTE_MS);
    assert_int_not_equal(newest_chain(&t, &chain), 0);
    assert_true(chain > earlier);
    live_for(&t, 3 * PERIOD_MS);
    assert_false(disk_has_text(&t, "the secret"));
    stored_close(&t);
}

TEST(storage_history_tries_a_failed_removal_again_for_a_write_that_finds_the_disk_full)
{
    static const uint8_t large[100000];
    struct stored t;
    open_with_history(&t, PERIOD_MS);
    put_value(&t, "key", bytes_of(large, sizeof large));
    put_value(&t, "key", bytes_of(large, sizeof large));
    put_value(&t, "key", bytes_text("small"));
    assert_int_equal(storage_snapshot(t.storage), 0);
    live_for(&t, MINUTE_MS);
    stored_stop(&t);
    t.config.history_ms = 0;
    assert_int_equal(stored_start(&t), 0);
    t.disk.dials.request_error_one_in = 1;
    live_for(&t, 5000);
    t.disk.dials = (struct memory_dials){.capacity_bytes = memory_disk_used(&t.disk)};
    put_value(&t, "key", bytes_of(large, sizeof large));
    assert_int_not_equal(t.disk.times_full, 0);
    assert_int_equal(t.storage->write_errors, 0);
    stored_close(&t);
}

/* Ends so many segments that the list of files must grow. Returns false if none of them needs an n-th allocation. */
static bool link_without_allocation(uint64_t n)
{
    struct stored t;
    uint64_t first, chain;
    bool has_failed = false;
    open_with_history(&t, PERIOD_MS);
    put_value(&t, "key", bytes_text("value"));
    live_for(&t, PERIOD_MS / 30);
    assert_int_not_equal(newest_chain(&t, &first), 0);
    for (unsigned i = 0; i < 20; i++) {
        put_value(&t, "key", bytes_text("value"));
        failing_allocator_arm(&t.allocator, n);
        live_for(&t, PERIOD_MS / 30);
        has_failed = failing_allocator_disarm(&t.allocator) || has_failed;
    }
    assert_true(newest_chain(&t, &chain) > 20 && chain == first);
    stored_close(&t);
    return has_failed;
}

TEST(storage_history_keeps_its_chain_whichever_allocation_fails)
{
    for (uint64_t n = 1; link_without_allocation(n);)
        assert_in_range(++n, 2, 100);
}

TEST(storage_history_finds_a_file_again_if_it_has_no_memory_to_note_a_failed_removal)
{
    struct stored t;
    const struct disk_request *r;
    open_with_history(&t, PERIOD_MS);
    put_value(&t, "key", bytes_text("value"));
    stored_stop(&t);
    t.config.history_ms = 0;
    assert_int_equal(stored_start(&t), 0);
    for (r = &t.storage->history.request; !r->busy || r->operation != DISK_REMOVE;) {
        if (!stored_finish(&t))
            stored_pass(&t, 100);
        stored_turn(&t);
    }
    t.disk.dials.request_error_one_in = 1;
    failing_allocator_arm(&t.allocator, 1);
    while (r->busy)
        assert_true(stored_finish(&t));
    assert_true(failing_allocator_disarm(&t.allocator));
    assert_int_equal(stored_told(&t, "cannot remove history/"), 1);
    t.disk.dials.request_error_one_in = 0;
    live_for(&t, 5000);
    assert_int_equal(t.disk.link_count, 0);
    stored_close(&t);
}

/* --- flushes and space --------------------------------------------------------------------- */

#define LIMIT_BYTES  100000u
#define FLUSHED_KEYS 100u /* which take twice the limit */
#define PEER         77u

static const uint8_t LARGE[2000];

static void open_with_limit(struct stored *t)
{
    stored_open(t, STORAGE_SYNC_EVERYSEC);
    t->config.history_ms = PERIOD_MS;
    t->config.history_bytes = LIMIT_BYTES;
    t->config.snapshot_bytes = 4000;
    t->disk.wall_ms = t->now.wall_ms;
    assert_int_equal(stored_start(t), 0);
}

static void put_keys(struct stored *t, unsigned count)
{
    char key[32];
    for (unsigned i = 0; i < count; i++) {
        snprintf(key, sizeof key, "precious%u", i);
        put_value(t, key, bytes_of(LARGE, sizeof LARGE));
        stored_settle(t);
    }
    live_for(t, 2000);
}

/* Writes the limit in 50 seconds, to eight keys. */
static void overwrite_for(struct stored *t, uint64_t ms)
{
    char key[32];
    for (unsigned second = 0; second < ms / 1000; second++) {
        while (store_has_removed(t->node->replica.store))
            store_free_removed(t->node->replica.store, 1000);
        snprintf(key, sizeof key, "key%u", second % 8);
        put_value(t, key, bytes_of(LARGE, sizeof LARGE));
        live_for(t, 1000);
    }
}

static void flush_database(struct stored *t, uint8_t database)
{
    struct record rec = {.database = database, .tombstone = true, .flush = true};
    assert_int_equal(replica_write(&t->node->replica, t->now, &rec), 0);
    stored_turn(t);
}

/* Returns the keys before this flush of those that the newest chain has, or -1. */
static int64_t keys_before_flush(struct stored *t, size_t index)
{
    struct history_name name = {};
    struct memory_folder folder;
    struct rewind r;
    struct replica loaded = {};
    struct node_config config = t->node->replica.config;
    char path[DISK_NAME_BYTES];
    int64_t keys = -1;
    newest_chain(t, &name.chain);
    history_name_print(&name, path);
    memory_folder_init(&folder, &t->disk, path);
    rewind_init(&r, &t->allocator.allocator, &folder.disk, &t->disk.disk);
    assert_int_equal(rewind_scan(&r, REWIND_LATEST), 0);
    const struct rewind_flush *all = (const void *)buffer_bytes(&r.flushes).data;
    if (index < buffer_size(&r.flushes) / sizeof *all && all[index].before.found) {
        assert_int_equal(replica_init(&loaded, &config, &t->allocator.allocator, t->now), 0);
        assert_int_equal(rewind_load(&r, &all[index].before, &loaded, t->now), 0);
        keys = (int64_t)store_live_count(loaded.store);
        replica_close(&loaded);
    }
    rewind_close(&r);
    return keys;
}

/* Besides the flushed keys, the history has the limit, and what the last review has not seen. */
static void assert_flush_outlasts_writes(struct stored *t)
{
    overwrite_for(t, PERIOD_MS / 2);
    assert_int_equal(keys_before_flush(t, 0), FLUSHED_KEYS);
    assert_true(memory_disk_history_bytes(&t->disk) <=
                LIMIT_BYTES + 2 * FLUSHED_KEYS * (sizeof LARGE + 200));
}

TEST(storage_history_keeps_a_flush_beyond_its_size_limit_for_one_period)
{
    struct stored t;
    open_with_limit(&t);
    put_keys(&t, FLUSHED_KEYS);
    flush_database(&t, 0);
    assert_flush_outlasts_writes(&t);
    assert_true(covered_ms(&t) < 2 * MINUTE_MS); /* only the range without a gap counts */
    overwrite_for(&t, PERIOD_MS / 2 - 2000);
    assert_int_equal(keys_before_flush(&t, 0), FLUSHED_KEYS);
    overwrite_for(&t, 15000);
    assert_false(disk_has_text(&t, "precious"));
    assert_true(memory_disk_history_bytes(&t.disk) <= LIMIT_BYTES);
    stored_close(&t);
}

TEST(storage_history_reports_no_time_before_a_gap_while_a_start_cannot_write)
{
    struct stored t;
    struct history_name name;
    open_with_history(&t, PERIOD_MS);
    overwrite_for(&t, MINUTE_MS);
    assert_int_equal(storage_snapshot(t.storage), 0);
    live_for(&t, 2000);
    stored_crash(&t, MEMORY_KILL);
    for (uint32_t i = t.disk.link_count; i-- > 0;) {
        struct memory_link link = t.disk.links[i];
        if (history_path_parse(&name, link.name) && name.number > 1)
            assert_int_equal(t.disk.disk.remove_now(&t.disk.disk, link.name), 0);
    }
    t.disk.dials.request_error_one_in = 1;
    assert_int_equal(stored_start(&t), 0);
    history_note_oldest(t.storage);
    assert_in_range(covered_ms(&t), 0, 2000);
    stored_close(&t);
}

TEST(storage_history_before_a_gap_goes_by_its_own_age)
{
    struct stored t;
    open_with_limit(&t);
    put_keys(&t, FLUSHED_KEYS);
    flush_database(&t, 0);
    assert_flush_outlasts_writes(&t);
    stored_stop(&t);
    t.config.history_bytes = 0;
    assert_int_equal(stored_start(&t), 0);
    live_for(&t, PERIOD_MS / 2 + 15000);
    assert_false(disk_has_text(&t, "precious"));
    stored_close(&t);
}

TEST(storage_history_keeps_a_flush_across_restarts)
{
    static const uint64_t delays_ms[] = {0, 1000, 3000, 15000, 120000};
    for (size_t i = 0; i < 2 * sizeof delays_ms / sizeof *delays_ms; i++) {
        struct stored t;
        open_with_limit(&t);
        put_keys(&t, FLUSHED_KEYS);
        flush_database(&t, 0);
        overwrite_for(&t, delays_ms[i / 2]);
        for (int restart = 0; restart < 3; restart++) {
            if (i % 2 == 0)
                stored_crash(&t, MEMORY_KILL);
            else
                stored_stop(&t);
            assert_int_equal(stored_start(&t), 0);
            live_for(&t, restart == 1 ? 3000 : 0);
        }
        assert_flush_outlasts_writes(&t);
        stored_close(&t);
    }
}

/* As after a failed link, the segment whose header tells of the flush begins the next chain. */
TEST(storage_history_keeps_a_flush_at_the_end_of_an_earlier_chain)
{
    struct stored t;
    struct history_name name;
    open_with_limit(&t);
    put_keys(&t, FLUSHED_KEYS);
    flush_database(&t, 0);
    uint64_t flushed = t.storage->current.number;
    overwrite_for(&t, 30000);
    stored_stop(&t);
    for (uint32_t i = 0; i < t.disk.link_count; i++) {
        assert_true(history_path_parse(&name, t.disk.links[i].name));
        if (name.number > flushed)
            name.chain += UINT64_C(1) << HISTORY_CHAIN_TIME_SHIFT;
        history_name_print(&name, t.disk.links[i].name);
    }
    assert_int_equal(stored_start(&t), 0);
    overwrite_for(&t, PERIOD_MS / 2);
    assert_true(disk_has_text(&t, "precious"));
    stored_close(&t);
}

/* As after a start on a full disk, at which the earlier links have given way. */
TEST(storage_history_keeps_a_flush_from_before_its_chain_if_the_data_directory_has_it)
{
    struct stored t;
    open_with_history(&t, 0);
    put_keys(&t, 3);
    assert_int_equal(storage_snapshot(t.storage), 0);
    put_keys(&t, 4);
    flush_database(&t, 0);
    stored_crash(&t, MEMORY_KILL);
    t.config.history_ms = PERIOD_MS;
    assert_int_equal(stored_start(&t), 0);
    live_for(&t, 2000);
    assert_int_equal(storage_snapshot(t.storage), 0);
    live_for(&t, MINUTE_MS);
    assert_int_equal(keys_before_flush(&t, 0), 4);
    stored_close(&t);
}

TEST(storage_history_keeps_a_flush_that_came_during_a_snapshot)
{
    for (int restarts = 0; restarts <= 2; restarts++) {
        struct stored t;
        open_with_limit(&t);
        t.storage->config.snapshot_step_bytes = 100;
        put_keys(&t, FLUSHED_KEYS);
        assert_int_equal(storage_snapshot(t.storage), 0);
        while (t.storage->snapshot.dump.bytes < 2 * sizeof LARGE ||
               t.storage->snapshot.dump.stage != DUMP_FILE_WRITING) {
            stored_turn(&t);
            stored_finish(&t);
        }
        flush_database(&t, 0);
        stored_settle(&t);
        if (restarts > 0) {
            overwrite_for(&t, restarts == 1 ? 0 : MINUTE_MS);
            stored_crash(&t, MEMORY_POWER_CUT);
            assert_int_equal(stored_start(&t), 0);
        }
        assert_flush_outlasts_writes(&t);
        stored_close(&t);
    }
}

TEST(storage_history_keeps_a_flush_of_a_peer)
{
    struct stored t;
    open_with_limit(&t);
    put_keys(&t, FLUSHED_KEYS);
    struct record rec = {
        .stamp = stamp_of_wall(t.now.wall_ms), .origin = PEER, .tombstone = true, .flush = true};
    live_for(&t, MINUTE_MS);
    assert_int_equal(replica_receive(&t.node->replica, &rec), 0);
    assert_int_equal(vector_advance(&t.node->replica.vector, PEER, rec.stamp), 0);
    assert_flush_outlasts_writes(&t);
    stored_close(&t);
}

/* The segment before the flush is in the history already, and is much older. */
TEST(storage_history_keeps_a_flush_that_came_while_a_start_could_not_write)
{
    for (int variant = 0; variant < 4; variant++) {
        struct stored t;
        open_with_limit(&t);
        put_keys(&t, FLUSHED_KEYS);
        stored_stop(&t);
        t.disk.dials.write_error_one_in = 1;
        assert_int_equal(stored_start(&t), 0);
        live_for(&t, PERIOD_MS * 3 / 4);
        struct record rec = {.stamp = stamp_of_wall(t.now.wall_ms),
                             .origin = PEER,
                             .tombstone = true,
                             .flush = true};
        assert_int_equal(replica_receive(&t.node->replica, &rec), 0);
        assert_int_equal(vector_advance(&t.node->replica.vector, PEER, rec.stamp), 0);
        t.disk.dials.write_error_one_in = 0;
        live_for(&t, 3000);
        overwrite_for(&t, variant < 2 ? 0 : 15000);
        if (variant % 2 == 0)
            stored_crash(&t, MEMORY_KILL);
        else
            stored_stop(&t);
        assert_int_equal(stored_start(&t), 0);
        assert_flush_outlasts_writes(&t);
        stored_close(&t);
    }
}

/* way: 0 = no restart, 1 = after a kill, 2 = after a stop. */
static void flush_and_restart(struct stored *t, int way)
{
    /* So a start replays the flush over a snapshot that has all keys, and the earlier flush. */
    assert_int_equal(storage_snapshot(t->storage), 0);
    live_for(t, 2000);
    flush_database(t, 0);
    if (way == 1)
        stored_crash(t, MEMORY_KILL);
    if (way == 2)
        stored_stop(t);
    if (way != 0)
        assert_int_equal(stored_start(t), 0);
}

TEST(storage_history_keeps_no_small_flush_beyond_its_limit)
{
    for (int way = 0; way <= 2; way++) {
        struct stored t;
        open_with_limit(&t);
        for (int flush = 0; flush < 20; flush++) {
            overwrite_for(&t, 20000);
            if (flush == 3)
                put_keys(&t, FLUSHED_KEYS);
            flush_and_restart(&t, way);
        }
        overwrite_for(&t, 2 * MINUTE_MS);
        size_t index = 0; /* earlier flushes can share the pinned files */
        while (keys_before_flush(&t, index) == 8)
            index++;
        assert_int_equal(keys_before_flush(&t, index), FLUSHED_KEYS + 8);
        assert_in_range(memory_disk_history_bytes(&t.disk), 0, 4 * LIMIT_BYTES);
        stored_close(&t);
    }
}

TEST(storage_history_keeps_the_last_large_flush_beside_the_largest)
{
    static const unsigned keys[] = {2 * FLUSHED_KEYS, FLUSHED_KEYS, FLUSHED_KEYS / 2, 1};
    for (int way = 0; way <= 2; way++) {
        struct stored t;
        open_with_limit(&t);
        for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
            put_keys(&t, keys[i]);
            flush_and_restart(&t, way);
            overwrite_for(&t, 2 * MINUTE_MS);
        }
        assert_int_equal(keys_before_flush(&t, 0), keys[0]);
        assert_int_equal(keys_before_flush(&t, 1), keys[2] + 8);
        assert_int_equal(keys_before_flush(&t, 2), -1);
        stored_close(&t);
    }
}

TEST(storage_history_of_a_cache_that_is_flushed_regularly_does_not_grow)
{
    for (uint64_t pause_ms = 0; pause_ms <= 10000; pause_ms += 10000) {
        struct stored t;
        open_with_limit(&t);
        for (int flush = 0; flush < 10; flush++) {
            put_keys(&t, FLUSHED_KEYS / 2);
            flush_database(&t, 0);
            overwrite_for(&t, pause_ms);
        }
        live_for(&t, 3000);
        assert_in_range(memory_disk_history_bytes(&t.disk), LIMIT_BYTES, 5 * LIMIT_BYTES);
        stored_close(&t);
    }
}

TEST(storage_history_compares_flushes_by_bytes_and_does_not_add_up_small_ones)
{
    static const uint8_t value[2 * LIMIT_BYTES];
    struct stored t;
    open_with_limit(&t);
    put_value(&t, "large", bytes_of(value, sizeof value));
    flush_database(&t, 0);
    overwrite_for(&t, 2 * MINUTE_MS);
    for (int flush = 0; flush < 50; flush++) {
        put_value(&t, "key", bytes_of(value, sizeof value / 40));
        flush_database(&t, 0);
    }
    overwrite_for(&t, 2 * MINUTE_MS);
    assert_int_equal(keys_before_flush(&t, 0), 1);
    assert_int_equal(keys_before_flush(&t, 1), -1);
    stored_close(&t);
}

static enum history_lock answer_locked(struct disk *)
{
    return HISTORY_LOCKED;
}

TEST(storage_history_gives_no_room_while_a_tool_has_locked_it_or_has_just_ended)
{
    struct stored t;
    open_with_limit(&t);
    overwrite_for(&t, 40000);
    uint64_t oldest_ms = t.storage->history.oldest_ms;
    t.disk.disk.history_lock = answer_locked;
    t.disk.dials.capacity_bytes = memory_disk_used(&t.disk);
    t.disk.dials.other_bytes = 100 * t.disk.dials.capacity_bytes;
    while (t.disk.times_full == 0)
        put_value(&t, "key0", bytes_of(LARGE, sizeof LARGE));
    live_for(&t, 5000);
    t.disk.disk.history_lock = nullptr;
    live_for(&t, 1000);
    assert_int_equal(t.storage->history.oldest_ms, oldest_ms);
    assert_int_equal(stored_told(&t, "the history stays while"), 1);
    live_for(&t, 3000);
    assert_true(t.storage->history.oldest_ms > oldest_ms);
    assert_int_equal(t.storage->error, 0);
    stored_close(&t);
}

TEST(storage_history_gives_up_a_flush_only_for_a_write_that_finds_the_disk_full)
{
    struct stored t;
    open_with_limit(&t);
    put_keys(&t, FLUSHED_KEYS);
    flush_database(&t, 0);
    overwrite_for(&t, 2 * MINUTE_MS);
    /* Before the next review, writes take the room of the other files. */
    t.disk.dials.capacity_bytes = memory_disk_used(&t.disk);
    t.disk.dials.other_bytes = 100 * t.disk.dials.capacity_bytes;
    while (t.disk.times_full == 0)
        put_value(&t, "key0", bytes_of(LARGE, sizeof LARGE));
    t.disk.dials.capacity_bytes += LIMIT_BYTES;
    overwrite_for(&t, MINUTE_MS); /* far below the reserve */
    assert_int_equal(keys_before_flush(&t, 0), FLUSHED_KEYS);
    assert_int_equal(stored_told(&t, "may no longer undo a flush"), 0);
    t.disk.dials.capacity_bytes = memory_disk_used(&t.disk);
    put_keys(&t, FLUSHED_KEYS);
    assert_int_equal(keys_before_flush(&t, 0), -1);
    assert_int_not_equal(stored_told(&t, "may no longer undo a flush"), 0);
    assert_int_equal(t.storage->write_errors, 0);
    stored_close(&t);
}

/* No client can write then, and only the memory has the data. */
TEST(storage_history_gives_up_a_flush_to_write_lost_files_again)
{
    struct stored t;
    char name[DISK_NAME_BYTES];
    open_with_limit(&t);
    put_keys(&t, FLUSHED_KEYS);
    flush_database(&t, 0);
    overwrite_for(&t, 2 * MINUTE_MS);
    put_keys(&t, FLUSHED_KEYS); /* more than the rest of the history can make room for */
    uint64_t keys = store_live_count(t.node->replica.store);
    storage_file_name(STORAGE_JOURNAL, t.storage->current.number, name);
    memory_disk_lose(&t.disk, name);
    t.disk.dials.capacity_bytes = memory_disk_used(&t.disk);
    t.storage->config.look_ms = 1000;
    live_for(&t, MINUTE_MS);
    assert_int_not_equal(stored_told(&t, "may no longer undo a flush"), 0);
    assert_int_equal(t.storage->error, 0);
    stored_crash(&t, MEMORY_POWER_CUT_LOSES);
    assert_int_equal(stored_start(&t), 0);
    assert_int_equal(store_live_count(t.node->replica.store), keys);
    stored_close(&t);
}

TEST(storage_history_gives_up_no_flush_for_a_key_that_expires_on_a_full_disk)
{
    struct stored t;
    open_with_limit(&t);
    put_keys(&t, FLUSHED_KEYS);
    flush_database(&t, 0);
    overwrite_for(&t, 2 * MINUTE_MS);
    struct record session = {.key = bytes_text("session"), .expires_ms = t.now.wall_ms + 5000};
    assert_int_equal(replica_write(&t.node->replica, t.now, &session), 0);
    live_for(&t, 1000);
    stored_crash(&t, MEMORY_KILL);
    t.disk.dials.capacity_bytes = 1;
    assert_int_equal(stored_start(&t), 0);
    for (int second = 0; second < 60; second++) {
        node_tick(t.node, t.now);
        live_for(&t, 1000);
    }
    assert_int_not_equal(t.node->replica.outbox.records, 0); /* the drop of the key */
    assert_int_equal(keys_before_flush(&t, 0), FLUSHED_KEYS);
    stored_close(&t);
}

/* Overwrites the key each second. */
static void write_without_links(struct stored *t, const char *key, size_t size, unsigned seconds)
{
    static const uint8_t value[2 * LIMIT_BYTES];
    struct disk_request *r = &t->storage->history.request;
    for (; seconds > 0; seconds--) {
        if (t->storage->error == 0)
            put_value(t, key, bytes_of(value, size));
        t->now.mono_ms += 900;
        t->disk.wall_ms = t->now.wall_ms += 900;
        stored_pass(t, 100);
        do {
            stored_turn(t);
            if (r->busy && r->operation == DISK_LINK)
                r->name[0] = '?';
        } while (stored_finish(t) || storage_is_busy(t->storage));
    }
}

TEST(storage_history_without_links_holds_a_snapshot_back_until_a_write_finds_the_disk_full)
{
    struct stored t;
    open_with_history(&t, PERIOD_MS);
    overwrite_for(&t, MINUTE_MS / 2);
    write_without_links(&t, "key", sizeof LARGE, 30);
    write_without_links(&t, "precious", 2 * LIMIT_BYTES, 1);
    flush_database(&t, 0);
    write_without_links(&t, "large", 2 * LIMIT_BYTES, 1);
    t.disk.dials.capacity_bytes = memory_disk_used(&t.disk) + 3 * LIMIT_BYTES; /* one snapshot */
    write_without_links(&t, "key", 1, 2);
    assert_int_equal(storage_snapshot(t.storage), 0);
    write_without_links(&t, "key", 1, 5);
    assert_true(disk_has_text(&t, "precious"));
    assert_int_equal(t.storage->snapshot.dump.stage, DUMP_FILE_WRITTEN);
    for (unsigned second = 0; disk_has_text(&t, "precious"); second++) {
        assert_true(second < PERIOD_MS / 2000);
        write_without_links(&t, "key", sizeof LARGE, 1);
    }
    assert_int_not_equal(t.storage->write_errors, 0);
    write_without_links(&t, "key", 1, 3);
    assert_int_equal(t.storage->error, 0);
    stored_close(&t);
}

static bool has_first_segment(const struct stored *t, uint64_t chain)
{
    struct history_name n;
    for (uint32_t i = 0; i < t->disk.link_count; i++) {
        if (history_path_parse(&n, t->disk.links[i].name) && n.chain == chain && n.number == 1)
            return true;
    }
    return false;
}

TEST(storage_history_keeps_an_ended_chain_although_the_next_begins_with_the_same_files)
{
    struct stored t;
    uint64_t ended, next;
    open_with_history(&t, PERIOD_MS);
    put_keys(&t, 1);
    live_for(&t, PERIOD_MS / 2);
    overwrite_for(&t, MINUTE_MS / 2);
    assert_int_not_equal(newest_chain(&t, &ended), 0);
    write_without_links(&t, "key", 1, 30);
    live_for(&t, PERIOD_MS * 3 / 4);
    assert_true(newest_chain(&t, &next) > 0 && next > ended);
    assert_true(has_first_segment(&t, ended));
    live_for(&t, PERIOD_MS / 2);
    assert_false(has_first_segment(&t, ended));
    stored_close(&t);
}

TEST(storage_history_keeps_the_span_of_a_flush_if_the_link_of_its_next_base_fails)
{
    struct stored t;
    uint64_t chain;
    open_with_history(&t, PERIOD_MS);
    put_keys(&t, 10);
    assert_int_equal(storage_snapshot(t.storage), 0);
    overwrite_for(&t, MINUTE_MS / 2);
    flush_database(&t, 0);
    live_for(&t, MINUTE_MS);
    assert_int_not_equal(newest_chain(&t, &chain), 0);
    t.storage->config.history_bytes = 1;
    write_without_links(&t, "key", 1, 5);
    assert_int_not_equal(t.storage->history.link_error, 0);
    assert_true(has_first_segment(&t, chain));
    stored_close(&t);
}

/* Finishes all disk requests except the slow one. */
static void settle_without(struct stored *t, const struct disk_request *slow)
{
    for (unsigned turn = 0; turn < 100; turn++) {
        stored_turn(t);
        for (uint32_t i = 0; i < MEMORY_DISK_REQUESTS_MAX; i++)
            t->disk.requests[i].due_ms = t->now.mono_ms + (t->disk.requests[i].request == slow);
        if (memory_disk_next(&t->disk) == t->now.mono_ms)
            stored_finish(t);
    }
}

/* The snapshot before a flush is no base yet. While the history measures the disk, the next snapshot takes the room of older files. */
static void crowd_out_span_before_base(struct stored *t)
{
    open_with_history(t, PERIOD_MS);
    put_keys(t, 10);
    assert_int_equal(storage_snapshot(t->storage), 0);
    live_for(t, 2000);
    put_value(t, "key", bytes_text("value"));
    live_for(t, MINUTE_MS);
    flush_database(t, 0);
    assert_int_equal(storage_snapshot(t->storage), 0);
    settle_without(t, &t->storage->snapshot.dump.request);
    t->now.mono_ms += 5000;
    storage_tick(t->storage, t->now);
    assert_true(t->storage->history.request.busy);
    t->disk.dials.capacity_bytes = memory_disk_used(&t->disk);
    settle_without(t, &t->storage->history.request);
    assert_int_equal(stored_told(t, "the history is shorter"), 1);
    t->disk.dials.capacity_bytes = 0;
}

TEST(storage_history_links_the_base_of_a_flush_before_the_next_snapshot_replaces_it)
{
    struct stored t;
    crowd_out_span_before_base(&t);
    live_for(&t, 5000);
    assert_int_equal(t.storage->snapshots, 2);
    assert_int_equal(keys_before_flush(&t, 0), 11);
    stored_close(&t);
}

TEST(storage_history_keeps_the_only_base_of_a_flush_if_its_slow_link_fails)
{
    struct stored t;
    crowd_out_span_before_base(&t);
    struct disk_request *r = &t.storage->history.request;
    assert_true(stored_finish(&t));
    settle_without(&t, r);
    assert_true(r->busy && r->operation == DISK_LINK);
    r->name[0] = '?';
    live_for(&t, MINUTE_MS);
    assert_int_equal(keys_before_flush(&t, 0), 11);
    stored_close(&t);
}

TEST(storage_history_leaves_a_fifth_of_the_disk_free)
{
    struct stored t;
    open_with_limit(&t);
    t.disk.dials.capacity_bytes = t.storage->config.history_bytes = UINT64_C(5) * LIMIT_BYTES;
    for (int round = 0; round < 30; round++) {
        overwrite_for(&t, 8000);
        live_for(&t, 2000);
        assert_in_range(memory_disk_used(&t.disk), 0, 4 * LIMIT_BYTES);
    }
    assert_int_equal(stored_told(&t, "the history is shorter"), 1);
    stored_close(&t);
}

TEST(storage_history_is_short_only_for_lack_of_space)
{
    struct stored t;
    open_with_limit(&t);
    overwrite_for(&t, 20000);
    assert_false(t.storage->history.is_short); /* young */
    overwrite_for(&t, 2 * MINUTE_MS);
    assert_true(t.storage->history.is_short);
    live_for(&t, PERIOD_MS / 2 - MINUTE_MS);
    assert_true(t.storage->history.is_short);
    for (int minute = 0; minute < 30; minute++) {
        live_for(&t, MINUTE_MS);
        assert_false(t.storage->history.is_short); /* idle */
    }
    stored_close(&t);
}

TEST(storage_history_has_a_maximum_only_for_its_automatic_limit)
{
    for (uint64_t given = 0; given <= 1; given++) {
        struct stored t;
        open_with_limit(&t);
        t.storage->config.history_bytes = given * 10 * LIMIT_BYTES;
        t.storage->config.history_automatic_bytes_max = LIMIT_BYTES;
        t.disk.dials.capacity_bytes = UINT64_C(100) * LIMIT_BYTES;
        overwrite_for(&t, 2 * MINUTE_MS);
        assert_int_equal(memory_disk_history_bytes(&t.disk) > LIMIT_BYTES, given);
        stored_close(&t);
    }
}

/* --- deferred snapshots -------------------------------------------------------------------- */

#define CACHE_KEYS  4u
#define CACHE_BYTES UINT64_C(200000)

/* Returns the number of snapshots meanwhile. */
static uint64_t rewrite_cache(struct stored *t, unsigned times)
{
    static const uint8_t value[CACHE_BYTES / CACHE_KEYS];
    uint64_t before = t->storage->snapshots;
    for (unsigned i = 0; i < times * CACHE_KEYS; i++) {
        char key[] = {(char)('a' + i % CACHE_KEYS), 0};
        put_value(t, key, bytes_of(value, sizeof value));
        live_for(t, 1000);
    }
    return t->storage->snapshots - before;
}

/* Ends with a journal of twice the data, which only a deferred snapshot allows. */
static void open_deferring(struct stored *t)
{
    open_with_history(t, 6 * PERIOD_MS);
    t->disk.dials.capacity_bytes = 1000 * CACHE_BYTES;
    t->storage->config.history_bytes = 24 * CACHE_BYTES;
    t->storage->config.snapshot_bytes = CACHE_BYTES;
    t->storage->config.may_defer_snapshots = true;
    assert_true(rewrite_cache(t, 8) >= 5); /* the history holds no room yet */
    for (unsigned i = 0; storage_journal_bytes(t->storage) < 2 * CACHE_BYTES; i++) {
        assert_true(i < 20);
        rewrite_cache(t, 1);
    }
}

TEST(storage_history_defers_snapshots_within_its_limit)
{
    struct stored t;
    uint64_t snapshots = 0;
    open_deferring(&t);
    for (int i = 0; i < 20; i++) {
        snapshots += rewrite_cache(&t, 1);
        uint64_t bytes = memory_disk_history_bytes(&t.disk) + storage_journal_bytes(t.storage);
        assert_true(bytes <= (24 + 1) * CACHE_BYTES);
    }
    assert_in_range(snapshots, 4, 6);
    assert_true(covered_ms(&t) >= UINT64_C(15000) * CACHE_KEYS);
    t.storage->config.may_defer_snapshots = false;
    assert_true(rewrite_cache(&t, 4) >= 3);
    stored_close(&t);
}

TEST(storage_history_defers_no_snapshot_of_small_records)
{
    struct stored t;
    open_deferring(&t);
    for (int i = 0; i < 1000; i++) {
        struct record rec = {.key = bytes_text("small"), .value = bytes_text("1")};
        assert_int_equal(replica_write(&t.node->replica, t.now, &rec), 0);
    }
    live_for(&t, 2000);
    assert_true(storage_journal_bytes(t.storage) < CACHE_BYTES);
    stored_close(&t);
}

TEST(storage_history_has_room_for_a_deferred_snapshot_if_the_disk_runs_full)
{
    struct stored t;
    open_deferring(&t);
    t.disk.dials.capacity_bytes = memory_disk_used(&t.disk);
    t.disk.dials.other_bytes = 1000 * CACHE_BYTES;
    assert_true(rewrite_cache(&t, 4) >= 3);
    assert_int_equal(t.storage->snapshots_failed + t.storage->write_errors, 0);
    stored_close(&t);
}
