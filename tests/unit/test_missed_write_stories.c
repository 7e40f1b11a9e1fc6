/* Stories of a node that has missed a write, and must obey it all the same. Each has a planted fault in
 * tests/sim/mutations. */
#include "unit.h"
#include "visitor.h"

#include "kv/client/acl_file.h"

enum { A, B, C };

/* Rule 3. C gets B's increment, but not A's expiry. C's clock has moved B's stamps past the time of expiry. */
PAIR_TEST(3, story_increment_brings_the_expiry_although_the_stamps_are_past_it)
{
    struct pair *p = *state;
    p->nodes[C].clock_ahead_ms = 2000;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_cut(p, A, C);
    assert_string_equal(pair_command(p, A, "INCR hits\nPEXPIRE hits 1000"), "1\n1");
    pair_settle(p);
    assert_string_equal(pair_command(p, C, "SET other v"), "OK");
    pair_settle(p);
    assert_true(stamp_wall_ms(p->nodes[B].node->replica.clock.stamps.last) > p->now.wall_ms + 1000);
    assert_string_equal(pair_command(p, B, "INCR hits\nSET after v"), "2\nOK");
    pair_settle(p);
    assert_string_equal(pair_command(p, C, "GET after\nPTTL hits"), "v\n-2");
    pair_run(p, 1000 + PAIR_STEP_MS);
    for (uint32_t i = A; i <= C; i++)
        assert_string_equal(pair_command(p, i, "PTTL hits"), "-2");
}

static void load_acl_file(struct pair *p, uint32_t node, const char *text)
{
    struct clients *clients = &p->nodes[node].node->clients;
    struct users users = {};
    struct acl_reader reader = {
        .users = &users, .allocator = clients->replica->allocator, .commands = &clients->commands};
    const struct passwords none = {};
    assert_true(acl_read_file(&reader, bytes_text(text)));
    assert_true(users_finish(&users, reader.allocator, &none, &none));
    access_replace(clients, &users);
}

static bool accepts_bob(struct pair *p, uint32_t node, const char *password)
{
    return users_check(&p->nodes[node].node->clients.users, bytes_text("bob"), bytes_text(password),
                       nullptr) != nullptr;
}

/* C's ACL file gives bob other keys than the files of A and B. All three files still have the old password. */
PAIR_TEST(3, story_node_that_was_down_drops_the_replaced_password_although_its_file_differs)
{
    struct pair *p = *state;
    pair_start_with_leader(p);
    pair_stop(p, C);
    for (uint32_t i = A; i <= B; i++)
        load_acl_file(p, i, "user bob on >old ~app:*");
    assert_string_equal(visitor_ask(visitor_new(p, A), "ACL SETUSER bob resetpass >new\n"), "OK\n");
    pair_run(p, 1000);
    p->nodes[C].config.join_timeout_ms = 5000; /* so its first table already has the change */
    pair_start(p, C);
    load_acl_file(p, C, "user bob on >old ~other:*");
    assert_true(accepts_bob(p, C, "old"));
    pair_run(p, 3000);
    for (uint32_t i = A; i <= C; i++) {
        assert_false(accepts_bob(p, i, "old"));
        assert_true(accepts_bob(p, i, "new"));
    }
}
