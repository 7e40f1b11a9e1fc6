/* Cluster records: how they merge and travel, and that keys do not see them. */
#include "client.h"

#include "kv/data/cluster_records.h"

static struct store *store_of(struct pair *p, uint32_t node)
{
    return p->nodes[node].node->replica.store;
}

static void put(struct pair *p, uint32_t node, const char *name, const char *value)
{
    struct replica *r = &p->nodes[node].node->replica;
    assert_int_equal(cluster_records_write(r, pair_now(p, node), name, bytes_text(value)), 0);
}

static int merge(struct store *s, uint64_t stamp, const char *name, const char *value)
{
    struct record rec = {.kind = RECORD_CLUSTER,
                         .part = bytes_text(name),
                         .value = bytes_text(value),
                         .stamp = stamp,
                         .origin = 1};
    return store_merge(s, &rec, false);
}

static bool has(const struct store *s, const char *name, const char *value)
{
    return bytes_equal(cluster_records_get(s, name), bytes_text(value));
}

PAIR_TEST(3, cluster_records_converge_in_spite_of_a_flush)
{
    struct pair *p = *state;
    pair_start(p, 0);
    pair_start(p, 1);
    pair_run(p, 1000);
    put(p, 0, "both", "older");
    put(p, 0, "one", "1");
    pair_tick(p);
    put(p, 1, "both", "newer");
    assert_string_equal(pair_command(p, 1, "FLUSHALL"), "OK");
    pair_start(p, 2);
    pair_run(p, 1000);
    for (uint32_t i = 0; i < 3; i++)
        assert_true(has(store_of(p, i), "both", "newer") && has(store_of(p, i), "one", "1"));
    assert_true(pair_is_equal(p));
}

PAIR_TEST(2, cluster_records_that_a_vector_hides_come_with_a_scrub)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 1000);
    assert_int_equal(merge(store_of(p, 0), 1, "name", "value"), STORE_MERGED);
    for (uint32_t i = 0; i < 2; i++)
        assert_int_equal(vector_advance(&p->nodes[i].node->replica.vector, 1, 1), 0);
    pair_run(p, UINT64_C(3) * LINK_DIGEST_MS);
    assert_true(has(store_of(p, 1), "name", "value"));
}

CLIENT_TEST(cluster_records_are_no_part_of_the_empty_key)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_resp(p, "SET ~ 1", "+OK");
    assert_resp(p, "WATCH ~", "+OK");
    put(p, 0, "name", "value");
    assert_resp(p, "MULTI", "+OK");
    assert_resp(p, "DEL ~", "+QUEUED");
    assert_resp(p, "EXEC", "*1\r\n:1");
    assert_resp(p, "DBSIZE", ":0");
    assert_true(has(store_of(p, 0), "name", "value"));
}

CLIENT_TEST(cluster_records_are_kept_and_rolled_back_with_their_span)
{
    struct pair *p = *state;
    pair_start(p, 0);
    struct store *s = store_of(p, 0);
    store_open(s);
    merge(s, 1, "a", "first");
    merge(s, 2, "a", "kept");
    uint64_t digest = store_digest(s);
    store_open(s);
    merge(s, 3, "a", "open");
    merge(s, 4, "b", "open");
    uint64_t changes = *cluster_records_changes(s);
    store_keep(s, 1);
    assert_int_equal(store_rollback(s), 0);
    assert_true(has(s, "a", "kept") && has(s, "b", ""));
    assert_true(*cluster_records_changes(s) > changes && store_digest(s) == digest);
}

/* Joins the first letters of the names: by their age, and after a space those that have changed. */
static const char *walks(const struct store *s, uint64_t changes, char text[16])
{
    size_t size = 0;
    for (struct record rec = {}; cluster_records_next(s, &rec);)
        text[size++] = (char)rec.part.data[0];
    text[size++] = ' ';
    for (struct record rec = {}; cluster_records_next_changed(s, changes, &rec);)
        text[size++] = (char)rec.part.data[0];
    text[size] = 0;
    return text;
}

CLIENT_TEST(cluster_records_are_walked_by_age_and_by_change)
{
    struct pair *p = *state;
    struct record rec;
    char text[16];
    pair_start(p, 0);
    struct store *s = store_of(p, 0);
    merge(s, 5, "a", "1");
    merge(s, 3, "c", "1");
    merge(s, 3, "b", "1");
    assert_string_equal(walks(s, 0, text), "bca bca");
    uint64_t changes = *cluster_records_changes(s);
    store_open(s);
    merge(s, 1, "d", "1");
    merge(s, 6, "c", "2");
    assert_string_equal(walks(s, changes, text), "dbac cd");
    changes = *cluster_records_changes(s);
    assert_int_equal(store_rollback(s), 0);
    assert_string_equal(walks(s, changes, text), "bca dc");
    assert_false(cluster_records_find(s, bytes_text("d"), &rec) || cluster_records_at(s, 3, &rec));
    assert_int_equal(merge(s, 1, "d", "1"), STORE_MERGED);
    assert_true(cluster_records_at(s, 3, &rec) && !cluster_records_at(s, 4, &rec));
}

CLIENT_TEST(cluster_records_do_not_change_if_an_allocation_fails)
{
    struct pair *p = *state;
    struct record rec;
    pair_start(p, 0);
    struct store *s = store_of(p, 0);
    uint64_t digest = store_digest(s);
    for (uint64_t n = 1;; n++) {
        failing_allocator_arm(&p->allocator, n);
        int outcome = merge(s, 1, "a", "1");
        if (!failing_allocator_disarm(&p->allocator) || outcome == STORE_MERGED)
            break;
        assert_true(store_digest(s) == digest && *cluster_records_changes(s) == 0);
        assert_false(cluster_records_at(s, 0, &rec));
    }
    assert_true(has(s, "a", "1") && !cluster_records_at(s, 1, &rec));
}
