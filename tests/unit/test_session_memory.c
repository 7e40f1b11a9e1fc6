/* Sessions out of memory: at every allocation there is an error or an ended connection, never a
 * crash, a leak, or a reply that is not true. */
#include "pair.h"
#include "unit.h"

#include "../../src/client/protocol/line.h"
#include "kv/client/session.h"

#include <errno.h>

static const char PIPELINE[] =
    "SET a 1\nGET a\nSET \"b c\" a longer value than that\nSETEX d 100 x\n"
    "EXPIRE a 50\nPERSIST a\nKEYS *\nINFO\nPEERS\nHELP\nDEL a\nGET a\n";

/* What the store tells after all of it went well. */
static bool is_complete(struct pair *p)
{
    return store_live_count(p->nodes[0].node->replica.store) == 2;
}

TEST(session_survives_a_failure_at_every_allocation)
{
    for (uint64_t n = 1;; n++) {
        struct pair p;
        pair_open(&p, 1);
        pair_start(&p, 0);
        struct session *s = &p.nodes[0].session;
        failing_allocator_arm(&p.allocator, n);
        /* In two pieces, so that input is kept as well. */
        session_read(s, p.now, bytes_of(PIPELINE, 60));
        session_read(s, p.now, bytes_of(PIPELINE + 60, sizeof PIPELINE - 61));
        bool failed = failing_allocator_disarm(&p.allocator);
        bool said = strstr(pair_replies(&p, 0), "ERROR out of memory") != nullptr;
        if (failed && !s->failed && !said)
            assert_true(is_complete(&p)); /* a table that would have grown, or the like */
        if (s->failed)
            assert_true(session_finished(s));
        pair_close(&p);
        if (!failed) {
            assert_true(n > 20);
            return;
        }
    }
}

TEST(session_del_without_memory_does_not_claim_the_key_was_missing)
{
    for (uint64_t n = 1;; n++) {
        struct pair p;
        struct record rec;
        pair_open(&p, 1);
        pair_start(&p, 0);
        pair_command(&p, 0, "SET k a value that is longer than a tombstone would be");
        failing_allocator_arm(&p.allocator, n);
        session_read(&p.nodes[0].session, p.now, bytes_text("DEL k\n"));
        bool failed = failing_allocator_disarm(&p.allocator);
        bool there = store_get(p.nodes[0].node->replica.store, bytes_text("k"), 0, &rec);
        const char *reply = pair_replies(&p, 0);
        assert_true(p.nodes[0].session.failed || there == (strcmp(reply, "1") != 0));
        assert_true(!there || strncmp(reply, "ERROR out of memory", 19) == 0);
        pair_close(&p);
        if (!failed)
            return;
    }
}

/* A reply is written in parts; what is there of one when memory ends would read as another. */
TEST(session_without_memory_gives_no_half_a_reply)
{
    static const char *const REQUESTS[] = {
        "GET k\nGET k\n", "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n*2\r\n$3\r\nGET\r\n$1\r\nk\r\n"};
    for (size_t i = 0; i < 2; i++) {
        for (int size = 1; size < 300; size++) {
            char set[400], one[400];
            struct pair p;
            pair_open(&p, 1);
            pair_start(&p, 0);
            struct session *s = &p.nodes[0].session;
            snprintf(set, sizeof set, "SET k %0*d", size, 1);
            pair_command(&p, 0, set);
            int bytes = i == 0 ? snprintf(one, sizeof one, "%0*d\n", size, 1)
                               : snprintf(one, sizeof one, "$%d\r\n%0*d\r\n", size, size, 1);
            failing_allocator_arm(&p.allocator, 2); /* the first makes room for some of it */
            session_read(s, p.now, bytes_text(REQUESTS[i]));
            failing_allocator_disarm(&p.allocator);
            struct bytes out = buffer_bytes(session_output(s));
            assert_int_equal(out.size % (size_t)bytes, 0);
            for (size_t at = 0; at < out.size; at += (size_t)bytes)
                assert_memory_equal(out.data + at, one, (size_t)bytes);
            pair_close(&p);
        }
    }
}

/* Lets acks or the deadline come before the shell has ended the failed connection. */
static void check_held(uint64_t n, bool acks, const char *input, bool *failed)
{
    struct pair p;
    pair_open(&p, 2);
    p.nodes[0].config.min_acks = 1;
    pair_start_all(&p);
    pair_run(&p, 2000);
    if (!acks)
        pair_cut(&p, 0, 1);
    struct session *s = &p.nodes[0].session;
    failing_allocator_arm(&p.allocator, n);
    session_read(s, p.now, bytes_text(input));
    *failed = failing_allocator_disarm(&p.allocator);
    /* The reply to the write waits: that of the read after it must not take its place. */
    const char *early = pair_replies(&p, 0);
    assert_true(early[0] == 0 || strncmp(early, "ERROR out of memory", 19) == 0);
    if (acks)
        pair_settle(&p);
    else
        pair_run(&p, 3000);
    if (!*failed)
        assert_false(s->failed);
    pair_close(&p);
}

TEST(session_survives_a_failure_while_replies_are_held)
{
    static const char *const INPUTS[] = {"SET k v\nGET k\nSET k w\nWAIT 1 10\nPING\n",
                                         "SET k v\nGET k\nQUIT\n", "SET k v\nHost: x\n"};
    for (size_t i = 0; i < 6; i++) {
        bool failed = true;
        for (uint64_t n = 1; failed; n++)
            check_held(n, i % 2 == 0, INPUTS[i / 2], &failed);
    }
}

TEST(session_that_cannot_release_a_reply_ends)
{
    for (uint64_t n = 1;; n++) {
        struct pair p;
        pair_open(&p, 2);
        p.nodes[0].config.min_acks = 1;
        pair_start_all(&p);
        pair_run(&p, 2000);
        pair_cut(&p, 0, 1);
        struct session *s = &p.nodes[0].session;
        session_read(s, p.now, bytes_text("SET k v\nGET k\n"));
        p.now.mono_ms += 1000;
        failing_allocator_arm(&p.allocator, n);
        session_release(s, p.now);
        bool failed = failing_allocator_disarm(&p.allocator);
        if (failed)
            assert_true(session_finished(s));
        else
            assert_true(strncmp(pair_replies(&p, 0), "ERROR 0 of 1", 12) == 0);
        pair_close(&p);
        if (!failed)
            return;
    }
}

TEST(line_split_says_so_without_memory)
{
    struct failing_allocator allocator;
    struct buffer scratch;
    struct bytes words[LINE_WORDS_MAX];
    failing_allocator_init(&allocator);
    buffer_init(&scratch, &allocator.allocator);
    failing_allocator_arm(&allocator, 1);
    assert_int_equal(line_split(bytes_text("GET \"a b\""), LINE_NO_REST, words, &scratch), -ENOMEM);
    assert_true(failing_allocator_disarm(&allocator));
    buffer_close(&scratch);
    assert_int_equal(line_split(bytes_text("GET \"a b\""), LINE_NO_REST, words, &scratch), 2);
    assert_bytes_are(words[1], "a b");
    buffer_close(&scratch);
    assert_int_equal(allocator.live, 0);
}
