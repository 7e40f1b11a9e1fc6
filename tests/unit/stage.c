#include "stage.h"

static void connect_entrance(struct stage *g)
{
    struct entrance *e = &g->e;
    entrance_init(e);
    e->passage.id = ++g->connections;
    if (g->s.log->merged.term != g->s.log->term) {
        entrance_open(e, g->s.start.term, g->s.start);
        entrance_deliver(e);
        entrance_lose_leader(e);
    }
    e->leader.carrier.link = scene_link_to(&g->s, C);
    e->leader.carrier.allocator = g->s.replica->allocator;
    e->leader.carrier.changed = &g->s.mesh->tunnels_changed;
    if (e->passage.state == PASSAGE_CUT)
        return;
    entrance_open(e, g->s.election->term, g->s.log->merged);
    assert_string_equal(stage_ask(g, "PING\n"), "+PONG\n");
}

void stage_open(struct stage *g, struct scene s)
{
    *g = (struct stage){.s = s, .clients = &s.node->node->clients};
    connect_entrance(g);
}

void stage_close(struct stage *g)
{
    entrance_close(&g->e);
    pair_stop(g->s.pair, g->s.index);
}

void stage_reconnect(struct stage *g)
{
    entrance_close(&g->e);
    connect_entrance(g);
}

struct route *stage_route(const struct stage *g)
{
    assert_non_null(g->e.leader.carrier.all);
    return g->e.leader.carrier.all->owner;
}

/* --- turns --- */

/* Unlike scene_settle(), it returns while a script runs. */
static void take_turn(struct stage *g)
{
    g->s.election->due = true;
    node_turn(g->s.node->node, pair_now(g->s.pair, g->s.index)); /* before any output */
    pair_turn(g->s.pair);
}

const char *stage_wait(struct stage *g)
{
    struct entrance *e = &g->e;
    for (int turn = 0; turn < 3; turn++) {
        entrance_deliver(e);
        take_turn(g);
        entrance_deliver(e);
        if (e->passage.state == PASSAGE_OPEN)
            passage_receive(&e->passage, e->now, &e->replies, true);
    }
    buffer_append(&e->replies, bytes_of("", 1));
    snprintf(g->got, sizeof g->got, "%s", (const char *)buffer_bytes(&e->replies).data);
    buffer_close(&e->replies);
    return g->got;
}

const char *stage_send(struct stage *g, const char *text)
{
    entrance_send(&g->e, text);
    return stage_wait(g);
}

static void acknowledge_all(struct stage *g)
{
    g->s.is_busy = true;
    for (uint32_t peer = 0; peer < g->s.pair->size; peer++) {
        if (peer != g->s.index)
            scene_acknowledge(&g->s, peer);
    }
    g->s.is_busy = false;
}

/* A confirmation can let the next commands run, which need another one. */
const char *stage_commit(struct stage *g)
{
    for (int round = 0; round < 5; round++) {
        entrance_deliver(&g->e);
        take_turn(g);
        acknowledge_all(g);
    }
    return stage_wait(g);
}

const char *stage_ask(struct stage *g, const char *text)
{
    entrance_send(&g->e, text);
    return stage_commit(g);
}

/* --- the leader --- */

const char *stage_ask_beside(struct stage *g, const char *text)
{
    struct visitor *v = scene_ask(&g->s, text);
    acknowledge_all(g);
    return visitor_wait(v);
}

static uint64_t script_clock_us(void *owner)
{
    return ((struct stage *)owner)->script_us += 10000;
}

void stage_begin_script(struct stage *g)
{
    struct visitor *v = visitor_new(g->s.pair, g->s.index);
    g->clients->host.owner = g;
    g->clients->host.monotonic_us = script_clock_us;
    g->s.replica->config.script_timeout_ms = 1000;
    session_read(&v->session, g->s.pair->now,
                 bytes_text("EVAL \"redis.call('GET','k') while true do end\" 0\n"));
    assert_true(g->s.replica->request.paused);
}

void stage_tick(struct stage *g)
{
    for (uint64_t ms = 0; ms < NODE_TICK_MS; ms += PAIR_STEP_MS)
        pair_tick(g->s.pair);
    node_turn(g->s.node->node, pair_now(g->s.pair, g->s.index));
}

void stage_stall(struct stage *g)
{
    g->s.is_busy = true;
    for (uint32_t peer = 0; peer < g->s.pair->size; peer++) {
        if (peer != g->s.index)
            scene_vote_with(&g->s, peer, VOTE_COUNTS);
    }
    scene_settle(&g->s);
    assert_true(g->s.election->hides_tail);
}

void stage_depose(struct stage *g)
{
    scene_send_vote(&g->s, C, (struct vote_answer){.promised = scene_term(&g->s, 2)});
    assert_false(scene_leads(&g->s));
}

/* --- resumption --- */

void stage_lose_reply(struct stage *g, const char *request)
{
    g->e.flow = OUTPUT_IS_LATE;
    assert_string_equal(stage_ask(g, request), "");
}

struct ticket stage_cut(struct stage *g)
{
    if (g->e.passage.state == PASSAGE_OPEN)
        entrance_lose_leader(&g->e);
    assert_int_equal(g->e.passage.state, PASSAGE_CUT);
    return passage_ticket(&g->e.passage, g->e.now, g->s.election->term);
}

void stage_show(struct stage *g, struct ticket ticket)
{
    entrance_open(&g->e, ticket.term, g->s.log->merged);
    buffer_close(&g->e.passage.tunnel->ticket);
    ticket_put(&g->e.passage.tunnel->ticket, &ticket);
    entrance_deliver(&g->e);
}

const char *stage_resume(struct stage *g)
{
    stage_show(g, stage_cut(g));
    return stage_commit(g);
}
