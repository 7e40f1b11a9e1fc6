#include "lobby.h"

#include "kv/data/config.h"

static bool has_gone(const struct gateway_client *c)
{
    return ((const struct lobby *)c->owner)->have_gone;
}

void lobby_open(struct lobby *l)
{
    static const char *const hosts[] = {"10.0.0.1", "10.0.0.2", "10.0.0.3"};
    *l = (struct lobby){.now.mono_ms = 1000000,
                        .news = {.term = 7,
                                 .leader_timeout_ms = LOBBY_TIMEOUT_MS,
                                 .election_ms = LOBBY_ELECTION_MS,
                                 .cluster = bytes_text("ours"),
                                 .marks = {1},
                                 .mark_count = 1,
                                 .place_count = 3}};
    struct gateway_config config = {.has_ended = has_gone, .is_abandoned = has_gone};
    failing_allocator_init(&l->memory);
    l->gateway = gateway_new(&config, &l->memory.allocator, l->now);
    for (size_t i = 0; i < 3; i++) {
        assert_true(gateway_add_address(l->gateway, hosts[i], LOBBY_PORT));
        l->news.places[i].host = bytes_text(hosts[i]);
        l->news.places[i].port = LOBBY_PORT;
    }
    l->a = &l->gateway->carriers[0];
    l->b = &l->gateway->carriers[1];
    l->c = &l->gateway->carriers[2];
}

void lobby_close(struct lobby *l)
{
    for (size_t i = 0; i < l->client_count; i++)
        gateway_client_close(&l->clients[i]);
    gateway_free(l->gateway);
    assert_int_equal(l->memory.live, 0);
}

void lobby_reset(struct lobby *l)
{
    lobby_close(l);
    lobby_open(l);
}

void lobby_pass(struct lobby *l, uint64_t ms)
{
    struct gateway *g = l->gateway;
    for (uint64_t passed_ms = 0; passed_ms < ms; passed_ms += NODE_TICK_MS) {
        l->now.mono_ms += NODE_TICK_MS;
        if (g->leader != nullptr && !l->is_leader_silent)
            lobby_send_frame(l, g->leader, FRAME_HEARTBEAT, bytes_of(nullptr, 0));
        gateway_tick(g, l->now);
        gateway_turn(g, l->now);
        for (uint32_t i = 0; i < g->carrier_count; i++) {
            if (gateway_carrier_is_finished(&g->carriers[i]))
                gateway_carrier_close(&g->carriers[i], l->now, nullptr);
        }
    }
}

/* --- nodes --- */

void lobby_connect(struct lobby *l, struct gateway_carrier *c)
{
    if (gateway_carrier_is_finished(c))
        gateway_carrier_close(c, l->now, nullptr);
    if (c->state == GATEWAY_CARRIER_IDLE)
        c->state = GATEWAY_CARRIER_DIALS;
    gateway_carrier_open(c, l->now);
}

void lobby_say(struct lobby *l, struct gateway_carrier *c, const char *text)
{
    lobby_connect(l, c);
    gateway_carrier_read(c, l->now, bytes_text(text));
}

/* news: NULL = the frame has the type and the payload. */
static void send_frame(struct lobby *l, struct gateway_carrier *c, const struct greeting *news,
                       enum frame_type type, struct bytes payload)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer out;
    buffer_init(&out, &allocator);
    if (news != nullptr)
        greeting_put(&out, news);
    else
        greeting_put_frame(&out, type, payload);
    lobby_connect(l, c);
    gateway_carrier_read(c, l->now, buffer_bytes(&out));
    buffer_close(&out);
}

void lobby_send_frame(struct lobby *l, struct gateway_carrier *c, enum frame_type type,
                      struct bytes payload)
{
    send_frame(l, c, nullptr, type, payload);
}

void lobby_greet(struct lobby *l, struct gateway_carrier *c)
{
    send_frame(l, c, &l->news, FRAME_MEMBERS, bytes_of(nullptr, 0));
}

void lobby_lead(struct lobby *l, struct gateway_carrier *c)
{
    lobby_say(l, c, "+OK\r\n");
    lobby_greet(l, c);
    gateway_turn(l->gateway, l->now);
}

void lobby_hint(struct lobby *l, struct gateway_carrier *c)
{
    lobby_say(l, c, "-" GREETING_ELSEWHERE " the leader is elsewhere\r\n");
    lobby_greet(l, c);
}

void lobby_break(struct lobby *l, struct gateway_carrier *c)
{
    lobby_connect(l, c);
    gateway_carrier_close(c, l->now, "connection reset");
    gateway_turn(l->gateway, l->now);
}

/* --- clients --- */

struct gateway_client *lobby_client(struct lobby *l, const char *text)
{
    assert_true(l->client_count < sizeof l->clients / sizeof *l->clients);
    struct gateway_client *client = &l->clients[l->client_count++];
    gateway_client_open(client, l->gateway, "10.0.1.2:4000", "10.0.1.1:6379");
    client->owner = l;
    gateway_client_read(client, l->now, bytes_text(text));
    return client;
}

const char *lobby_output(struct lobby *l, struct gateway_client *client)
{
    struct buffer *out = gateway_client_output(client, l->now);
    buffer_append(out, bytes_of("", 1));
    snprintf(l->text, sizeof l->text, "%s", (const char *)buffer_bytes(out).data);
    buffer_close(out);
    return l->text;
}
