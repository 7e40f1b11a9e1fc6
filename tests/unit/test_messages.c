/* Messages between nodes: who gets them, and what waits for whom. */
#include "pair.h"
#include "peer.h"
#include "unit.h"

#include "kv/peer/messages.h"

static uint64_t send_news(struct pair *p, const char *text)
{
    struct message m = {
        .kind = TOPIC_CHANNEL, .channel = bytes_text("news"), .text = bytes_text(text)};
    return messages_send(&p->nodes[0].node->mesh, p->now, &m);
}

/* The node dials a peer that is played by hand. */
static void open_peer(struct pair *p, struct peer *x, enum link_role role)
{
    pair_start(p, 0);
    peer_open(x, p->nodes[0].node, p->now, role);
    peer_hello(x, nullptr, 0);
}

PAIR_TEST(1, messages_go_to_peers)
{
    struct pair *p = *state;
    struct peer x;
    struct frame_reader payload;
    open_peer(p, &x, LINK_SENDER);
    pair_command(p, 0, "SUBSCRIBE news");
    send_news(p, "hi");
    assert_true(peer_take_until(&x, FRAME_SUBSCRIBERS, &payload));
    assert_true(peer_take_until(&x, FRAME_MESSAGE, &payload));
    assert_int_equal(frame_read_u16(&payload), TOPIC_CHANNEL);
    assert_bytes_are(frame_read_text(&payload), "news");
    assert_bytes_are(payload.rest, "hi");
    peer_close(&x);
}

PAIR_TEST(1, messages_a_new_link_begins_with_all_topics)
{
    struct pair *p = *state;
    struct peer x;
    struct frame_reader payload;
    pair_start(p, 0);
    pair_command(p, 0, "SUBSCRIBE news");
    peer_open(&x, p->nodes[0].node, p->now, LINK_SENDER);
    peer_hello(&x, nullptr, 0);
    assert_true(peer_take_until(&x, FRAME_SUBSCRIBERS, &payload));
    assert_int_equal(frame_read_u16(&payload), TOPIC_CHANNEL);
    assert_int_equal(frame_read_u32(&payload), 1);
    assert_bytes_are(frame_read_text(&payload), "news");
    peer_close(&x);
}

PAIR_TEST(1, messages_count_the_clients_of_linked_peers_only)
{
    struct pair *p = *state;
    struct peer x;
    open_peer(p, &x, LINK_RECEIVER);
    const struct mesh *mesh = &p->nodes[0].node->mesh;
    peer_subscribers(&x, TOPIC_CHANNEL, 3, "news");
    assert_int_equal(messages_clients(mesh, TOPIC_CHANNEL, bytes_text("news")), 3);
    peer_subscribers(&x, TOPIC_CHANNEL, 2, "news");
    assert_int_equal(messages_clients(mesh, TOPIC_CHANNEL, bytes_text("news")), 2);
    peer_subscribers(&x, TOPIC_CHANNEL, 0, "other"); /* it has none there anyway */
    assert_int_equal(x.link.state, LINK_LIVE);
    peer_close(&x);
    assert_int_equal(messages_clients(mesh, TOPIC_CHANNEL, bytes_text("news")), 0);
}

PAIR_TEST(1, messages_malformed_frames_end_the_link)
{
    struct pair *p = *state;
    for (int i = 0; i < 4; i++) {
        struct peer x;
        open_peer(p, &x, LINK_RECEIVER);
        if (i == 0) {
            peer_subscribers(&x, TOPIC_KINDS, 1, "news");
        } else if (i == 1) {
            peer_message(&x, TOPIC_PATTERN, "news", "hi");
        } else {
            frame_put_u16(peer_begin(&x), TOPIC_CHANNEL);
            if (i == 2)
                frame_put_u32(&x.frame, 1);
            frame_put_u16(&x.frame, 100); /* the name is longer than the frame */
            peer_send(&x, i == 2 ? FRAME_SUBSCRIBERS : FRAME_MESSAGE);
        }
        assert_int_equal(x.link.state, LINK_CLOSED);
        assert_non_null(strstr(x.link.reason, "malformed"));
        assert_int_equal(buffer_size(&p->nodes[0].node->mesh.arrived), 0);
        peer_close(&x);
        pair_stop(p, 0);
    }
}

/* Neither the publisher nor the records wait for a peer that does not read. */
PAIR_TEST(1, messages_for_a_slow_peer_take_bounded_memory)
{
    unit_skip_in_valgrind();
    struct pair *p = *state;
    struct peer x;
    static char text[1u << 20];
    memset(text, 'x', sizeof text - 1);
    open_peer(p, &x, LINK_SENDER);
    for (int i = 0; i < 50; i++)
        send_news(p, text);
    assert_true(buffer_size(&x.link.messages) <= MESSAGES_WAITING_BYTES);
    assert_true(buffer_size(&x.link.messages) > MESSAGES_WAITING_BYTES - sizeof text * 2);
    assert_int_equal(x.link.state, LINK_HOLD);
    /* What waits moves to the output only while there is room. */
    assert_true(buffer_size(link_output(&x.link, p->now)) < LINK_OUTPUT_BYTES + 2 * sizeof text);
    assert_true(link_is_busy(&x.link));
    assert_false(mesh_is_drained(&p->nodes[0].node->mesh));
    /* Numbers of clients must not be lost, so at some point the link ends. */
    struct session *s = &p->nodes[0].session;
    for (uint64_t i = 0; i < 2000000 && x.link.state != LINK_CLOSED; i++)
        session_read(s, p->now, bytes_text(i % 2 == 0 ? "SUBSCRIBE news\n" : "UNSUBSCRIBE\n")),
            buffer_consume(session_output(s), buffer_size(session_output(s)));
    assert_int_equal(x.link.state, LINK_CLOSED);
    peer_close(&x);
}
