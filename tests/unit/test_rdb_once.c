/* Nodes that start from dumps of Redis: the data of one Redis comes once, and no dump undoes a write. */
#include "pair.h"
#include "unit.h"

#include "kv/data/position.h"
#include "kv/data/rdb_origin.h"

enum { A, B, C };
enum { REDIS = 1, OTHER_REDIS = 2 };

/* Long enough to link, to catch up through a third node, to scrub, and to drop tombstones. */
#define SETTLE_MS 12000u

#define LATER_MS UINT64_C(4102444800000)

static int set_up(void **state)
{
    int error = pair_set_up_3(state);
    struct pair *p = *state;
    for (uint32_t i = 0; i < 3; i++) {
        p->nodes[i].config.join_timeout_ms = 5000;
        p->nodes[i].peers = 0;
    }
    return error;
}

#define DUMP_TEST(name) TEST_WITH(name, set_up, pair_tear_down)

static void load_record(struct replica *r, struct record *rec, const char *key)
{
    rec->key = bytes_text(key);
    assert_int_equal(replica_restore_record(r, rec), 0);
}

/* The dump has a string for each letter, the list "queue" of these letters, and the hash "session" with an expiry. */
static void start_from_dump(struct pair *p, uint32_t node, uint64_t redis, const char *letters)
{
    uint8_t position[POSITION_BYTES];
    struct vector covered, none;
    pair_start(p, node);
    struct replica *r = &p->nodes[node].node->replica;
    const struct record blank = {.origin = rdb_origin(redis, hash_key(bytes_text(letters))),
                                 .stamp = rdb_stamp(p->now.wall_ms * 1000 + 4 * (uint64_t)p->runs)};
    struct record begun = blank, field = blank, item = blank;
    begun.tombstone = true;
    load_record(r, &begun, "queue");
    begun.expires_ms = LATER_MS;
    load_record(r, &begun, "session");
    field.kind = RECORD_FIELD;
    field.part = bytes_text("user");
    field.value = bytes_text("old");
    load_record(r, &field, "session");
    item.kind = RECORD_ITEM;
    for (size_t i = 0; letters[i] != 0; i++) {
        struct record string = blank;
        string.value = item.value = bytes_of(letters + i, 1);
        load_record(r, &string, (char[]){letters[i], 0});
        item.part = position_of_push(POSITION_RIGHT, i + 1, hash_key(item.value), position);
        load_record(r, &item, "queue");
    }
    vector_init(&covered, r->allocator);
    vector_init(&none, r->allocator);
    assert_int_equal(vector_advance(&covered, blank.origin, blank.stamp), 0);
    assert_int_equal(replica_restore(r, &covered, &none), 0);
    vector_close(&covered);
}

static void add_peer(struct pair *p, uint32_t node, uint32_t peer)
{
    mesh_add_peer(&p->nodes[node].node->mesh, bytes_text(p->nodes[peer].host),
                  p->nodes[peer].config.advertise_port);
}

/* Two nodes with writes link only if they have met before. */
static void rejoin_peer(struct pair *p, uint32_t node, uint32_t peer)
{
    struct vector *vector = &p->nodes[node].node->replica.vector;
    assert_int_equal(vector_advance(vector, p->nodes[peer].config.origin, 1), 0);
    add_peer(p, node, peer);
}

static void assert_everywhere(struct pair *p, const char *command, const char *reply)
{
    assert_true(pair_is_equal(p));
    for (uint32_t i = 0; i < p->size; i++) {
        if (p->nodes[i].node == nullptr)
            continue;
        assert_string_equal(pair_command(p, i, command), reply);
        assert_int_equal(p->nodes[i].node->replica.counters.divergence_repaired, 0);
    }
}

static uint32_t told(struct pair *p, uint32_t node)
{
    return unit_notices(&p->nodes[node].node->replica.notices, "has read is not loaded");
}

