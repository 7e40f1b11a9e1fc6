/* Hashes: values that other nodes and files rely on never change. */
#include "unit.h"

#include "kv/base/hash.h"

TEST(hash_key_is_xxh3_on_every_node)
{
    assert_true(hash_key(bytes_of(nullptr, 0)) == 0x2d06800538d394c2);
    assert_true(hash_key(bytes_text("a")) == 0xe6c632b61e964e1f);
    assert_true(hash_key(bytes_text("abc")) == 0x78af5f94892f3950);
}

TEST(hash_checksum_is_the_low_half_of_xxh3)
{
    assert_int_equal(hash_checksum(bytes_of(nullptr, 0)), 0x38d394c2);
    assert_int_equal(hash_checksum(bytes_text("abc")), 0x892f3950);
}

TEST(hash_checksum_is_the_same_with_any_instructions)
{
    uint8_t data[3000];
    for (size_t i = 0; i < sizeof data; i++)
        data[i] = (uint8_t)hash_mix(1, i);
    for (size_t start = 0; start < sizeof data; start += 7) {
        struct bytes rest = bytes_of(data + start, sizeof data - start);
        assert_int_equal(hash_checksum(rest), (uint32_t)hash_key(rest));
    }
}

TEST(hash_seeded_differs_by_its_seed)
{
    struct bytes key = bytes_text("key");
    assert_true(hash_seeded(key, 1) == hash_seeded(key, 1));
    assert_true(hash_seeded(key, 1) != hash_seeded(key, 2));
    assert_true(hash_seeded(key, 1) != hash_key(key));
}

TEST(hash_mix_tells_the_order_of_its_words)
{
    assert_true(hash_mix(1, 2) != hash_mix(2, 1));
    assert_true(hash_mix(1, 2) == hash_mix(1, 2));
    assert_true(hash_mix(0, 1) != hash_mix(0, 2));
}
