/* Subscribers: what they get, on one node and on several, and what happens if they do not read. */
#include "client.h"

#include "kv/client/clients.h"
#include "kv/client/pubsub.h"

#include <errno.h>

/* A client besides the one of pair_command. */
struct listener {
    struct session session;
    struct buffer got;
};

static void listener_open(struct pair *p, uint32_t node, struct listener *l, const char *line)
{
    buffer_init(&l->got, &p->allocator.allocator);
    session_init(&l->session, &p->nodes[node].node->clients);
    session_read(&l->session, pair_now(p, node), bytes_text(line));
}

/* Returns what the client has got since. */
static const char *listener_read(struct listener *l)
{
    struct buffer *out = session_output(&l->session);
    buffer_truncate(&l->got, 0);
    buffer_append(&l->got, buffer_bytes(out));
    buffer_append(&l->got, bytes_of("", 1));
    buffer_consume(out, buffer_size(out));
    return (const char *)buffer_bytes(&l->got).data;
}

/* A line of that size, with its \n. */
static void fill_line(char *line, size_t size, const char *begin)
{
    for (size_t i = 0; i < size - 1; i++)
        line[i] = (char)(*begin != 0 ? *begin++ : 'x');
    line[size - 1] = '\n';
}

static void listener_close(struct listener *l)
{
    session_close(&l->session);
    buffer_close(&l->got);
}

PAIR_TEST(3, pubsub_subscribers_of_all_nodes_get_each_message_once_in_order)
{
    struct pair *p = *state;
    struct listener l[3];
    pair_start_all(p);
    pair_run(p, 3000);
    assert_true(pair_is_meshed(p));
    for (uint32_t i = 0; i < 3; i++) {
        listener_open(p, i, &l[i], "SUBSCRIBE news\n");
        assert_string_equal(listener_read(&l[i]), "3\nsubscribe\nnews\n1\n");
    }
    /* The peers do not know these clients yet, and send them the message all the same. */
    assert_string_equal(pair_command(p, 0, "PUBLISH news first"), "1");
    pair_settle(p);
    assert_string_equal(pair_command(p, 0, "PUBLISH news second"), "3");
    assert_string_equal(pair_command(p, 0, "PUBSUB NUMSUB news"), "2\nnews\n3");
    pair_settle(p);
    for (uint32_t i = 0; i < 3; i++)
        assert_string_equal(listener_read(&l[i]),
                            "3\nmessage\nnews\nfirst\n3\nmessage\nnews\nsecond\n");
    for (uint32_t i = 0; i < 3; i++)
        listener_close(&l[i]);
    pair_settle(p);
    assert_string_equal(pair_command(p, 0, "PUBSUB NUMSUB news"), "2\nnews\n0");
}

PAIR_TEST(3, pubsub_lists_the_topics_of_all_nodes_once)
{
    struct pair *p = *state;
    struct listener l[3];
    pair_start_all(p);
    pair_run(p, 3000);
    for (uint32_t i = 0; i < 3; i++)
        listener_open(p, i, &l[i],
                      i == 0 ? "SUBSCRIBE a\nPSUBSCRIBE x*\n" : "SUBSCRIBE a b\nPSUBSCRIBE x*\n");
    pair_settle(p);
    assert_string_equal(pair_command(p, 0, "PUBSUB CHANNELS"), "2\na\nb");
    assert_string_equal(pair_command(p, 0, "PUBSUB CHANNELS b*"), "1\nb");
    assert_string_equal(pair_command(p, 0, "PUBSUB NUMPAT"), "1");
    assert_string_equal(pair_command(p, 0, "PUBLISH xyz hi"), "3");
    assert_int_equal(pair_info(p, 0, "pubsub_channels"), 1);
    for (uint32_t i = 0; i < 3; i++)
        listener_close(&l[i]);
}

CLIENT_TEST(pubsub_a_subscriber_that_does_not_read_is_disconnected)
{
    unit_skip_in_valgrind();
    struct pair *p = *state;
    struct listener reads, sleeps;
    static char line[900000];
    pair_start(p, 0);
    listener_open(p, 0, &reads, "SUBSCRIBE news\n");
    listener_open(p, 0, &sleeps, "SUBSCRIBE news\n");
    fill_line(line, sizeof line - 1, "PUBLISH news ");
    uint64_t most = 0;
    for (int i = 0; i < 60; i++) {
        listener_read(&reads);
        pair_turn(p);
        assert_string_equal(pair_command(p, 0, line), "2");
        most = session_unsent_bytes(&sleeps.session) > most ? session_unsent_bytes(&sleeps.session)
                                                            : most;
    }
    assert_true(sleeps.session.failed && session_finished(&sleeps.session));
    assert_true(most <= PUBSUB_UNREAD_BYTES_MAX && most > PUBSUB_UNREAD_BYTES_MAX / 2);
    assert_false(reads.session.failed);
    listener_close(&reads);
    listener_close(&sleeps);
}

