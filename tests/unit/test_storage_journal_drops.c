/* A start gives the data that the node had, also after drops: from this version's files, and from those of 0.1.0. */
#include "stored.h"
#include "unit.h"

#include "kv/base/hash.h"
#include "kv/disk/segment.h"

#define FIRST  UINT64_C(77)
#define SECOND UINT64_C(78)

static int set_up(void **state)
{
    struct stored *t = *state = calloc(1, sizeof *t);
    stored_open(t, STORAGE_SYNC_ALWAYS);
    assert_int_equal(stored_start(t), 0);
    return 0;
}

static int tear_down(void **state)
{
    stored_close(*state);
    free(*state);
    return 0;
}

static uint64_t ago(const struct stored *t, uint64_t s)
{
    return stamp_of_wall(t->now.wall_ms - s * 1000);
}

static void receive(struct stored *t, const struct record *rec)
{
    assert_int_equal(replica_receive(&t->node->replica, rec), 0);
    assert_int_equal(vector_advance(&t->node->replica.vector, rec->origin, rec->stamp), 0);
    stored_settle(t);
}

static void receive_increment(struct stored *t, uint64_t stamp)
{
    receive(t, &(struct record){.key = bytes_text("n"),
                                .value = bytes_of("\1\0\0\0\0\0\0", RECORD_SHARE_BYTES),
                                .stamp = stamp,
                                .origin = SECOND,
                                .share = 7,
                                .kind = RECORD_COUNT});
}

static struct record receive_delete(struct stored *t)
{
    struct record rec = {
        .key = bytes_text("n"), .stamp = ago(t, 50), .origin = FIRST, .tombstone = true};
    receive(t, &rec);
    return rec;
}

/* Drops as tombstone_gc() does without a confirmation. 0.1.0 has not told the journal. */
static void drop(struct stored *t, const struct record *rec, unsigned format)
{
    struct replica *r = &t->node->replica;
    assert_int_equal(vector_advance(&r->dropped, rec->origin, rec->stamp), 0);
    r->unconfirmed_stamp = rec->stamp;
    assert_int_equal(format == 3 ? store_drop(r->store, rec) : replica_drop(r, rec), 0);
    stored_settle(t);
    stored_pass(t, 2000);
    stored_settle(t);
}

/* Starts again, from a journal whose header has this format. */
static void restart(struct stored *t, uint32_t format)
{
    uint8_t header[SEGMENT_HEADER_BYTES];
    stored_stop(t);
    struct memory_file *f = stored_file(t, "journal", 1);
    memcpy(header, memory_file_bytes(f).data, sizeof header);
    put_u32(header + SEGMENT_MAGIC_BYTES, format);
    put_u32(header + sizeof header - 4, hash_checksum(bytes_of(header, sizeof header - 4)));
    memory_file_put(f, 0, bytes_of(header, sizeof header));
    assert_int_equal(stored_start(t), 0);
}

static void assert_shows(struct stored *t, const char *key, const char *value)
{
    struct record rec;
    bool found = store_get(t->node->replica.store, bytes_text(key), t->now.wall_ms, &rec);
    assert_bytes_are(found ? rec.value : bytes_text("nothing"), value);
}

static void check_older_increment(struct stored *t, unsigned format)
{
    struct record gone = receive_delete(t);
    drop(t, &gone, format);
    receive_increment(t, ago(t, 90));
    assert_shows(t, "n", "1");
    restart(t, format);
    assert_shows(t, "n", "1");
}

FIXTURE_TEST(journal_does_not_replay_a_dropped_delete_over_what_came_since)
{
    check_older_increment(*state, RECORD_FORMAT);
}

FIXTURE_TEST(journal_keeps_deleted_what_a_dropped_delete_had_ended)
{
    struct stored *t = *state;
    receive_increment(t, ago(t, 90));
    struct record gone = receive_delete(t);
    drop(t, &gone, RECORD_FORMAT);
    restart(t, RECORD_FORMAT);
    assert_shows(t, "n", "nothing");
    assert_int_equal(store_tombstone_count(t->node->replica.store), 0);
}

/* Returns the offset after the drop in a journal. */
static uint64_t end_of_drop(const struct memory_file *f)
{
    struct segment_entry e;
    uint64_t offset = SEGMENT_HEADER_BYTES;
    do {
        int64_t size = segment_entry_decode(&e, bytes_after(memory_file_bytes(f), offset));
        assert_true(size > 0 && e.kind != ENTRY_ZEROS);
        offset += (uint64_t)size;
    } while (e.kind != ENTRY_RECORD || !e.record.drop);
    return offset;
}

