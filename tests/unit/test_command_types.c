/* Commands that meet a key of another type: a hash, or a counter with shares. */
#include "client.h"

#include "kv/data/parts.h"

/* Writes a field of a hash. */
static void put_field(struct pair *p, const char *key, const char *field, const char *value)
{
    struct record rec = {.key = bytes_text(key),
                         .part = bytes_text(field),
                         .value = bytes_text(value),
                         .kind = RECORD_FIELD};
    assert_int_equal(replica_write_part(&p->nodes[0].node->replica, pair_now(p, 0), &rec), 0);
}

/* Adds to a counter as a node with peers does. */
static void add(struct pair *p, const char *key, int64_t delta)
{
    struct record rec = {.key = bytes_text(key), .kind = RECORD_COUNT};
    assert_int_equal(replica_add(&p->nodes[0].node->replica, pair_now(p, 0), &rec, delta), 0);
}

#define WRONG_TYPE "-WRONGTYPE Operation against a key holding the wrong kind of value"

/* test_samples.c has the usual forms. */
CLIENT_TEST(string_commands_refuse_a_hash)
{
    static const char *const refused[] = {"GETEX h",         "GETEX h EX 0",       "SET h v NX GET",
                                          "INCRBYFLOAT h x", "SETRANGE h 1 ~",     "BITCOUNT h",
                                          "BITOP AND h s h", "BITFIELD h GET u8 0"};
    struct pair *p = *state;
    pair_start(p, 0);
    put_field(p, "h", "f", "v");
    assert_resp(p, "SET s v", "+OK");
    uint64_t written = p->nodes[0].node->replica.last_write;
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++) {
        if (strcmp(client_send(p, refused[i]), WRONG_TYPE) != 0)
            fail_msg("%s was answered: %s", refused[i], client_send(p, refused[i]));
    }
    assert_resp(p, "LCS h s LEN IDX", "-ERR The specified keys must contain string values");
    assert_resp(p, "SETRANGE h -1 v", "-ERR offset is out of range");
    assert_resp(p, "INCRBY h x", "-ERR value is not an integer or out of range");
    assert_int_equal(p->nodes[0].node->replica.last_write, written);
    assert_resp(p, "MGET s h", "*2\r\n$1\r\nv\r\n$-1");
    assert_resp(p, "EXISTS s h", ":2");
    assert_resp(p, "SETNX h v", ":0");
    assert_resp(p, "MSETNX k v h v", ":0");
    assert_resp(p, "SET h v XX", "+OK");
    assert_resp(p, "GET h", "$1\r\nv");
}

CLIENT_TEST(string_commands_take_a_counter_as_its_number)
{
    struct pair *p = *state;
    pair_start(p, 0);
    add(p, "n", 120);
    assert_resp(p, "GET n", "$3\r\n120");
    assert_resp(p, "STRLEN n", ":3");
    assert_resp(p, "GETRANGE n 0 1", "$2\r\n12");
    assert_resp(p, "INCRBYFLOAT n 0.5", "$5\r\n120.5");
    add(p, "a", 12);
    assert_resp(p, "APPEND a x", ":3");
    assert_resp(p, "GETDEL a", "$3\r\n12x");
    assert_resp(p, "GET a", "$-1");
}

/* --- any type ------------------------------------------------------------------------------ */

/* Lets time pass, with everything that is due. */
static void wait_ms(struct pair *p, uint64_t ms)
{
    p->now.wall_ms += ms;
    p->now.mono_ms += ms;
    store_expire(p->nodes[0].node->replica.store, p->now.wall_ms, UINT64_MAX);
}

static bool has_field(struct pair *p, const char *key, const char *field)
{
    struct store *s = p->nodes[0].node->replica.store;
    struct record rec;
    struct parts parts;
    struct part part;
    if (!store_get(s, bytes_text(key), pair_now(p, 0).wall_ms, &rec))
        return false;
    assert_true(parts_of(s, &rec, RECORD_FIELD, &parts));
    return parts_find(&parts, bytes_text(field), &part);
}

