/* Members and addresses: who is known, where they are dialled, and when. */
#include "failing_allocator.h"
#include "unit.h"

#include "kv/peer/membership.h"

struct fixture {
    struct failing_allocator allocator;
    struct members m;
    struct random random;
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    failing_allocator_init(&f->allocator);
    members_init(&f->m, &f->allocator.allocator);
    random_init(&f->random, 1);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    members_close(&f->m);
    bool leaked = f->allocator.live != 0;
    free(f);
    return leaked;
}

static struct member *add(struct fixture *f, const char *name)
{
    return members_add(&f->m, bytes_text(name));
}

static struct address *add_address(struct fixture *f, const char *host, uint16_t port)
{
    return members_add_address(&f->m, bytes_text(host), port, true);
}

FIXTURE_TEST(members_add_finds_who_is_known)
{
    struct fixture *f = *state;
    struct member *a = add(f, "a"), *b = add(f, "b");
    assert_non_null(a);
    assert_ptr_not_equal(a, b);
    assert_ptr_equal(add(f, "a"), a);
    assert_ptr_equal(members_find(&f->m, bytes_text("b")), b);
    assert_null(members_find(&f->m, bytes_text("c")));
    assert_int_equal(f->m.count, 2);
}

FIXTURE_TEST(members_add_has_a_limit)
{
    struct fixture *f = *state;
    char name[16];
    for (uint32_t i = 0; i < MEMBERS_MAX; i++) {
        snprintf(name, sizeof name, "m%u", i);
        assert_non_null(add(f, name));
    }
    assert_null(add(f, "one too many"));
    assert_non_null(add(f, "m7"));
}

FIXTURE_TEST(members_add_returns_null_without_memory)
{
    struct fixture *f = *state;
    failing_allocator_arm(&f->allocator, 1);
    assert_null(add(f, "a"));
    assert_true(failing_allocator_disarm(&f->allocator));
    assert_int_equal(f->m.count, 0);
    assert_non_null(add(f, "a"));
}

FIXTURE_TEST(members_add_takes_the_longest_name)
{
    struct fixture *f = *state;
    char name[MEMBER_NAME_BYTES + 1];
    memset(name, 'n', MEMBER_NAME_BYTES);
    name[MEMBER_NAME_BYTES] = 0;
    assert_string_equal(add(f, name)->name, name);
}

FIXTURE_TEST(members_generation_rises_with_what_peers_should_hear)
{
    struct fixture *f = *state;
    uint64_t before = f->m.generation;
    struct member *a = add(f, "a");
    assert_true(f->m.generation > before);
    before = f->m.generation;
    add(f, "a");
    assert_true(f->m.generation == before);
    members_set_address(&f->m, a, bytes_text("host"), 1);
    assert_true(f->m.generation > before);
    before = f->m.generation;
    members_set_address(&f->m, a, bytes_text("host"), 1);
    assert_true(f->m.generation == before);
}

/* --- addresses ----------------------------------------------------------------------------- */

FIXTURE_TEST(members_add_address_finds_an_equal_one)
{
    struct fixture *f = *state;
    struct address *a = add_address(f, "host", 1);
    assert_ptr_equal(add_address(f, "host", 1), a);
    assert_ptr_not_equal(add_address(f, "host", 2), a);
    assert_ptr_not_equal(add_address(f, "other", 1), a);
    assert_int_equal(f->m.address_count, 3);
}

FIXTURE_TEST(members_add_address_has_a_limit)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < ADDRESSES_MAX; i++)
        assert_non_null(add_address(f, "host", (uint16_t)(i + 1)));
    assert_null(add_address(f, "host", 9999));
    assert_non_null(add_address(f, "host", 5));
}

FIXTURE_TEST(members_set_address_makes_a_member_dialable)
{
    struct fixture *f = *state;
    struct member *a = add(f, "a");
    members_set_address(&f->m, a, bytes_text("host"), 1);
    assert_string_equal(a->host, "host");
    assert_int_equal(a->port, 1);
    assert_int_equal(f->m.address_count, 1);
    assert_ptr_equal(f->m.addresses[0]->member, a);
    assert_false(f->m.addresses[0]->configured);
    assert_true(address_is_due(f->m.addresses[0], 0));
}

FIXTURE_TEST(members_set_address_follows_a_member_that_moves)
{
    struct fixture *f = *state;
    struct member *a = add(f, "a");
    members_set_address(&f->m, a, bytes_text("old"), 1);
    address_failed(f->m.addresses[0], 1000, &f->random, "refused");
    members_set_address(&f->m, a, bytes_text("new"), 2);
    assert_int_equal(f->m.address_count, 1);
    assert_string_equal(f->m.addresses[0]->host, "new");
    assert_true(address_is_due(f->m.addresses[0], 0));
}

FIXTURE_TEST(members_set_address_leaves_configured_addresses_as_they_are)
{
    struct fixture *f = *state;
    struct member *a = add(f, "a");
    add_address(f, "given", 1)->member = a;
    members_set_address(&f->m, a, bytes_text("new"), 2);
    assert_int_equal(f->m.address_count, 2);
    assert_string_equal(f->m.addresses[0]->host, "given");
    assert_string_equal(f->m.addresses[1]->host, "new");
}

