/* Stories in which a full disk, a cut or the end of a frame falls between two steps that belong together. */
#include "stage.h"

#include "kv/base/hash.h"

/* --- disks --- */

static void vote_all_with(struct stage *g, unsigned flags)
{
    g->s.is_busy = true;
    for (uint32_t peer = B; peer < g->s.pair->size; peer++)
        scene_vote_with(&g->s, peer, flags);
    g->s.is_busy = false;
    stage_wait(g);
}

/* With this clock, a script pauses whenever it can. */
static uint64_t a_second_later_us(void *owner)
{
    return *(uint64_t *)owner += 1000000;
}

STAGE_TEST(story_script_makes_all_its_writes_if_disks_fill_while_it_has_paused)
{
    g->clients->host.owner = &g->script_us;
    g->clients->host.monotonic_us = a_second_later_us;
    g->s.replica->config.script_timeout_ms = 100000000;
    stage_send(g, "EVAL \"redis.call('INCR','first') for i=1,3000000 do end "
                  "return redis.call('INCR','second')\" 0\n");
    vote_all_with(g, VOTE_COUNTS);
    assert_true(g->s.election->is_stalled && g->s.replica->request.paused);
    while (g->s.replica->request.paused)
        stage_wait(g);
    vote_all_with(g, SCENE_HEALTHY);
    stage_commit(g);
    assert_true(scene_shows(&g->s, "first"));
    assert_true(scene_shows(&g->s, "second"));
}

PAIR_TEST(3, story_leader_with_a_full_disk_commits_its_tail_before_it_steps_down)
{
    struct scene s = scene_of(state, A);
    scene_ask(&s, "INCR n\n");
    scene_fail_disk(&s);
    assert_true(scene_leads(&s));
    scene_acknowledge(&s, B);
    scene_acknowledge(&s, C);
    assert_false(scene_leads(&s));
    assert_false(oplog_has_tail(s.log));
    assert_true(scene_shows(&s, "n"));
}

/* --- reports --- */

/* Continues the voter's flow of entries with the next frame. */
static void report_bytes(struct scene *s, struct link *l, struct bytes bytes)
{
    struct buffer out;
    buffer_init(&out, &s->pair->wire_allocator);
    frame_put_u64(&out, hash_mix(l->vote.told.term, l->vote.answer.number) | 1);
    frame_put_u16(&out, 0);
    buffer_append(&out, bytes);
    link_on_entries(l, pair_now(s->pair, s->index),
                    &(struct frame_reader){.rest = buffer_bytes(&out)});
    buffer_close(&out);
    scene_settle(s);
}

PAIR_TEST(3, story_candidate_adopts_the_entry_after_a_known_one_that_comes_in_two_frames)
{
    enum { REST_BYTES = 4 };
    struct scene s = scene_of(state, B);
    struct oplog_position known = scene_at(&s, 0, 1);
    scene_append(&s, A, known, "known");
    scene_request(&s, A, (struct vote_request){});
    scene_request(&s, C, (struct vote_request){});
    scene_vote(&s, C);
    struct link *l = scene_link_to(&s, C);
    struct scene_entry head = {
        .after = s.start, .at = known, .key = "known", .missing_bytes = REST_BYTES};
    scene_send_entry(&s, l, head);
    struct bytes entries = oplog_bytes_from(s.log, s.log->offset);
    report_bytes(&s, l, bytes_after(entries, entries.size - REST_BYTES));
    scene_send_write(&s, l, known, scene_at(&s, 0, 2), "next");
    scene_report(&s, C);
    assert_non_null(scene_link_to(&s, C));
    scene_vote(&s, C);
    assert_true(scene_leads(&s));
    scene_acknowledge(&s, C);
    assert_true(scene_shows(&s, "known") && scene_shows(&s, "next"));
}

/* --- users --- */

static void change_users_without_c(struct visitor *admin, const char *request)
{
    struct pair *p = admin->pair;
    pair_cut(p, A, C);
    pair_cut(p, B, C);
    assert_non_null(strstr(visitor_ask(admin, request), "OK\n"));
    pair_heal(p, A, C);
    pair_heal(p, B, C);
    pair_run(p, 500);
}

PAIR_TEST(3, story_user_that_was_deleted_and_created_during_a_cut_loses_its_connections)
{
    struct pair *p = *state;
    pair_start_with_leader(p);
    struct visitor *admin = visitor_new(p, A);
    change_users_without_c(admin, "ACL SETUSER app on >secret +ping\n");
    assert_string_equal(pair_command(p, C, "AUTH app secret"), "OK");
    change_users_without_c(admin, "ACL SETUSER app +echo\n");
    assert_string_equal(pair_command(p, C, "ECHO stays"), "stays");
    change_users_without_c(admin, "ACL DELUSER app\nACL SETUSER app on >other +ping\n");
    assert_true(p->nodes[C].session.killed);
}
