/* The registers of HyperLogLogs, and the strings that clients see of them. */
#include "unit.h"

#include "kv/base/random.h"
#include "kv/data/registers.h"

/* Makes a share with random registers, and raises those of the model. */
static void random_share(struct random *random, unsigned value_max, struct registers *share,
                         uint8_t model[REGISTERS_PER_PAGE])
{
    uint8_t own[REGISTERS_PER_PAGE] = {};
    share->size = 0;
    for (uint64_t left = random_below(random, 1u << random_below(random, 10)); left > 0; left--) {
        unsigned index = (unsigned)random_below(random, REGISTERS_PER_PAGE);
        own[index] = (uint8_t)(1 + random_below(random, value_max));
        registers_set(share, index, own[index]);
    }
    for (unsigned i = 0; i < REGISTERS_PER_PAGE; i++) {
        assert_int_equal(registers_get(bytes_of(share->bytes, share->size), i), own[i]);
        model[i] = hll_greater(model[i], own[i]);
    }
}

static void apply_random_share(struct random *random, unsigned value_max, struct buffer *string,
                               uint8_t model[HLL_REGISTERS])
{
    uint8_t at[REGISTERS_NAME_BYTES], read[HLL_REGISTERS] = {};
    struct registers share;
    unsigned page = (unsigned)random_below(random, REGISTERS_PAGES);
    random_share(random, value_max, &share, model + (size_t)page * REGISTERS_PER_PAGE);
    struct bytes name = registers_name(page, 1, at), value = bytes_of(share.bytes, share.size);
    assert_true(registers_are_valid(name, &value));
    registers_apply(string, name, value);
    assert_true(hll_string_is_valid(buffer_bytes(string)));
    hll_string_read(buffer_bytes(string), read);
    assert_memory_equal(read, model, HLL_REGISTERS);
    unsigned index = (unsigned)random_below(random, HLL_REGISTERS);
    assert_int_equal(hll_string_get(buffer_bytes(string), index), model[index]);
}

TEST(registers_give_a_string_with_the_maximum_of_all_shares)
{
    struct allocator allocator = allocator_of_c_library();
    struct random random;
    random_init(&random, 1);
    for (unsigned value_max = 1; value_max <= HLL_REGISTER_MAX; value_max += 31) {
        uint8_t model[HLL_REGISTERS] = {};
        struct buffer string;
        buffer_init(&string, &allocator);
        for (unsigned i = 0; i < 200; i++)
            apply_random_share(&random, value_max, &string, model);
        assert_int_equal(buffer_size(&string), 12304);
        buffer_close(&string);
    }
}

TEST(registers_written_at_once_have_the_bytes_of_those_set_one_by_one)
{
    struct random random;
    random_init(&random, 3);
    for (unsigned round = 0; round < 2000; round++) {
        uint8_t page[REGISTERS_PER_PAGE] = {};
        struct registers one_by_one, at_once;
        random_share(&random, HLL_REGISTER_MAX, &one_by_one, page);
        registers_write(&at_once, page);
        assert_int_equal(at_once.size, one_by_one.size);
        assert_memory_equal(at_once.bytes, one_by_one.bytes, at_once.size);
    }
}

TEST(registers_replace_a_damaged_string)
{
    struct allocator allocator = allocator_of_c_library();
    struct random random;
    random_init(&random, 2);
    for (unsigned round = 0; round < 500; round++) {
        uint8_t model[HLL_REGISTERS] = {};
        struct buffer string, damaged;
        buffer_init(&string, &allocator);
        buffer_init(&damaged, &allocator);
        apply_random_share(&random, 32, &string, model);
        if (round % 2 == 0)
            buffer_truncate(&string, random_below(&random, buffer_size(&string)));
        else
            string.data[random_below(&random, buffer_size(&string))] = (uint8_t)round;
        buffer_append(&damaged, buffer_bytes(&string));
        memset(model, 0, sizeof model);
        if (hll_string_is_valid(buffer_bytes(&damaged)))
            hll_string_read(buffer_bytes(&damaged), model);
        apply_random_share(&random, 32, &damaged, model);
        buffer_close(&string);
        buffer_close(&damaged);
    }
}

static bool is_valid_value(const char *text, size_t size)
{
    uint8_t at[REGISTERS_NAME_BYTES];
    struct bytes value = bytes_of(text, size);
    return registers_are_valid(registers_name(0, 1, at), &value);
}

TEST(registers_from_a_disk_or_a_peer_are_checked)
{
    uint8_t at[REGISTERS_NAME_BYTES];
    char pairs[REGISTERS_DENSE_BYTES + 2];
    for (size_t i = 0; i < sizeof pairs; i++)
        pairs[i] = (char)(i % 2 == 0 ? i / 2 : 1);
    assert_true(registers_are_valid(registers_name(REGISTERS_PAGES - 1, 1, at), nullptr));
    assert_false(registers_are_valid(registers_name(REGISTERS_PAGES, 1, at), nullptr));
    assert_false(registers_are_valid(bytes_text("\1short"), nullptr));
    assert_true(is_valid_value("", 0) && is_valid_value("\1\77\2\1", 4));
    assert_false(is_valid_value("\1", 1));
    assert_false(is_valid_value("\1\0", 2));
    assert_false(is_valid_value("\1\100", 2));
    assert_false(is_valid_value("\2\1\2\1", 4));
    assert_false(is_valid_value(pairs, sizeof pairs));
}
