/* A sync that takes five times --leader-timeout. */
#include "scene.h"

#define HUNG_MS (5 * 2000U)
#define LATE_MS (HUNG_MS + 1000U)

static struct pair *start(void **state, enum storage_sync sync)
{
    struct pair *p = *state;
    pair_add_disks(p);
    for (uint32_t i = 0; i < p->size; i++)
        p->nodes[i].storage.sync = sync;
    pair_start_with_leader(p);
    assert_string_equal(visitor_ask(visitor_new(p, A), "SET old 1\n"), "OK\n");
    pair_run(p, 3000);
    return p;
}

static void hang_all(struct pair *p, bool hangs)
{
    for (uint32_t i = 0; i < p->size; i++)
        p->nodes[i].disk_hangs = hangs;
}

static const char *ask_anew(struct pair *p, uint32_t node, const char *request)
{
    struct visitor *v = visitor_new(p, node);
    return visitor_ask(v, request);
}

static bool has_told(struct pair *p, const char *text)
{
    struct notice notice;
    bool found = false;
    while (notice_take(&p->nodes[A].node->replica.notices, &notice))
        found = found || strstr(notice.text, text) != nullptr;
    return found;
}

#define assert_says(reply, text) assert_non_null(strstr(reply, text))

PAIR_TEST(1, hung_disk_refuses_new_writes_lets_the_old_one_wait_and_heals)
{
    struct pair *p = start(state, STORAGE_SYNC_ALWAYS);
    const struct clients *clients = &p->nodes[A].node->clients;
    struct visitor *writer = visitor_new(p, A);
    hang_all(p, true);
    assert_string_equal(visitor_ask(writer, "SET k 1\n"), "");
    pair_run(p, HUNG_MS - 500);
    assert_true(clients_are_welcome(clients));
    assert_false(has_told(p, "has hung"));
    pair_run(p, 1000);
    assert_true(has_told(p, "has hung for 10 s"));
    assert_false(clients_are_welcome(clients));
    assert_true(clients_are_welcome_despite_hang(clients));
    assert_says(pair_command(p, A, "SET other 1"), "the disk hangs");
    assert_says(ask_anew(p, A, "SET k 2\n"), "the disk hangs");
    assert_says(ask_anew(p, A, "MULTI\nSET k 2\nEXEC\n"), "the disk hangs");
    assert_says(ask_anew(p, A, "EVAL redis.call('SET','k',2) 0\n"), "the disk hangs");
    assert_string_equal(ask_anew(p, A, "GET old\n"), "1\n");
    struct visitor *reader = visitor_new(p, A);
    assert_string_equal(visitor_ask(reader, "GET k\n"), "");
    assert_string_equal(visitor_wait(writer), "");
    hang_all(p, false);
    assert_string_equal(visitor_wait(writer), "OK\n");
    assert_string_equal(visitor_wait(reader), "1\n");
    assert_true(has_told(p, "the hung sync has finished"));
    assert_true(clients_are_welcome(clients));
    assert_string_equal(visitor_ask(writer, "SET k 3\n"), "OK\n");
}

PAIR_TEST(1, hung_disk_only_warns_with_everysec)
{
    struct pair *p = start(state, STORAGE_SYNC_EVERYSEC);
    hang_all(p, true);
    assert_string_equal(pair_command(p, A, "SET k 1"), "OK");
    pair_run(p, LATE_MS + 1000);
    assert_true(has_told(p, "a power cut loses"));
    assert_true(clients_are_welcome(&p->nodes[A].node->clients));
    assert_string_equal(ask_anew(p, A, "SET k 2\nGET k\n"), "OK\n2\n");
}

PAIR_TEST(1, hung_disk_is_not_assumed_after_the_process_has_stood_still)
{
    struct pair *p = start(state, STORAGE_SYNC_ALWAYS);
    hang_all(p, true);
    assert_string_equal(pair_command(p, A, "SET k 1"), "");
    p->now.mono_ms += LATE_MS;
    p->now.wall_ms += LATE_MS;
    pair_tick(p);
    assert_false(p->nodes[A].node->replica.sync_hangs);
}

PAIR_TEST(3, hung_disk_is_reported_to_the_peers)
{
    struct pair *p = start(state, STORAGE_SYNC_ALWAYS);
    p->nodes[B].disk_hangs = true;
    assert_string_equal(pair_command(p, B, "SET k 1"), "");
    pair_run(p, LATE_MS + 1000);
    assert_int_equal(pair_link(p, A, B, LINK_SENDER)->member->refusals,
                     REPLICA_DISK_FAILS | REPLICA_DISK_HANGS);
    assert_string_equal(ask_anew(p, B, "SET other 1\n"), "OK\n");
}

