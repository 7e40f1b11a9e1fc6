/* The list of members in the data directory: whom a start waits for without being given --peers. */
#include "stored.h"
#include "unit.h"

static int set_up(void **state)
{
    struct stored *t = calloc(1, sizeof *t);
    stored_open(t, STORAGE_SYNC_EVERYSEC);
    assert_int_equal(stored_start(t), 0);
    *state = t;
    return 0;
}

static int tear_down(void **state)
{
    struct stored *t = *state;
    stored_close(t);
    free(t);
    return 0;
}

static void meet(struct stored *t, const char *name, const char *host)
{
    struct members *members = &t->node->mesh.members;
    members_set_address(members, members_add(members, bytes_text(name)), bytes_text(host), 8080);
}

static bool knows(const struct stored *t, const char *name, const char *host)
{
    const struct member *m = members_find(&t->node->mesh.members, bytes_text(name));
    return m != nullptr && strcmp(m->host, host) == 0 && m->port == 8080;
}

static void write_members(struct stored *t)
{
    mesh_note_members(&t->node->mesh);
    for (uint32_t i = 0; i < 20; i++) {
        stored_pass(t, 100);
        while (stored_finish(t)) {
        }
    }
}

static void start_again(struct stored *t, enum memory_crash how)
{
    stored_crash(t, how);
    assert_int_equal(stored_start(t), 0);
}

FIXTURE_TEST(a_start_knows_the_members_of_the_run_before)
{
    struct stored *t = *state;
    meet(t, "b", "10.0.0.2");
    meet(t, "checksum", "fe80::1");
    write_members(t);
    start_again(t, MEMORY_POWER_CUT_LOSES);
    assert_int_equal(t->node->mesh.members.count, 2);
    assert_true(knows(t, "b", "10.0.0.2") && knows(t, "checksum", "fe80::1"));
    assert_int_equal(t->node->mesh.members.address_count, 2);
}

FIXTURE_TEST(a_stop_saves_a_member_that_no_tick_has_seen)
{
    struct stored *t = *state;
    meet(t, "b", "10.0.0.2");
    node_prepare_end(t->node);
    stored_stop(t);
    assert_int_equal(stored_start(t), 0);
    assert_true(knows(t, "b", "10.0.0.2"));
}

FIXTURE_TEST(a_member_that_moved_or_was_forgotten_is_written_anew)
{
    struct stored *t = *state;
    meet(t, "b", "10.0.0.2");
    meet(t, "c", "10.0.0.3");
    write_members(t);
    meet(t, "b", "10.0.0.9");
    membership_remove(&t->node->mesh, members_find(&t->node->mesh.members, bytes_text("c")),
                      t->now.wall_ms);
    write_members(t);
    start_again(t, MEMORY_KILL);
    assert_int_equal(t->node->mesh.members.count, 1);
    assert_true(knows(t, "b", "10.0.0.9"));
}

FIXTURE_TEST(a_damaged_list_is_not_believed)
{
    struct stored *t = *state;
    meet(t, "b", "10.0.0.2");
    write_members(t);
    stored_crash(t, MEMORY_KILL);
    struct memory_file *f = memory_disk_find(&t->disk, "members");
    uint64_t bits = memory_file_used(f) * 8;
    for (uint64_t bit = 0; bit < bits; bit++) {
        struct stored copy;
        stored_open(&copy, STORAGE_SYNC_EVERYSEC);
        memory_file_flip(f, bit);
        stored_take_disk(&copy, &t->disk, MEMORY_KILL);
        memory_file_flip(f, bit);
        assert_int_equal(stored_start(&copy), 0);
        bool ignored = copy.node->mesh.members.count == 0;
        /* Of the checksum's digits and the last line end some bits do not count. */
        assert_true(ignored || knows(&copy, "b", "10.0.0.2"));
        assert_int_equal(stored_told(&copy, "cannot be read (it is damaged)"), ignored);
        stored_close(&copy);
    }
    assert_int_equal(stored_start(t), 0);
}