CLIENT_TEST(an_expiry_ends_a_hash_and_persist_keeps_it)
{
    struct pair *p = *state;
    pair_start(p, 0);
    put_field(p, "h", "f", "v");
    assert_resp(p, "TTL h", ":-1");
    assert_resp(p, "PERSIST h", ":0");
    assert_resp(p, "EXPIRE h 10 XX", ":0");
    assert_resp(p, "EXPIRE h 10", ":1");
    assert_resp(p, "TTL h", ":10");
    assert_resp(p, "EXPIRE h 5 GT", ":0");
    put_field(p, "h", "g", "v");
    assert_resp(p, "PERSIST h", ":1");
    wait_ms(p, 11000);
    assert_true(has_field(p, "h", "f") && has_field(p, "h", "g"));
    assert_resp(p, "PEXPIRE h 1000", ":1");
    wait_ms(p, 1001);
    assert_resp(p, "EXISTS h", ":0");
    put_field(p, "h", "new", "v");
    assert_false(has_field(p, "h", "f"));
    assert_resp(p, "EXPIRE h -1", ":1");
    assert_resp(p, "EXISTS h", ":0");
    /* Its own record is a tombstone now. */
    put_field(p, "h", "f", "v");
    assert_resp(p, "EXPIRE h 10", ":1");
    assert_true(has_field(p, "h", "f"));
    assert_resp(p, "TTL h", ":10");
}

CLIENT_TEST(an_expiry_keeps_what_was_added_to_a_counter)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_resp(p, "SET n 5", "+OK");
    add(p, "n", 2);
    assert_resp(p, "EXPIRE n 10", ":1");
    add(p, "n", 3);
    assert_resp(p, "GETEX n PERSIST", "$2\r\n10");
    assert_resp(p, "GETEX n EX 10", "$2\r\n10");
    assert_resp(p, "GET n", "$2\r\n10");
    assert_resp(p, "TTL n", ":10");
    wait_ms(p, 10000);
    assert_resp(p, "GET n", "$-1");
    add(p, "n", 3);
    assert_resp(p, "GET n", "$1\r\n3");
    assert_resp(p, "TTL n", ":-1");
}

/* --- counting ------------------------------------------------------------------------------ */

CLIENT_TEST(a_node_with_peers_writes_only_what_it_has_added)
{
    struct pair *p = *state;
    struct record base;
    pair_start(p, 0);
    struct replica *r = &p->nodes[0].node->replica;
    assert_resp(p, "SET n 5", "+OK");
    assert_resp(p, "INCR n", ":6");
    assert_true(store_find(r->store, bytes_text("n"), &base));
    assert_bytes_are(base.value, "6");
    r->has_peers = true;
    assert_resp(p, "INCRBY n 10", ":16");
    assert_resp(p, "DECR n", ":15");
    assert_true(store_find(r->store, bytes_text("n"), &base));
    assert_bytes_are(base.value, "6");
    assert_resp(p, "GET n", "$2\r\n15");
    assert_resp(p, "DECRBY new 9223372036854775807", ":-9223372036854775807");
    assert_resp(p, "DECR new", ":-9223372036854775808");
    assert_resp(p, "DECR new", "-ERR increment or decrement would overflow");
    assert_resp(p, "INCRBY new 9223372036854775807", ":-1");
    assert_resp(p, "INCRBYFLOAT n 1.5", "$4\r\n16.5");
    assert_resp(p, "INCR n", "-ERR value is not an integer or out of range");
    assert_resp(p, "SET n 1 KEEPTTL", "+OK");
    assert_resp(p, "INCR n", ":2");
}

/* --- transactions -------------------------------------------------------------------------- */

/* Returns whether EXEC runs after a change that a WATCH of the key should notice. */
static bool still_runs(struct pair *p, const char *key, void (*change)(struct pair *p))
{
    char line[32];
    snprintf(line, sizeof line, "WATCH %s", key);
    assert_resp(p, line, "+OK");
    change(p);
    assert_resp(p, "MULTI", "+OK");
    assert_resp(p, "PING", "+QUEUED");
    return strcmp(client_send(p, "EXEC"), "*-1") != 0;
}

