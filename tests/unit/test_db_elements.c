/* What kv/db/elements.h promises to the author of a command. */
#include "client.h"

#include "kv/db/elements.h"

struct writing_node {
    struct command_call call;
    struct reply reply;
    struct buffer out;
};

/* Begins a call that has the flags of this command. */
static void author_begin(struct writing_node *a, struct pair *p, const char *command)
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
    struct writing_node a;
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
    struct writing_node a;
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
    struct writing_node a;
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

/* Reads a range in both ways. */
static void assert_texts_like_elements(struct db_elements *e, struct db_range range,
                                       enum db_order order, enum db_texts which)
{
    struct db_walk one = db_elements_walk(e, range, order), many = one;
    struct bytes texts[DB_TEXTS_MAX];
    struct db_element element;
    for (size_t count; (count = db_elements_next_texts(&many, which, texts)) > 0;) {
        for (size_t i = 0; i < count;) {
            assert_true(db_elements_next(&one, &element));
            assert_true(which == DB_VALUES || bytes_equal(texts[i++], element.name));
            assert_true(which == DB_NAMES || bytes_equal(texts[i++], element.value));
        }
        assert_int_equal(many.left, one.left);
    }
    assert_int_equal(one.left, 0);
}

CLIENT_TEST(db_elements_next_texts_reads_the_same_as_next)
{
    static const struct {
        const char *key, *format;
        enum db_type type;
        enum db_texts which;
    } KINDS_READ[] = {{"h", "HSET h %u %0*u", DB_HASH, DB_PAIRS},
                      {"s", "SADD s %u%0*u", DB_SET, DB_NAMES},
                      {"l", "RPUSH l %u%0*u", DB_LIST, DB_VALUES},
                      {"z", "ZADD z %u %0*u", DB_ZSET, DB_NAMES}};
    struct pair *p = *state;
    struct writing_node a;
    struct db_elements e;
    char line[400];
    pair_start(p, 0);
    author_begin(&a, p, "HGETALL");
    for (size_t k = 0; k < sizeof KINDS_READ / sizeof KINDS_READ[0]; k++) {
        for (unsigned i = 0; i < 300; i++) {
            snprintf(line, sizeof line, KINDS_READ[k].format, i, i % 100 == 99 ? 300 : 1, i);
            client_send(p, line);
        }
        snprintf(line, sizeof line, "EXPIRE %s 100", KINDS_READ[k].key);
        assert_resp(p, line, ":1");
        assert_true(
            db_elements_open(&a.call, bytes_text(KINDS_READ[k].key), KINDS_READ[k].type, &e));
        assert_texts_like_elements(&e, DB_ALL, DB_FORWARD, KINDS_READ[k].which);
        assert_texts_like_elements(&e, (struct db_range){7, 170}, DB_FORWARD, KINDS_READ[k].which);
        assert_texts_like_elements(&e, (struct db_range){7, 170}, DB_BACKWARD, KINDS_READ[k].which);
    }
    buffer_close(&a.out);
}

CLIENT_TEST(db_elements_put_words_allocates_the_page_of_a_new_key_once)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_resp(p, "HSET warm a 1 b 2 c 3 d 4 e 5 f 6 g 7 h 8", ":8");
    uint64_t before = p->allocator.calls;
    assert_resp(p, "HSET one a 1", ":1");
    uint64_t for_one = p->allocator.calls - before;
    before = p->allocator.calls;
    assert_resp(p, "HSET all a 1 b 2 c 3 d 4 e 5 f 6 g 7 h 8", ":8");
    assert_in_range(p->allocator.calls - before, 1, for_one + 1);
}
