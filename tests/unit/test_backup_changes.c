/* A backup is the state at its end, whatever was written during its walk, and however it is read. */
#include "pair.h"
#include "stored.h"
#include "unit.h"

#include "../../src/commands/transfer/restore.h"
#include "kv/client/job.h"
#include "kv/client/session.h"
#include "kv/data/field_place.h"
#include "kv/formats/new_backup.h"
#include "kv/tools/exchange.h"

#include <errno.h>

#define LINES_MAX 1000u

struct story {
    struct pair pair;
    struct replica *replica;
    struct dump dump;
    struct buffer file;
    uint64_t stamp_between; /* after the first commands, before the others */
};

typedef void story_act(struct story *s);

static void start(struct pair *p)
{
    pair_open(p, 1);
    p->nodes[0].config.databases = 2;
    pair_start(p, 0);
}

/* Runs lines, some of which may take several turns. */
static void run(struct pair *p, const char *lines)
{
    assert_null(strstr(pair_command(p, 0, lines), "ERROR"));
    while (p->nodes[0].session.job != nullptr || buffer_size(&p->nodes[0].session.in) > 0)
        pair_turn(p);
    assert_null(strstr(pair_replies(p, 0), "ERROR"));
}

static void begin_backup(struct story *s)
{
    buffer_close(&s->file);
    dump_begin(&s->dump, s->replica, &(struct segment_header){.kind = SEGMENT_BACKUP, .origin = 1});
}

static void story_open(struct story *s)
{
    start(&s->pair);
    s->replica = &s->pair.nodes[0].node->replica;
    buffer_init(&s->file, &s->pair.allocator.allocator);
    begin_backup(s);
}

/* A node without peers writes the values of counters, and no shares. */
static void story_open_with_shares(struct story *s)
{
    story_open(s);
    s->replica->has_peers = true;
}

static void story_close(struct story *s)
{
    dump_end(&s->dump);
    buffer_close(&s->file);
    pair_close(&s->pair);
}

/* Returns false if the backup has ended. */
static bool walk_on(struct story *s, uint32_t steps)
{
    for (uint32_t i = 0; i < steps && !s->dump.ended; i++)
        dump_read(&s->dump, 1, &s->file);
    return !s->dump.ended;
}

/* --- the readers --------------------------------------------------------------------------- */

