/* The members file: its text, which list wins, and the corrected map of the shards. */
#include "unit.h"

#include "kv/server/present_file.h"
#include "kv/server/shards_file.h"

static struct options options;
static struct present_file file, copy;

static void configure(void)
{
    options = (struct options){.name = "node1",
                               .cluster = "shop",
                               .advertise = {"10.0.0.1", 8080},
                               .peers = {{"10.0.0.1", 8080}, {"::2", 8080}},
                               .peer_count = 2,
                               .bootstrap_expect = 1};
    present_file_init(&file, &options);
}

static void learn_members(void)
{
    memcpy(file.peers, options.peers, sizeof file.peers);
    file.peers[2] = (struct options_address){"kv3.example", 8081};
    file.peer_count = file.count = 3;
}

enum difference { NONE, ORDER, PEER, EXPECT, NAME, CLUSTER, ADVERTISE };

static void edit(enum difference difference)
{
    const struct options_address first = options.peers[0];
    options.peers[0] = difference == ORDER ? options.peers[1] : first;
    options.peers[1] = difference == ORDER ? first : options.peers[1];
    options.peers[1].port = difference == PEER ? 1 : 8080;
    options.bootstrap_expect = difference == EXPECT ? 4 : 1;
    options.name[0] = difference == NAME ? 'm' : 'n';
    options.cluster[0] = difference == CLUSTER ? 'c' : 's';
    options.advertise.port = difference == ADVERTISE ? 1 : 8080;
}

TEST(present_file_wins_only_if_it_is_the_nodes_own_and_newer_than_the_configuration)
{
    enum state { UNUSABLE, FRESH, LEARNT };
    static const struct {
        enum state state;
        enum difference difference;
        bool is_writable, file_wins, may_begin;
        uint16_t expect; /* the options have 1, and two peers */
    } rows[] = {
        {UNUSABLE, NONE, true, false, false, 1},    {FRESH, NONE, true, false, true, 1},
        {FRESH, NONE, false, false, true, 1},       {FRESH, ADVERTISE, true, false, false, 1},
        {LEARNT, NONE, true, true, true, 3},        {LEARNT, ORDER, true, true, true, 3},
        {LEARNT, NONE, false, true, false, 3},      {LEARNT, PEER, true, false, true, 2},
        {LEARNT, EXPECT, true, true, true, 4},      {LEARNT, PEER, false, false, false, 2},
        {LEARNT, NAME, true, false, false, 1},      {LEARNT, CLUSTER, true, false, false, 1},
        {LEARNT, ADVERTISE, true, false, false, 1},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        configure();
        if (rows[i].state == LEARNT)
            learn_members();
        edit(rows[i].difference);
        const struct present_choice c = present_choose(rows[i].state == UNUSABLE ? nullptr : &file,
                                                       &options, rows[i].is_writable);
        if (c.file_wins != rows[i].file_wins || c.may_begin != rows[i].may_begin ||
            c.expect != rows[i].expect)
            fail_msg("row %zu: wins %d, may begin %d, expects %d", i, c.file_wins, c.may_begin,
                     c.expect);
    }
}

static const char MAP[] = "\xef\xbb\xbf"
                          "a 0-99 a1:1 a2:1 # the first\r\n"
                          "# b - old:1\n"
                          "\n"
                          "b\t100-16383\t[::1]:2";

static bool note(const char *map, const char *shard, const char *addresses)
{
    return present_note_shard(&file, bytes_text(map), bytes_text(shard), bytes_text(addresses));
}

TEST(present_file_reads_what_it_has_written_and_refuses_any_damage)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer text;
    configure();
    learn_members();
    assert_true(note(MAP, "b", "[::2]:2 b2:2"));
    buffer_init(&text, &allocator);
    present_file_put(&file, &text);
    const struct bytes whole = buffer_bytes(&text);
    assert_true(present_file_read(&copy, whole));
    assert_true(copy.owner == file.owner && copy.given.peers == file.given.peers &&
                copy.given.expect == 1 && copy.count == 3);
    assert_string_equal(copy.peers[1].host, "::2");
    assert_string_equal(copy.shards[0].addresses, "[::2]:2 b2:2");
    for (size_t i = 0; i < whole.size; i++) {
        assert_false(present_file_read(&copy, bytes_of(whole.data, i)));
        text.data[i] ^= 1;
        assert_false(present_file_read(&copy, whole));
        text.data[i] ^= 1;
    }
    buffer_close(&text);
}

