/* The history stays within its time and its space, and covers as much as they allow. */
#include "stored.h"
#include "unit.h"

#include "kv/disk/history_names.h"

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
