/* The file of --shards, and the map that it gives. */
#include "options_fixture.h"

#include "kv/server/shards_file.h"

#include <stdlib.h>

/* Returns the digest, or 0 and an error. */
static uint64_t digest_of_map(const char *text, char error[SHARDS_FILE_ERROR_BYTES])
{
    struct shard_map *map = calloc(1, sizeof *map);
    assert_non_null(map);
    uint64_t digest = shards_file_read(map, bytes_text(text), "a", error) ? map->digest : 0;
    free(map);
    return digest;
}

TEST(shards_file_says_what_is_wrong)
{
    static const char *const CASES[][2] = {
        {"", "no shard has the slots 0-16383"},
        {"a 0-5,9-16383 h:1", "no shard has the slots 6-8"},
        {"a 0-16383,7 h:1", "line 1: slot 7 belongs to shard a already"},
        {"a 0-16384 h:1", "\"0-16384\": expected slots from 0 to 16383"},
        {"a 9-1 h:1", "expected slots"},
        {"a 0- h:1", "expected slots"},
        {"a h:1", "expected slots"},
        {"a", "expected a name, slots and nodes"},
        {"a 0-16383 # h:1", "expected a name, slots and nodes"},
        {"a 0-16383 h", "\"h\": expected the host and leader port"},
        {"a 0-16383 h:1\n\nb - h:1", "line 3: \"h:1\" is listed already"},
        {"a 0-16383 h:1\na - h:2", "shard a has a line already"},
        {"\x01 0-16383 h:1", "expected a name of"},
        {"b 0-16383 h:1", "the shard of this node, a (--shard)"},
        {"a 0-16383 h:1 h:2 h:3 h:4 h:5 h:6 h:7 h:8 h:9 i:1 i:2 i:3 i:4 i:5 i:6 i:7 i:8",
         "at most 16 nodes"}};
    for (size_t i = 0; i < sizeof CASES / sizeof CASES[0]; i++) {
        char error[SHARDS_FILE_ERROR_BYTES];
        if (digest_of_map(CASES[i][0], error) != 0 || strstr(error, CASES[i][1]) == nullptr)
            fail_msg("%s: got \"%s\"", CASES[i][0], error);
    }
}

TEST(shards_file_has_a_digest_of_its_meaning)
{
    static const char *const OTHERS[] = {
        "a 0-8 h:1 [::1]:2\nb 9-16383 h:3", "a 0-9 h:1\nb 10-16383 h:3 [::1]:2",
        "a 0-9 h:1 [::1]:2\nb 10-16383 h:4", "a 0-9 h:1 [::1]:2\nc 10-16383 h:3",
        "a 0-9 h:1 [::1]:2\nb 10-16383 h:3\nc - h:4"};
    char error[SHARDS_FILE_ERROR_BYTES];
    uint64_t digest = digest_of_map("a 0-9 h:1 [::1]:2\nb 10-16383 h:3", error);
    assert_int_not_equal(digest, 0);
    assert_int_equal(
        digest_of_map("\xef\xbb\xbf# x\r\n b\t10-16383 h:3#y\r\n\na 9,0-8 [::1]:2  h:1\r\n", error),
        digest);
    for (size_t i = 0; i < sizeof OTHERS / sizeof OTHERS[0]; i++) {
        uint64_t other = digest_of_map(OTHERS[i], error);
        assert_true(other != 0 && other != digest);
    }
}

TEST(shards_forget_the_health_of_a_node_that_moves_to_another_shard)
{
    char error[SHARDS_FILE_ERROR_BYTES];
    struct shard_map *maps = calloc(2, sizeof *maps);
    assert_non_null(maps);
    assert_true(shards_file_read(&maps[0], bytes_text("a 0-16383 h:1 h:2\nb - h:3"), "a", error));
    assert_true(shards_file_read(&maps[1], bytes_text("b - h:2 h:3\na 0-16383 h:1"), "a", error));
    for (uint32_t i = 0; i < maps[0].node_count; i++)
        maps[0].nodes[i].health = SHARD_NODE_SERVES;
    shard_map_inherit(&maps[1], &maps[0]);
    assert_int_equal(shard_map_find(&maps[1], "h", 2)->health, SHARD_NODE_UNKNOWN);
    assert_int_equal(shard_map_find(&maps[1], "h", 3)->health, SHARD_NODE_SERVES);
    free(maps);
}

FIXTURE_TEST(shards_need_a_name_and_a_leader_port)
{
    struct fixture *f = *state;
    assert_refused(f, ARGUMENTS("--shards", "map"), nullptr, "--shards without --shard", "both");
    assert_refused(f, ARGUMENTS("--shard", "a"), nullptr, "--shard without --shards", "both");
    assert_refused(f, ARGUMENTS("--shards", "map", "--shard", "a"), nullptr, "--leader-port",
                   "lists");
    assert_accepted(f, NOTHING, ARGUMENTS("KV_SHARDS=4")); /* of another program */
    assert_string_equal(f->o.shards_file, "");
}
