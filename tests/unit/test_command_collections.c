/*/* Commands on keys of any type, with sets, lists and sorted sets. test_command_types.c has hashes. */
#include "client.h"

#include "kv/data/parts.h"
#include "kv/data/score.h"

static void write_part(struct pair *p, struct record *rec)
{
    assert_int_equal(replica_write_part(&p->nodes[0].node->replica, pair_now(p, 0), rec), 0);
}

static void push(struct pair *p, const char *key, enum position_end end, const char *item)
{
    write_part(p, &(struct record){.key = bytes_text(key),
                                   .value = bytes_text(item),
                                   .part = bytes_of(nullptr, (size_t)end),
                                   .kind = RECORD_ITEM});
}

static void push_numbers(struct pair *p, const char *key, int from, int to)
{
    char item[16];
    for (int i = from; i < to; i++) {
        snprintf(item, sizeof item, "%d", i);
        push(p, key, POSITION_RIGHT, item);
    }
}

static void assert_next(struct parts_walk *w, const char *value)
{
    struct part item;
    assert_true(parts_next(w, &item));
    assert_bytes_are(item.value, value);
}

/* A list of numbers, perhaps with an item before and after them. */
struct wanted {
    const char *first;
    int from, to;
    const char *last;
};

static void assert_list(struct pair *p, uint8_t database, const char *key, struct wanted items)
{
    struct parts list = {.store = p->nodes[0].node->replica.store, .kind = RECORD_ITEM};
    struct part item;
    char number[16];
    assert_true(parts_use(&list, database, bytes_text(key), pair_now(p, 0).wall_ms));
    struct parts_walk w = parts_walk(&list, 0);
    if (items.first != nullptr)
        assert_next(&w, items.first);
    for (int i = items.from; i < items.to; i++) {
        snprintf(number, sizeof number, "%d", i);
        assert_next(&w, number);
    }
    if (items.last != nullptr)
        assert_next(&w, items.last);
    assert_false(parts_next(&w, &item));
}

static void add_member(struct pair *p, const char *key, const char *name)
{
    write_part(p, &(struct record){
                      .key = bytes_text(key), .part = bytes_text(name), .kind = RECORD_MEMBER});
}

static void add_score(struct pair *p, const char *key, const char *name, double score)
{
    uint8_t stored[SCORE_BYTES];
    write_part(p, &(struct record){.key = bytes_text(key),
                                   .part = bytes_text(name),
                                   .value = score_write(score, stored),
                                   .kind = RECORD_SCORE});
}

static void assert_encoding(struct pair *p, const char *key, const char *encoding)
{
    char words[40], answer[40];
    snprintf(words, sizeof words, "OBJECT ENCODING %s", key);
    snprintf(answer, sizeof answer, "$%zu\r\n%s", strlen(encoding), encoding);
    assert_resp(p, words, answer);
}

