/* Backups that are pulled out of a session, and restores that are pushed into one: cut at every byte,
 * damaged at every byte, out of memory at every allocation. */
#include "pair.h"
#include "unit.h"

#include "../../src/commands/transfer/backup.h"
#include "../../src/commands/transfer/restore.h"
#include "kv/base/check.h"
#include "kv/client/job.h"
#include "kv/client/session.h"
#include "kv/data/parts.h"
#include "kv/data/score.h"
#include "kv/tools/exchange.h"

#include <math.h>

/* Keys that the session's restore has written. */
static uint64_t restored(const struct session *s)
{
    return container_of(s->job, struct restore, job)->written;
}

/* A node without peers, and the one client of it. */
static struct session *start(struct pair *p)
{
    pair_open(p, 1);
    pair_start(p, 0);
    return &p->nodes[0].session;
}

static void fill(struct pair *p, uint32_t keys)
{
    char line[64];
    for (uint32_t i = 0; i < keys; i++) {
        snprintf(line, sizeof line, "SET key%u value%u", i, i);
        assert_string_equal(pair_command(p, 0, line), "OK");
    }
}

/* Everything that the session sends until it ends, a turn after the other. Returned; to be freed. */
static struct bytes pull(struct pair *p, struct session *s, uint32_t *turns)
{
    uint8_t *all = nullptr;
    size_t size = 0;
    *turns = 0;
    session_read(s, p->now, bytes_text("BACKUP\n"));
    while (!session_finished(s)) {
        struct buffer *out = session_output(s);
        session_resume(s, p->now);
        assert_true(buffer_size(out) > 0);
        assert_true(buffer_size(out) < BACKUP_TURN_BYTES + 100);
        all = realloc(all, size + buffer_size(out));
        assert_non_null(all);
        memcpy(all + size, buffer_bytes(out).data, buffer_size(out));
        size += buffer_size(out);
        buffer_consume(out, buffer_size(out));
        (*turns)++;
    }
    return bytes_of(all, size);
}

/* The backup of a node with a few keys, one of them deleted, one with an expiry. */
static struct bytes small_backup(void)
{
    struct pair p;
    struct session *s = start(&p);
    uint32_t turns;
    fill(&p, 5);
    pair_command(&p, 0, "DEL key1");
    pair_command(&p, 0, "SETEX short 100 lived");
    struct bytes data = pull(&p, s, &turns);
    pair_close(&p);
    return data;
}

static void release(struct bytes data)
{
    free((void *)(uintptr_t)data.data);
}

/* Pushes it, in pieces of that size, each as a turn would; its answer is borrowed from the pair. */
static const char *push_backup(struct pair *p, struct bytes data, size_t piece, bool ended)
{
    struct session *s = &p->nodes[0].session;
    session_read(s, p->now, bytes_text("RESTORE\n"));
    for (size_t at = 0; at < data.size; at += piece) {
        size_t size = data.size - at < piece ? data.size - at : piece;
        session_read(s, p->now, bytes_of(data.data + at, size));
        while (s->job != nullptr && !s->job->reads)
            session_resume(s, p->now);
    }
    if (ended)
        session_read_end(s, p->now);
    return pair_replies(p, 0);
}

TEST(backup_is_sent_a_slice_a_turn_and_restores_to_the_same)
{
    struct pair from, to;
    uint32_t turns;
    struct session *s = start(&from);
    fill(&from, 10000);
    struct bytes data = pull(&from, s, &turns);
    assert_true(turns > 3);
    start(&to);
    assert_string_equal(push_backup(&to, data, 65536, false), "OK 10000 keys");
    assert_true(session_finished(&to.nodes[0].session) ||
                buffer_size(session_output(&to.nodes[0].session)) > 0);
    assert_string_equal((to.nodes[0].session.closing = false, pair_command(&to, 0, "GET key7777")),
                        "value7777");
    release(data);
    pair_close(&from);
    pair_close(&to);
}

static void write_part(struct pair *p, const char *key, enum record_kind kind, const char *name,
                       int64_t add)
{
    struct replica *r = &p->nodes[0].node->replica;
    struct record rec = {.key = bytes_text(key), .part = bytes_text(name), .kind = (uint8_t)kind};
    if (add != 0) {
        assert_int_equal(replica_add(r, p->now, &rec, add), 0);
        return;
    }
    rec.value = bytes_text("7");
    assert_int_equal(replica_write_part(r, p->now, &rec), 0);
}

