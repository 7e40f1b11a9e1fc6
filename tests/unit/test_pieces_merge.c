/* Strings that two nodes change at the same time: the rules of include/kv/data/piece.h. */
#include "client.h"

#include "kv/data/piece.h"

#define LINE_BYTES 2048u
#define STEPS      60u

/* Runs a command whose last word is `size` times the letter. */
static void send_text(struct pair *p, uint32_t node, const char *words, char letter, size_t size)
{
    char line[LINE_BYTES] = "";
    size_t used = (size_t)snprintf(line, sizeof line, "%s ", words);
    memset(line + used, letter, size);
    assert_null(strstr(pair_command(p, node, line), "ERROR"));
}

static size_t length_at(struct pair *p, uint32_t node)
{
    return strtoul(pair_command(p, node, "STRLEN k"), nullptr, 10);
}

/* A reply ends at its first zero byte. */
static bool has_zeros(struct pair *p, uint32_t node)
{
    size_t size = length_at(p, node);
    return size > 0 && strlen(pair_command(p, node, "GET k")) != size;
}

static void start(struct pair *p)
{
    for (uint32_t i = 0; i < p->size; i++)
        p->nodes[i].config.eviction_policy = EVICTION_ALLKEYS_LRU;
    pair_start_all(p);
    pair_run(p, 3000);
}

/* Until meet(), no node hears of what the other one writes. */
static void part(struct pair *p)
{
    p->stalled[0][1] = p->stalled[1][0] = true;
}

/* Lets time pass. Commands would wait for a key whose pieces a late delete has ended, so these are removed at once. */
static void pass(struct pair *p, uint64_t ms)
{
    pair_run(p, ms);
    pair_settle(p);
    for (uint32_t i = 0; i < p->size; i++)
        store_free_removed(p->nodes[i].node->replica.store, UINT32_MAX);
}

static void meet(struct pair *p)
{
    p->stalled[0][1] = p->stalled[1][0] = false;
    pass(p, 300);
    /* One node may not have swept a key yet that has just expired. */
    for (unsigned step = 0; step < 20 && !pair_is_equal(p); step++)
        pass(p, PAIR_STEP_MS);
    assert_true(pair_is_equal(p));
}

static void evict(struct pair *p, uint32_t node)
{
    assert_string_equal(pair_command(p, node, "CONFIG SET maxmemory 1"), "OK");
    pass(p, 100);
    assert_string_equal(pair_command(p, node, "CONFIG SET maxmemory 0"), "OK");
}

PAIR_TEST(2, pieces_of_an_append_end_with_the_text_before_them)
{
    static const char *const ENDS[] = {"DEL k", "GETDEL k", "RENAME k done", "SET k fresh",
                                       nullptr};
    struct pair *p = *state;
    start(p);
    for (size_t i = 0; i < 2 * (sizeof ENDS / sizeof ENDS[0]); i++) {
        pair_command(p, 1, "DEL k");
        send_text(p, 1, "APPEND k", 'a', 1500);
        pair_settle(p);
        part(p);
        if (ENDS[i / 2] != nullptr)
            pair_command(p, 0, ENDS[i / 2]);
        else
            evict(p, 0);
        pair_tick(p);
        send_text(p, 1, "APPEND k", 'b', 1500);
        if (i % 2 == 1)
            pair_command(p, 1, "EXPIRE k 1000");
        send_text(p, 1, "APPEND k", 'c', 1500);
        meet(p);
        assert_int_equal(length_at(p, 0), i / 2 == 3 ? strlen("fresh") : 0);
    }
}

PAIR_TEST(2, pieces_end_with_their_text_also_if_its_tombstone_was_dropped)
{
    struct pair *p = *state;
    p->nodes[0].config.tombstone_memory_bytes = 1;
    pair_start_all(p);
    pair_run(p, 3000);
    send_text(p, 1, "APPEND k", 'a', 1500);
    pair_settle(p);
    pair_cut(p, 0, 1);
    pair_reset(p, 0, 1);
    pair_command(p, 0, "DEL k");
    for (size_t sent = 0; sent < 2 * p->nodes[0].config.backlog_bytes; sent += 1500)
        send_text(p, 0, "SET other", 'x', 1500); /* so that the backlog loses the DEL */
    pair_run(p, 20000);
    assert_int_equal(pair_info(p, 0, "tombstones_dropped_unconfirmed"), 1);
    send_text(p, 1, "APPEND k", 'b', 1500);
    pair_heal(p, 0, 1);
    pass(p, 10000);
    client_assert_both(p, "STRLEN k", "0");
}

