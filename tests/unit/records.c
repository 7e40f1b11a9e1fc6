/* Random records, and comparing what stores hold. */
#include "records.h"

#include "unit.h"

#include "kv/base/check.h"

static const char POOL[] =
    "abcdefghijklmnopqrstuvwxyz0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ,.-;:_#+*~<>|!$%&/()=?`^"
    "abcdefghijklmnopqrstuvwxyz0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ,.-;:_#+*~<>|!$%&/()=?`^"
    "abcdefghijklmnopqrstuvwxyz0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ";

static const char *const KEYS[RECORDS_KEYS_MAX] = {
    "a",    "bb",      "ccc",     "dddd",     "eeeee",    "key with spaces", "0",  "1",
    "user", "user:10", "user:11", "\x01\xff", "\"quoted", "long-long-long",  "zz", "z"};

struct bytes records_key(uint32_t i)
{
    return bytes_text(KEYS[i]);
}

struct record records_random(struct random *r, const struct records_space *space)
{
    struct record rec = {.key = records_key((uint32_t)random_below(r, space->keys)),
                         .stamp = 1 + random_below(r, space->stamps),
                         .origin = 1 + random_below(r, space->origins)};
    if (random_below(r, 3) == 0)
        rec.since = 1 + random_below(r, rec.stamp);
    if (random_below(r, 4) == 0) {
        rec.tombstone = true;
        return rec;
    }
    rec.value = bytes_of(POOL + random_below(r, 4), random_below(r, space->value_bytes + 1));
    if (random_below(r, 3) == 0)
        rec.expires_ms = 1 + random_below(r, 3) * 1000;
    return rec;
}

struct bytes records_long_name(uint32_t i, uint8_t to[RECORDS_LONG_NAME_BYTES])
{
    /* XXH3 multiplies the next word by 0 if this word stands at offset 64 of a name of 129 to 240 bytes. */
    static const uint8_t cancels[] = {0x3c, 0x28, 0x52, 0xbb, 0x91, 0xc3, 0x00, 0xcb};
    uint16_t number = (uint16_t)(i / 4);
    size_t middle = 60 + number % 5u * 35;
    CHECK(i < RECORDS_LONG_NAMES);
    memset(to, 'j', RECORDS_LONG_NAME_BYTES);
    switch (i % 4) {
    case 0:
        put_u16(to, number);
        return bytes_of(to, 120 + number % 4u * 300);
    case 1:
        return bytes_of(to, 60 + (number % 32u * 32 + number / 32u));
    case 2:
        put_u16(to + middle, number);
        return bytes_of(to, middle + 2 + number % 3u * 200);
    default:
        memcpy(to + 64, cancels, sizeof cancels);
        put_u16(to + 72, number);
        return bytes_of(to, 240);
    }
}

bool records_equal(const struct record *a, const struct record *b)
{
    return bytes_equal(a->key, b->key) && record_compare(a, b) == 0;
}

void records_keys_of_partition(uint32_t partition, char (*keys)[16], uint32_t count)
{
    uint32_t found = 0;
    for (uint32_t i = 0; found < count; i++) {
        keys[found][0] = 'p';
        keys[found][1 + bytes_print_u64(i, (uint8_t *)keys[found] + 1)] = '\0';
        found += store_partition(bytes_text(keys[found])) == partition;
    }
}

void records_model_merge(struct records_model *m, const struct record *rec)
{
    uint32_t i = 0;
    while (!bytes_equal(rec->key, records_key(i)))
        i++;
    if (!m->present[i] || record_compare(rec, &m->best[i]) > 0)
        m->best[i] = *rec;
    m->present[i] = true;
}

/* Whether b holds every record of a. */
static bool holds_all(struct store *a, struct store *b, uint64_t *count)
{
    struct record rec, found;
    bool all = true;
    for (uint32_t p = 0; p < STORE_PARTITIONS; p++) {
        struct store_cursor c;
        store_cursor_open(&c, a, p);
        while (store_cursor_next(&c, &rec)) {
            ++*count;
            all = all && store_find(b, rec.key, &found) && records_equal(&rec, &found);
        }
        store_cursor_close(&c);
    }
    return all;
}

bool records_same_store(struct store *a, struct store *b)
{
    uint64_t in_a = 0, in_b = 0;
    return holds_all(a, b, &in_a) && holds_all(b, a, &in_b) && in_a == in_b &&
           in_a == store_live_count(a) + store_tombstone_count(a) &&
           store_live_count(a) == store_live_count(b) && store_digest(a) == store_digest(b);
}

bool records_same_as_model(struct store *s, const struct records_model *m)
{
    uint64_t live = 0, tombstones = 0;
    for (uint32_t i = 0; i < RECORDS_KEYS_MAX; i++) {
        struct record found;
        if (store_find(s, records_key(i), &found) != m->present[i])
            return false;
        if (!m->present[i])
            continue;
        if (!records_equal(&found, &m->best[i]))
            return false;
        live += !found.tombstone;
        tombstones += found.tombstone;
    }
    return store_live_count(s) == live && store_tombstone_count(s) == tombstones;
}

void records_shuffle(struct random *r, struct record *records, uint32_t count)
{
    for (uint32_t i = count; i > 1; i--) {
        uint32_t k = (uint32_t)random_below(r, i);
        struct record swap = records[i - 1];
        records[i - 1] = records[k];
        records[k] = swap;
    }
}

void records_merge_all(struct store *s, const struct record *records, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        CHECK(store_merge(s, &records[i], false) > 0);
}

void records_copy_store(struct store *into, struct store *from)
{
    struct record rec;
    for (uint32_t p = 0; p < STORE_PARTITIONS; p++) {
        struct store_cursor c;
        store_cursor_open(&c, from, p);
        /* Tombstones of parts that are older than the key are stale. */
        while (store_cursor_next(&c, &rec))
            CHECK(store_merge(into, &rec, false) > 0);
        store_cursor_close(&c);
    }
}