static void change_nothing(struct pair *) {}

static void change_a_field(struct pair *p)
{
    put_field(p, "h", "f", "w");
}

static void add_a_field(struct pair *p)
{
    put_field(p, "h", "g", "w");
}

static void add_to_n(struct pair *p)
{
    add(p, "n", 1);
}

static void delete_h(struct pair *p)
{
    assert_resp(p, "DEL h", ":1");
}

CLIENT_TEST(watch_notices_a_change_of_a_field_or_counter)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_true(still_runs(p, "h", change_nothing));
    assert_false(still_runs(p, "h", add_a_field));
    assert_false(still_runs(p, "h", change_a_field));
    assert_false(still_runs(p, "h", change_a_field));
    assert_true(still_runs(p, "h", change_nothing));
    assert_false(still_runs(p, "h", delete_h));
    assert_false(still_runs(p, "n", add_to_n));
    assert_false(still_runs(p, "n", add_to_n));
}

/* --- all keys ------------------------------------------------------------------------------ */

CLIENT_TEST(commands_on_all_keys_see_a_hash_once)
{
    struct pair *p = *state;
    char name[80];
    pair_start(p, 0);
    put_field(p, "h", "f", "v");
    put_field(p, "h", "g", "v");
    add(p, "n", 5);
    assert_resp(p, "TYPE h", "+hash");
    assert_resp(p, "TYPE n", "+string");
    assert_resp(p, "OBJECT ENCODING n", "$3\r\nint");
    assert_resp(p, "DBSIZE", ":2");
    assert_resp(p, "KEYS h", "*1\r\n$1\r\nh");
    assert_resp(p, "SCAN 0 TYPE hash", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nh");
    assert_resp(p, "SCAN 0 TYPE STRING", "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nn");
    assert_resp(p, "SCAN 0 TYPE list", "*2\r\n$1\r\n0\r\n*0");
    assert_resp(p, "DEL n", ":1");
    assert_resp(p, "RANDOMKEY", "$1\r\nh");
    p->now.wall_ms += 5000;
    assert_resp(p, "OBJECT IDLETIME h", ":5");
    assert_resp(p, "OBJECT ENCODING h", "$8\r\nlistpack");
    snprintf(name, sizeof name, "%065d", 1);
    put_field(p, "h", "f", name);
    assert_resp(p, "OBJECT ENCODING h", "$9\r\nhashtable");
    for (int i = 0; i < 512; i++) {
        snprintf(name, sizeof name, "%d", i);
        put_field(p, "many", name, "v");
    }
    assert_resp(p, "OBJECT ENCODING many", "$8\r\nlistpack");
    put_field(p, "many", "one more", "v");
    assert_resp(p, "OBJECT ENCODING many", "$9\r\nhashtable");
    assert_resp(p, "FLUSHALL", "+OK");
    assert_resp(p, "DBSIZE", ":0");
    assert_resp(p, "EXISTS h many", ":0");
    put_field(p, "h", "f", "v");
    assert_resp(p, "EXPIRE h 100", ":1");
    assert_resp(p, "TTL h", ":100");
}

CLIENT_TEST(memory_usage_counts_the_fields)
{
    struct pair *p = *state;
    char name[16];
    pair_start(p, 0);
    struct store *s = p->nodes[0].node->replica.store;
    uint64_t before = store_memory_bytes(s);
    for (int i = 0; i < 20000; i++) {
        snprintf(name, sizeof name, "%d", i);
        put_field(p, "h", name, "v");
    }
    uint64_t memory = store_memory_bytes(s) - before;
    uint64_t usage = strtoull(client_send(p, "MEMORY USAGE h") + 1, nullptr, 10);
    assert_in_range(usage, memory * 9 / 10, memory * 11 / 10);
}

/* --- renaming and copying ------------------------------------------------------------------ */

static uint64_t count_fields(struct pair *p, uint8_t database, const char *key)
{
    struct store *s = p->nodes[0].node->replica.store;
    struct record rec;
    struct parts parts;
    if (!store_get_in(s, database, bytes_text(key), pair_now(p, 0).wall_ms, &rec))
        return 0;
    assert_true(parts_of(s, &rec, RECORD_FIELD, &parts));
    return parts.count;
}

static void put_fields(struct pair *p, const char *key, int count)
{
    char name[16];
    for (int i = 0; i < count; i++) {
        snprintf(name, sizeof name, "%d", i);
        put_field(p, key, name, "v");
    }
}

CLIENT_TEST(all_fields_go_along_with_a_key)
{
    struct pair *p = *state;
    pair_start(p, 0);
    put_fields(p, "h", 100);
    put_field(p, "old", "old", "v");
    assert_resp(p, "EXPIRE h 100", ":1");
    assert_resp(p, "RENAME h h", "+OK");
    assert_resp(p, "RENAME h old", "+OK");
    assert_int_equal(count_fields(p, 0, "old"), 100);
    assert_resp(p, "TTL old", ":100");
    assert_resp(p, "EXISTS h", ":0");
    assert_resp(p, "SET s v", "+OK");
    assert_resp(p, "RENAMENX old s", ":0");
    assert_resp(p, "RENAMENX old h", ":1");
    assert_resp(p, "COPY h s", ":0");
    assert_resp(p, "COPY h s REPLACE", ":1");
    assert_resp(p, "TYPE s", "+hash");
    assert_resp(p, "TTL s", ":100");
    assert_resp(p, "COPY h h DB 3", ":1");
    assert_resp(p, "MOVE s 3", ":1");
    assert_resp(p, "MOVE h 3", ":0");
    assert_int_equal(count_fields(p, 3, "s") + count_fields(p, 3, "h"), 200);
    assert_resp(p, "SET n 1", "+OK");
    add(p, "n", 2);
    assert_resp(p, "RENAME n m", "+OK");
    assert_resp(p, "GET m", "$1\r\n3");
    assert_resp(p, "SWAPDB 0 3", "+OK");
    assert_int_equal(count_fields(p, 3, "h"), 100);
    assert_int_equal(count_fields(p, 0, "s") + count_fields(p, 0, "h"), 200);
    assert_resp(p, "TTL s", ":100");
    assert_resp(p, "DBSIZE", ":2");
    assert_resp(p, "SELECT 3", "+OK");
    assert_resp(p, "GET m", "$1\r\n3");
    assert_resp(p, "DBSIZE", ":2");
}

CLIENT_TEST(lines_say_what_the_key_holds)
{
    struct pair *p = *state;
    pair_start(p, 0);
    put_field(p, "h", "f", "v");
    assert_true(client_is_refused(p, "GET h", "the key holds a hash"));
    assert_true(client_is_refused(p, "INCR h", "the key holds a hash"));
}

CLIENT_TEST(a_full_node_renames_and_moves_a_hash_but_does_not_copy_it)
{
    struct pair *p = *state;
    pair_start(p, 0);
    struct replica *r = &p->nodes[0].node->replica;
    put_fields(p, "h", 5000);
    r->config.max_memory_bytes = store_memory_bytes(r->store) + 10000;
    assert_true(client_is_refused(p, "COPY h i", "--max-memory"));
    r->config.max_memory_bytes = 1;
    assert_answer(p, "RENAME h i\nMOVE i 1", "OK\n1");
    assert_int_equal(count_fields(p, 1, "i"), 5000);
}

/* --- two nodes ----------------------------------------------------------------------------- */

#define assert_both(p, line, answer)                                                               \
    do {                                                                                           \
        assert_string_equal(pair_command(p, 0, line), answer);                                     \
        assert_string_equal(pair_command(p, 1, line), answer);                                     \
    } while (0)

/* Each node runs its line while they cannot reach each other. */
static void write_apart(struct pair *p, const char *first, const char *second)
{
    pair_cut(p, 0, 1);
    pair_command(p, 0, first);
    pair_run(p, 100);
    pair_command(p, 1, second);
    pair_heal(p, 0, 1);
    pair_run(p, 3000);
    assert_true(pair_is_equal(p));
}

PAIR_TEST(2, increments_on_two_nodes_add_up)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    write_apart(p, "INCRBY n 7", "INCRBY n 3");
    assert_both(p, "GET n", "10");
    write_apart(p, "DECRBY n 3", "INCRBY n 6");
    assert_both(p, "GET n", "13");
    write_apart(p, "INCR n", "EXPIRE n 100");
    assert_both(p, "GET n", "14");
    assert_both(p, "TTL n", "97");
    write_apart(p, "SET n 100", "INCR n"); /* which has added to the number before */
    assert_both(p, "GET n", "100");
    write_apart(p, "INCR n", "SET n 5");
    assert_both(p, "GET n", "5");
    write_apart(p, "INCR n", "DEL n");
    assert_both(p, "GET n", "NOT_FOUND");
}