static void assert_field(struct pair *p, const char *key, const char *name, const char *value)
{
    struct store *s = p->nodes[0].node->replica.store;
    struct record rec;
    struct parts parts;
    struct part part;
    assert_true(store_get(s, bytes_text(key), p->now.wall_ms, &rec));
    assert_true(parts_of(s, &rec, RECORD_FIELD, &parts));
    assert_true(parts_find(&parts, bytes_text(name), &part));
    assert_bytes_are(part.value, value);
}

TEST(restore_replaces_hashes_and_counters)
{
    struct pair from, to;
    uint32_t turns;
    char name[16];
    struct session *s = start(&from);
    for (int i = 0; i < 1000; i++) {
        snprintf(name, sizeof name, "%d", i);
        write_part(&from, "h", RECORD_FIELD, name, 0);
    }
    write_part(&from, "h", RECORD_FIELD, "5", 3);
    write_part(&from, "h", RECORD_FIELD, "new", 4);
    write_part(&from, "short", RECORD_FIELD, "f", 0);
    pair_command(&from, 0, "SET n 5\nEXPIRE short 100\nSET gone 1\nDEL gone");
    write_part(&from, "n", RECORD_COUNT, "", 3);
    write_part(&from, "m", RECORD_COUNT, "", -1);
    struct bytes data = pull(&from, s, &turns);
    start(&to);
    write_part(&to, "h", RECORD_FIELD, "other", 0);
    write_part(&to, "n", RECORD_COUNT, "", 100);
    write_part(&to, "m", RECORD_COUNT, "", 100);
    assert_string_equal(push_backup(&to, data, 65536, false), "OK 4 keys");
    to.nodes[0].session.closing = false;
    assert_string_equal(pair_command(&to, 0, "GET n"), "8");
    assert_string_equal(pair_command(&to, 0, "GET m"), "-1");
    assert_string_equal(pair_command(&to, 0, "TTL short"), "100");
    assert_field(&to, "h", "5", "10");
    assert_field(&to, "h", "new", "4");
    assert_field(&to, "h", "999", "7");
    assert_field(&to, "short", "f", "7");
    struct record h;
    struct parts parts;
    assert_true(store_get(to.nodes[0].node->replica.store, bytes_text("h"), to.now.wall_ms, &h));
    assert_true(parts_of(to.nodes[0].node->replica.store, &h, RECORD_FIELD, &parts));
    assert_int_equal(parts.count, 1001);
    release(data);
    pair_close(&from);
    pair_close(&to);
}

static void push(struct pair *p, const char *key, enum position_end end, const char *item)
{
    struct record rec = {.key = bytes_text(key),
                         .value = bytes_text(item),
                         .part = bytes_of(nullptr, (size_t)end),
                         .kind = RECORD_ITEM};
    assert_int_equal(replica_write_part(&p->nodes[0].node->replica, p->now, &rec), 0);
}

/* score: NULL = of a set */
static void add_member(struct pair *p, const char *key, const char *name, const double *score)
{
    uint8_t stored[SCORE_BYTES];
    struct record rec = {.key = bytes_text(key),
                         .part = bytes_text(name),
                         .kind = score == nullptr ? RECORD_MEMBER : RECORD_SCORE};
    if (score != nullptr)
        rec.value = score_write(*score, stored);
    assert_int_equal(replica_write_part(&p->nodes[0].node->replica, p->now, &rec), 0);
}

/* Checks names, items and scores, in their order. */
static void assert_parts(struct pair *p, const char *key, enum record_kind kind,
                         const char *expected)
{
    struct parts parts = {.store = p->nodes[0].node->replica.store, .kind = kind};
    struct part part;
    char all[200] = "";
    size_t size = 0;
    assert_true(parts_use(&parts, 0, bytes_text(key), p->now.wall_ms));
    if (kind == RECORD_SCORE)
        parts = parts_by_score(&parts);
    for (struct parts_walk w = parts_walk(&parts, 0); parts_next(&w, &part);) {
        struct bytes name = kind == RECORD_ITEM ? part.value : part.name;
        size += (size_t)snprintf(all + size, sizeof all - size, "%.*s ", (int)name.size,
                                 (const char *)name.data);
        if (kind == RECORD_SCORE)
            size +=
                (size_t)snprintf(all + size, sizeof all - size, "%.17g ", score_read(part.value));
    }
    assert_string_equal(all, expected);
}

