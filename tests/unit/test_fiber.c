/* The stack of a fiber. */
#include "unit.h"

#include "../../src/script/fiber.h"
#include "kv/base/allocator.h"

static void note_frame(void *address)
{
    *(uintptr_t *)address = (uintptr_t)__builtin_frame_address(0);
}

/* Returns the size of the inaccessible memory directly below the mapping with this address. */
static uintptr_t guard_bytes_below(uintptr_t address)
{
    char line[4096];
    uintptr_t guard_begin = 0, guard_end = 0, found = 0;
    FILE *maps = fopen("/proc/self/maps", "r");
    assert_non_null(maps);
    while (fgets(line, sizeof line, maps) != nullptr) {
        char *rest;
        uintptr_t begin = strtoul(line, &rest, 16), end = strtoul(rest + 1, &rest, 16);
        if (begin <= address && address < end && begin == guard_end)
            found = guard_end - guard_begin;
        if (strncmp(rest, " ---", 4) == 0) {
            guard_begin = begin;
            guard_end = end;
        }
    }
    assert_int_equal(fclose(maps), 0);
    return found;
}

TEST(fiber_has_a_guard_below_its_stack)
{
    struct allocator allocator = allocator_of_c_library();
    uintptr_t frame = 0;
    struct fiber *f = fiber_new(&allocator);
    assert_non_null(f);
    assert_true(fiber_run(f, note_frame, &frame));
    uintptr_t guard_bytes = guard_bytes_below(frame);
    fiber_free(f);
    assert_true(guard_bytes >= 1u << 20);
}
