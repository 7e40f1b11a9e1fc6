/* Glob patterns, as KEYS, SCAN, CONFIG GET and COMMAND LIST take them. */
#include "failing_allocator.h"
#include "unit.h"

#include "kv/base/glob.h"
#include "kv/base/random.h"

static bool matches_bytes(struct bytes pattern, struct bytes text)
{
    struct failing_allocator allocator;
    struct glob glob;
    failing_allocator_init(&allocator);
    assert_true(glob_init(&glob, pattern, false, &allocator.allocator));
    bool matched = glob_matches(&glob, text);
    glob_close(&glob);
    assert_int_equal(allocator.live, 0);
    return matched;
}

static bool matches(const char *pattern, const char *text)
{
    return matches_bytes(bytes_text(pattern), bytes_text(text));
}

TEST(glob_knows_stars_and_question_marks)
{
    assert_true(matches("", "") && !matches("", "a") && !matches("a", ""));
    assert_true(matches("*", "") && matches("*", "anything") && matches("**", "x"));
    assert_true(matches("user:*", "user:") && matches("user:*", "user:10"));
    assert_false(matches("user:*", "use"));
    assert_true(matches("*:10", "user:10") && !matches("*:10", "user:100"));
    assert_true(matches("a*b*c", "a--b--b--c") && !matches("a*b*c", "a--c--b"));
    assert_true(matches("a?c", "abc") && !matches("a?c", "ac") && !matches("?", ""));
}

TEST(glob_knows_classes)
{
    assert_true(matches("k[0-9]", "k5") && !matches("k[0-9]", "kx"));
    assert_true(matches("k[9-0]", "k5"));
    assert_true(matches("[abc]", "b") && !matches("[abc]", "d"));
    assert_true(matches("[^abc]", "d") && !matches("[^abc]", "b"));
    assert_true(matches("[\\]]", "]") && matches("[a\\-z]", "-") && !matches("[a\\-z]", "b"));
}

TEST(glob_classes_end_where_those_of_redis_end)
{
    assert_true(!matches("[]]", "]") && !matches("[]", "a"));
    assert_true(matches("[^]]", "x]") && matches("[^]]", "]]") && !matches("[^]]", "]"));
    assert_true(matches("[b-]", "a") && matches("[b-]", "]") && !matches("[b-]", "-"));
    assert_true(matches("[ab", "b") && matches("[a-", "-") && matches("[^", "x"));
}

TEST(glob_takes_the_byte_after_a_backslash_literally)
{
    assert_true(matches("\\*", "*") && !matches("\\*", "x"));
    assert_true(matches("a\\?b", "a?b") && !matches("a\\?b", "axb"));
    assert_true(matches("\\\\", "\\") && matches("\\", "\\"));
    assert_true(matches("\\[a]", "[a]"));
}

TEST(glob_survives_a_class_that_does_not_end)
{
    static const char *const GLOBS[] = {"[", "[^", "[a", "[a-", "[\\", "[]", "[^]", "a[", "*["};
    for (size_t i = 0; i < sizeof GLOBS / sizeof GLOBS[0]; i++) {
        size_t size = strlen(GLOBS[i]);
        uint8_t *copy = malloc(size);
        memcpy(copy, GLOBS[i], size);
        matches_bytes(bytes_of(copy, size), bytes_text("a"));
        matches_bytes(bytes_of(copy, size), bytes_text("aa]["));
        free(copy);
    }
}

/* Obviously right, and exponential. */
static bool plain_match(const char *glob, const char *text)
{
    if (*glob == 0)
        return *text == 0;
    if (*glob == '*')
        return plain_match(glob + 1, text) || (*text != 0 && plain_match(glob, text + 1));
    return *text != 0 && (*glob == '?' || *glob == *text) && plain_match(glob + 1, text + 1);
}

TEST(glob_agrees_with_a_plain_matcher)
{
    struct random random;
    random_init(&random, unit_seed(__func__));
    for (uint64_t round = unit_rounds(50000); round > 0; round--) {
        char glob[10] = {}, text[12] = {};
        for (uint64_t i = random_below(&random, sizeof glob); i > 0; i--)
            glob[i - 1] = "ab?*"[random_below(&random, 4)];
        for (uint64_t i = random_below(&random, sizeof text); i > 0; i--)
            text[i - 1] = "ab"[random_below(&random, 2)];
        if (matches(glob, text) != plain_match(glob, text))
            fail_msg("glob %s, text %s", glob, text);
    }
}

TEST(glob_of_many_stars_takes_bounded_time)
{
    char glob[2001], text[20001];
    for (size_t i = 0; i < 2000; i++)
        glob[i] = i % 2 == 0 ? '*' : 'a';
    memset(text, 'a', 20000);
    glob[2000] = text[20000] = 0;
    text[19999] = 'b';
    assert_false(matches(glob, text));
}

TEST(glob_of_any_size_takes_little_memory_and_time)
{
    unit_skip_in_valgrind();
    static const char *const PARTS[] = {"*", "a", "?", "[ab]", "[\\a\\b", "*a"};
    size_t size = 16u << 20;
    char *pattern = malloc(size), *text = malloc(GLOB_TEXT_BYTES_MAX);
    memset(text, 'a', GLOB_TEXT_BYTES_MAX);
    for (size_t i = 0; i < sizeof PARTS / sizeof PARTS[0]; i++) {
        struct failing_allocator allocator;
        struct glob glob;
        size_t part = strlen(PARTS[i]);
        for (size_t at = 0; at < size; at++)
            pattern[at] = PARTS[i][at % part];
        failing_allocator_init(&allocator);
        allocator.limit_bytes = 16u << 20;
        assert_true(glob_init(&glob, bytes_of(pattern, size), false, &allocator.allocator));
        assert_int_equal(glob_matches(&glob, bytes_of(text, GLOB_TEXT_BYTES_MAX)), i == 0);
        glob_close(&glob);
    }
    memset(pattern, 'a', GLOB_TEXT_BYTES_MAX);
    assert_true(
        matches_bytes(bytes_of(pattern, GLOB_TEXT_BYTES_MAX), bytes_of(text, GLOB_TEXT_BYTES_MAX)));
    free(pattern);
    free(text);
}

TEST(glob_ignores_the_case_if_asked)
{
    struct failing_allocator allocator;
    struct glob glob;
    failing_allocator_init(&allocator);
    assert_true(glob_init(&glob, bytes_text("MAX[A-M]*\\Y"), true, &allocator.allocator));
    assert_true(glob_matches(&glob, bytes_text("maxmemory")));
    assert_false(glob_matches(&glob, bytes_text("maxnemory")));
    glob_close(&glob);
}

TEST(glob_tells_that_memory_is_missing)
{
    struct failing_allocator allocator;
    struct glob glob;
    failing_allocator_init(&allocator);
    failing_allocator_arm(&allocator, 1);
    assert_false(glob_init(&glob, bytes_text("a*"), false, &allocator.allocator));
    glob_close(&glob);
    assert_int_equal(allocator.live, 0);
}