static int compare_lines(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

/* Returns the sorted lines of --export, which the caller frees. */
static char *exported(const struct buffer *file)
{
    char *text = nullptr, *sorted = nullptr, *lines[LINES_MAX];
    size_t size, count = 0;
    FILE *in = fmemopen(file->data, buffer_size(file), "r"), *out = open_memstream(&text, &size);
    assert_int_equal(exchange_export(in, out, stderr), 0);
    fclose(in);
    fclose(out);
    for (char *line = strtok(text, "\n"); line != nullptr; line = strtok(nullptr, "\n")) {
        assert_true(count < LINES_MAX);
        lines[count++] = line;
    }
    qsort(lines, count, sizeof *lines, compare_lines);
    out = open_memstream(&sorted, &size);
    for (size_t i = 0; i < count; i++)
        fprintf(out, "%s\n", lines[i]);
    fclose(out);
    free(text);
    return sorted;
}

/* Returns the lines of a backup during which nothing is written. The caller frees them. */
static char *contents(struct story *s)
{
    begin_backup(s);
    walk_on(s, UINT32_MAX);
    return exported(&s->file);
}

/* Like contents(), but all fields and members get the same place, so their order depends only on their names. */
static char *unordered_contents(struct story *s)
{
    struct segment_reader reader = {};
    struct segment_entry e;
    struct new_backup made;
    char *bytes = nullptr;
    size_t made_size;
    FILE *out = open_memstream(&bytes, &made_size);
    begin_backup(s);
    walk_on(s, UINT32_MAX);
    new_backup_init(&made, out, s->replica->allocator);
    assert_int_equal(new_backup_begin(&made, 1, 0), 0);
    struct bytes rest = buffer_bytes(&s->file);
    for (int64_t size = segment_reader_begin(&reader, rest, true); !reader.complete;) {
        rest = bytes_after(rest, (size_t)size);
        size = segment_reader_next(&reader, rest, true, &e);
        if (e.kind != ENTRY_RECORD)
            continue;
        struct record note = place_note(&e.record, 1);
        e.record.stamp = e.record.kind == RECORD_MEMBER ? STAMP_MAX : e.record.stamp;
        assert_int_equal(new_backup_copy(&made, &e.record), 0);
        assert_true(e.record.kind != RECORD_FIELD || new_backup_copy(&made, &note) == 0);
    }
    assert_int_equal(new_backup_end(&made), 0);
    new_backup_close(&made);
    fclose(out);
    buffer_close(&s->file);
    buffer_append(&s->file, bytes_of(bytes, made_size));
    free(bytes);
    return exported(&s->file);
}

/* Returns the answer, or "" if the connection has failed. */
static const char *restore(struct pair *p, struct bytes file)
{
    struct session *session = &p->nodes[0].session;
    session_read(session, p->now, bytes_text("RESTORE\n"));
    session_read(session, p->now, file);
    session_read_end(session, p->now);
    while (session->job != nullptr && !session->failed)
        session_resume(session, p->now);
    return session->failed ? "" : pair_replies(p, 0);
}

static uint64_t settled_digest(struct store *store)
{
    while (store_free_removed(store, UINT32_MAX))
        ;
    return store_digest(store);
}

/* Merges the records in the order of the file, as a start does. */
static uint64_t loaded_digest(struct story *s)
{
    struct store *store = store_new(s->replica->allocator, 1);
    struct segment_reader reader = {};
    struct segment_entry e;
    struct bytes rest = buffer_bytes(&s->file);
    int64_t size = segment_reader_begin(&reader, rest, true);
    while (!reader.complete) {
        rest = bytes_after(rest, (size_t)size);
        size = segment_reader_next(&reader, rest, true, &e);
        assert_true(size > 0);
        assert_true(e.kind != ENTRY_RECORD || replica_replay(store, &e.record) >= 0);
    }
    uint64_t digest = settled_digest(store);
    store_free(store);
    return digest;
}

/* made: NULL for the first pass. */
static void flatten_once(struct flatten *f, struct bytes rest, struct new_backup *made)
{
    struct segment_reader reader = {};
    struct segment_entry e;
    for (int64_t size = segment_reader_begin(&reader, rest, true); !reader.complete;) {
        rest = bytes_after(rest, (size_t)size);
        size = segment_reader_next(&reader, rest, true, &e);
        if (made == nullptr)
            assert_int_equal(flatten_survey(f, &e), 0);
        else if (e.kind == ENTRY_RECORD && flatten_filter(f, &e.record) == FLATTEN_RECORD)
            assert_int_equal(new_backup_copy(made, &e.record), 0);
    }
    for (enum flatten_step step;
         made != nullptr && (step = flatten_next(f, &e.record)) != FLATTEN_END;) {
        struct record note;
        assert_true(step == FLATTEN_NONE || new_backup_copy(made, &e.record) == 0);
        if (step == FLATTEN_RECORD && place_note_at(&f->cursor, &e.record, &note))
            assert_int_equal(new_backup_copy(made, &note), 0);
    }
}

/* The rounds are so small that most keys have several sections. */
static void assert_rounds_give(struct story *s, const char *expected)
{
    struct flatten f;
    struct new_backup made;
    struct buffer flat;
    char *bytes = nullptr;
    size_t size;
    FILE *out = open_memstream(&bytes, &size);
    flatten_init(&f, s->replica->allocator);
    f.round_bytes = buffer_size(&s->file) / 16;
    new_backup_init(&made, out, f.allocator);
    assert_int_equal(new_backup_begin(&made, 1, 0), 0);
    flatten_once(&f, buffer_bytes(&s->file), nullptr);
    do
        flatten_once(&f, buffer_bytes(&s->file), &made);
    while (flatten_needs_round(&f) && flatten_begin_round(&f) == 0);
    assert_int_equal(new_backup_end(&made), 0);
    fclose(out);
    buffer_init(&flat, f.allocator);
    buffer_append(&flat, bytes_of(bytes, size));
    char *lines = exported(&flat);
    assert_string_equal(lines, expected);
    free(lines);
    free(bytes);
    buffer_close(&flat);
    new_backup_close(&made);
    flatten_close(&f);
}

static void assert_backup_is_the_present(struct story *s)
{
    struct story other;
    walk_on(s, UINT32_MAX);
    assert_int_equal(loaded_digest(s), settled_digest(s->replica->store));
    story_open(&other);
    assert_memory_equal(restore(&other.pair, buffer_bytes(&s->file)), "OK ", 3);
    char *lines = exported(&s->file);
    assert_rounds_give(s, lines);
    char *restored = unordered_contents(&other), *present = contents(s);
    assert_string_equal(lines, present);
    free(present);
    present = unordered_contents(s); /* only the tools sort a backup for RESTORE */
    assert_string_equal(restored, present);
    free(lines);
    free(restored);
    free(present);
    story_close(&other);
}

/* --- changes at every position of the walk ------------------------------------------------- */

/* first, second: run before the backup. during, act: run once in the walk; either may be NULL. */
static void try_everywhere(const char *first, const char *second, const char *during,
                           story_act *act)
{
    bool walks = true;
    for (uint32_t steps = 1; walks; steps++) {
        struct story s;
        story_open_with_shares(&s);
        run(&s.pair, first);
        s.stamp_between = clock_stamp(&s.replica->clock, s.pair.now);
        run(&s.pair, second);
        walks = walk_on(&s, steps);
        if (walks && during != nullptr)
            run(&s.pair, during);
        if (walks && act != nullptr)
            act(&s);
        assert_backup_is_the_present(&s);
        story_close(&s);
    }
}

TEST(backup_has_the_last_strings_and_deletes)
{
    try_everywhere("MSET a 1 b 2 c 3 d 4", "SET \"\" 5", "MSET a 6 e 7 f 8\nDEL b c\nSET \"\" 9",
                   nullptr);
}

TEST(backup_has_the_places_of_fields_that_are_overwritten_during_it)
{
    bool walks = true;
    for (uint32_t steps = 1; walks; steps++) {
        struct story s;
        story_open(&s);
        run(&s.pair, "HSET h a 1 b 1 c 1 d 1\nHSET h b 2");
        walks = walk_on(&s, steps);
        run(&s.pair, "HSET h c 1 a 1");
        walk_on(&s, UINT32_MAX);
        char *lines = exported(&s.file);
        assert_non_null(strstr(lines, "{\"a\":\"1\",\"b\":\"2\",\"c\":\"1\",\"d\":\"1\"}"));
        free(lines);
        story_close(&s);
    }
}

static void add_shares_of_a_peer(struct story *s)
{
    struct record share = {.key = bytes_text("a"),
                           .value = bytes_of("\7\0\0\0\0\0\0", RECORD_SHARE_BYTES),
                           .share = 77,
                           .stamp = s->replica->last_write + 1,
                           .origin = 77,
                           .kind = RECORD_COUNT};
    assert_int_equal(replica_receive(s->replica, &share), 0);
}

TEST(backup_counts_each_share_once)
{
    try_everywhere("MSET a 10 b 20\nZADD z 1 m", "INCR a\nINCR c\nHINCRBY h f 3",
                   "DECR a\nINCR b\nDECR c\nHINCRBY h f 4\nZINCRBY z 2 m", add_shares_of_a_peer);
}

TEST(backup_has_a_moved_item_in_one_list)
{
    try_everywhere("RPUSH a 1 2 3", "RPUSH b 4 5 6",
                   "LMOVE a b LEFT RIGHT\nLMOVE b a LEFT LEFT\nLINSERT a AFTER 2 7", nullptr);
}

static void move_without_tombstones(struct story *s)
{
    s->replica->has_peers = false;
    s->pair.now.mono_ms += s->replica->config.max_clock_drift_ms;
    run(&s->pair, "LMOVE a b LEFT RIGHT\nLMOVE b a LEFT LEFT\nSMOVE s t x");
    assert_int_equal(store_tombstone_count(s->replica->store), 0);
}

TEST(backup_lacks_what_a_node_without_peers_has_removed)
{
    try_everywhere("RPUSH a 1 2 3", "RPUSH b 4 5 6\nSADD s x y", nullptr, move_without_tombstones);
}

TEST(backup_has_the_last_expiries)
{
    try_everywhere("HSET h f 1 g 2\nHSET i f 1\nSET n 5\nINCR n",
                   "EXPIREAT h 9000000100\nEXPIREAT n 9000000100\nSADD s m",
                   "PERSIST h\nEXPIREAT i 9000000200\nHSET i g 2\nEXPIREAT n 9000000300\n"
                   "PEXPIREAT s 1700000001000",
                   nullptr);
}

TEST(backup_has_a_renamed_key_under_one_name)
{
    try_everywhere("HSET a f 1 g 2\nSET c 1", "RPUSH b 1 2", "RENAME a b\nRENAME c a\nMOVE a 1",
                   nullptr);
}

TEST(backup_lacks_the_keys_of_a_flush)
{
    try_everywhere("MSET a 1 b 2\nHSET h f 1 g 2", "SET c 3\nMOVE c 1",
                   "SET d 4\nFLUSHDB\nSET a 5\nHSET h e 6", nullptr);
}

/* Returns the number of flushes that come with the changed keys of this round. */
static uint32_t flushes_of_round(struct flatten *f, struct bytes rest)
{
    struct segment_reader reader = {};
    struct segment_entry e;
    uint32_t flushes = 0;
    for (int64_t size = segment_reader_begin(&reader, rest, true); !reader.complete;) {
        rest = bytes_after(rest, (size_t)size);
        size = segment_reader_next(&reader, rest, true, &e);
        assert_true(e.kind != ENTRY_RECORD || flatten_filter(f, &e.record) >= 0);
    }
    for (enum flatten_step step; (step = flatten_next(f, &e.record)) != FLATTEN_END;)
        flushes += step == FLATTEN_RECORD && e.record.flush;
    return flushes;
}

TEST(backup_gives_a_flush_once_however_many_rounds_read_it)
{
    for (int has_rounds = 0; has_rounds <= 1; has_rounds++) {
        struct story s;
        struct flatten f;
        story_open_with_shares(&s);
        run(&s.pair, "MSET a 1 b 2 c 3");
        assert_true(walk_on(&s, 2));
        run(&s.pair, "FLUSHDB");
        for (int i = 0; i < 20; i++)
            run(&s.pair, "RPUSH l 1 2 3 4 5");
        walk_on(&s, UINT32_MAX);
        flatten_init(&f, s.replica->allocator);
        f.round_bytes = has_rounds ? buffer_size(&s.file) / 4 : 0;
        flatten_once(&f, buffer_bytes(&s.file), nullptr);
        uint32_t flushes = 0;
        do
            flushes += flushes_of_round(&f, buffer_bytes(&s.file));
        while (flatten_needs_round(&f) && flatten_begin_round(&f) == 0);
        assert_int_equal(f.round > 1, has_rounds);
        assert_int_equal(flushes, 1);
        flatten_close(&f);
        story_close(&s);
    }
}

static void delete_late(struct story *s)
{
    struct record gone = {
        .key = bytes_text("h"), .stamp = s->stamp_between, .origin = 77, .tombstone = true};
    assert_int_equal(replica_receive(s->replica, &gone), 0);
}

static void flush_late(struct story *s)
{
    struct record gone = {
        .stamp = s->stamp_between, .origin = 77, .tombstone = true, .flush = true};
    assert_int_equal(replica_receive(s->replica, &gone), 0);
}

TEST(backup_keeps_what_is_newer_than_a_late_delete)
{
    try_everywhere("HSET h a 1 b 2 c 3\nSET a 1", "HSET h d 4 e 5\nSET b 2", nullptr, delete_late);
    try_everywhere("HSET h a 1 b 2 c 3\nSET a 1", "HSET h d 4 e 5\nSET b 2", nullptr, flush_late);
}

static void drop_and_get_an_older_value(struct story *s)
{
    struct record gone, older = {.key = bytes_text("a"),
                                 .value = bytes_text("2"),
                                 .stamp = s->stamp_between,
                                 .origin = 77};
    assert_true(store_find(s->replica->store, older.key, &gone));
    assert_int_equal(replica_drop(s->replica, &gone), 0);
    assert_int_equal(replica_receive(s->replica, &older), 0);
}

TEST(backup_has_a_value_that_arrived_after_a_drop)
{
    try_everywhere("MSET a 1 b 2 c 3", "DEL a", nullptr, drop_and_get_an_older_value);
}

/* Removes a key that the walk has not visited, so that a visited key takes its place. */
static void drop_first_of_partition(struct story *s)
{
    struct record gone;
    assert_true(store_find(s->replica->store, bytes_text("a"), &gone));
    assert_int_equal(replica_drop(s->replica, &gone), 0);
}

TEST(backup_has_a_key_once_that_the_walk_visits_twice)
{
    char lines[200] = "SET a 1", key[16];
    for (uint32_t i = 0, found = 0; found < 3; i++) {
        snprintf(key, sizeof key, "k%u", i);
        if (store_partition(bytes_text(key)) != store_partition(bytes_text("a")))
            continue;
        snprintf(lines + strlen(lines), sizeof lines - strlen(lines), "\nSET %s 1", key);
        found++;
    }
    try_everywhere(lines, "DEL a", nullptr, drop_first_of_partition);
}

TEST(backup_is_the_last_state_after_random_commands)
{
    static const char *const FORMS[] = {"SET s%u %u",           "INCRBY s%u %u",
                                        "DEL s%u l%u",          "RPUSH l%u %u",
                                        "RPUSH l%u a b %u",     "LMOVE l%u l%u LEFT RIGHT",
                                        "HSET h%u %u 1",        "HINCRBY h%u %u 2",
                                        "HDEL h%u %u",          "EXPIREAT h%u 900000000%u",
                                        "ZINCRBY z%u 2 %u",     "ZREM z%u %u",
                                        "COPY h%u h%u REPLACE", "EXPIREAT s%u 900000000%u"};
    struct random random;
    random_init(&random, 33);
    for (uint32_t round = 0; round < 30; round++) {
        struct story s;
        story_open(&s);
        s.replica->has_peers = round % 2 == 0;
        for (uint32_t i = 0; i < 200 || walk_on(&s, i % 3 == 0); i++) {
            char line[64];
            uint32_t dice = (uint32_t)random_next(&random), key = dice % 5;
#pragma GCC diagnostic ignored "-Wformat-nonliteral"
            snprintf(line, sizeof line, FORMS[dice / 25 % (sizeof FORMS / sizeof *FORMS)], key,
                     (key + 1 + dice / 5 % 4) % 5);
            run(&s.pair, random_next(&random) % 300 == 0 ? "FLUSHDB" : line);
            s.pair.now.mono_ms += round;
        }
        assert_backup_is_the_present(&s);
        story_close(&s);
    }
}

TEST(a_start_from_a_backup_with_changes_keeps_the_shift_that_is_due)
{
    struct story s;
    struct stored t;
    story_open(&s);
    run(&s.pair, "MSET a 1 b 2");
    s.replica->clock.ahead =
        (struct stamp_shift){.after = s.replica->last_write, .by = stamp_of_wall(7)};
    assert_true(walk_on(&s, 2));
    run(&s.pair, "DEL a b\nSET c 3");
    walk_on(&s, UINT32_MAX);
    stored_open(&t, STORAGE_SYNC_ALWAYS);
    memory_disk_add(&t.disk, "backup", buffer_bytes(&s.file));
    assert_int_equal(stored_start(&t), 0);
    assert_int_equal(store_digest(t.node->replica.store), store_digest(s.replica->store));
    assert_int_equal(t.node->replica.clock.ahead.by, stamp_of_wall(7));
    stored_close(&t);
    story_close(&s);
}

/* --- limits and failures ------------------------------------------------------------------- */

static void open_with_changes(struct story *s)
{
    story_open(s);
    run(&s->pair, "MSET a 1 b 2\nRPUSH l 1 2\nHSET h f 1");
    while (s->dump.records < 5)
        assert_true(walk_on(s, 1));
}

static void assert_backup_fails(struct story *s, const char *why)
{
    struct notice notice;
    struct pair other;
    bool said = false;
    while (notice_take(&s->replica->notices, &notice))
        said = said || strstr(notice.text, why) != nullptr;
    assert_true(said);
    assert_false(walk_on(s, 1));
    start(&other);
    assert_non_null(strstr(restore(&other, buffer_bytes(&s->file)), "is cut off"));
    assert_int_equal(store_live_count(other.nodes[0].node->replica.store), 0);
    pair_close(&other);
}

TEST(backup_fails_if_it_falls_too_far_behind)
{
    static const uint8_t value[1 << 20];
    struct story s;
    open_with_changes(&s);
    s.dump.walk.partition = STORE_FLUSH_PARTITION;
    for (uint32_t i = 0; i < WALK_SPARE_BYTES / sizeof value + 3; i++) {
        struct record rec = {.key = bytes_text("a"), .value = bytes_of(value, sizeof value)};
        assert_true(i * sizeof value > WALK_SPARE_BYTES || s.dump.walk.error == 0);
        assert_int_equal(replica_write(s.replica, s.pair.now, &rec), 0);
    }
    assert_int_equal(buffer_size(&s.dump.walk.changes), 0);
    assert_backup_fails(&s, "behind the writes");
    story_close(&s);
}

TEST(backup_fails_or_is_whole_if_a_write_lacks_memory)
{
    uint32_t failures = 0;
    bool failed = true;
    for (uint64_t n = 1; failed; n++) {
        struct story s;
        open_with_changes(&s);
        failing_allocator_arm(&s.pair.allocator, n);
        session_read(&s.pair.nodes[0].session, s.pair.now, bytes_text("MSET a 3 b 4\nRPUSH l 3\n"));
        failed = failing_allocator_disarm(&s.pair.allocator);
        failures += s.dump.walk.error == -ENOMEM;
        if (s.dump.walk.error != 0)
            assert_backup_fails(&s, "out of memory");
        else
            assert_backup_is_the_present(&s);
        story_close(&s);
    }
    assert_true(failures > 0);
}

TEST(backup_lacks_a_drop_that_has_failed)
{
    struct story s;
    struct record gone;
    open_with_changes(&s);
    run(&s.pair, "DEL a");
    s.dump.walk.partition = STORE_FLUSH_PARTITION;
    uint64_t count = s.dump.walk.change_count, size = buffer_size(&s.dump.walk.changes);
    assert_true(store_find(s.replica->store, bytes_text("a"), &gone));
    s.replica->outbox.open = true;
    assert_non_null(buffer_reserve(&s.dump.walk.changes, 100));
    failing_allocator_arm(&s.pair.allocator, 1);
    assert_int_equal(replica_drop(s.replica, &gone), -ENOMEM);
    s.replica->outbox.open = false;
    assert_int_equal(s.dump.walk.change_count, count);
    assert_int_equal(buffer_size(&s.dump.walk.changes), size);
    story_close(&s);
}

TEST(restore_of_changes_survives_a_failure_at_every_allocation)
{
    struct story s;
    bool failed = true;
    open_with_changes(&s);
    run(&s.pair, "MSET a 3 b 4\nRPUSH l 3\nHSET h g 2");
    walk_on(&s, UINT32_MAX);
    for (uint64_t n = 1; failed; n++) {
        struct pair p;
        start(&p);
        struct session *session = &p.nodes[0].session;
        failing_allocator_arm(&p.allocator, n);
        session_read(session, p.now, bytes_text("RESTORE\n"));
        session_read(session, p.now, buffer_bytes(&s.file));
        failed = failing_allocator_disarm(&p.allocator);
        const char *answer = session->failed ? "ERROR out of memory" : pair_replies(&p, 0);
        assert_non_null(strstr(answer, failed ? "ERROR out of memory" : "OK 4 keys"));
        pair_close(&p);
    }
    story_close(&s);
}

static void open_with_many_changed_keys(struct story *s)
{
    char line[32];
    open_with_changes(s);
    for (uint32_t i = 0; i < 5 * RESTORE_TURN_RECORDS; i++) {
        snprintf(line, sizeof line, "SET key%u 1", i);
        run(&s->pair, line);
    }
    walk_on(s, UINT32_MAX);
}

TEST(restore_of_changes_goes_in_steps_and_can_end_after_each)
{
    struct story s;
    bool runs = true;
    uint64_t before = 0;
    open_with_many_changed_keys(&s);
    for (uint32_t turns = 0; runs; turns++) {
        struct pair p;
        start(&p);
        struct session *session = &p.nodes[0].session;
        session_read(session, p.now, bytes_text("RESTORE\n"));
        session_read(session, p.now, buffer_bytes(&s.file));
        for (uint32_t i = 0; i < turns; i++)
            session_resume(session, p.now);
        runs = session->job != nullptr;
        uint64_t keys = store_live_count(p.nodes[0].node->replica.store);
        assert_in_range(keys, before, before + RESTORE_TURN_RECORDS);
        before = keys;
        pair_close(&p); /* fails if memory is left */
    }
    assert_int_equal(before, store_live_count(s.replica->store));
    story_close(&s);
}

TEST(restore_keeps_no_more_than_max_memory)
{
    struct story s;
    struct pair p;
    open_with_many_changed_keys(&s);
    start(&p);
    p.nodes[0].node->replica.config.max_memory_bytes = buffer_size(&s.file) - 1;
    const char *answer = restore(&p, buffer_bytes(&s.file));
    assert_non_null(strstr(answer, "the backup is larger than"));
    assert_non_null(strstr(answer, "; 0 keys were written"));
    pair_close(&p);
    story_close(&s);
}
