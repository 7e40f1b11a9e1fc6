/* The reader of ACL files, and the log of refusals. tests/cluster/security compares the replies of ACL with Redis. */
#include "client.h"

#include "kv/client/clients.h"

static void deny(struct denials *log, const char *key, uint64_t ms)
{
    denials_add(log,
                &(struct denial){.reason = ACCESS_REFUSES_KEY,
                                 .object = bytes_text(key),
                                 .user_name = bytes_text("bob"),
                                 .now = {.mono_ms = ms, .wall_ms = ms}},
                128);
}

static const struct denial_entry *newest_denial(const struct denials *log)
{
    return container_of(log->entries.next, struct denial_entry, all);
}

CLIENT_TEST(acl_log_folds_a_refusal_until_it_has_rested_for_a_minute)
{
    struct pair *p = *state;
    struct denials log;
    denials_init(&log, &p->allocator.allocator);
    deny(&log, "a", 1);
    deny(&log, "b", 2);
    deny(&log, "a", 1 + DENIALS_FOLD_MS);
    assert_true(log.length == 2 && newest_denial(&log)->id == 0);
    assert_true(newest_denial(&log)->count == 2 && newest_denial(&log)->created_ms == 1);
    deny(&log, "a", 2 + 2 * DENIALS_FOLD_MS);
    assert_true(log.length == 3 && newest_denial(&log)->id == 2 && newest_denial(&log)->count == 1);
    denials_shorten(&log, 0);
}

CLIENT_TEST(acl_log_cuts_long_keys_and_counts_even_without_memory)
{
    struct pair *p = *state;
    struct denials log;
    char key[2 * DENIALS_TEXT_BYTES_MAX] = "";
    memset(key, 'k', sizeof key - 1);
    denials_init(&log, &p->allocator.allocator);
    deny(&log, key, 1);
    assert_int_equal(newest_denial(&log)->object.size, DENIALS_TEXT_BYTES_MAX);
    failing_allocator_arm(&p->allocator, 1);
    deny(&log, "a", 1);
    assert_true(log.length == 1 && log.counts[ACCESS_REFUSES_KEY] == 2);
    denials_shorten(&log, 0);
}

CLIENT_TEST(acl_file_is_read_whole_or_reports_a_failed_allocation)
{
    struct pair *p = *state;
    bool is_read = false;
    pair_start(p, 0);
    for (uint64_t n = 1; !is_read; n++) {
        struct failing_allocator allocator;
        struct users users = {};
        struct acl_reader reader = {&users, &allocator.allocator,
                                    &p->nodes[0].node->clients.commands};
        failing_allocator_init(&allocator);
        failing_allocator_arm(&allocator, n);
        is_read = acl_read_file(&reader, bytes_text("user a on >x ~a +get (+set ~b)\nuser b &c"));
        if (is_read)
            assert_true(user_has_channel(users.of_files.newest, bytes_text("c"), CHANNEL_BY_NAME));
        else
            assert_non_null(strstr(reader.error, "out of memory"));
        users_close(&users);
    }
}
