/* Seeds and byte comparisons for the tests. */
#include "unit.h"

#include <time.h>

uint64_t unit_seed(const char *test)
{
    const char *given = getenv("KV_SEED");
    if (given == nullptr)
        given = getenv("KV_FIRST_SEED");
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    uint64_t seed = (uint64_t)now.tv_sec * 1000000007u + (uint64_t)now.tv_nsec;
    if (given != nullptr)
        seed = strtoull(given, nullptr, 0);
    print_message("%s: KV_SEED=%llu\n", test, (unsigned long long)seed);
    return seed;
}

bool unit_in_valgrind(void)
{
    const char *preloaded = getenv("LD_PRELOAD");
    return preloaded != nullptr && strstr(preloaded, "vgpreload") != nullptr;
}

void unit_skip_in_valgrind(void)
{
    if (unit_in_valgrind())
        skip();
}

uint64_t unit_rounds(uint64_t usual)
{
    const char *given = getenv("KV_ROUNDS_PERCENT");
    uint64_t percent = given != nullptr     ? strtoull(given, nullptr, 10)
                       : unit_in_valgrind() ? 1
                                            : 100;
    uint64_t share = usual * percent / 100, least = usual < 10 ? usual : 10;
    return share > least ? share : least;
}

static void show(const char *what, struct bytes bytes)
{
    print_error("%s %zu bytes: ", what, bytes.size);
    for (size_t i = 0; i < bytes.size && i < 200; i++) {
        uint8_t c = bytes.data[i];
        print_error(c >= ' ' && c <= '~' && c != '\\' ? "%c" : "\\x%02x", c);
    }
    print_error("\n");
}

void unit_assert_bytes(struct bytes actual, struct bytes expected, const char *file, int line)
{
    if (bytes_equal(actual, expected))
        return;
    show("actual  ", actual);
    show("expected", expected);
    _fail(file, line);
}

uint32_t unit_notices(struct notices *notices, const char *text)
{
    struct notice notice;
    uint32_t count = 0;
    while (notice_take(notices, &notice))
        count += strstr(notice.text, text) != nullptr;
    return count;
}