static void assert_reads_go_on(struct pair *p, uint64_t ms)
{
    struct visitor *readers[] = {visitor_new(p, A), visitor_new(p, B)};
    for (uint64_t passed_ms = 0; passed_ms < ms; passed_ms += 100) {
        assert_string_equal(visitor_ask(readers[0], "GET old\n"), "1\n");
        assert_string_equal(visitor_ask(readers[1], "GET old\n"), "1\n");
        pair_run(p, 100);
    }
}

static void assert_heals(struct pair *p)
{
    hang_all(p, false);
    pair_run(p, 3000);
    assert_string_equal(ask_anew(p, B, "SET k 3\n"), "OK\n");
}

/* The leader's sync has begun first, so it counts as hung first. */
PAIR_TEST(3, hung_disks_of_all_nodes_stop_no_reads)
{
    struct pair *p = start(state, STORAGE_SYNC_ALWAYS);
    hang_all(p, true);
    assert_string_equal(pair_command(p, A, "SET local 1"), "");
    pair_run(p, 500);
    assert_string_equal(ask_anew(p, A, "SET k 1\n"), "");
    assert_reads_go_on(p, 2 * HUNG_MS);
    assert_says(ask_anew(p, B, "SET k 2\n"), "the disk hangs");
    assert_heals(p);
}

PAIR_TEST(3, hung_disks_of_idle_followers_do_not_get_the_lead)
{
    struct pair *p = start(state, STORAGE_SYNC_ALWAYS);
    p->nodes[A].disk_hangs = true;
    assert_string_equal(pair_command(p, A, "SET local 1"), "");
    pair_run(p, HUNG_MS - 500);
    hang_all(p, true);
    assert_reads_go_on(p, 1500);
    assert_string_equal(ask_anew(p, B, "SET k 1\n"), "");
    assert_reads_go_on(p, 2 * HUNG_MS);
    assert_heals(p);
}

PAIR_TEST(3, hung_disk_of_an_idle_leader_costs_no_write)
{
    struct pair *p = start(state, STORAGE_SYNC_ALWAYS);
    struct visitor *v = visitor_new(p, B);
    p->nodes[A].disk_hangs = true;
    assert_string_equal(pair_command(p, A, "SET local 1"), "");
    pair_run(p, LATE_MS);
    const size_t before = v->got_bytes;
    visitor_ask(v, "INCR n\n");
    pair_run(p, 1000);
    visitor_wait(v);
    assert_int_equal(v->got_bytes - before, strlen("1\n"));
    assert_false(election_is_leader(&p->nodes[A].node->mesh.election));
    assert_string_equal(visitor_ask(v, "GET n\n"), "1\n");
}

PAIR_TEST(3, hung_disks_of_all_nodes_close_no_connection)
{
    struct pair *p = start(state, STORAGE_SYNC_ALWAYS);
    struct visitor *watcher = visitor_new(p, B);
    struct visitor *popper = visitor_new(p, B);
    struct visitor *writers[] = {visitor_new(p, A), visitor_new(p, B)};
    assert_string_equal(visitor_ask(watcher, "WATCH a\n"), "OK\n");
    assert_string_equal(visitor_ask(writers[0], "RPUSH q 1\n"), "1\n");
    hang_all(p, true);
    assert_string_equal(visitor_ask(writers[0], "INCR a\nDEL q\n"), "");
    assert_string_equal(visitor_ask(writers[1], "INCR b\n"), "");
    assert_string_equal(visitor_ask(popper, "BLPOP q 12\n"), "");
    pair_run(p, 2 * HUNG_MS);
    /* New clients do not see the tail. These clients have seen it, so they must not go back. */
    assert_string_equal(ask_anew(p, B, "EXISTS a b q\n"), "1\n");
    assert_string_equal(visitor_ask(writers[1], "GET b\n"), "");
    assert_string_equal(visitor_ask(watcher, "MULTI\nGET old\nEXEC\n"), "");
    assert_string_equal(visitor_wait(popper), "");
    assert_false(node_is_busy(p->nodes[A].node));
    hang_all(p, false);
    pair_run(p, 500);
    assert_string_equal(visitor_wait(writers[0]), "1\n1\n");
    assert_string_equal(visitor_wait(writers[1]), "1\n1\n");
    assert_string_equal(visitor_wait(popper), "NOT_FOUND\n");
    assert_string_equal(visitor_wait(watcher), "OK\nQUEUED\nNOT_FOUND\n");
}