TEST(restore_replaces_sets_lists_and_sorted_sets)
{
    struct pair from, to;
    uint32_t turns;
    double tenth = 0.1, infinite = -INFINITY;
    int64_t bits;
    struct session *s = start(&from);
    pair_run(&from, 60000); /* the other one's clock is behind */
    push(&from, "l", POSITION_RIGHT, "b");
    push(&from, "l", POSITION_LEFT, "a");
    push(&from, "l", POSITION_RIGHT, "b");
    add_member(&from, "s", "x", nullptr);
    add_member(&from, "z", "last", &tenth);
    add_member(&from, "z", "first", &infinite);
    memcpy(&bits, &(double){0.2}, sizeof bits);
    write_part(&from, "z", RECORD_SCORE, "last", bits);
    write_part(&from, "z", RECORD_SCORE, "new", bits);
    write_part(&from, "both", RECORD_FIELD, "f", 0); /* two nodes have created it */
    add_member(&from, "both", "m", nullptr);
    struct bytes data = pull(&from, s, &turns);
    start(&to);
    push(&to, "l", POSITION_RIGHT, "old");
    add_member(&to, "s", "old", nullptr);
    assert_string_equal(push_backup(&to, data, 65536, false), "OK 4 keys");
    push(&to, "l", POSITION_RIGHT, "c");
    push(&to, "l", POSITION_LEFT, "0");
    assert_parts(&to, "l", RECORD_ITEM, "0 a b b c ");
    assert_parts(&to, "s", RECORD_MEMBER, "x ");
    assert_parts(&to, "z", RECORD_SCORE,
                 "first -inf new 0.20000000000000001 last 0.30000000000000004 ");
    assert_parts(&to, "both", RECORD_MEMBER, "m ");
    release(data);
    pair_close(&from);
    pair_close(&to);
}

TEST(backup_and_restore_share_out_a_turn)
{
    struct pair p;
    uint32_t turns;
    struct session *s = start(&p);
    fill(&p, 5000);
    p.nodes[0].node->clients.backups = 9; /* nine others are under way */
    session_read(s, p.now, bytes_text("BACKUP\n"));
    session_resume(s, p.now);
    assert_true(buffer_size(session_output(s)) <= BACKUP_TURN_BYTES / 10 + 100);
    buffer_consume(session_output(s), buffer_size(session_output(s)));
    session_refuse_output(s, "enough");
    assert_int_equal(p.nodes[0].node->clients.backups, 9);
    p.nodes[0].node->clients.backups = 0;
    s->closing = false;
    buffer_consume(session_output(s), buffer_size(session_output(s)));
    struct bytes data = pull(&p, s, &turns);
    s->closing = false;
    session_read(s, p.now, bytes_text("RESTORE\n"));
    session_read(s, p.now, data);
    for (size_t read = RESTORE_TURN_BYTES; read < data.size; read += RESTORE_TURN_BYTES) {
        assert_int_equal(restored(s), 0); /* the first pass */
        session_resume(s, p.now);
    }
    assert_int_equal(restored(s), RESTORE_TURN_RECORDS);
    assert_true(session_is_waiting(s));
    session_resume(s, p.now);
    assert_int_equal(restored(s), 2 * RESTORE_TURN_RECORDS);
    release(data);
    pair_close(&p);
}

TEST(restore_takes_input_cut_at_any_byte)
{
    struct bytes data = small_backup();
    for (size_t piece = 1; piece <= data.size; piece++) {
        struct pair p;
        start(&p);
        assert_string_equal(push_backup(&p, data, piece, false), "OK 5 keys");
        assert_int_equal(store_live_count(p.nodes[0].node->replica.store), 5);
        pair_close(&p);
    }
    release(data);
}

TEST(restore_of_a_part_is_an_error_at_every_size)
{
    struct bytes data = small_backup();
    for (size_t size = 0; size < data.size; size++) {
        struct pair p;
        char expected[128];
        start(&p);
        const char *reply = push_backup(&p, bytes_of(data.data, size), 1000, true);
        snprintf(expected, sizeof expected,
                 "ERROR the backup is cut off after %zu bytes; %llu keys were written", size,
                 (unsigned long long)store_live_count(p.nodes[0].node->replica.store));
        assert_string_equal(reply, expected);
        pair_close(&p);
    }
    release(data);
}

