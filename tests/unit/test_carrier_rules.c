/* When a leader ends the carrier of a gateway, which the test plays: rule 7 of docs/internals/failover.md. */
#include "stage.h"

#include "kv/client/carriers.h"
#include "kv/peer/greeting.h"

static struct visitor *accepted_gateway(struct stage *g)
{
    struct visitor *v = scene_ask(&g->s, "*2\r\n$7\r\nGATEWAY\r\n$1\r\n1\r\n");
    stage_commit(g);
    visitor_wait(v);
    assert_null(v->session.route);
    return v;
}

/* The payload has so many bytes, which all have the value. */
static void send_frame(struct visitor *v, enum frame_type type, uint8_t value, size_t size)
{
    uint8_t payload[GREETING_SECRET_BYTES + 1];
    struct buffer out;
    buffer_init(&out, &v->pair->wire_allocator);
    greeting_put_frame(&out, type, bytes_of(memset(payload, value, size), size));
    session_read(&v->session, v->pair->now, buffer_bytes(&out));
    buffer_close(&out);
    visitor_wait(v);
}

static struct visitor *gateway_with_secret(struct stage *g, uint8_t secret)
{
    struct visitor *v = accepted_gateway(g);
    send_frame(v, FRAME_HELLO, secret, GREETING_SECRET_BYTES);
    return v;
}

STAGE_TEST(failover_rule_7_a_hello_ends_only_the_other_carrier_of_its_gateway)
{
    struct visitor *before_hello = accepted_gateway(g), *other = gateway_with_secret(g, 1);
    struct visitor *old = gateway_with_secret(g, 0), *next = gateway_with_secret(g, 0);
    assert_true(old->session.closing);
    assert_false(before_hello->session.closing || other->session.closing || next->session.closing);
}

/* Otherwise the event loop would spin until a quorum has answered. */
STAGE_TEST(carrier_wakes_no_session_whose_reply_to_gateway_is_unconfirmed)
{
    struct visitor *v = scene_ask(&g->s, "PING\n");
    assert_string_equal(visitor_ask(v, "*2\r\n$7\r\nGATEWAY\r\n$1\r\n1\r\n"), "");
    assert_false(list_is_empty(&g->clients->carriers));
    list_remove(&v->session.ready);
    carriers_turn(g->clients, g->s.pair->now);
    assert_true(list_is_empty(&v->session.ready));
}

static void assert_malformed(struct stage *g, struct visitor *v, enum frame_type type, size_t size)
{
    assert_int_equal(unit_notices(&g->s.replica->notices, "the gateway"), 0);
    send_frame(v, type, 0, size);
    assert_true(v->session.closing);
}

STAGE_TEST(carrier_ends_unless_it_begins_with_one_hello_of_the_right_size)
{
    assert_malformed(g, accepted_gateway(g), FRAME_HELLO, GREETING_SECRET_BYTES + 1);
    assert_int_equal(unit_notices(&g->s.replica->notices, "it sent a malformed frame"), 1);
    assert_malformed(g, accepted_gateway(g), FRAME_HEARTBEAT, GREETING_SECRET_BYTES);
    assert_malformed(g, gateway_with_secret(g, 1), FRAME_HELLO, GREETING_SECRET_BYTES);
}

STAGE_TEST(carrier_ends_unless_its_first_report_has_a_recent_version)
{
    g->s.replica->config.version = "0.13.0";
    struct visitor *recent = gateway_with_secret(g, 1), *silent = gateway_with_secret(g, 2);
    struct visitor *old = gateway_with_secret(g, 3);
    for (uint8_t minor = 11; minor <= 12; minor++) {
        const uint8_t report[8] = {[4] = minor};
        struct buffer out;
        buffer_init(&out, &old->pair->wire_allocator);
        greeting_put_frame(&out, FRAME_HEARTBEAT, bytes_of(report, sizeof report));
        session_read(minor == 11 ? &old->session : &recent->session, old->pair->now,
                     buffer_bytes(&out));
        buffer_close(&out);
    }
    send_frame(recent, FRAME_HEARTBEAT, 0, 0);
    send_frame(silent, FRAME_HEARTBEAT, 0, 0);
    assert_true(old->session.closing && silent->session.closing && !recent->session.closing);
    assert_int_equal(unit_notices(&g->s.replica->notices, "before 0.12.0; upgrade it"), 1);
}

STAGE_TEST(carrier_ends_with_the_input_of_its_gateway)
{
    struct visitor *v = gateway_with_secret(g, 1);
    session_read_end(&v->session, g->s.pair->now);
    assert_true(v->session.closing);
}

STAGE_TEST(failover_rule_7_a_carrier_without_a_whole_hello_ends_after_the_leader_timeout)
{
    struct visitor *v = accepted_gateway(g);
    struct moment now = g->s.pair->now;
    for (uint64_t ms = 0; ms < g->s.replica->config.leader_timeout_ms; ms += NODE_TICK_MS) {
        assert_false(v->session.closing);
        session_read(&v->session, now, bytes_of(nullptr, 0));
        now.mono_ms += NODE_TICK_MS;
        carriers_tick(g->clients, now);
    }
    assert_true(v->session.closing);
    assert_int_equal(unit_notices(&g->s.replica->notices, "nothing was heard"), 1);
}

STAGE_TEST(carrier_gets_a_heartbeat_at_a_tick_only_if_no_other_output_waits)
{
    struct visitor *v = gateway_with_secret(g, 1);
    stage_tick(g);
    visitor_wait(v);
    for (int tick = 0; tick < 2; tick++) {
        list_remove(&v->session.ready);
        carriers_tick(g->clients, g->s.pair->now);
        assert_int_equal(buffer_size(&v->session.out), FRAME_HEADER_BYTES);
        assert_false(list_is_empty(&v->session.ready));
    }
}