/* Otherwise one turn could write more for the subscribers than the node has memory. */
CLIENT_TEST(pubsub_many_messages_wait_for_the_next_turn)
{
    struct pair *p = *state;
    struct listener l;
    static char lines[10][900000];
    pair_start(p, 0);
    listener_open(p, 0, &l, "SUBSCRIBE news\n");
    struct session *s = &p->nodes[0].session;
    for (int i = 0; i < 10; i++)
        fill_line(lines[i], sizeof lines[i], "PUBLISH news ");
    session_read(s, p->now, bytes_of(lines, sizeof lines));
    assert_string_equal(pair_replies(p, 0), "1\n1\n1\n1\n1\n1\n1\n1\n1\n1");
    session_read(s, p->now, bytes_of(lines[0], sizeof lines[0]));
    assert_string_equal(pair_replies(p, 0), "");
    assert_string_equal(pair_command(p, 0, "PUBLISH news late"), "");
    session_resume(s, p->now);
    assert_string_equal(pair_replies(p, 0), "");
    pair_turn(p);
    session_resume(s, p->now);
    assert_string_equal(pair_replies(p, 0), "1");
    session_resume(s, p->now);
    assert_string_equal(pair_replies(p, 0), "1");
    listener_close(&l);
}

CLIENT_TEST(pubsub_client_reply_suppresses_no_message)
{
    struct pair *p = *state;
    pair_start(p, 0);
    client_send(p, "HELLO 3");
    client_send(p, "CLIENT REPLY OFF");
    assert_resp(p, "SUBSCRIBE a", ">3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1");
    assert_resp(p, "PUBLISH a hi", ">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$2\r\nhi");
    assert_resp(p, "CLIENT REPLY ON", "+OK");
    assert_resp(p, "PUBLISH a hi", ":1\r\n>3\r\n$7\r\nmessage\r\n$1\r\na\r\n$2\r\nhi");
}

/* A long value is sent in pieces; a message between them would be a part of it. */
CLIENT_TEST(pubsub_a_message_waits_for_the_end_of_a_value)
{
    struct pair *p = *state;
    struct listener l;
    static char line[500000];
    pair_start(p, 0);
    fill_line(line, sizeof line - 1, "SET k ");
    assert_string_equal(pair_command(p, 0, line), "OK");
    listener_open(p, 0, &l,
                  "*2\r\n$5\r\nHELLO\r\n$1\r\n3\r\n*2\r\n$9\r\nSUBSCRIBE\r\n$1\r\na\r\n*2\r\n$"
                  "3\r\nGET\r\n$1\r\nk\r\n");
    assert_non_null(l.session.job);
    assert_string_equal(pair_command(p, 0, "PUBLISH a hi"), "1");
    size_t size = 0;
    const char *got;
    while (l.session.job != nullptr) {
        got = listener_read(&l);
        assert_null(strstr(got, "message"));
        size += strlen(got);
        session_resume(&l.session, p->now);
    }
    got = listener_read(&l);
    assert_true(size + strlen(got) > sizeof line - 8);
    assert_string_equal(strstr(got, "\r\n"), "\r\n>3\r\n$7\r\nmessage\r\n$1\r\na\r\n$2\r\nhi\r\n");
    listener_close(&l);
}

CLIENT_TEST(pubsub_reset_ends_all_subscriptions)
{
    struct pair *p = *state;
    pair_start(p, 0);
    client_send(p, "SUBSCRIBE a b");
    client_send(p, "PSUBSCRIBE c*");
    client_send(p, "SSUBSCRIBE d");
    assert_int_equal(p->nodes[0].node->mesh.topics.bytes > 0, 1);
    assert_resp(p, "RESET", "+RESET");
    assert_resp(p, "PUBLISH a hi", ":0");
    assert_int_equal(p->nodes[0].node->mesh.topics.bytes, 0);
}