TEST(restore_finds_every_flipped_byte)
{
    struct bytes data = small_backup();
    uint8_t *bad = malloc(data.size);
    for (size_t at = 0; at < data.size; at++) {
        struct pair p;
        memcpy(bad, data.data, data.size);
        bad[at] ^= (uint8_t)(1u << at % 8);
        start(&p);
        const char *reply = push_backup(&p, bytes_of(bad, data.size), 1000, true);
        assert_memory_equal(reply, "ERROR ", 6);
        assert_non_null(strstr(reply, "keys were written"));
        pair_close(&p);
    }
    free(bad);
    release(data);
}

TEST(restore_is_refused_while_the_clock_disagrees)
{
    struct bytes data = small_backup();
    struct pair p;
    struct session *s = start(&p);
    p.nodes[0].node->mesh.clock_disagrees = true;
    assert_memory_equal(push_backup(&p, data, 1000, false), "ERROR this node's clock", 23);
    assert_true(s->closing);
    s->closing = false; /* as if it had connected again */
    p.nodes[0].node->mesh.clock_disagrees = false;
    session_read(s, p.now, bytes_text("RESTORE\n"));
    p.nodes[0].node->mesh.clock_disagrees = true;
    session_read(s, p.now, data);
    assert_non_null(strstr(pair_replies(&p, 0), "0 keys were written"));
    release(data);
    pair_close(&p);
}

TEST(restore_waits_for_its_peers)
{
    struct bytes data = small_backup();
    struct pair p;
    pair_open(&p, 2);
    p.nodes[0].config.min_acks = 1;
    p.nodes[0].config.ack_timeout_ms = 60000;
    pair_start_all(&p);
    pair_run(&p, 3000);
    assert_true(pair_is_meshed(&p));
    struct session *s = &p.nodes[0].session;
    session_read(s, p.now, bytes_text("RESTORE\n"));
    session_read(s, p.now, data);
    assert_true(session_is_waiting(s));
    assert_false(session_finished(s));
    assert_int_equal(store_live_count(p.nodes[0].node->replica.store), 0);
    for (int i = 0; i < 200 && s->job != nullptr; i++) {
        pair_run(&p, 10);
        session_resume(s, p.now);
    }
    pair_run(&p, 2000);
    assert_string_equal(pair_replies(&p, 0), "OK 5 keys");
    assert_true(pair_is_equal(&p));
    release(data);
    pair_close(&p);
}

/* What no protocol could read, nor a restore: shorter and longer than a backup's header. */
#define NOISE "0123456789012345678901234567890123456789012345678901234567890123456789"
static const char *const MALFORMED[] = {"*x\r\n",
                                        "*x\r\n" NOISE "\r\n",
                                        "*1\r\n$x\r\n" NOISE,
                                        "*1\r\n$4\r\nPI",
                                        "*1\r\n$4\r\nPING\r\n*x\r\n",
                                        "SET \"a\r\n" NOISE "\r\n",
                                        "Host: " NOISE "\r\n",
                                        "QUIT\r\n*x\r\n"};
#define MALFORMED_COUNT (sizeof MALFORMED / sizeof MALFORMED[0])

/* In one piece, as a client that does not wait sends it: PING, the command, and then that. */
static void send_behind(struct pair *p, bool resp, const char *command, struct bytes behind)
{
    struct session *s = &p->nodes[0].session;
    struct buffer all;
    buffer_init(&all, &p->allocator.allocator);
    if (resp)
        buffer_printf(&all, "*1\r\n$4\r\nPING\r\n*1\r\n$%zu\r\n%s\r\n", strlen(command), command);
    else
        buffer_printf(&all, "PING\n%s\n", command);
    buffer_append(&all, behind);
    session_read(s, p->now, buffer_bytes(&all));
    buffer_close(&all);
}

TEST(what_is_malformed_behind_backup_changes_nothing_of_it)
{
    for (size_t i = 0; i < 2 * MALFORMED_COUNT; i++) {
        struct pair p, to;
        struct session *s = start(&p);
        bool resp = i % 2 == 1;
        size_t pong = resp ? strlen("+PONG\r\n") : strlen("+PONG\n");
        fill(&p, 5);
        send_behind(&p, resp, "BACKUP", bytes_text(MALFORMED[i / 2]));
        for (int turns = 0; s->job != nullptr && turns < 100; turns++)
            session_resume(s, p.now);
        assert_null(s->job);
        struct bytes sent = buffer_bytes(session_output(s));
        assert_memory_equal(sent.data, "+PONG", 5);
        start(&to);
        session_read(&to.nodes[0].session, to.now, bytes_text("RESTORE\n"));
        session_read(&to.nodes[0].session, to.now, bytes_after(sent, pong));
        assert_string_equal(pair_replies(&to, 0), "OK 5 keys");
        buffer_consume(session_output(s), sent.size);
        assert_true(session_finished(s));
        pair_close(&to);
        pair_close(&p);
    }
}