static void run_until_ready(struct pair *p, uint32_t node)
{
    for (uint64_t ms = 0; p->nodes[node].node->replica.joining; ms += PAIR_STEP_MS) {
        assert_true(ms < SETTLE_MS);
        pair_run(p, PAIR_STEP_MS);
    }
}

/* Lets the node delete x, and pop it, and waits until the tombstones are dropped. */
static void delete_x_for_good(struct pair *p, uint32_t node)
{
    run_until_ready(p, node);
    assert_string_equal(pair_command(p, node, "DEL x"), "1");
    assert_string_equal(pair_command(p, node, "LPOP queue"), "x");
    pair_run(p, SETTLE_MS);
    assert_true(p->nodes[node].node->replica.counters.tombstones_dropped >= 2);
}

DUMP_TEST(rdb_once_the_first_of_three_dumps_counts_if_nodes_start_together)
{
    struct pair *p = *state;
    const char *const dumps[] = {"xyz", "wxy", "xyz"};
    for (uint32_t i = 0; i < 3; i++) {
        p->nodes[i].peers = 7u & ~(1u << i);
        start_from_dump(p, i, REDIS, dumps[i]);
    }
    run_until_ready(p, B);
    assert_string_equal(pair_command(p, B, "EXISTS w"), "0");
    pair_run(p, SETTLE_MS);
    assert_everywhere(p, "EXISTS x y z", "3");
    assert_everywhere(p, "EXISTS w", "0");
    assert_everywhere(p, "LLEN queue", "3");
    assert_true(told(p, B) > 0 && told(p, C) > 0);
}

static void late_dump_undoes_nothing(struct pair *p, uint64_t redis, const char *letters)
{
    start_from_dump(p, A, REDIS, "xyz");
    delete_x_for_good(p, A);
    start_from_dump(p, B, redis, letters);
    add_peer(p, B, A);
    run_until_ready(p, B);
    assert_string_equal(pair_command(p, B, "EXISTS x"), "0");
    pair_run(p, SETTLE_MS);
    assert_everywhere(p, "EXISTS w x", "0");
    assert_everywhere(p, "EXISTS y z", "2");
    assert_everywhere(p, "LLEN queue", "2");
    assert_int_equal(told(p, B), 1);
}

DUMP_TEST(rdb_once_a_late_copy_of_the_dump_undoes_no_delete)
{
    late_dump_undoes_nothing(*state, REDIS, "xyz");
}

DUMP_TEST(rdb_once_a_late_dump_of_a_replica_undoes_no_delete)
{
    late_dump_undoes_nothing(*state, REDIS, "wxy");
}

DUMP_TEST(rdb_once_a_late_dump_of_an_unknown_redis_undoes_no_delete)
{
    late_dump_undoes_nothing(*state, OTHER_REDIS, "wxy");
}

DUMP_TEST(rdb_once_another_redis_comes_in_under_all_that_is_there)
{
    struct pair *p = *state;
    start_from_dump(p, A, REDIS, "xy");
    run_until_ready(p, A);
    assert_string_equal(pair_command(p, A, "SET v newer"), "OK");
    start_from_dump(p, B, OTHER_REDIS, "uvw");
    add_peer(p, B, A);
    pair_run(p, SETTLE_MS);
    assert_everywhere(p, "EXISTS u w x y", "4");
    assert_everywhere(p, "GET v", "newer");
    assert_everywhere(p, "LLEN queue", "2");
    assert_int_equal(told(p, A) + told(p, B), 0);
}

DUMP_TEST(rdb_once_an_export_does_not_double_a_list_even_if_its_node_ran_alone)
{
    struct pair *p = *state;
    pair_start(p, A);
    run_until_ready(p, A);
    assert_string_equal(pair_command(p, A, "RPUSH queue x y"), "2");
    start_from_dump(p, B, OTHER_REDIS, "xy");
    pair_run(p, SETTLE_MS);
    add_peer(p, A, B);
    pair_run(p, SETTLE_MS);
    assert_everywhere(p, "LLEN queue", "2");
}

