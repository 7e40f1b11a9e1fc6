/* A leader that hears its quorum, and commits nothing. */
#include "scene.h"

#include "kv/commands/leader_port.h"
#include "kv/leader/stuck.h"

static uint64_t limit_ms(const struct pair *p)
{
    return stuck_after_ms(&p->nodes[A].config);
}

/* B answers each request, but keeps no entry. C is silent. */
static void answer_for(struct scene *s, uint64_t ms)
{
    for (; ms > 0; ms -= PAIR_STEP_MS) {
        pair_tick(s->pair);
        scene_settle(s);
        scene_vote(s, B);
    }
}

PAIR_TEST(3, stuck_leader_is_not_ready_until_it_commits)
{
    struct scene s = scene_of(state, A);
    answer_for(&s, 2 * limit_ms(s.pair)); /* without an entry, there is nothing to commit */
    scene_ask(&s, "SET k v\n");
    answer_for(&s, limit_ms(s.pair) - 500);
    assert_true(leader_port_is_ready(s.mesh));
    answer_for(&s, 1000);
    assert_true(scene_leads(&s) && leader_port_serves(s.mesh));
    assert_false(leader_port_is_ready(s.mesh));
    assert_true(scene_link_to(&s, B)->vote.told.is_stuck);
    scene_acknowledge(&s, B);
    answer_for(&s, 200);
    assert_true(leader_port_is_ready(s.mesh));
}

PAIR_TEST(3, stuck_leader_makes_its_followers_unready)
{
    struct scene s = scene_of(state, B);
    struct vote_request q = scene_link_from(&s, A)->candidacy.request;
    for (int is_stuck = 1; is_stuck >= 0; is_stuck--) {
        q.is_stuck = is_stuck;
        scene_request(&s, A, q);
        assert_true(leader_port_serves(s.mesh));
        assert_int_equal(leader_port_is_ready(s.mesh), !is_stuck);
    }
}

PAIR_TEST(3, stuck_spares_a_leader_that_progresses_stands_still_or_still_serves_reads)
{
    enum { WAITS, PROGRESSES, STANDS_STILL, RUNS_SCRIPT, HIDES_TAIL, CASES };
    struct scene s = scene_of(state, A);
    struct pair *p = s.pair;
    struct mesh *mesh = s.mesh;
    struct commit_wait *w = &mesh->election.commit_wait;
    struct moment now = p->now;
    scene_ask(&s, "SET k v\n");
    for (int c = 0; c < CASES; c++) {
        const uint64_t step_ms = c == STANDS_STILL ? 5 * NODE_TICK_MS : NODE_TICK_MS;
        mesh->replica->request.paused = c == RUNS_SCRIPT;
        mesh->election.hides_tail = c == HIDES_TAIL;
        w->waited_ms = 0;
        for (uint64_t ms = 0; ms < 2 * limit_ms(p); ms += step_ms) {
            now.mono_ms += step_ms;
            w->merged.stamp -= c == PROGRESSES;
            stuck_tick(mesh, now);
        }
        assert_int_equal(stuck_leader(mesh), c == WAITS);
    }
    mesh->election.hides_tail = false;
}