FIXTURE_TEST(members_set_address_dials_again_what_once_led_to_this_node)
{
    struct fixture *f = *state;
    struct address *a = add_address(f, "moved", 1);
    a->own = true;
    a->dial_mono_ms = ADDRESS_OWN_MS;
    members_set_address(&f->m, add(f, "a"), bytes_text("moved"), 1);
    assert_int_equal(f->m.address_count, 1);
    assert_true(address_is_due(a, 0));
}

/* Containers get the addresses of others that have moved. Its links last until they time out. */
FIXTURE_TEST(members_set_address_gives_a_member_the_address_that_another_one_has_left)
{
    struct fixture *f = *state;
    struct member *a = add(f, "a"), *b = add(f, "b");
    members_set_address(&f->m, a, bytes_text("first"), 1);
    struct address *first = members_next_dial(&f->m, 0);
    members_set_address(&f->m, b, bytes_text("first"), 1);
    assert_ptr_equal(first->member, a); /* it may still be there */
    members_set_address(&f->m, a, bytes_text("second"), 1);
    a->sender = (struct link *)&f->m;
    members_set_address(&f->m, b, bytes_text("first"), 1);
    assert_ptr_equal(first->member, b);
    first->state = ADDRESS_IDLE;
    assert_ptr_equal(members_next_dial(&f->m, 0), first);
    a->sender = nullptr;
}

/* A node with --bind :: sees IPv4 addresses in this form, and tells them to others. */
FIXTURE_TEST(members_set_address_turns_a_mapped_address_into_ipv4)
{
    struct fixture *f = *state;
    struct member *m = members_add(&f->m, bytes_text("m"));
    members_set_address(&f->m, m, bytes_text("::ffff:10.0.0.2"), 8080);
    assert_string_equal(m->host, "10.0.0.2");
    assert_string_equal(members_address_of(&f->m, m)->host, "10.0.0.2");
    members_set_address(&f->m, m, bytes_text("::ffff:a00:2"), 8080);
    assert_string_equal(m->host, "::ffff:a00:2");
}

FIXTURE_TEST(members_set_address_ignores_what_cannot_be_dialled)
{
    struct fixture *f = *state;
    char host[ADDRESS_HOST_BYTES + 2];
    struct member *a = add(f, "a");
    memset(host, 'h', sizeof host - 1);
    host[sizeof host - 1] = 0;
    members_set_address(&f->m, a, bytes_text(""), 1);
    members_set_address(&f->m, a, bytes_text("host"), 0);
    members_set_address(&f->m, a, bytes_text(host), 1);
    assert_int_equal(f->m.address_count, 0);
    assert_string_equal(a->host, "");
}

/* --- lists --------------------------------------------------------------------------------- */

/* hosts: one letter each. */
static void list(struct fixture *f, uint8_t look_up, const char *hosts)
{
    members_begin_list(&f->m, look_up);
    for (; *hosts != 0; hosts++)
        members_list_address(&f->m, look_up, bytes_of(hosts, 1), 1, 1000);
    members_end_list(&f->m);
}

static void assert_known(const struct fixture *f, const char *hosts)
{
    assert_int_equal(f->m.address_count, strlen(hosts));
    for (uint32_t i = 0; i < f->m.address_count; i++)
        assert_non_null(strchr(hosts, f->m.addresses[i]->host[0]));
}

FIXTURE_TEST(members_end_list_drops_what_no_look_up_lists_any_more)
{
    struct fixture *f = *state;
    add_address(f, "g", 1); /* given by --peers */
    list(f, 1, "abc");
    list(f, 2, "cd");
    assert_known(f, "gabcd");
    list(f, 1, "ag");
    assert_known(f, "gacd");
    assert_int_equal(members_expected(&f->m), 4);
    list(f, 1, "");
    list(f, 2, "");
    assert_known(f, "g");
    for (uint32_t i = 0; i < 3 * ADDRESSES_MAX; i++)
        list(f, 1, i % 2 == 0 ? "ab" : "c");
    assert_known(f, "gc");
}

FIXTURE_TEST(members_end_list_keeps_where_a_member_is)
{
    struct fixture *f = *state;
    struct member *m = add(f, "member");
    list(f, 1, "ab");
    members_set_address(&f->m, m, bytes_text("a"), 1);
    list(f, 1, "");
    assert_known(f, "a");
    assert_int_equal(members_expected(&f->m), 1);
    /* It moves, and its new address is listed before it is heard from. */
    list(f, 1, "b");
    members_set_address(&f->m, m, bytes_text("b"), 1);
    list(f, 1, "b");
    assert_known(f, "b");
}

