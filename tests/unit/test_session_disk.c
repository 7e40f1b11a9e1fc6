/* Answers that wait for the disk, of a node with its storage on a disk in memory. */
#include "stored.h"
#include "unit.h"

#include "kv/client/session.h"

#include <errno.h>

struct fixture {
    struct stored stored;
    struct session session;
};

static struct fixture *start(void **state, enum storage_sync sync)
{
    struct fixture *f = *state;
    stored_open(&f->stored, sync);
    assert_int_equal(stored_start(&f->stored), 0);
    stored_settle(&f->stored);
    session_init(&f->session, &f->stored.node->clients);
    return f;
}

static int set_up(void **state)
{
    *state = calloc(1, sizeof(struct fixture));
    return *state == nullptr;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    session_close(&f->session);
    stored_close(&f->stored);
    free(f);
    return 0;
}

static void ask(struct fixture *f, const char *lines)
{
    session_read(&f->session, f->stored.now, bytes_text(lines));
}

static void assert_replies(struct fixture *f, const char *replies)
{
    node_turn(f->stored.node, f->stored.now);
    struct buffer *out = session_output(&f->session);
    assert_int_equal(buffer_size(out), strlen(replies));
    if (replies[0] != 0)
        assert_memory_equal(buffer_bytes(out).data, replies, strlen(replies));
    buffer_consume(out, buffer_size(out));
}

/* Neither what was only written leaves, nor what was asked behind it. */
static void assert_waits_for_the_sync(struct fixture *f, const char *lines, const char *replies)
{
    ask(f, lines);
    assert_replies(f, "");
    stored_turn(&f->stored);
    assert_replies(f, "");
    stored_settle(&f->stored);
    assert_replies(f, replies);
}

FIXTURE_TEST(with_fsync_always_every_write_waits_for_the_sync)
{
    struct fixture *f = start(state, STORAGE_SYNC_ALWAYS);
    assert_waits_for_the_sync(f, "SET a 1\nGET a\n", "OK\n1\n");
    assert_waits_for_the_sync(f, "DEL a\nGET a\n", "1\nNOT_FOUND\n");
    ask(f, "GET a\n");
    assert_replies(f, "NOT_FOUND\n");
}

FIXTURE_TEST(with_fsync_always_exec_waits_for_the_sync)
{
    struct fixture *f = start(state, STORAGE_SYNC_ALWAYS);
    ask(f, "MULTI\nSET a 1\nGET a\n");
    assert_replies(f, "OK\nQUEUED\nQUEUED\n");
    assert_waits_for_the_sync(f, "EXEC\nPING\n", "2\nOK\n1\n+PONG\n");
}

FIXTURE_TEST(waitaof_waits_for_the_sync_if_it_is_asked_to)
{
    struct fixture *f = start(state, STORAGE_SYNC_EVERYSEC);
    ask(f, "SET a 1\nWAITAOF 0 0 0\n");
    assert_replies(f, "OK\n2\n0\n0\n");
    ask(f, "WAITAOF 1 0 0\n");
    assert_replies(f, "");
    stored_pass(&f->stored, 1500);
    stored_settle(&f->stored);
    assert_replies(f, "2\n1\n0\n");
    ask(f, "WAITAOF 1 0 0\n");
    assert_replies(f, "2\n1\n0\n");
}

FIXTURE_TEST(a_disk_that_fails_after_queueing_stops_the_whole_transaction)
{
    static const char aborted[] = "ERROR Transaction discarded because of: ";
    struct fixture *f = start(state, STORAGE_SYNC_EVERYSEC);
    ask(f, "SET old data\nMULTI\nDEL old\nSET new data\n");
    assert_replies(f, "OK\nOK\nQUEUED\nQUEUED\n");
    f->stored.storage->error = -ENOSPC;
    ask(f, "EXEC\n");
    assert_memory_equal(buffer_bytes(session_output(&f->session)).data, aborted, strlen(aborted));
    buffer_close(session_output(&f->session));
    f->stored.storage->error = 0;
    ask(f, "GET old\nEXISTS new\n");
    assert_replies(f, "data\n0\n");
}

/* --- long values --------------------------------------------------------------------------- */

#define LONG_BYTES  300000u
#define FIRST_BYTES 20000u

static const uint8_t LONG_VALUE[LONG_BYTES];

static void begin_long_set(struct fixture *f, size_t arrived)
{
    ask(f, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$300000\r\n");
    session_read(&f->session, f->stored.now, bytes_of(LONG_VALUE, arrived));
}

FIXTURE_TEST(session_takes_the_rest_of_a_long_value_without_a_copy)
{
    struct fixture *f = start(state, STORAGE_SYNC_EVERYSEC);
    size_t size = 0, half = (LONG_BYTES - FIRST_BYTES) / 2;
    begin_long_set(f, FIRST_BYTES);
    uint8_t *room = session_input_room(&f->session, &size);
    assert_non_null(room);
    assert_false(session_input_filled(&f->session, f->stored.now, bytes_text("elsewhere")));
    for (int i = 0; i < 2; i++, room += half) {
        assert_ptr_equal(session_input_room(&f->session, &size), room);
        assert_true(size > half);
        memset(room, 'a' + i, half);
        assert_true(session_input_filled(&f->session, f->stored.now, bytes_of(room, half)));
        ask(f, "");
    }
    assert_true(f->stored.node->replica.counters.client_bytes_received > LONG_BYTES);
    ask(f, "\r\n");
    ask(f, "GETRANGE k 159999 160000\r\n");
    assert_replies(f, "+OK\r\n$2\r\nab\r\n");
}

FIXTURE_TEST(session_reserves_nothing_for_a_value_that_is_only_announced)
{
    struct fixture *f = start(state, STORAGE_SYNC_EVERYSEC);
    size_t size = 0;
    begin_long_set(f, 100);
    assert_null(session_input_room(&f->session, &size));
    assert_true(f->session.in.capacity < 1000);
}

FIXTURE_TEST(storage_writes_only_long_values_before_the_end_of_the_turn)
{
    struct fixture *f = start(state, STORAGE_SYNC_EVERYSEC);
    struct storage *s = f->stored.storage;
    ask(f, "SET short 1\n");
    storage_write_early(s, f->stored.now);
    assert_false(storage_has_written(s, f->session.last_write));
    for (int i = 0; i < 3; i++) {
        begin_long_set(f, LONG_BYTES);
        ask(f, "\r\n");
        storage_write_early(s, f->stored.now);
        assert_true(storage_has_written(s, f->session.last_write));
    }
    assert_in_range(s->outbox->batch.capacity, LONG_BYTES, LONG_BYTES + 1000);
}