/* The mark has the dropped vector. Without it, no peer would compare, and one that has missed the delete would keep
 * the key. */
FIXTURE_TEST(journal_keeps_the_tombstone_if_the_mark_of_its_drop_is_torn)
{
    struct stored *t = *state;
    struct record gone = receive_delete(t);
    stored_pass(t, 2000);
    stored_settle(t);
    drop(t, &gone, RECORD_FORMAT);
    stored_crash(t, MEMORY_KILL);
    struct memory_file *f = stored_file(t, "journal", 1);
    memory_file_cut(f, end_of_drop(f) + SEGMENT_PREFIX_BYTES + 1);
    assert_int_equal(stored_start(t), 0);
    assert_int_equal(store_tombstone_count(t->node->replica.store), 1);
}

FIXTURE_TEST(journal_gets_no_drop_that_fails_for_lack_of_memory)
{
    struct stored *t = *state;
    struct replica *r = &t->node->replica;
    struct record gone = {.key = bytes_text("h"),
                          .part = bytes_text("f"),
                          .stamp = ago(t, 50),
                          .origin = FIRST,
                          .kind = RECORD_FIELD,
                          .tombstone = true};
    receive(t, &gone);
    gone.part = bytes_of(t->writes, sizeof t->writes); /* so long a name needs memory */
    for (uint64_t n = 1;; n++) {
        failing_allocator_arm(&t->allocator, n);
        int error = replica_drop(r, &gone);
        assert_int_equal(failing_allocator_disarm(&t->allocator), error != 0);
        assert_int_equal(buffer_size(&r->outbox.batch), error != 0 ? 0 : record_bytes(&gone));
        if (error == 0) {
            assert_true(n > 1);
            break;
        }
    }
}

FIXTURE_TEST(snapshot_has_the_empty_key_beside_a_flush)
{
    struct stored *t = *state;
    struct record flush = {.tombstone = true, .flush = true}, empty = {.value = bytes_text("v")};
    assert_int_equal(stored_write(t, 0), 0);
    assert_int_equal(replica_write(&t->node->replica, t->now, &flush), 0);
    assert_int_equal(replica_write(&t->node->replica, t->now, &empty), 0);
    store_free_removed(t->node->replica.store, UINT64_MAX);
    for (int from_snapshot = 0; from_snapshot < 2; from_snapshot++) {
        if (from_snapshot)
            assert_int_equal(storage_snapshot(t->storage), 0);
        stored_settle(t);
        assert_int_equal(t->storage->snapshots, from_snapshot);
        stored_stop(t);
        assert_int_equal(stored_start(t), 0);
        assert_shows(t, "", "v");
        assert_shows(t, "key0", "nothing");
        assert_int_equal(store_flushed(t->node->replica.store, 0), flush.stamp);
    }
}

/* --- the files of 0.1.0 -------------------------------------------------------------------- */

FIXTURE_TEST(format3_drops_a_delete_again_that_a_later_record_of_the_journal_loses_against)
{
    check_older_increment(*state, 3);
}

/* The files have a counter that has expired, and an increment from after its tombstone was dropped. */
static void check_next_life(struct stored *t, uint64_t settled_before_ms, const char *value)
{
    struct record key = {.key = bytes_text("n"),
                         .value = bytes_text("5"),
                         .stamp = ago(t, 90),
                         .origin = FIRST,
                         .expires_ms = t->now.wall_ms - 50000};
    receive(t, &key);
    assert_int_equal(vector_advance(&t->node->replica.dropped, FIRST,
                                    stamp_of_wall(key.expires_ms - settled_before_ms)),
                     0);
    receive_increment(t, ago(t, 10));
    restart(t, 3);
    assert_shows(t, "n", value);
}

FIXTURE_TEST(format3_drops_an_expired_record_again_that_hides_the_next_life)
{
    check_next_life(*state, 0, "1");
}

FIXTURE_TEST(format3_keeps_an_expired_record_while_a_persist_may_be_on_its_way)
{
    check_next_life(*state, 1, "nothing");
}

FIXTURE_TEST(format3_lowers_a_dropped_stamp_that_lies_in_the_future)
{
    struct stored *t = *state;
    uint64_t future = stamp_of_wall(t->now.wall_ms + UINT64_C(2592000000));
    assert_int_equal(vector_advance(&t->node->replica.dropped, FIRST, future), 0);
    struct record gone = receive_delete(t);
    restart(t, 3);
    assert_int_equal(vector_get(&t->node->replica.dropped, FIRST), gone.stamp);
    assert_true(stamp_wall_ms(t->node->replica.clock.stamps.last) <= t->now.wall_ms);
    assert_true(t->storage->snapshot.wanted);
}