static void assert_corrected(const char *map, const char *expected)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer text;
    buffer_init(&text, &allocator);
    present_correct_map(&file, bytes_text(map), &text);
    buffer_append(&text, bytes_of("", 1));
    assert_string_equal((const char *)text.data, expected);
    buffer_close(&text);
}

TEST(present_file_replaces_the_addresses_of_a_shard_until_the_operator_does)
{
    configure();
    assert_true(note(MAP, "a", "a2:1 a1:1"));
    assert_corrected(MAP, MAP);
    assert_true(note(MAP, "a", "a2:1 a3:1") && note(MAP, "b", "b2:2"));
    assert_false(note(MAP, "b", "b2:2"));
    assert_corrected(MAP, "\xef\xbb\xbf"
                          "a 0-99 a2:1 a3:1 # the first\r\n# b - old:1\n\nb\t100-16383\tb2:2");
    assert_corrected("a - a2:1 a1:1\nb 0-16383 b9:2\n", "a - a2:1 a3:1\nb 0-16383 b9:2\n");
}

TEST(present_file_takes_no_unknown_shard_and_no_invalid_address)
{
    static const char *const invalid[] = {"", "a3", "a3:1#", "a3:1\nb - x:1", "a3:1 ", "a\033:1"};
    configure();
    assert_false(note(MAP, "c", "c1:1") || note(MAP, "", "c1:1") || note(MAP, "#", "c1:1"));
    for (size_t i = 0; i < sizeof invalid / sizeof invalid[0]; i++)
        assert_false(note(MAP, "a", invalid[i]));
}

#define ONLY_A "a 0-16383 a1:1"

static bool learn(const char *shard, const char *addresses, bool has_slots)
{
    return present_learn_shard(&file, bytes_text(ONLY_A), bytes_text(shard), bytes_text(addresses),
                               has_slots);
}

static void assert_learnt(const char *expected)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer text;
    buffer_init(&text, &allocator);
    present_add_learnt(&file, bytes_text(ONLY_A), &text);
    buffer_append(&text, bytes_of("", 1));
    assert_string_equal((const char *)text.data, expected);
    buffer_close(&text);
}

TEST(present_file_learns_a_shard_unless_its_line_was_deleted)
{
    configure();
    assert_false(learn("a", "a2:1", false) || learn("#", "b1:1", false) ||
                 learn("b 0", "b1:1", false) || learn("b", "b1", false));
    assert_true(learn("b", "b1:1", false));
    assert_learnt("\nb - b1:1\n");
    assert_true(present_follow_map(&file, bytes_text(ONLY_A "\nb - b1:1")));
    assert_false(learn("b", "b1:1 b2:1", false));
    assert_learnt("");
    assert_true(learn("b", "b1:1 b2:1", true));
    assert_learnt("\nb - b1:1 b2:1\n");
}

TEST(present_file_lets_no_other_cluster_take_the_place_of_a_shard_with_slots)
{
    static struct shard_map map;
    static const char given[] = "a 1-16383 a1:1\nb 0 given:1";
    static const struct {
        const char *addresses;
        uint64_t known_id, id;
        enum shard_health health; /* of b1; b2 is down */
        bool has_slots, knows_slots, is_namesake;
    } rows[] = {
        /* the same cluster, as far as the node knows */
        {"new:1 b2:1", 7, 7, SHARD_NODE_LEADS, true, true, false},
        {"new:1", 7, 7, SHARD_NODE_DOWN, true, true, false},
        {"new:1", 0, 8, SHARD_NODE_DOWN, true, true, false},
        {"new:1 b2:1", 0, 8, SHARD_NODE_UNKNOWN, true, true, true},
        /* another one */
        {"b2:1 b1:1", 7, 6, SHARD_NODE_LEADS, true, true, false},
        {"new:1 b1:1", 7, 6, SHARD_NODE_DOWN, true, true, true},
        {"new:1 b1:1", 7, 8, SHARD_NODE_LEADS, true, true, true},
        {"given:1", 7, 8, SHARD_NODE_DOWN, true, true, true},
        {"given:1", 7, 8, SHARD_NODE_LEADS, true, true, true},
        {"new:1", 7, 0, SHARD_NODE_DOWN, true, true, true},
        /* without slots */
        {"new:1", 7, 8, SHARD_NODE_DOWN, false, true, false},
        {"new:1", 7, 0, SHARD_NODE_DOWN, false, true, false},
        {"new:1", 7, 6, SHARD_NODE_DOWN, false, true, true},
        {"new:1", 7, 8, SHARD_NODE_DOWN, false, false, true},
        {"new:1", 7, 8, SHARD_NODE_WAITS, false, true, true},
    };
    char error[SHARDS_FILE_ERROR_BYTES];
    configure();
    assert_true(
        present_note_shard(&file, bytes_text(given), bytes_text("b"), bytes_text("b1:1 b2:1")));
    assert_true(shards_file_read(&map, bytes_text("a 1-16383 a1:1\nb 0 b1:1 b2:1"), "a", error));
    map.nodes[2].health = SHARD_NODE_DOWN;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct bus_announcement a = {bytes_text("b"), bytes_text(rows[i].addresses),
                                     rows[i].known_id};
        (void)present_note_id(&file, &a);
        a.id = rows[i].id;
        map.nodes[1].health = rows[i].health;
        map.shards[1].slot_count = rows[i].has_slots;
        if (present_is_namesake(&file, &map, rows[i].knows_slots, &a) != rows[i].is_namesake)
            fail_msg("row %zu", i);
        if (present_map_confirms(bytes_text(given), &map, &a) !=
            (strcmp(rows[i].addresses, "given:1") == 0 && rows[i].health == SHARD_NODE_DOWN))
            fail_msg("row %zu: the map", i);
    }
}

