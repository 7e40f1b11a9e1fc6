/* The connections of the gateway and of the operator to the leader ports. Their sockets take any amount: gateways.c tests full ones. */
#include "sharded_internal.h"

#include "kv/client/route.h"

static void free_if_closed(struct line *l)
{
    if (l->has_session || !l->is_hung_up)
        return;
    buffer_close(&l->up.bytes);
    buffer_close(&l->down.bytes);
    l->node = nullptr;
}

static void close_at_node(struct line *l)
{
    if (l->has_session)
        session_close(&l->session);
    l->has_session = false;
    free_if_closed(l);
}

void line_hang_up(struct line *l)
{
    l->carrier = nullptr;
    l->is_hung_up = true;
    free_if_closed(l);
}

struct line *line_dial(struct sim *s, struct sim_node *n)
{
    struct line *l = s->sharded->lines;
    while (l < s->sharded->lines + LINES_MAX && l->node != nullptr)
        l++;
    if (l == s->sharded->lines + LINES_MAX || n->node == nullptr ||
        shard_of_node(s, n)->stopping == n)
        return nullptr;
    *l = (struct line){.node = n, .has_session = true};
    buffer_init(&l->up.bytes, &s->plain);
    buffer_init(&l->down.bytes, &s->plain);
    session_init(&l->session, &n->node->clients);
    CHECK(route_begin(&l->session));
    return l;
}

static void delay(struct sim *s, const struct line *l, struct line_lane *lane)
{
    lane->due_ms = s->now_ms + sharded_draw(s, shard_of_node(s, l->node)->delay_ms + 1);
}

static void put(struct sim *s, const struct line *l, struct line_lane *lane, struct buffer *out)
{
    if (buffer_size(out) > 0 && buffer_size(&lane->bytes) == 0)
        delay(s, l, lane);
    buffer_append(&lane->bytes, buffer_bytes(out));
    buffer_consume(out, buffer_size(out));
}

void line_send(struct sim *s, struct line *l, struct buffer *out)
{
    put(s, l, &l->up, out);
}

/* --- the node's end -------------------------------------------------------------------------- */

void sharded_reply(struct sim *s, struct sim_node *n, struct session *session)
{
    struct line *l = container_of(session, struct line, session);
    struct buffer *out = node_reply(n->node, session, sim_now(s, n));
    if (buffer_size(out) > 0 && !session->failed) {
        put(s, l, &l->down, out);
        session_ask_turn(session);
    }
    if (session_finished(session))
        close_at_node(l);
}

void sharded_stopped(struct sim *s, const struct sim_node *n)
{
    for (struct line *l = s->sharded->lines; l < s->sharded->lines + LINES_MAX; l++) {
        if (l->node == n)
            close_at_node(l);
    }
}

void lines_break(struct sim *s, const struct sim_node *n)
{
    for (struct line *l = s->sharded->lines; l < s->sharded->lines + LINES_MAX; l++) {
        if (l->node == n)
            buffer_truncate(&l->down.bytes, 0);
    }
    sharded_stopped(s, n);
}

/* --- time ------------------------------------------------------------------------------------ */

/* The caller must consume it. */
static struct bytes next_segment(struct sim *s, const struct line *l, struct line_lane *lane)
{
    struct bytes segment = buffer_bytes(&lane->bytes);
    if (sharded_draw(s, 4) == 0)
        segment.size = 1 + sharded_draw(s, (uint32_t)segment.size);
    delay(s, l, lane);
    s->events++;
    sim_trace(s, segment.size);
    return segment;
}

static bool node_takes_input(const struct line *l)
{
    return buffer_size(&l->up.bytes) > 0 && session_wants_input(&l->session);
}

static uint64_t due_at_node(const struct line *l)
{
    if (!l->has_session || !(node_takes_input(l) || l->is_hung_up))
        return MOMENT_NEVER;
    return l->up.due_ms > l->node->paused_until_ms ? l->up.due_ms : l->node->paused_until_ms;
}

static void act_at_node(struct sim *s, struct line *l)
{
    struct sim_node *n = l->node;
    if (node_takes_input(l)) {
        const struct bytes segment = next_segment(s, l, &l->up);
        session_read(&l->session, sim_now(s, n), segment);
        buffer_consume(&l->up.bytes, segment.size);
    } else {
        close_at_node(l);
    }
    sim_turn(s, n);
    s->sharded->is_stirred = true;
}

static uint64_t due_at_gateway(const struct line *l)
{
    const bool has_news = buffer_size(&l->down.bytes) > 0 || !l->has_session;
    return l->carrier != nullptr && has_news ? l->down.due_ms : MOMENT_NEVER;
}

static void act_at_gateway(struct sim *s, struct line *l)
{
    if (buffer_size(&l->down.bytes) > 0) {
        const struct bytes segment = next_segment(s, l, &l->down);
        gateway_carrier_read(l->carrier, sharded_gateway_now(s), segment);
        buffer_consume(&l->down.bytes, segment.size);
    } else {
        gateway_carrier_close(l->carrier, sharded_gateway_now(s), "it closed the connection");
        line_hang_up(l);
    }
    sharded_gateway_turn(s);
}

uint64_t lines_step(struct sim *s)
{
    uint64_t next_ms = MOMENT_NEVER;
    for (struct line *l = s->sharded->lines; l < s->sharded->lines + LINES_MAX; l++) {
        if (l->node != nullptr && due_at_node(l) <= s->now_ms)
            act_at_node(s, l);
        if (l->node != nullptr && due_at_gateway(l) <= s->now_ms)
            act_at_gateway(s, l);
        if (l->node != nullptr)
            next_ms = sooner(next_ms, sooner(due_at_node(l), due_at_gateway(l)));
    }
    return next_ms;
}