TEST(what_is_malformed_behind_restore_is_answered_in_its_turn)
{
    for (size_t i = 0; i < 2 * MALFORMED_COUNT; i++) {
        struct pair p;
        struct session *s = start(&p);
        struct bytes behind = bytes_text(MALFORMED[i / 2]);
        bool resp = i % 2 == 1, is_header = behind.size >= 64;
        char expected[200];
        send_behind(&p, resp, "RESTORE", behind);
        assert_true(s->closing == is_header);
        session_read_end(s, p.now);
        char reason[64] = "this is not a backup, or its beginning is damaged";
        if (!is_header)
            snprintf(reason, sizeof reason, "the backup is cut off after %zu bytes", behind.size);
        snprintf(expected, sizeof expected, "%s %s; 0 keys were written%s",
                 resp ? "+PONG\r\n-ERR" : "+PONG\nERROR", reason, resp ? "\r" : "");
        assert_string_equal(pair_replies(&p, 0), expected);
        assert_true(session_finished(s));
        pair_close(&p);
    }
}

TEST(what_is_malformed_behind_a_whole_restore_is_not_read)
{
    struct bytes data = small_backup();
    for (size_t i = 0; i < 2 * MALFORMED_COUNT; i++) {
        struct pair p;
        struct session *s = start(&p);
        bool resp = i % 2 == 1;
        struct buffer behind;
        buffer_init(&behind, &p.allocator.allocator);
        buffer_append(&behind, data);
        buffer_append_text(&behind, MALFORMED[i / 2]);
        send_behind(&p, resp, "RESTORE", buffer_bytes(&behind));
        buffer_close(&behind);
        assert_string_equal(pair_replies(&p, 0),
                            resp ? "+PONG\r\n+OK 5 keys\r" : "+PONG\nOK 5 keys");
        assert_true(session_finished(s));
        pair_close(&p);
    }
    release(data);
}

/* It waits behind an answer that waits for a peer, and takes its place behind it. */
TEST(what_is_malformed_behind_restore_waits_for_the_answers_before)
{
    for (int resp = 0; resp < 2; resp++) {
        struct pair p;
        pair_open(&p, 1);
        p.nodes[0].config.min_acks = 1;
        p.nodes[0].config.ack_timeout_ms = 1000;
        pair_start(&p, 0);
        struct session *s = &p.nodes[0].session;
        session_read(s, p.now,
                     bytes_text(resp ? "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n" : "SET a 1\n"));
        send_behind(&p, resp, "RESTORE", bytes_text(MALFORMED[1]));
        assert_string_equal(pair_replies(&p, 0), "");
        assert_false(session_finished(s));
        pair_run(&p, 1500);
        const char *replies = pair_replies(&p, 0);
        assert_non_null(strstr(replies, "0 of 1 peers confirmed"));
        assert_non_null(strstr(replies, resp ? "\r\n+PONG\r\n-ERR this is not a backup"
                                             : "\n+PONG\nERROR this is not a backup"));
        assert_true(session_finished(s));
        pair_close(&p);
    }
}

TEST(backup_and_restore_survive_a_failure_at_every_allocation)
{
    struct bytes data = small_backup();
    for (uint64_t n = 1;; n++) {
        struct pair p;
        struct session *s = start(&p);
        failing_allocator_arm(&p.allocator, n);
        session_read(s, p.now, bytes_text("RESTORE\n"));
        session_read(s, p.now, bytes_of(data.data, 100));
        session_read(s, p.now, bytes_after(data, 100));
        bool failed = failing_allocator_disarm(&p.allocator);
        const char *reply = s->failed ? "" : pair_replies(&p, 0);
        uint64_t live = store_live_count(p.nodes[0].node->replica.store);
        /* Either it is all there, or that is said, or the connection ends without a word. */
        assert_true(s->failed || live == 5 || memcmp(reply, "ERROR ", 6) == 0);
        assert_true(strstr(reply, "OK 5 keys") == nullptr || live == 5);
        pair_close(&p);
        if (!failed) {
            assert_true(n > 8);
            break;
        }
    }
    for (uint64_t n = 1;; n++) {
        struct pair p;
        struct session *s = start(&p);
        fill(&p, 3);
        failing_allocator_arm(&p.allocator, n);
        session_read(s, p.now, bytes_text("BACKUP\n"));
        while (s->job != nullptr && !s->failed)
            session_resume(s, p.now);
        bool failed = failing_allocator_disarm(&p.allocator);
        if (failed && !s->failed)
            assert_non_null(strstr(pair_replies(&p, 0), "ERROR out of memory"));
        pair_close(&p);
        if (!failed) {
            assert_true(n > 2);
            break;
        }
    }
    release(data);
}

