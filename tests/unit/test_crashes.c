/* Rule 15 of docs/internals/failover.md: a request with which two leaders have died does not reach a third one. */
#include "entrance.h"
#include "rig.h"
#include "unit.h"

#include "../../src/peer/tunnel/waiting_input.h"

#include "kv/client/route.h"
#include "kv/commands/table.h"

#include <stdio.h>

/* --- one passage ----------------------------------------------------------------------------- */

#define REQUEST "INCR n\n"

static void lose_tunnel(struct entrance *e, char event)
{
    uint64_t term = e->passage.term + (event != 'B');
    if (event == 'H')
        entrance_yield(e);
    else
        entrance_lose_leader(e);
    if (passage_may_resume(&e->passage, term))
        entrance_connect(e, term);
}

/* Events: r = a request, a = an answer, . = two thirds of PASSAGE_SUSPECT_MS pass, D = the leader dies, H = it hands over,
 * B = the carrier breaks. */
static bool closes_after(const char *events)
{
    struct entrance e;
    struct checkpoint answered = {};
    entrance_init(&e);
    entrance_connect(&e, ENTRANCE_TERM);
    for (const char *event = events; *event != 0; event++) {
        assert_int_equal(e.passage.state, PASSAGE_OPEN);
        if (*event == 'r') {
            entrance_send(&e, REQUEST);
        } else if (*event == 'a') {
            answered.input += strlen(REQUEST);
            entrance_answer(&e, "", answered);
        } else if (*event == '.') {
            e.now.mono_ms += PASSAGE_SUSPECT_MS * 2 / 3;
        } else {
            lose_tunnel(&e, *event);
        }
    }
    bool has_closed = e.passage.state != PASSAGE_OPEN;
    assert_int_equal(e.counts.closed[OBSTACLE_CRASHES], has_closed);
    entrance_close(&e);
    return has_closed;
}

TEST(crashes_count_if_the_same_request_was_sent_shortly_before_each)
{
    assert_true(closes_after("rDD"));
    assert_true(closes_after("..r.D.D"));
    assert_true(closes_after("rrDaD"));
    assert_true(closes_after("rDraDD"));
    assert_true(closes_after("rDHBD"));
    assert_false(closes_after("DDrD"));
    assert_false(closes_after("rDarDarD"));
    assert_false(closes_after("r..DD"));
    assert_false(closes_after("rD..D"));
}

TEST(crashes_do_not_include_handovers_and_broken_carriers)
{
    assert_false(closes_after("rHHDHH"));
    assert_false(closes_after("rBBDBB"));
    assert_false(closes_after("rBHBHD"));
}

/* --- blocked clients ------------------------------------------------------------------------- */

static bool waits(const char *input)
{
    return input_only_waits(bytes_text(input));
}

TEST(crashes_spare_exactly_the_commands_that_can_block)
{
    char text[128];
    for (const struct command *const *table = command_tables; *table != nullptr; table++) {
        for (const struct command *c = *table; c->name != nullptr; c++) {
            snprintf(text, sizeof text, "*3\r\n$%zu\r\n%s\r\n$5\r\nBLOCK\r\n$1\r\n0\r\n",
                     strlen(c->name), c->name);
            if (waits(text) != ((c->flags & COMMAND_BLOCKS) != 0))
                fail_msg("waiting_input.c is wrong about %s", c->name);
        }
    }
    assert_true(waits("*0\r\n"));
    assert_true(waits("*0\r\n brpop jobs 0\nPING\n"));
    assert_true(waits("XREADGROUP GROUP streams me COUNT 1 BLOCK 0 STREAMS s >\n"));
    assert_false(waits("XREADGROUP GROUP g block STREAMS block >\n"));
    assert_false(waits("XREAD COUNT"));
    assert_false(waits("PING\nBRPOP jobs 0\n"));
}

/* --- five nodes and a gateway ---------------------------------------------------------------- */

enum { FIRST, SECOND, THIRD, NODES = 5 };
enum { SUSPECT, IDLE, BLOCKED, ROLES };

/* Each role has a client at the third leader, at a follower, and at the gateway. */
struct audience {
    struct rig rig;
    struct visitor visitors[ROLES][2];
};

/* Nothing moves. */
static void all_send(struct audience *a, uint32_t role, const char *text)
{
    for (uint32_t i = 0; i < 2; i++)
        session_read(&a->visitors[role][i].session, a->rig.pair->now, bytes_text(text));
    rig_send(&a->rig, role, text);
}

static void all_get(struct audience *a, uint32_t role, const char *reply)
{
    for (uint32_t i = 0; i < 2; i++)
        assert_string_equal(visitor_wait(&a->visitors[role][i]), reply);
    assert_string_equal(rig_wait(&a->rig, role), reply);
}

static void audience_open(struct audience *a, struct pair *p)
{
    rig_start_nodes(p);
    rig_open(&a->rig, p, (1u << NODES) - 1);
    rig_run(&a->rig, 1000);
    for (uint32_t role = 0; role < ROLES; role++) {
        for (uint32_t i = 0; i < 2; i++)
            assert_true(visitor_open(&a->visitors[role][i], p, THIRD + i));
        all_send(a, role, "PING\n");
        all_get(a, role, "+PONG\n");
    }
}

static void audience_close(struct audience *a)
{
    for (uint32_t role = 0; role < ROLES; role++) {
        for (uint32_t i = 0; i < 2; i++)
            session_close(&a->visitors[role][i].session);
    }
    rig_close(&a->rig);
}

/* The pause keeps the second leader from answering. */
TEST(crashes_of_two_leaders_close_the_connection_of_their_request)
{
    struct pair p;
    struct audience a;
    pair_open(&p, NODES);
    audience_open(&a, &p);
    all_send(&a, BLOCKED, "BRPOPLPUSH jobs taken 0\n");
    all_get(&a, BLOCKED, "");
    all_send(&a, SUSPECT, "INCR n\n");
    assert_string_equal(pair_command(&p, SECOND, "CLIENT PAUSE 100000 WRITE"), "OK");
    for (uint32_t leader = FIRST; leader < THIRD; leader++) {
        rig_stop(&a.rig, leader);
        rig_run(&a.rig, 1000);
        assert_int_equal(rig_leader_wire(&a.rig)->node, leader + 1);
    }
    all_get(&a, SUSPECT, "");
    for (uint32_t i = 0; i < 2; i++) {
        assert_true(session_finished(&a.visitors[SUSPECT][i].session));
        assert_int_equal(p.nodes[THIRD + i].node->clients.resumes.closed[OBSTACLE_CRASHES], 1);
    }
    assert_int_equal(a.rig.gateway->counts.resumes.closed[OBSTACLE_CRASHES], 1);
    all_send(&a, IDLE, "EXISTS n\n");
    all_get(&a, IDLE, "0\n");
    assert_string_equal(rig_ask(&a.rig, IDLE, "LPUSH jobs job job job\n"), "3\n");
    all_get(&a, BLOCKED, "job\n");
    audience_close(&a);
    pair_close(&p);
}