TEST(present_file_drops_a_learnt_shard_without_slots_after_a_silence)
{
    static struct shard_map map;
    char error[SHARDS_FILE_ERROR_BYTES];
    configure();
    assert_true(learn("b", "b1:1", false) && learn("c", "c1:1", false) && learn("d", "d1:1", true));
    assert_true(shards_file_read(&map, bytes_text("a 1-16383 a1:1\nb - b1:1\nc - c1:1\nd 0 d1:1"),
                                 "a", error));
    map.nodes[1].health = map.nodes[3].health = SHARD_NODE_DOWN;
    map.nodes[2].health = SHARD_NODE_WAITS;
    assert_false(present_drop_silent(&file, &map, 1));
    assert_false(present_drop_silent(&file, &map, PRESENT_SILENCE_MS));
    assert_true(present_drop_silent(&file, &map, 1 + PRESENT_SILENCE_MS));
    assert_learnt("\nd - d1:1\nc - c1:1\n");
    map.shards[3].slot_count = 0;
    assert_false(present_drop_silent(&file, &map, PRESENT_SILENCE_MS + PRESENT_EMPTIED_SILENCE_MS));
    assert_true(
        present_drop_silent(&file, &map, 1 + PRESENT_SILENCE_MS + PRESENT_EMPTIED_SILENCE_MS));
    assert_learnt("\nc - c1:1\n");
}

static void assert_kept(const char *map, const char *expected)
{
    struct allocator allocator = allocator_of_c_library();
    struct buffer out;
    buffer_init(&out, &allocator);
    present_file_put(&file, &out);
    assert_true(present_file_read(&copy, buffer_bytes(&out)));
    buffer_truncate(&out, 0);
    present_drop_removed(&copy, bytes_text(map), &out);
    buffer_append(&out, bytes_of("", 1));
    assert_string_equal(buffer_bytes(&out).data, expected);
    buffer_close(&out);
}

TEST(present_file_omits_a_removed_shard_until_a_later_one_has_its_name)
{
    const char *map =
        "# all\nc 9-16383 c1:1\na 0-3,7 a1:1 # first\r\nb\t-  b1:1 # new\nd 4-6,8 d1:1";
    configure();
    assert_kept(map, map);
    assert_true(present_note_removal(&file, bytes_text("a"), 5));
    assert_true(present_note_removal(&file, bytes_text("d"), 6));
    assert_false(present_note_removal(&file, bytes_text("a"), 5));
    assert_false(present_note_return(&file, bytes_text("a"), 4));
    assert_kept(map, "# all\nc 9-16383 c1:1\nb\t0-3,7,4-6,8  b1:1 # new\n");
    assert_true(present_note_return(&file, bytes_text("a"), 7));
    assert_false(present_note_removal(&file, bytes_text("a"), 5));
    assert_kept(map, "# all\nc 9-16383 c1:1\na 0-3,7,4-6,8 a1:1 # first\r\nb\t-  b1:1 # new\n");
    assert_true(present_note_removal(&file, bytes_text("a"), 8));
    assert_true(present_is_removed(&file, bytes_text("a")));
    assert_int_equal(file.removal_count, 2);
}
