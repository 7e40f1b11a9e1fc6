/* Positions of items: whatever is inserted, it is between its neighbours. */
#include "unit.h"

#include "kv/base/random.h"
#include "kv/data/position.h"

#define ITEMS 300u

static void assert_order(const struct buffer *items, unsigned count)
{
    for (unsigned i = 1; i < count; i++)
        assert_true(bytes_compare(buffer_bytes(&items[i - 1]), buffer_bytes(&items[i])) < 0);
}

static void insert(struct allocator *allocator, struct buffer *items, unsigned *count, unsigned at,
                   uint64_t stamp)
{
    struct bytes none = bytes_of(nullptr, 0);
    struct buffer new;
    buffer_init(&new, allocator);
    position_between(at == 0 ? none : buffer_bytes(&items[at - 1]),
                     at == *count ? none : buffer_bytes(&items[at]), stamp, 7, &new);
    memmove(items + at + 1, items + at, (*count - at) * sizeof *items);
    items[at] = new;
    ++*count;
}

TEST(position_of_a_later_push_is_nearer_to_the_end)
{
    uint8_t a[POSITION_BYTES], b[POSITION_BYTES];
    assert_true(bytes_compare(position_of_push(POSITION_RIGHT, 5, 9, a),
                              position_of_push(POSITION_RIGHT, 6, 1, b)) < 0);
    assert_true(bytes_compare(position_of_push(POSITION_LEFT, 5, 9, a),
                              position_of_push(POSITION_LEFT, 6, 1, b)) > 0);
    assert_true(bytes_compare(position_of_push(POSITION_LEFT, 1, 1, a),
                              position_of_push(POSITION_RIGHT, 1, 1, b)) < 0);
}

TEST(position_between_two_others_is_found_anywhere)
{
    struct allocator allocator = allocator_of_c_library();
    struct random random;
    random_init(&random, unit_seed(__func__));
    for (unsigned way = 0; way < 4; way++) {
        struct buffer items[ITEMS];
        unsigned count = 0;
        while (count < ITEMS)
            insert(&allocator, items, &count,
                   way == 0   ? 0
                   : way == 1 ? count
                   : way == 2 ? count / 2 /* always at the same place */
                              : (unsigned)random_below(&random, count + 1),
                   count + 1);
        assert_order(items, count);
        for (unsigned i = 0; i < count; i++) {
            assert_true(buffer_size(&items[i]) < POSITION_BYTES + 1 + ITEMS / 5);
            buffer_close(&items[i]);
        }
    }
}

/* As LINSERT does before or after always the same item. */
TEST(position_stays_short_beside_the_same_item)
{
    struct allocator allocator = allocator_of_c_library();
    uint8_t first[POSITION_BYTES], last[POSITION_BYTES];
    for (int after = 0; after < 2; after++) {
        struct buffer before, new;
        struct bytes left = position_of_push(POSITION_RIGHT, 1, 7, first);
        struct bytes right = position_of_push(POSITION_RIGHT, 2, 7, last);
        buffer_init(&before, &allocator);
        for (uint64_t stamp = 3; stamp < 10000; stamp++) {
            buffer_init(&new, &allocator);
            position_between(left, right, stamp, 7, &new);
            assert_true(bytes_compare(left, buffer_bytes(&new)) < 0);
            assert_true(bytes_compare(buffer_bytes(&new), right) < 0);
            assert_in_range(buffer_size(&new), POSITION_BYTES, 4 * POSITION_BYTES);
            buffer_close(&before);
            before = new;
            *(after ? &right : &left) = buffer_bytes(&before);
        }
        buffer_close(&before);
    }
}

TEST(position_of_two_pushes_with_the_same_stamp_differs_by_their_nodes)
{
    uint8_t ours[POSITION_BYTES], theirs[POSITION_BYTES];
    for (enum position_end end = POSITION_RIGHT; end <= POSITION_LEFT; end++)
        assert_false(
            bytes_equal(position_of_push(end, 7, 1, ours), position_of_push(end, 7, 2, theirs)));
}