PAIR_TEST(2, pieces_of_a_long_append_win_against_a_newer_short_one)
{
    struct pair *p = *state;
    start(p);
    send_text(p, 0, "SET k", 'a', 1500);
    pair_settle(p);
    send_text(p, 0, "APPEND k", 'b', 1000);
    pair_tick(p);
    send_text(p, 1, "APPEND k", 'c', 10);
    meet(p);
    assert_int_equal(length_at(p, 1), 2500);
    assert_false(has_zeros(p, 1));
}

PAIR_TEST(2, pieces_that_differ_all_stay_however_short_the_string_is)
{
    static const char *const BEFORE[] = {"DEL k", "SET k @", "SETEX k 1000 @", "SETBIT k 1 1"};
    static const char *const NEAR[] = {"SETBIT k 42 1", "SETRANGE k 5 @", "BITFIELD k SET u8 40 1"};
    static const char *const FAR[] = {"SETBIT k 2048 1", "SETBIT k 100000 1"};
    struct pair *p = *state;
    start(p);
    for (size_t i = 0; i < 48; i++) {
        pair_command(p, 0, "DEL k");
        pair_command(p, 0, BEFORE[i % 4]);
        pair_settle(p);
        bool far_first = i / 24 == 0;
        pair_command(p, 0, far_first ? FAR[i / 12 % 2] : NEAR[i / 4 % 3]);
        pair_tick(p);
        pair_command(p, 1, far_first ? NEAR[i / 4 % 3] : FAR[i / 12 % 2]);
        meet(p);
        client_assert_both(p, "BITCOUNT k", i % 4 == 0 ? "2" : "3");
    }
}

PAIR_TEST(2, pieces_of_a_short_string_stay_if_another_node_changes_its_expiry)
{
    struct pair *p = *state;
    start(p);
    pair_command(p, 0, "SET k abc");
    pair_settle(p);
    pair_command(p, 0, "SETRANGE k 1 X");
    pair_tick(p);
    pair_command(p, 1, "EXPIRE k 1000");
    meet(p);
    client_assert_both(p, "GET k", "aXc");
    client_assert_both(p, "TTL k", "1000");
}

PAIR_TEST(2, pieces_of_a_new_value_keep_its_expiry_if_another_node_changes_the_old_one)
{
    struct pair *p = *state;
    start(p);
    pair_command(p, 0, "SET k old\nSETRANGE k 0 O");
    pair_settle(p);
    pair_command(p, 0, "SETEX k 10 new\nSETRANGE k 0 N");
    pair_tick(p);
    pair_command(p, 1, "EXPIRE k 1000");
    meet(p);
    client_assert_both(p, "GET k", "New");
    client_assert_both(p, "TTL k", "10");
}

/* Changes the text, but never asks for zeros: no range begins after its end. */
static void change_text(struct pair *p, uint32_t node, struct random *r)
{
    static const size_t SIZES[] = {1, 10, 200, PIECE_BYTES, 300, 1500};
    size_t size = SIZES[random_below(r, sizeof SIZES / sizeof SIZES[0])];
    size_t length = length_at(p, node);
    char words[64], letter = (char)('a' + random_below(r, 26));
    switch (length == 0 ? 0 : random_below(r, 4)) {
    case 1:
        snprintf(words, sizeof words, "SETRANGE k %zu", (size_t)random_below(r, length + 1));
        send_text(p, node, words, letter, size);
        break;
    case 2:
        snprintf(words, sizeof words, "BITFIELD k SET u8 #%zu 65",
                 (size_t)random_below(r, length + 1));
        pair_command(p, node, words);
        break;
    default:
        send_text(p, node, "APPEND k", letter, size);
    }
}