TEST(restore_trial_writes_nothing_and_survives_a_failure_at_every_allocation)
{
    struct bytes data = small_backup();
    bool failed = true;
    for (uint64_t n = 1; failed; n++) {
        struct pair p;
        struct session *s = start(&p);
        p.nodes[0].node->replica.config.max_memory_bytes = 1u << 20;
        pair_command(&p, 0, "SET key0 mine");
        uint64_t last_write = p.nodes[0].node->replica.last_write;
        failing_allocator_arm(&p.allocator, n);
        session_read(s, p.now, bytes_text("RESTORE\nCHE"));
        session_read(s, p.now, bytes_text("CK\n"));
        session_read(s, p.now, data);
        failed = failing_allocator_disarm(&p.allocator);
        const char *reply = s->failed ? "out of memory" : pair_replies(&p, 0);
        if (!failed || strstr(reply, "out of memory") == nullptr)
            assert_non_null(strstr(reply, "\nkeys:5\noverwritten_keys:1\n"));
        assert_int_equal(p.nodes[0].node->replica.last_write, last_write);
        pair_close(&p);
    }
    release(data);
}

/* --- expiry parts -------------------------------------------------------------------------- */

/* Only "", h, n and kept still exist. The value of n has a record of its own, before the expiry part. */
static struct bytes backup_with_expiries(void)
{
    struct pair p;
    uint32_t turns;
    struct session *s = start(&p);
    p.nodes[0].node->replica.has_peers = true;
    pair_command(&p, 0,
                 "HSET h f 1\nEXPIREAT h 9000000100\nSETEX n 50 5\nINCR n\nEXPIREAT n "
                 "9000000200\nSET \"\" v\n"
                 "SADD kept m\nEXPIRE kept 9\nPERSIST kept\nSADD left m\nEXPIREAT left "
                 "9000000000\nSREM left m\n"
                 "SET over 5\nINCR over\nPEXPIREAT over 1700000001000\nSADD gone m\nPEXPIREAT gone "
                 "1700000001000");
    struct bytes data = pull(&p, s, &turns);
    pair_close(&p);
    return data;
}

TEST(restore_keeps_expiry_parts_and_skips_expired_and_empty_keys)
{
    struct pair p;
    struct bytes data = backup_with_expiries();
    start(&p);
    p.now.wall_ms += 60000;
    assert_string_equal(push_backup(&p, data, 65536, false), "OK 4 keys");
    p.nodes[0].session.closing = false;
    assert_string_equal(
        pair_command(&p, 0, "EXPIRETIME h\nEXPIRETIME n\nGET n\nTTL kept\nGET \"\"\nDBSIZE"),
        "9000000100\n9000000200\n6\n-1\nv\n4");
    release(data);
    pair_close(&p);
}

TEST(export_keeps_expiry_parts_and_skips_expired_and_empty_keys)
{
    char *text = nullptr;
    size_t size, lines = 0;
    struct bytes data = backup_with_expiries();
    FILE *in = tmpfile(), *out = open_memstream(&text, &size);
    assert_int_equal(fwrite(data.data, 1, data.size, in), data.size);
    rewind(in);
    assert_int_equal(exchange_export(in, out, stderr), 0);
    fclose(in);
    fclose(out);
    for (size_t i = 0; i < size; i++)
        lines += text[i] == '\n';
    assert_non_null(
        strstr(text, "{\"key\":\"h\",\"hash\":{\"f\":\"1\"},\"expires_ms\":9000000100000}"));
    assert_non_null(strstr(text, "{\"key\":\"n\",\"value\":\"6\",\"expires_ms\":9000000200000}"));
    assert_int_equal(lines, 4);
    free(text);
    release(data);
}