FIXTURE_TEST(members_end_list_keeps_an_address_that_is_in_use)
{
    struct fixture *f = *state;
    list(f, 1, "a");
    struct address *a = members_next_dial(&f->m, 0);
    list(f, 1, "");
    assert_known(f, "a");
    address_failed(a, 0, &f->random, "refused");
    assert_null(members_next_dial(&f->m, UINT64_MAX));
    list(f, 1, "");
    assert_known(f, "");
}

FIXTURE_TEST(members_list_address_leaves_out_what_cannot_be_dialled)
{
    struct fixture *f = *state;
    char host[ADDRESS_HOST_BYTES + 2] = "";
    memset(host, 'h', sizeof host - 1);
    members_list_address(&f->m, 1, bytes_text("a"), 0, 0);
    members_list_address(&f->m, 1, bytes_text(""), 1, 0);
    members_list_address(&f->m, 1, bytes_text("a b"), 1, 0);
    members_list_address(&f->m, 1, bytes_text(host), 1, 0);
    assert_known(f, "");
}

/* --- dialling ------------------------------------------------------------------------------ */

FIXTURE_TEST(address_failed_backs_off_with_jitter_to_a_limit)
{
    struct fixture *f = *state;
    struct address *a = add_address(f, "host", 1);
    uint32_t backoff = DIAL_BACKOFF_MIN_MS;
    for (uint64_t now = 1000; now < 200000; now += 10000) {
        a->state = ADDRESS_LINKED;
        address_failed(a, now, &f->random, "refused");
        assert_int_equal(a->state, ADDRESS_IDLE);
        assert_int_equal(a->backoff_ms, backoff);
        assert_in_range(a->dial_mono_ms - now, backoff / 2, backoff);
        assert_false(address_is_due(a, a->dial_mono_ms - 1));
        assert_true(address_is_due(a, a->dial_mono_ms));
        backoff = backoff * 2 < DIAL_BACKOFF_MAX_MS ? backoff * 2 : DIAL_BACKOFF_MAX_MS;
    }
    assert_string_equal(a->reason, "refused");
}

FIXTURE_TEST(address_failed_spreads_those_that_fail_together)
{
    struct fixture *f = *state;
    uint64_t first = 0, differ = 0;
    for (uint16_t i = 1; i <= 50; i++) {
        struct address *a = add_address(f, "host", i);
        a->backoff_ms = DIAL_BACKOFF_MAX_MS;
        address_failed(a, 0, &f->random, "");
        first = i == 1 ? a->dial_mono_ms : first;
        differ += a->dial_mono_ms != first;
    }
    assert_true(differ > 40);
}

FIXTURE_TEST(address_is_due_only_while_idle_and_unlinked)
{
    struct fixture *f = *state;
    struct address *a = add_address(f, "host", 1);
    assert_true(address_is_due(a, 0));
    for (int i = ADDRESS_DIALING; i <= ADDRESS_LINKED; i++) {
        a->state = (enum address_state)i;
        assert_false(address_is_due(a, UINT64_MAX));
    }
    a->state = ADDRESS_IDLE;
    a->member = add(f, "a");
    assert_true(address_is_due(a, 0));
    a->member->sender = (struct link *)(void *)f; /* any link: only whether there is one counts */
    assert_false(address_is_due(a, UINT64_MAX));
}

FIXTURE_TEST(address_text_puts_brackets_round_ipv6)
{
    char text[ADDRESS_TEXT_BYTES], host[ADDRESS_HOST_BYTES + 1];
    address_text("host", 80, text);
    assert_string_equal(text, "host:80");
    address_text("::1", 65535, text);
    assert_string_equal(text, "[::1]:65535");
    memset(host, ':', ADDRESS_HOST_BYTES);
    host[ADDRESS_HOST_BYTES] = 0;
    address_text(host, 65535, text);
    assert_int_equal(strlen(text), ADDRESS_HOST_BYTES + 8);
}

FIXTURE_TEST(members_find_unmet_finds_only_whom_nobody_has_met)
{
    struct fixture *f = *state;
    struct address *a = add_address(f, "host", 80), *b = add_address(f, "::1", 81);
    assert_ptr_equal(members_find_unmet(&f->m, bytes_text("host:80")), a);
    assert_ptr_equal(members_find_unmet(&f->m, bytes_text("[::1]:81")), b);
    assert_null(members_find_unmet(&f->m, bytes_text("host:81")));
    assert_null(members_find_unmet(&f->m, bytes_text("host")));
    assert_null(members_find_unmet(&f->m, bytes_text("host:800")));
    assert_null(members_find_unmet(&f->m, bytes_text("")));
    a->member = add(f, "a");
    b->own = true;
    assert_null(members_find_unmet(&f->m, bytes_text("host:80")));
    assert_null(members_find_unmet(&f->m, bytes_text("[::1]:81")));
}

FIXTURE_TEST(member_kept_is_what_survives_a_crash_of_it)
{
    struct fixture *f = *state;
    struct member *a = add(f, "a");
    assert_ptr_equal(member_kept(a), &a->confirmed); /* it restarts empty: another run, then */
    a->keeps_disk = true;
    assert_ptr_equal(member_kept(a), &a->durable);
}
