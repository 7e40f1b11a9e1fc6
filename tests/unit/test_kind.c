/* The table of kinds: a new kind must reach files and peers, or never leave the store. */
#include "failing_allocator.h"
#include "unit.h"

#include "kv/data/position.h"
#include "kv/data/score.h"
#include "kv/data/store.h"
#include "kv/data/type.h"

#include <errno.h>

/* Tries names and values of zeros, until they have the sizes that the kind needs. */
static void find_valid_part(struct record *rec)
{
    static const uint8_t ZEROS[128];
    for (size_t sizes = 0; sizes < 32 * sizeof ZEROS; sizes++) {
        rec->part = bytes_of(ZEROS, sizes % 32);
        rec->value = bytes_of(ZEROS, sizes / 32);
        if (record_kinds[rec->kind].is_valid(rec->part, &rec->value))
            return;
    }
    fail_msg("kind %u needs an example", rec->kind);
}

/* Returns a valid record of the key "k". Zeros are an expiry, and a share. */
static struct record record_of_kind(uint8_t kind, uint8_t room[POSITION_BYTES])
{
    static const uint8_t ZEROS[EXPIRY_VALUE_BYTES];
    struct record rec = {.key = bytes_text("k"), .stamp = 1u + kind, .origin = 1, .kind = kind};
    if (kind == RECORD_ITEM)
        rec.part = position_of_push(POSITION_RIGHT, rec.stamp, rec.origin, room);
    rec.share = kind == RECORD_COUNT;
    rec.value = bytes_of(ZEROS, kind == RECORD_EXPIRY  ? EXPIRY_VALUE_BYTES
                                : kind == RECORD_COUNT ? RECORD_SHARE_BYTES
                                                       : 0);
    if (kind < KINDS && record_kinds[kind].is_valid != nullptr)
        find_valid_part(&rec);
    if (kind == RECORD_SCORE)
        rec.value = score_write(1, room);
    return rec;
}

TEST(kind_with_a_format_is_visited_by_a_cursor)
{
    struct allocator allocator = allocator_of_c_library();
    struct store *s = store_new(&allocator, 1);
    struct store_cursor c;
    struct record rec;
    uint8_t room[POSITION_BYTES];
    unsigned visits[KINDS] = {};
    for (uint8_t kind = 0; kind < KINDS; kind++) {
        rec = record_of_kind(kind, room);
        if (record_kinds[kind].format != 0)
            assert_int_equal(store_merge(s, &rec, false), STORE_MERGED);
    }
    store_cursor_open(&c, s, store_partition(bytes_text("k")));
    while (store_cursor_next(&c, &rec))
        visits[rec.kind]++;
    store_cursor_close(&c);
    for (uint8_t kind = 0; kind < KINDS; kind++)
        assert_int_equal(visits[kind], record_kinds[kind].format != 0);
    store_free(s);
}

static bool is_known(const struct kind *k)
{
    return k->format != 0 || k->place != 0;
}

TEST(kind_of_an_element_has_a_row_in_the_table_of_types)
{
    for (uint8_t kind = 0; kind < KINDS; kind++) {
        const struct kind *k = &record_kinds[kind];
        assert_int_equal(type_of_kind(kind)->kind, k->is_element ? k->holds : RECORD_KEY);
    }
}

TEST(kind_of_a_part_has_a_place_of_its_own)
{
    for (unsigned i = RECORD_KEY + 1; i < KINDS; i++) {
        for (unsigned k = RECORD_KEY + 1; k < KINDS; k++) {
            const struct kind *a = &record_kinds[i], *b = &record_kinds[k];
            if (i == k || !is_known(a) || !is_known(b))
                continue;
            assert_int_not_equal(a->place, b->place);
            assert_int_equal(kind_at_place(a->place)->name_order, a->name_order);
        }
    }
}

TEST(kind_decodes_exactly_if_it_has_a_format)
{
    uint8_t room[POSITION_BYTES], bytes[200];
    for (uint8_t kind = 0; kind < 2 * KINDS; kind++) {
        struct record rec = record_of_kind(kind, room), back;
        bool known = kind < KINDS && record_kinds[kind].format != 0;
        record_encode(&rec, bytes);
        assert_int_equal(record_decode(&back, bytes_of(bytes, record_bytes(&rec))),
                         known ? (int64_t)record_bytes(&rec) : -EBADMSG);
        assert_true(!known || (back.kind == kind && kind <= RECORD_KIND_MAX &&
                               record_kinds[kind].format <= RECORD_FORMAT));
    }
}