CLIENT_TEST(commands_on_all_keys_know_all_types)
{
    struct pair *p = *state;
    char name[80];
    pair_start(p, 0);
    push(p, "l", POSITION_RIGHT, "a");
    add_member(p, "s", "1");
    add_score(p, "z", "a", 1);
    assert_true(client_is_refused(p, "GET z", "the key holds a zset"));
    assert_resp(p, "TYPE l", "+list");
    assert_resp(p, "TYPE s", "+set");
    assert_resp(p, "TYPE z", "+zset");
    assert_resp(p, "SCAN 0 TYPE zset", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nz");
    assert_resp(p, "DBSIZE", ":3");
    assert_encoding(p, "l", "listpack");
    assert_encoding(p, "s", "intset");
    assert_encoding(p, "z", "listpack");
    add_member(p, "s", "a");
    assert_encoding(p, "s", "listpack");
    for (int i = 0; i < 128; i++) {
        snprintf(name, sizeof name, "%d", i);
        add_score(p, "z", name, i);
        add_member(p, "s", name);
        snprintf(name, sizeof name, "%064d", i);
        push(p, "l", POSITION_RIGHT, name);
    }
    assert_encoding(p, "z", "skiplist");
    assert_encoding(p, "s", "hashtable");
    assert_encoding(p, "l", "quicklist");
}

CLIENT_TEST(memory_usage_counts_members_and_items)
{
    struct pair *p = *state;
    char name[16];
    pair_start(p, 0);
    struct store *s = p->nodes[0].node->replica.store;
    for (const char *key = "lsz"; *key != 0; key++) {
        uint64_t before = store_memory_bytes(s);
        const char text[] = {*key, 0};
        for (int i = 0; i < 20000; i++) {
            snprintf(name, sizeof name, "%d", i);
            if (*key == 'l')
                push(p, text, POSITION_RIGHT, name);
            else if (*key == 's')
                add_member(p, text, name);
            else
                add_score(p, text, name, i);
        }
        uint64_t memory = store_memory_bytes(s) - before;
        snprintf(name, sizeof name, "MEMORY USAGE %c", *key);
        assert_in_range(strtoull(client_send(p, name) + 1, nullptr, 10), memory * 9 / 10,
                        memory * 11 / 10);
    }
}

CLIENT_TEST(a_copied_list_keeps_its_order_and_both_ends)
{
    struct pair *p = *state;
    pair_start(p, 0);
    push_numbers(p, "l", 1, 50);
    push(p, "l", POSITION_LEFT, "0");
    assert_resp(p, "COPY l m", ":1");
    push(p, "m", POSITION_RIGHT, "last");
    push(p, "m", POSITION_LEFT, "first");
    assert_list(p, 0, "m", (struct wanted){"first", 0, 50, "last"});
    assert_resp(p, "RENAME l m", "+OK");
    assert_list(p, 0, "m", (struct wanted){nullptr, 0, 50, nullptr});
    assert_resp(p, "MOVE m 3", ":1");
    push(p, "other", POSITION_RIGHT, "7");
    assert_resp(p, "SWAPDB 0 3", "+OK");
    push(p, "m", POSITION_LEFT, "first");
    assert_list(p, 0, "m", (struct wanted){"first", 0, 50, nullptr});
    assert_list(p, 3, "other", (struct wanted){nullptr, 7, 8, nullptr});
    assert_resp(p, "DBSIZE", ":1");
}

/* Runs lines as another client. Returns whether it has this output; "" = it waits. */
static bool other_gets(struct pair *p, struct session *other, const char *lines, const char *output)
{
    session_read(other, pair_now(p, 0), bytes_text(lines));
    bool same = bytes_equal(buffer_bytes(session_output(other)), bytes_text(output));
    buffer_consume(session_output(other), buffer_size(session_output(other)));
    return same;
}

CLIENT_TEST(a_waiting_client_sees_a_renamed_key_whole)
{
    struct pair *p = *state;
    struct session other;
    char name[16];
    pair_start(p, 0);
    session_init(&other, &p->nodes[0].node->clients);
    for (int i = 0; i < 5000; i++) {
        snprintf(name, sizeof name, "%d", i);
        add_score(p, "y", name, i);
    }
    assert_true(other_gets(p, &other, "BZPOPMIN z 0\n", ""));
    assert_resp(p, "RENAME y z", "+OK");
    assert_resp(p, "ZCARD z", ":4999");
    assert_true(other_gets(p, &other, "", "3\nz\n0\n0\n"));
    session_close(&other);
}

CLIENT_TEST(a_large_list_is_renamed_without_a_third_copy)
{
    struct pair *p = *state;
    pair_start(p, 0);
    uint64_t before = p->allocator.live_bytes;
    push_numbers(p, "l", 0, 50000);
    p->allocator.limit_bytes = p->allocator.live_bytes + (p->allocator.live_bytes - before) * 3 / 2;
    assert_resp(p, "RENAME l m", "+OK");
    p->allocator.limit_bytes = 0;
    assert_list(p, 0, "m", (struct wanted){nullptr, 0, 50000, nullptr});
    assert_resp(p, "EXISTS l", ":0");
}

CLIENT_TEST(sets_and_sorted_sets_are_copied_whole)
{
    struct pair *p = *state;
    struct store *s;
    char name[16];
    pair_start(p, 0);
    s = p->nodes[0].node->replica.store;
    for (int i = 0; i < 5000; i++) {
        snprintf(name, sizeof name, "%d", i);
        add_member(p, "s", name);
        add_score(p, "z", name, -i);
    }
    for (const char *const *key = (const char *const[]){"s", "z", nullptr}; *key != nullptr;
         key++) {
        struct parts parts = {.store = s, .kind = **key == 's' ? RECORD_MEMBER : RECORD_SCORE};
        struct part part;
        snprintf(name, sizeof name, "COPY %s c", *key);
        assert_resp(p, name, ":1");
        assert_true(parts_use(&parts, 0, bytes_text("c"), pair_now(p, 0).wall_ms));
        assert_int_equal(parts_count(&parts), 5000);
        assert_true(parts_find(&parts, bytes_text("4999"), &part));
        if (parts.kind == RECORD_SCORE) {
            struct parts ranked = parts_by_score(&parts);
            struct parts_walk w = parts_walk(&ranked, 0);
            assert_true(parts_next(&w, &part));
            assert_bytes_are(part.name, "4999");
        }
        assert_resp(p, "DEL c", ":1");
    }
}

CLIENT_TEST(xpending_counts_for_each_consumer_without_reading_all_its_entries)
{
    struct pair *p = *state;
    char line[64];
    pair_start(p, 0);
    assert_answer(p, "XGROUP CREATE s g 0 MKSTREAM", "OK");
    for (unsigned i = 1; i <= 300; i++) {
        (void)snprintf(line, sizeof line, "XADD s %u-0 f v", i);
        pair_command(p, 0, line);
        (void)snprintf(line, sizeof line, "XREADGROUP GROUP g %c STREAMS s >",
                       i == 300 ? 'c' : "dbbaed"[i % 6]);
        pair_command(p, 0, line);
    }
    const struct store *s = p->nodes[0].node->replica.store;
    uint64_t steps = store_steps(s);
    assert_resp(p, "XPENDING s g",
                "*4\r\n:300\r\n$3\r\n1-0\r\n$5\r\n300-0\r\n*5\r\n"
                "*2\r\n$1\r\na\r\n$2\r\n50\r\n*2\r\n$1\r\nb\r\n$3\r\n100\r\n"
                "*2\r\n$1\r\nc\r\n$1\r\n1\r\n*2\r\n$1\r\nd\r\n$2\r\n99\r\n"
                "*2\r\n$1\r\ne\r\n$2\r\n50");
    assert_in_range(store_steps(s) - steps, 1, 10);
}