static void random_step(struct pair *p, struct random *r)
{
    static const char *const OTHERS[] = {
        "DEL k",         "GETDEL k",      "RENAME k j", "RENAME j k", "COPY k j REPLACE",
        "EXPIRE k 1000", "PEXPIRE k 120", "PERSIST k",  "SET k v",    "COPY j k REPLACE"};
    uint32_t node = (uint32_t)random_below(r, 2);
    uint64_t choice = random_below(r, 40);
    p->now.wall_ms++; /* otherwise both nodes would make the same stamps */
    p->now.mono_ms++;
    if (choice < 16) {
        change_text(p, node, r);
    } else if (choice < 26) {
        pair_command(p, node, OTHERS[choice - 16]);
    } else if (choice < 28) {
        send_text(p, node, choice == 26 ? "SET k" : "PSETEX k 200", 's', 1 + random_below(r, 1500));
    } else if (choice < 29) {
        evict(p, node);
    } else if (choice < 33) {
        pass(p, PAIR_STEP_MS);
    } else {
        p->stalled[node][1 - node] = choice % 2 == 0;
        pass(p, 0);
    }
}

PAIR_TEST(2, pieces_never_leave_a_gap_in_a_text)
{
    struct pair *p = *state;
    struct random r;
    random_init(&r, unit_seed(__func__));
    start(p);
    for (uint64_t round = unit_rounds(200); round > 0; round--) {
        for (unsigned step = 0; step < STEPS; step++) {
            random_step(p, &r);
            if (has_zeros(p, 0) || has_zeros(p, 1))
                fail_msg("zeros in step %u, %u rounds before the end", step, (unsigned)round);
        }
        meet(p);
        assert_false(has_zeros(p, 0));
    }
}

/* --- the expiry of a long string ------------------------------------------------------------- */

#define LONG_BYTES (EXPIRY_REWRITE_BYTES_MAX + 1)

static void set_long(struct pair *p, const char *words)
{
    char line[LONG_BYTES + 32] = "";
    size_t used = (size_t)snprintf(line, sizeof line, "%s ", words);
    memset(line + used, 'v', LONG_BYTES);
    assert_string_equal(pair_command(p, 0, line), "OK");
    pair_settle(p);
}

PAIR_TEST(2, expire_of_a_long_string_does_not_write_the_value_again)
{
    struct pair *p = *state;
    start(p);
    set_long(p, "SETEX k 1");
    assert_answer(p, "EXPIRE k 2", "1"); /* takes the expiry out of the value's record */
    pair_settle(p);
    p->tap_acceptor = 1;
    for (uint32_t i = 0; i < 10; i++) {
        assert_string_equal(pair_command(p, i % 2, "EXPIRE k 3"), "1");
        pass(p, PAIR_STEP_MS);
    }
    assert_in_range(buffer_size(&p->to_acceptor), 1, 2000);
    pass(p, 2500);
    assert_true(length_at(p, 0) == LONG_BYTES && length_at(p, 1) == LONG_BYTES);
    pass(p, 500);
    client_assert_both(p, "EXISTS k", "0");
    pass(p, 10000);
    for (uint32_t i = 0; i < 2; i++)
        assert_int_equal(store_memory_bytes(p->nodes[i].node->replica.store), 0);
}

PAIR_TEST(2, expire_of_a_long_string_merges_like_that_of_a_short_one)
{
    static const struct {
        const char *first, *second;
        long least_ttl, most_ttl;
        size_t size;
    } CASES[] = {
        {"SET k new", "EXPIRE k 50", -1, -1, 3},
        {"SETEX k 900 new", "EXPIRE k 50", 890, 900, 3},
        {"DEL k", "EXPIRE k 50", -2, -2, 0},
        {"EXPIRE k 900", "EXPIRE k 50", 40, 50, LONG_BYTES},
        {"EXPIRE k 1", "EXPIRE k 50", 40, 50, LONG_BYTES},
        {"EXPIRE k 50", "SET k new", -1, -1, 3},
        {"APPEND k x", "EXPIRE k 50", 40, 50, LONG_BYTES + 1},
    };
    struct pair *p = *state;
    start(p);
    for (size_t i = 0; i < 2 * sizeof CASES / sizeof *CASES; i++) {
        set_long(p, i % 2 == 0 ? "SET k" : "SETEX k 200");
        client_write_both(p, CASES[i / 2].first, CASES[i / 2].second);
        for (uint32_t node = 0; node < 2; node++) {
            long ttl = strtol(pair_command(p, node, "TTL k"), nullptr, 10);
            assert_true(ttl >= CASES[i / 2].least_ttl && ttl <= CASES[i / 2].most_ttl);
            assert_int_equal(length_at(p, node), CASES[i / 2].size);
        }
    }
}
