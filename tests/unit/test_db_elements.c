/* What kv/db/elements.h promises to the author of a command. */
#include "client.h"

#include "kv/db/elements.h"

struct author {
    struct command_call call;
    struct reply reply;
    struct buffer out;
};

/* Begins a call that has the flags of this command. */
static void author_begin(struct author *a, struct pair *p, const char *command)
{
    struct node *node = p->nodes[0].node;
    buffer_init(&a->out, &p->allocator.allocator);
    reply_init(&a->reply, &a->out, REPLY_RESP2);
    a->call =
        (struct command_call){.clients = &node->clients,
                              .replica = &node->replica,
                              .session = &p->nodes[0].session,
                              .command = command_find(&node->clients.commands, bytes_text(command)),
                              .now = pair_now(p, 0),
                              .reply = &a->reply};
}

CLIENT_TEST(db_elements_stay_right_across_writes)
{
    struct pair *p = *state;
    struct author a;
    struct db_elements one, other;
    pair_start(p, 0);
    author_begin(&a, p, "RPUSH");
    assert_true(db_elements_open(&a.call, bytes_text("l"), DB_LIST, &one));
    assert_true(db_elements_open(&a.call, bytes_text("l"), DB_LIST, &other));
    for (uint64_t i = 0; i < 1000; i++) {
        assert_int_equal(db_elements_count(&other), i);
        assert_true(db_list_insert(&one, i / 2, bytes_text("item")));
    }
    assert_true(db_elements_remove_range(&other, (struct db_range){0, 1000}, DB_BACKWARD));
    assert_false(db_elements_exist(&one));
    buffer_close(&a.out);
}

CLIENT_TEST(db_elements_write_what_was_just_read)
{
    struct pair *p = *state;
    struct author a;
    struct db_elements hash;
    struct db_element field;
    char value[301] = "", line[320];
    pair_start(p, 0);
    memset(value, 'v', sizeof value - 1);
    snprintf(line, sizeof line, "HSET h 0 %s", value);
    assert_answer(p, line, "1");
    author_begin(&a, p, "HSET");
    assert_true(db_elements_open(&a.call, bytes_text("h"), DB_HASH, &hash));
    for (unsigned i = 1; i <= 100; i++) {
        field = db_elements_at(&hash, db_elements_count(&hash) - 1);
        snprintf(line, sizeof line, "%u", i);
        assert_true(db_elements_put(&hash, bytes_text(line), field.value));
    }
    while (db_elements_exist(&hash)) {
        field = db_elements_at(&hash, 0);
        assert_bytes_are(field.value, value);
        assert_true(db_elements_remove(&hash, &field));
    }
    assert_answer(p, "EXISTS h", "0");
    buffer_close(&a.out);
}

CLIENT_TEST(db_elements_replace_half_a_reply_by_an_error)
{
    struct pair *p = *state;
    struct author a;
    struct db_elements set;
    struct buffer copies = {.failed = true, .allocator = &p->allocator.allocator};
    pair_start(p, 0);
    author_begin(&a, p, "SPOP");
    assert_true(db_elements_open(&a.call, bytes_text("s"), DB_SET, &set));
    reply_list(&a.reply, 2);
    assert_false(db_elements_remove_copies(&set, &copies));
    assert_bytes_are(buffer_bytes(&a.out), "-ERR out of memory\r\n");
    buffer_close(&a.out);
}
