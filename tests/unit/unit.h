/* What every unit test includes: cmocka, what it wants before it, and what cmocka lacks. */
#ifndef UNIT_H
#define UNIT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "kv/base/bytes.h"
#include "kv/base/notice.h"

/* Defines a test, which its program then runs: TEST(store_merge_ignores_an_older_stamp) {…} */
#define TEST(name) TEST_WITH(name, nullptr, nullptr)

/* Defines a test whose `state` comes from the file's set_up, and goes to its tear_down. */
#define FIXTURE_TEST(name) TEST_WITH(name, set_up, tear_down)

/* Defines a test with any of cmocka's set-up and tear-down functions, or NULL. */
#define TEST_WITH(name, set_up, tear_down)                                                         \
    static void name(void **state);                                                                \
    [[gnu::constructor]] static void name##_is_a_test(void)                                        \
    {                                                                                              \
        unit_add(&(struct CMUnitTest){#name, name, set_up, tear_down, nullptr});                   \
    }                                                                                              \
    static void name([[maybe_unused]] void **state)
void unit_add(const struct CMUnitTest *test);

/* The seed of a test on random input: KV_SEED of the environment, else KV_FIRST_SEED, which tests/run.sh sets,
 * else a new one each time. Prints the seed, so that a failure can be repeated. */
uint64_t unit_seed(const char *test);

/* How many rounds a long random test shall run: KV_ROUNDS_PERCENT of `usual`, but at least 10 of them. Without this
 * variable, all of them, or 1 % in valgrind. */
uint64_t unit_rounds(uint64_t usual);

/* There long doubles are doubles, so what depends on them cannot be tested. */
bool unit_in_valgrind(void);

/* Leaves out the test in valgrind. For tests of sizes and times, which take long there, and run code that
 * other tests run, too. */
void unit_skip_in_valgrind(void);

/* Takes all notices. Returns how many of them contain the text. */
uint32_t unit_notices(struct notices *notices, const char *text);

/* Both slices, byte by byte; a failure shows them. */
#define assert_bytes_equal(actual, expected)                                                       \
    unit_assert_bytes((actual), (expected), __FILE__, __LINE__)
#define assert_bytes_are(actual, text)                                                             \
    unit_assert_bytes((actual), bytes_text(text), __FILE__, __LINE__)
void unit_assert_bytes(struct bytes actual, struct bytes expected, const char *file, int line);

#endif