CLIENT_TEST(pubsub_has_a_limit_for_subscriptions)
{
    struct pair *p = *state;
    pair_start(p, 0);
    struct topics *topics = &p->nodes[0].node->mesh.topics;
    assert_string_equal(pair_command(p, 0, "SUBSCRIBE a"), "3\nsubscribe\na\n1");
    topics->bytes += TOPICS_BYTES_MAX;
    assert_true(client_is_refused(p, "SUBSCRIBE b", "too many subscriptions"));
    assert_string_equal(pair_command(p, 0, "SUBSCRIBE a"), "3\nsubscribe\na\n1");
    topics->bytes -= TOPICS_BYTES_MAX;
}

#define USERS                                                                                      \
    "watcher monitor " CLIENT_DIGEST "\n"                                                          \
    "reader read " CLIENT_DIGEST "\n"                                                              \
    "bob write " CLIENT_DIGEST " bob: b*\n"

CLIENT_TEST(pubsub_users_have_the_channels_of_their_class_and_prefixes)
{
    struct pair *p = *state;
    pair_start(p, 0);
    client_use_users_file(p, USERS);
    client_log_in(p, "watcher");
    assert_true(client_is_refused(p, "SUBSCRIBE a", "needs read"));
    assert_true(client_is_refused(p, "PUBSUB CHANNELS", "needs read"));
    client_log_in(p, "reader");
    assert_true(client_is_refused(p, "PUBLISH a hi", "needs write"));
    assert_string_equal(pair_command(p, 0, "SUBSCRIBE a"), "3\nsubscribe\na\n1");
    client_log_in(p, "bob");
    assert_string_equal(pair_command(p, 0, "PUBLISH bob:a hi"), "0");
    assert_true(client_is_refused(p, "PUBLISH a hi", "certain prefixes"));
    assert_true(client_is_refused(p, "SUBSCRIBE bob:a a", "certain prefixes"));
    assert_true(client_is_refused(p, "SSUBSCRIBE a", "certain prefixes"));
    assert_true(client_is_refused(p, "PUBSUB NUMSUB a", "certain prefixes"));
    assert_true(client_is_refused(p, "PSUBSCRIBE *", "certain prefixes"));
    assert_true(client_is_refused(p, "PSUBSCRIBE bo[b]:*", "certain prefixes"));
    /* As a pattern, the second prefix would match more than the channels that begin with it. */
    assert_true(client_is_refused(p, "PSUBSCRIBE b*", "certain prefixes"));
    assert_string_equal(pair_command(p, 0, "PSUBSCRIBE bob:*"), "3\npsubscribe\nbob:*\n1");
}

CLIENT_TEST(pubsub_a_subscriber_whose_rights_change_is_disconnected)
{
    struct pair *p = *state;
    pair_start(p, 0);
    client_use_users_file(p, USERS);
    client_log_in(p, "bob");
    assert_string_equal(pair_command(p, 0, "SUBSCRIBE bob:a"), "3\nsubscribe\nbob:a\n1");
    client_use_users_file(p, USERS "other read " CLIENT_DIGEST "\n");
    assert_false(p->nodes[0].session.killed);
    client_use_users_file(p, "bob write " CLIENT_DIGEST " alice:\n");
    assert_true(p->nodes[0].session.killed);
}

/* If an allocation fails, a client gets an error or is disconnected. Other clients notice nothing. */
TEST(pubsub_survives_a_failure_at_every_allocation)
{
    static const char LINES[] = "SUBSCRIBE a b\nPSUBSCRIBE a*\nSSUBSCRIBE c\nUNSUBSCRIBE b\n";
    for (uint64_t n = 1;; n++) {
        struct pair p;
        struct listener l;
        pair_open(&p, 2);
        pair_start_all(&p);
        pair_run(&p, 3000);
        listener_open(&p, 1, &l, "SUBSCRIBE a\n");
        pair_settle(&p);
        listener_read(&l);
        failing_allocator_arm(&p.allocator, n);
        session_read(&p.nodes[0].session, p.now, bytes_text(LINES));
        struct session other;
        session_init(&other, &p.nodes[0].node->clients);
        session_read(&other, p.now, bytes_text("PUBLISH a hi\nPUBSUB CHANNELS\n"));
        pair_settle(&p);
        bool failed = failing_allocator_disarm(&p.allocator);
        const char *got = listener_read(&l);
        assert_true(failed || strcmp(got, "3\nmessage\na\nhi\n") == 0);
        session_close(&other);
        listener_close(&l);
        pair_run(&p, 6000); /* a link that has ended comes back */
        assert_true(pair_is_meshed(&p));
        pair_close(&p);
        if (!failed) {
            assert_true(n > 20);
            return;
        }
    }
}
