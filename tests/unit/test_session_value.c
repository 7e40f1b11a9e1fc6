/* Long values that are sent from the store, a piece at a time, while it changes. */
#include "pair.h"
#include "unit.h"

#include "kv/client/session.h"

#define VALUE_BYTES (3u * STORE_PIN_BYTES_MIN + 7)

struct fixture {
    struct pair pair;
    struct session readers[2];
    struct buffer line; /* SET k and the value */
};

static struct bytes value_of(const struct fixture *f)
{
    return bytes_of(buffer_bytes(&f->line).data + 6, VALUE_BYTES);
}

static struct node *node_of(struct fixture *f)
{
    return f->pair.nodes[0].node;
}

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    assert_non_null(f);
    pair_open(&f->pair, 1);
    pair_start(&f->pair, 0);
    buffer_init(&f->line, &f->pair.allocator.allocator);
    buffer_append_text(&f->line, "SET k ");
    for (uint32_t i = 0; i < VALUE_BYTES; i++)
        buffer_append(&f->line, bytes_of(&(uint8_t){(uint8_t)('0' + i % 71)}, 1));
    buffer_append_text(&f->line, "\n");
    session_read(&f->pair.nodes[0].session, f->pair.now, buffer_bytes(&f->line));
    assert_string_equal(pair_replies(&f->pair, 0), "OK");
    for (uint32_t i = 0; i < 2; i++)
        session_init(&f->readers[i], &node_of(f)->clients);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < 2; i++)
        session_close(&f->readers[i]);
    buffer_close(&f->line);
    pair_close(&f->pair);
    free(f);
    return 0;
}

static void feed(struct fixture *f, uint32_t reader, const char *text)
{
    session_read(&f->readers[reader], f->pair.now, bytes_text(text));
}

/* Takes everything that the reader is sent: before the value, the value, and after it. */
static void assert_sent(struct fixture *f, uint32_t reader, const char *before, const char *after)
{
    struct session *s = &f->readers[reader];
    struct buffer all;
    size_t begin = strlen(before);
    buffer_init(&all, &f->pair.allocator.allocator);
    while (buffer_size(&s->out) > 0) {
        buffer_append(&all, buffer_bytes(&s->out));
        buffer_consume(&s->out, buffer_size(&s->out));
        session_resume(s, f->pair.now);
    }
    assert_int_equal(buffer_size(&all), begin + VALUE_BYTES + strlen(after));
    assert_memory_equal(buffer_bytes(&all).data, before, begin);
    assert_true(bytes_equal(bytes_of(buffer_bytes(&all).data + begin, VALUE_BYTES), value_of(f)));
    assert_bytes_are(bytes_after(buffer_bytes(&all), begin + VALUE_BYTES), after);
    buffer_close(&all);
}

FIXTURE_TEST(a_long_value_comes_in_pieces_and_other_replies_after_it)
{
    struct fixture *f = *state;
    feed(f, 0, "PING\nGET k\nPING\nGET none\n");
    assert_int_equal(buffer_size(&f->readers[0].out), 120u << 10);
    assert_true(session_is_waiting(&f->readers[0]));
    assert_sent(f, 0, "+PONG\n", "\n+PONG\nNOT_FOUND\n");
    feed(f, 0, "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n");
    assert_sent(f, 0, "$786439\r\n", "\r\n");
}

FIXTURE_TEST(a_client_that_has_quit_or_ended_its_side_gets_all_of_it)
{
    struct fixture *f = *state;
    feed(f, 0, "GET k\nQUIT\n");
    feed(f, 1, "GET k");
    session_read_end(&f->readers[1], f->pair.now);
    assert_sent(f, 0, "", "\n+OK\n");
    assert_sent(f, 1, "", "\n");
    assert_true(session_finished(&f->readers[0]) && session_finished(&f->readers[1]));
}

FIXTURE_TEST(what_becomes_of_the_key_changes_nothing)
{
    static const char *const CHANGES[] = {"DEL k\n", "SET k short\n", "FLUSHALL\n", "EXPIRE k 9\n",
                                          "RENAME k other\n"};
    struct fixture *f = *state;
    struct session *writer = &f->pair.nodes[0].session;
    for (size_t i = 0; i < sizeof CHANGES / sizeof CHANGES[0]; i++) {
        session_read(writer, f->pair.now, buffer_bytes(&f->line));
        feed(f, 0, "GET k\n");
        feed(f, 1, "GET k\n");
        assert_int_equal(store_overwritten_bytes(node_of(f)->replica.store), 0);
        session_read(writer, f->pair.now, bytes_text(CHANGES[i]));
        session_resume(writer, f->pair.now);
        store_free_removed(node_of(f)->replica.store, UINT64_MAX); /* what FLUSHALL has deleted */
        assert_true(store_overwritten_bytes(node_of(f)->replica.store) > VALUE_BYTES);
        assert_true(store_overwritten_bytes(node_of(f)->replica.store) < 2 * VALUE_BYTES);
        assert_sent(f, 0, "", "\n");
        assert_sent(f, 1, "", "\n");
        assert_int_equal(store_overwritten_bytes(node_of(f)->replica.store), 0);
    }
}

/* One of the same size is written in place if nobody reads the old one. */
FIXTURE_TEST(a_value_of_the_same_size_does_not_take_its_place)
{
    struct fixture *f = *state;
    struct buffer line;
    feed(f, 0, "GET k\n");
    buffer_init(&line, &f->pair.allocator.allocator);
    buffer_printf(&line, "SET k %0*d\n", (int)VALUE_BYTES, 0);
    session_read(&f->pair.nodes[0].session, f->pair.now, buffer_bytes(&line));
    buffer_close(&line);
    assert_sent(f, 0, "", "\n");
}

FIXTURE_TEST(too_many_overwritten_values_end_their_readers)
{
    struct fixture *f = *state;
    node_of(f)->replica.config.max_output_total_bytes = VALUE_BYTES / 2;
    feed(f, 0, "GET k\n");
    node_turn(node_of(f), f->pair.now);
    assert_false(session_finished(&f->readers[0]));
    session_read(&f->pair.nodes[0].session, f->pair.now, bytes_text("DEL k\n"));
    node_turn(node_of(f), f->pair.now);
    assert_true(session_finished(&f->readers[0]));
    assert_int_equal(store_overwritten_bytes(node_of(f)->replica.store), 0);
}

FIXTURE_TEST(a_value_that_is_not_wanted_is_not_sent)
{
    struct fixture *f = *state;
    feed(f, 0, "CLIENT REPLY SKIP\nGET k\nPING\n");
    session_resume(&f->readers[0], f->pair.now);
    assert_bytes_are(buffer_bytes(&f->readers[0].out), "+PONG\n");
    feed(f, 1, "CLIENT REPLY OFF\nGET k\n");
    session_resume(&f->readers[1], f->pair.now);
    assert_int_equal(buffer_size(&f->readers[1].out), 0);
    assert_false(session_is_waiting(&f->readers[1]));
}

FIXTURE_TEST(without_memory_the_value_is_sent_or_the_connection_ends)
{
    struct fixture *f = *state;
    bool failed = true;
    for (uint64_t n = 1; failed; n++) {
        failing_allocator_arm(&f->pair.allocator, n);
        feed(f, 0, "GET k\n");
        failed = failing_allocator_disarm(&f->pair.allocator);
        if (f->readers[0].failed) {
            session_close(&f->readers[0]);
            session_init(&f->readers[0], &node_of(f)->clients);
        } else {
            assert_sent(f, 0, "", "\n");
        }
    }
}