PAIR_TEST(2, of_each_field_the_newest_write_wins)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    write_apart(p, "HSET h a 1 b 2", "HSET h b 100");
    assert_both(p, "HGET h a", "1");
    assert_both(p, "HGET h b", "100");
    write_apart(p, "DEL h", "HSET h c 3");
    assert_both(p, "HLEN h", "1");
    write_apart(p, "HSET h d 4", "DEL h");
    assert_both(p, "EXISTS h", "0");
}

PAIR_TEST(2, a_key_of_two_types_is_a_hash)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    write_apart(p, "SET k v", "HSET k f v");
    assert_both(p, "TYPE k", "hash");
    assert_string_equal(pair_command(p, 0, "HDEL k f"), "1");
    pair_run(p, 100);
    assert_both(p, "EXISTS k", "0");
}

PAIR_TEST(2, an_expiry_keeps_fields_of_another_node)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    write_apart(p, "HSET h a 1", "HSET h b 2");
    assert_both(p, "HLEN h", "2");
    write_apart(p, "HSET h c 3", "EXPIRE h 100");
    assert_both(p, "HLEN h", "3");
    write_apart(p, "EXPIRE h 500", "EXPIRE h 50");
    assert_both(p, "TTL h", "47");
    write_apart(p, "RENAME h i", "HSET h d 4");
    assert_both(p, "HLEN i", "3");
    assert_both(p, "EXISTS h", "0"); /* the field was written under the expiry, and ends with it */
}