FIXTURE_TEST(a_list_that_cannot_be_written_is_tried_again_and_told_once)
{
    struct stored *t = *state;
    meet(t, "b", "10.0.0.2");
    t->disk.dials.request_error_one_in = 1;
    write_members(t);
    write_members(t);
    assert_int_equal(stored_told(t, "cannot write the list of members"), 1);
    t->disk.dials.request_error_one_in = 0;
    write_members(t);
    start_again(t, MEMORY_KILL);
    assert_true(knows(t, "b", "10.0.0.2"));
}

static void start_without_peers(struct stored *t)
{
    t->config.expects_peers = false;
    t->disk.disk.create_now = memory_disk_create_now;
    start_again(t, MEMORY_KILL);
    stored_settle(t);
}

static void assert_misses_a_peer(const struct stored *t)
{
    assert_true(t->node->replica.has_peers);
    assert_int_equal(membership_size(&t->node->mesh.members), 2);
}

FIXTURE_TEST(unwritten_members_are_missed_by_later_starts)
{
    struct stored *t = *state;
    start_without_peers(t);
    t->disk.dials.capacity_bytes = memory_disk_used(&t->disk);
    meet(t, "b", "10.0.0.2");
    write_members(t);
    assert_null(memory_disk_find(&t->disk, "members"));
    t->disk.dials.capacity_bytes = 0;
    start_again(t, MEMORY_KILL);
    assert_misses_a_peer(t);
    write_members(t);
    assert_null(memory_disk_find(&t->disk, "members.unwritten"));
    start_again(t, MEMORY_KILL);
    assert_misses_a_peer(t);
}

FIXTURE_TEST(unwritten_members_are_noted_while_the_journal_fails)
{
    struct stored *t = *state;
    start_without_peers(t);
    t->disk.dials.write_error_one_in = 1;
    stored_write(t, 1);
    stored_turn(t);
    assert_int_not_equal(t->node->storage->error, 0);
    meet(t, "b", "10.0.0.2");
    write_members(t);
    t->disk.dials.write_error_one_in = 0;
    start_again(t, MEMORY_KILL);
    assert_misses_a_peer(t);
}

FIXTURE_TEST(unwritten_settings_leave_a_node_alone)
{
    struct stored *t = *state;
    start_without_peers(t);
    t->disk.dials.capacity_bytes = memory_disk_used(&t->disk);
    buffer_append(&t->node->replica.members_text, bytes_text("=alone 1 0\n"));
    t->node->replica.members_generation++;
    write_members(t);
    assert_int_equal(stored_told(t, "cannot write the list of members"), 1);
    t->disk.dials.capacity_bytes = 0;
    start_again(t, MEMORY_KILL);
    assert_false(t->node->replica.has_peers);
}

/* 0 = the list is one of 0.1.0, or the member was never met. */
FIXTURE_TEST(a_start_knows_which_format_an_absent_member_can_store)
{
    static const unsigned FORMATS[] = {5, 6, 0};
    struct stored *t = *state;
    meet(t, "b", "10.0.0.2");
    for (size_t i = 0; i < sizeof FORMATS / sizeof FORMATS[0]; i++) {
        members_find(&t->node->mesh.members, bytes_text("b"))->format = FORMATS[i];
        t->node->mesh.members.generation++;
        write_members(t);
        start_again(t, MEMORY_POWER_CUT_LOSES);
        assert_int_equal(members_find(&t->node->mesh.members, bytes_text("b"))->format, FORMATS[i]);
    }
}

FIXTURE_TEST(a_list_of_members_without_formats_is_read)
{
    struct stored *t = *state;
    assert_true(members_parse(&t->node->mesh.members, bytes_text("b 10.0.0.2 8080\n"), "node"));
    assert_true(knows(t, "b", "10.0.0.2"));
    assert_int_equal(members_find(&t->node->mesh.members, bytes_text("b"))->format, 0);
}