DUMP_TEST(rdb_once_a_dump_to_which_clients_have_written_survives_a_stray_node)
{
    struct pair *p = *state;
    pair_start(p, A);
    run_until_ready(p, A);
    assert_string_equal(pair_command(p, A, "SADD set member"), "1");
    start_from_dump(p, B, REDIS, "xy");
    run_until_ready(p, B);
    assert_string_equal(pair_command(p, B, "SET k v"), "OK");
    pair_run(p, SETTLE_MS);
    rejoin_peer(p, A, B);
    pair_run(p, SETTLE_MS);
    assert_everywhere(p, "EXISTS x y k set", "4");
}

DUMP_TEST(rdb_once_copies_that_link_later_keep_the_deletes_of_both)
{
    struct pair *p = *state;
    start_from_dump(p, A, REDIS, "xyz");
    start_from_dump(p, B, REDIS, "xyz");
    delete_x_for_good(p, B);
    assert_string_equal(pair_command(p, A, "DEL z"), "1");
    assert_string_equal(pair_command(p, A, "RPOP queue"), "z");
    pair_run(p, SETTLE_MS);
    rejoin_peer(p, B, A);
    pair_run(p, SETTLE_MS);
    assert_everywhere(p, "EXISTS x z", "0");
    assert_everywhere(p, "EXISTS y", "1");
    assert_everywhere(p, "LLEN queue", "1");
    assert_everywhere(p, "HGET session user", "old");
    assert_everywhere(p, "PEXPIRETIME session", "4102444800000");
}

DUMP_TEST(rdb_once_writes_to_a_dump_that_is_left_out_later_stay)
{
    struct pair *p = *state;
    p->nodes[B].peers = 1u << A;
    start_from_dump(p, A, REDIS, "xyz");
    start_from_dump(p, B, REDIS, "xyw");
    pair_cut(p, A, B);
    pair_run(p, PAIR_STEP_MS);
    p->nodes[B].node->replica.joining = p->nodes[B].node->mesh.is_new = false;
    assert_string_equal(pair_command(p, B, "DEL x"), "1");
    assert_string_equal(pair_command(p, B, "LPOP queue"), "x");
    assert_string_equal(pair_command(p, B, "HSET session user new"), "0");
    assert_string_equal(pair_command(p, B, "PEXPIREAT y 4102444800000"), "1");
    pair_run(p, SETTLE_MS);
    pair_heal(p, A, B);
    pair_run(p, SETTLE_MS);
    assert_everywhere(p, "EXISTS w x", "0");
    assert_everywhere(p, "LLEN queue", "2");
    assert_everywhere(p, "HGET session user", "new");
    assert_everywhere(p, "PEXPIRETIME y", "4102444800000");
}

DUMP_TEST(rdb_once_a_node_that_has_fetched_the_later_dump_drops_it_too)
{
    struct pair *p = *state;
    start_from_dump(p, A, REDIS, "xyz");
    start_from_dump(p, B, REDIS, "wxy");
    pair_start(p, C);
    add_peer(p, C, B);
    pair_run(p, SETTLE_MS);
    assert_string_equal(pair_command(p, C, "EXISTS w"), "1");
    pair_stop(p, B);
    add_peer(p, C, A);
    pair_run(p, SETTLE_MS);
    assert_everywhere(p, "EXISTS w", "0");
    assert_everywhere(p, "EXISTS x y z", "3");
    assert_everywhere(p, "LLEN queue", "3");
}

DUMP_TEST(rdb_once_a_node_with_a_dump_waits_for_a_peer_that_does_not_answer)
{
    struct pair *p = *state;
    p->nodes[B].peers = 1u << A;
    pair_start(p, A);
    pair_cut(p, A, B);
    start_from_dump(p, B, REDIS, "x");
    pair_run(p, SETTLE_MS);
    assert_true(p->nodes[B].node->replica.joining);
}