/* One node has not heard of the expiry, and writes when it is over. Until no EXPIRE can arrive any more that was given
 * in time, the key is hidden. */
PAIR_TEST(2, a_field_stays_that_was_written_after_an_expiry)
{
    struct pair *p = *state;
    pair_start_all(p);
    pair_run(p, 3000);
    write_apart(p, "HSET h a 1", "HSET h b 2");
    pair_cut(p, 0, 1);
    pair_command(p, 0, "EXPIRE h 1");
    pair_run(p, 2000);
    pair_command(p, 1, "HSET h b 3");
    pair_heal(p, 0, 1);
    pair_run(p, 60000);
    assert_both(p, "HGETALL h", "2\nb\n3");
    assert_both(p, "TTL h", "-1");
}

/* The stamps of the EXPIRE and of the later write are both greater than the time of expiry. */
PAIR_TEST(2, a_field_stays_that_was_written_after_an_expiry_by_a_slow_clock)
{
    struct pair *p = *state;
    p->nodes[1].clock_ahead_ms = 3000;
    pair_start_all(p);
    pair_run(p, 3000);
    pair_command(p, 1, "HSET h a 1 b 2");
    pair_run(p, 500);
    pair_cut(p, 0, 1);
    pair_command(p, 0, "EXPIRE h 1");
    pair_run(p, 500);
    pair_command(p, 1, "HSET h b 3");
    pair_heal(p, 0, 1);
    pair_run(p, 60000);
    assert_both(p, "HGETALL h", "2\nb\n3");
    assert_both(p, "TTL h", "-1");
}
