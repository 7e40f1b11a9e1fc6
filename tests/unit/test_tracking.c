/* Client-side caching: which messages come, and when. tests/cluster/commands/test_tracking.py
 * compares the modes with Redis. */
#include "client.h"
#include "visitor.h"

#include "kv/client/route.h"

#define INVALIDATE(key) ">2 invalidate *1 " key " "
#define DROP_ALL        ">2 invalidate _ "

enum port { LOCAL, LEADER };

/* A RESP3 client. */
struct cacher {
    struct pair *pair;
    uint32_t node;
    struct session session;
    char got[2048]; /* without the sizes of values, and with a space for each line end */
};

static void take(struct cacher *c)
{
    struct pair *p = c->pair;
    struct buffer *out = node_reply(p->nodes[c->node].node, &c->session, pair_now(p, c->node));
    for (struct bytes rest = buffer_bytes(out); rest.size > 0;) {
        struct bytes line = bytes_take_until(&rest, '\n');
        size_t size = strlen(c->got);
        if (line.size > 0 && (line.data[0] != '$' || line.data[1] == '-'))
            (void)snprintf(c->got + size, sizeof c->got - size, "%.*s ", (int)line.size - 1,
                           (const char *)line.data);
    }
    buffer_close(out);
}

/* Turns until nothing moves, and returns what has come. */
static const char *news(struct cacher *c)
{
    c->got[0] = 0;
    for (int i = 0; i < 3; i++) {
        take(c);
        node_turn(c->pair->nodes[c->node].node, pair_now(c->pair, c->node));
        pair_settle(c->pair);
    }
    take(c);
    return c->got;
}

static void say(struct cacher *c, const char *lines)
{
    session_read(&c->session, pair_now(c->pair, c->node), bytes_text(lines));
    session_read(&c->session, pair_now(c->pair, c->node), bytes_text("\n"));
}

static const char *ask(struct cacher *c, const char *lines)
{
    say(c, lines);
    return news(c);
}

/* options: of CLIENT TRACKING ON; NULL = it stays off. */
static void join(struct cacher *c, struct pair *p, uint32_t node, enum port port,
                 const char *options)
{
    char line[100];
    *c = (struct cacher){.pair = p, .node = node};
    session_init(&c->session, &p->nodes[node].node->clients);
    assert_true(port == LOCAL || route_begin(&c->session));
    assert_non_null(strstr(ask(c, "HELLO 3"), "proto :3"));
    if (options == nullptr)
        return;
    (void)snprintf(line, sizeof line, "CLIENT TRACKING ON %s", options);
    assert_string_equal(ask(c, line), "+OK ");
}

static void start_alone(struct pair *p)
{
    p->nodes[0].peers = 0;
    pair_start(p, 0);
}

static struct tracking *tracking_of(struct pair *p)
{
    return &p->nodes[0].node->clients.tracking;
}

#define assert_asks(c, lines, expected) assert_string_equal(ask(c, lines), expected)
#define assert_news(c, expected)        assert_string_equal(news(c), expected)

/* --- causes ---------------------------------------------------------------------------------- */

PAIR_TEST(2, tracking_reports_peers_deltas_expiry_eviction_and_flushes)
{
    struct pair *p = *state;
    struct cacher c;
    pair_start_all(p);
    pair_run(p, 1000);
    join(&c, p, 0, LOCAL, "");
    assert_asks(&c, "MGET a h \"\"", "*3 _ _ _ ");
    pair_command(p, 1, "PSETEX a 500 1\nSET other 1");
    assert_news(&c, INVALIDATE("a"));
    assert_asks(&c, "GET a", "1 ");
    pair_run(p, 700);
    assert_news(&c, INVALIDATE("a"));

    pair_cut(p, 0, 1);
    pair_reset(p, 0, 1);
    pair_command(p, 1, "HSET h f 1 g 2");
    pair_heal(p, 0, 1);
    pair_run(p, 3000);
    assert_non_null(strstr(news(&c), INVALIDATE("h")));

    pair_command(p, 1, "FLUSHALL");
    assert_news(&c, DROP_ALL);
    assert_int_equal(tracking_of(p)->keys.memory.bytes, 0);

    assert_asks(&c, "CLIENT TRACKING ON NOLOOP\nSET a 1\nGET a", "+OK +OK 1 ");
    ask(&c, "CONFIG SET maxmemory-policy allkeys-random");
    pair_run(p, 1000);
    say(&c, "CONFIG SET maxmemory 1");
    pair_run(p, 500);
    assert_news(&c, "+OK " INVALIDATE("a"));
    session_close(&c.session);
    assert_int_equal(p->nodes[0].node->replica.changes.listeners, 0);
    assert_int_equal(p->nodes[0].node->clients.observers, 0);
}

PAIR_TEST(2, tracking_reports_a_value_that_expires_before_a_concurrent_expiry)
{
    struct pair *p = *state;
    struct cacher c;
    pair_start_all(p);
    pair_run(p, 1000);
    join(&c, p, 0, LOCAL, "");
    pair_command(p, 1, "INCR k");
    pair_settle(p);
    pair_command(p, 0, "PSETEX k 200 7");
    pair_tick(p);
    pair_command(p, 1, "PEXPIRE k 5000");
    pair_settle(p);
    assert_asks(&c, "GET k", "7 ");
    pair_run(p, 6000);
    assert_asks(&c, "GET k", INVALIDATE("k") "_ ");
    session_close(&c.session);
}

PAIR_TEST(2, tracking_reports_a_field_when_it_is_due_and_not_when_it_is_freed)
{
    struct pair *p = *state;
    struct cacher c;
    pair_start_all(p);
    pair_run(p, 7000);
    join(&c, p, 0, LOCAL, "");
    pair_command(p, 1, "HSET h g 1\nHSETEX h PX 500 FIELDS 1 f 2\nHSETEX h PX 900 FIELDS 1 e 3");
    pair_settle(p);
    pair_cut(p, 0, 1);
    assert_asks(&c, "HGET h f", "2 ");
    pair_run(p, 700);
    assert_news(&c, INVALIDATE("h"));

    assert_asks(&c, "HGET h e", "3 ");
    p->now.wall_ms += 200;
    assert_answer(p, "HDEL h e", "0"); /* before the sweep finds the field */
    assert_news(&c, INVALIDATE("h"));

    pair_run(p, 200);
    assert_asks(&c, "HLEN h", ":1 ");
    pair_heal(p, 0, 1);
    pair_run(p, 20000);
    assert_int_equal(store_part_count(p->nodes[0].node->replica.store), 1);
    assert_news(&c, "");
    session_close(&c.session);
}

CLIENT_TEST(tracking_is_silent_when_a_tombstone_goes)
{
    struct pair *p = *state;
    struct cacher c;
    start_alone(p);
    join(&c, p, 0, LOCAL, "BCAST");
    pair_command(p, 0, "SET k 1\nDEL k");
    assert_news(&c, INVALIDATE("k"));
    pair_run(p, 15000);
    assert_int_equal(p->nodes[0].node->replica.counters.tombstones_dropped, 1);
    assert_news(&c, "");
    session_close(&c.session);
}

/* As in Redis, NOLOOP does not cover scripts. */
CLIENT_TEST(tracking_broadcasts_a_write_of_a_script_right_after_an_own_write)
{
    struct pair *p = *state;
    struct cacher c;
    start_alone(p);
    join(&c, p, 0, LOCAL, "BCAST NOLOOP");
    assert_asks(&c, "MULTI\nSET k 1\nEVAL \"redis.call('SET','k',2)\" 0\nEXEC",
                "+OK +QUEUED +QUEUED *2 +OK _ " INVALIDATE("k"));
    session_close(&c.session);
}

/* --- the order ------------------------------------------------------------------------------- */

CLIENT_TEST(tracking_sends_its_message_between_replies)
{
    struct pair *p = *state;
    struct cacher c;
    start_alone(p);
    join(&c, p, 0, LOCAL, "");
    assert_asks(&c, "GET k\nSET k 1\nPING", "_ +OK " INVALIDATE("k") "+PONG ");
    assert_asks(&c, "MULTI\nGET k\nINCR k\nPING\nEXEC",
                "+OK +QUEUED +QUEUED +QUEUED *3 1 :2 +PONG " INVALIDATE("k"));
    assert_asks(&c, "GET k\nCLIENT REPLY SKIP\nINCR k", "2 " INVALIDATE("k"));
    assert_asks(&c, "GET k", "3 ");
    pair_command(p, 0, "DEL k");
    assert_asks(&c, "PING", INVALIDATE("k") "+PONG ");

    say(&c, "WAIT 1 200\nGET k");
    pair_command(p, 0, "SET k 1");
    assert_news(&c, "");
    pair_run(p, 300);
    assert_news(&c, ":0 _ " INVALIDATE("k"));
    session_close(&c.session);
}

CLIENT_TEST(tracking_waits_for_the_end_of_a_long_value)
{
    struct pair *p = *state;
    struct cacher c;
    static char line[STORE_PIN_BYTES_MIN + 7] = "SET k ";
    start_alone(p);
    memset(line + 6, 'x', sizeof line - 7);
    pair_command(p, 0, line);
    join(&c, p, 0, LOCAL, "");
    say(&c, "GET k");
    assert_non_null(c.session.job);
    pair_command(p, 0, "DEL k");
    node_turn(p->nodes[0].node, p->now);
    while (c.session.job != nullptr) {
        assert_null(memchr(buffer_bytes(&c.session.out).data, '>', buffer_size(&c.session.out)));
        buffer_close(&c.session.out);
        session_resume(&c.session, p->now);
    }
    struct bytes out = buffer_bytes(&c.session.out);
    assert_memory_equal(out.data + out.size - 11, "*1\r\n$1\r\nk\r\n", 11);
    session_close(&c.session);
}

CLIENT_TEST(tracking_goes_on_after_a_read_that_has_waited)
{
    struct pair *p = *state;
    struct cacher c;
    start_alone(p);
    join(&c, p, 0, LOCAL, "OPTIN");
    assert_asks(&c, "CLIENT CACHING YES\nXREAD BLOCK 0 STREAMS s 0", "+OK ");
    pair_command(p, 0, "XADD s 1 f v");
    assert_non_null(strstr(news(&c), "1-0"));
    pair_command(p, 0, "XADD s 2 f v");
    assert_news(&c, INVALIDATE("s"));
    session_close(&c.session);
}

static uint64_t hasty_clock(void *owner)
{
    return *(uint64_t *)owner += 1000000;
}

CLIENT_TEST(tracking_follows_the_reads_of_a_script_also_after_a_pause)
{
    struct pair *p = *state;
    struct cacher c;
    uint64_t us = 0;
    start_alone(p);
    join(&c, p, 0, LOCAL, "OPTIN");
    assert_asks(&c, "CLIENT CACHING YES\nEVAL_RO \"return redis.call('GET', 'a')\" 1 b", "+OK _ ");
    pair_command(p, 0, "MSET b 1 a 1");
    assert_news(&c, INVALIDATE("a"));

    p->nodes[0].node->replica.config.script_timeout_ms = 1;
    p->nodes[0].node->clients.host = (struct node_host){.owner = &us, .monotonic_us = hasty_clock};
    say(&c, "CLIENT CACHING YES\nEVAL \"redis.call('GET', 'a') redis.call('DEL', 'a') "
            "for i = 1, 200000 do end return redis.call('GET', 'b')\" 0");
    assert_non_null(c.session.job);
    while (p->nodes[0].node->clients.script_session != nullptr)
        node_turn(p->nodes[0].node, p->now);
    assert_news(&c, "+OK 1 " INVALIDATE("a"));
    pair_command(p, 0, "DEL b");
    assert_news(&c, INVALIDATE("b"));
    session_close(&c.session);
}

/* --- users and targets ----------------------------------------------------------------------- */

CLIENT_TEST(tracking_names_only_the_keys_of_the_user)
{
    struct pair *p = *state;
    struct cacher bob, target, admin;
    start_alone(p);
    client_use_users_file(p, "bob read " CLIENT_DIGEST " bob:\n");
    join(&bob, p, 0, LOCAL, nullptr);
    join(&target, p, 0, LOCAL, nullptr);
    assert_asks(&bob, "AUTH bob \"bobs password\"\nCLIENT TRACKING ON BCAST", "+OK +OK ");
    pair_command(p, 0, "MSET bob:1 1 secret 1 bob:2 1");
    assert_news(&bob, ">2 invalidate *2 bob:1 bob:2 ");
    assert_non_null(strstr(ask(&bob, "CLIENT TRACKING ON BCAST REDIRECT 3"), "does not exist"));

    ask(&target, "AUTH bob \"bobs password\"\nHELLO 2\nSUBSCRIBE __redis__:invalidate");
    assert_asks(&bob, "CLIENT TRACKING ON BCAST REDIRECT 3", "+OK ");
    pair_command(p, 0, "DEL secret bob:1");
    assert_news(&target, "*3 message __redis__:invalidate *1 bob:1 ");

    join(&admin, p, 0, LOCAL, "REDIRECT 3");
    ask(&admin, "GET secret\nSET secret 2");
    assert_news(&target, "*3 message __redis__:invalidate $-1 ");
    ask(&admin, "CLIENT TRACKING OFF\nCLIENT TRACKING ON BCAST REDIRECT 3\nSET secret 3");
    assert_news(&target, "*3 message __redis__:invalidate $-1 ");
    session_close(&target.session);
    assert_asks(&admin, "DEL secret\nCLIENT TRACKINGINFO",
                ":1 >2 tracking-redir-broken :3 "
                "%3 flags ~3 on bcast broken_redirect redirect :3 prefixes *1  ");
    session_close(&admin.session);
    session_close(&bob.session);
}

/* --- limits ---------------------------------------------------------------------------------- */

CLIENT_TEST(tracking_invalidates_the_oldest_keys_beyond_the_limit)
{
    struct pair *p = *state;
    struct cacher c, passing;
    start_alone(p);
    join(&c, p, 0, LOCAL, "");
    assert_answer(p, "CONFIG SET tracking-table-max-keys 2", "OK");
    assert_asks(&c, "MGET a b c\nGET d", "*3 _ _ _ " INVALIDATE("a") "_ " INVALIDATE("b"));
    for (int i = 0; i < 20; i++) {
        join(&passing, p, 0, LOCAL, "");
        ask(&passing, "GET d");
        session_close(&passing.session);
    }
    assert_int_equal(tracked_keys_count(&tracking_of(p)->keys), 2);
    assert_in_range(tracking_of(p)->keys.readers, 2, 5);
    pair_command(p, 0, "SET d 1");
    assert_news(&c, INVALIDATE("d"));
    assert_asks(&c, "RESET", "+RESET ");
    assert_false(tracking_is_used(tracking_of(p)));
    session_close(&c.session);
}

#define LONG_KEYS(command)                                                                         \
    "EVAL \"local k = string.rep('k', 1000) for i = 1, 9000 do redis.call(" command ") end\" 0"

CLIENT_TEST(tracking_takes_bounded_memory_for_a_request_with_many_keys)
{
    struct pair *p = *state;
    struct cacher c;
    start_alone(p);
    join(&c, p, 0, LOCAL, "");
    assert_answer(p, "CONFIG SET maxmemory 1mb", "OK");
    ask(&c, LONG_KEYS("'GET', k .. i"));
    assert_memory_equal(c.got, "_ " DROP_ALL, strlen("_ " DROP_ALL));
    assert_in_range(tracking_of(p)->keys.memory.bytes, 2u << 20, (5u << 19) + (16u << 10));
    assert_true(pair_info(p, 0, "used_memory") >= 2u << 20);

    ask(&c, "CONFIG SET maxmemory 0\nCLIENT TRACKING OFF\nCLIENT TRACKING ON BCAST");
    pair_command(p, 0, LONG_KEYS("'SET', k .. i, 1"));
    assert_news(&c, DROP_ALL);
    pair_command(p, 0, "HSET h a 1 b 2");
    assert_news(&c, INVALIDATE("h"));
    session_close(&c.session);
}

CLIENT_TEST(tracking_limits_prefixes)
{
    struct pair *p = *state;
    struct cacher c[5];
    char line[1100];
    start_alone(p);
    for (unsigned i = 0; i < 5; i++) {
        join(&c[i], p, 0, LOCAL, nullptr);
        for (unsigned k = 0; k < (i < 4 ? 1024 : 0); k += 4) {
            unsigned n = 10000 + 1024 * i + k;
            (void)snprintf(line, sizeof line,
                           "CLIENT TRACKING ON BCAST PREFIX %u PREFIX %u PREFIX %u PREFIX %u", n,
                           n + 1, n + 2, n + 3);
            say(&c[i], line);
        }
        news(&c[i]);
    }
    assert_non_null(strstr(ask(&c[0], "CLIENT TRACKING ON BCAST PREFIX x"), "1024 prefixes"));
    assert_non_null(strstr(ask(&c[4], "CLIENT TRACKING ON BCAST PREFIX 10000 PREFIX x"), "4096"));
    assert_null(c[4].session.tracker);
    (void)snprintf(line, sizeof line, "CLIENT TRACKING ON BCAST PREFIX %01025d", 0);
    assert_non_null(strstr(ask(&c[4], line), "1024 bytes"));
    assert_asks(&c[4], "CLIENT TRACKING ON BCAST PREFIX 10000", "+OK ");
    for (unsigned i = 0; i < 4; i++)
        session_close(&c[i].session);
    assert_asks(&c[4], "SET 100001 v", "+OK " INVALIDATE("100001"));
    session_close(&c[4].session);
}

CLIENT_TEST(tracking_loses_no_message_in_silence_if_memory_runs_out)
{
    struct pair *p = *state;
    struct cacher c, other;
    start_alone(p);
    for (unsigned bcast = 0; bcast < 2; bcast++) {
        bool failed = true;
        for (uint64_t n = 1; failed; n++) {
            pair_command(p, 0, "SET k old");
            join(&other, p, 0, LOCAL, bcast ? "BCAST PREFIX k" : "");
            ask(&other, "GET k");
            join(&c, p, 0, LOCAL, nullptr);
            failing_allocator_arm(&p->allocator, n);
            say(&c, bcast ? "CLIENT TRACKING ON BCAST PREFIX k PREFIX x" : "CLIENT TRACKING ON");
            say(&c, "MGET k l\nSET k new");
            failed = failing_allocator_disarm(&p->allocator);
            const char *changed = strstr(news(&c), "old _ ");
            if (c.session.tracker != nullptr && !c.session.failed && changed != nullptr &&
                strstr(changed, "+OK") != nullptr)
                assert_non_null(strstr(changed, "invalidate"));
            assert_true(failed || strstr(c.got, "+OK " INVALIDATE("k")) != nullptr);
            session_close(&c.session);
            session_close(&other.session);
        }
    }
}

/* --- the leader ------------------------------------------------------------------------------ */

PAIR_TEST(3, tracking_of_the_local_port_hears_of_a_write_that_it_has_read_past)
{
    struct pair *p = *state;
    struct cacher local, writer, all;
    pair_start_with_leader(p);
    join(&local, p, 0, LOCAL, "");
    join(&writer, p, 0, LEADER, "NOLOOP");
    join(&all, p, 0, LEADER, "BCAST");
    pair_cut(p, 0, 1);
    pair_cut(p, 0, 2);
    assert_asks(&writer, "SET k new\nGET k", "");
    assert_news(&all, "");
    assert_asks(&local, "GET k", "_ "); /* rolls the write back */
    pair_heal(p, 0, 1);
    pair_run(p, 300);
    assert_news(&local, INVALIDATE("k"));
    assert_news(&writer, "+OK new ");
    assert_news(&all, INVALIDATE("k"));
    pair_command(p, 0, "DEL k");
    assert_news(&writer, INVALIDATE("k"));
    session_close(&local.session);
    session_close(&writer.session);
    session_close(&all.session);
}

PAIR_TEST(3, tracking_redirects_between_tunnels_but_not_between_ports)
{
    struct pair *p = *state;
    struct cacher target, reader, local;
    char redirect[40], line[80];
    pair_start_with_leader(p);
    join(&target, p, 1, LEADER, nullptr);
    snprintf(redirect, sizeof redirect, "REDIRECT %lld",
             strtoll(ask(&target, "CLIENT ID") + 1, nullptr, 10));
    snprintf(line, sizeof line, "CLIENT TRACKING ON %s", redirect);
    join(&reader, p, 2, LEADER, redirect);
    assert_asks(&reader, "GET k", "_ ");
    pair_command(p, 2, "SET k 1");
    assert_news(&target, INVALIDATE("k"));
    for (uint32_t node = 0; node < 2; node++) { /* the guest, and the one passed on */
        join(&local, p, node, LOCAL, nullptr);
        assert_non_null(strstr(ask(&local, line), "does not exist"));
        session_close(&local.session);
    }
    ask(&target, "SUBSCRIBE +switch-master");
    ask(&reader, "SUBSCRIBE +switch-master");
    pair_cut(p, 1, 2);
    pair_stop(p, 0);
    for (int i = 0; i < 2; i++) { /* they do not wait for the next leader */
        struct cacher *c = i == 0 ? &target : &reader;
        news(c);
        assert_true(session_finished(&c->session));
        session_close(&c->session);
    }
}

/* --- random histories ------------------------------------------------------------------------ */

#define CACHED_KEYS 4u
#define CACHERS     6u

static const char *const CACHED_READS[CACHED_KEYS] = {"GET 0", "GET 1", "HGET 2 f", "LLEN 3"};

struct cache {
    struct cacher client;
    char values[CACHED_KEYS][32]; /* "" = not cached */
    unsigned asked[64], sent, answered; /* the keys of the reads, in a ring */
};

static void cache_open(struct cache *c, struct pair *p, unsigned index, bool bcast)
{
    *c = (struct cache){.sent = 0};
    join(&c->client, p, index / 2, index % 2 == 0 ? LOCAL : LEADER, bcast ? "BCAST" : "");
}

static void cache_read(struct cache *c, unsigned key)
{
    c->asked[c->sent++ % 64] = key;
    say(&c->client, CACHED_READS[key]);
}

static char *next_word(char **rest)
{
    char *word = *rest;
    *rest = strchr(word, ' ');
    assert_non_null(*rest);
    *(*rest)++ = 0;
    return word;
}

/* Like a library, keeps the first answer until an invalidation comes. checks: later answers must be the same. */
static void cache_take(struct cache *c, bool checks)
{
    c->client.got[0] = 0;
    take(&c->client);
    for (char *rest = c->client.got; *rest != 0;) {
        const char *word = next_word(&rest);
        if (word[0] != '>') {
            char *value = c->values[c->asked[c->answered++ % 64]];
            if (value[0] == 0)
                (void)snprintf(value, sizeof c->values[0], "%s", word);
            else if (checks)
                assert_string_equal(value, word);
            continue;
        }
        next_word(&rest);
        word = next_word(&rest);
        if (word[0] == '_')
            memset(c->values, 0, sizeof c->values);
        for (long left = strtol(word + 1, nullptr, 10); left > 0; left--)
            c->values[next_word(&rest)[0] - '0'][0] = 0;
    }
}

static void random_step(struct pair *p, struct cache *caches, struct cacher *writers)
{
    /* clang-format off */
    static const char *const writes[] = {
        "SET 0 a", "SET 0 b PX 100", "APPEND 0 c", "SETRANGE 0 1 d", "DEL 0", "PERSIST 0", "PEXPIRE 0 150",
        "INCR 1", "SET 1 7 PX 100", "PEXPIRE 1 100", "PERSIST 1", "DEL 1", "RENAME 1 0",
        "HSET 2 f 5", "HINCRBY 2 f 1", "HDEL 2 f", "PEXPIRE 2 100", "PERSIST 2", "DEL 2",
        "RPUSH 3 a b", "LPOP 3", "PEXPIRE 3 150", "LTRIM 3 1 0", "MOVE 3 1", "SWAPDB 0 1", "FLUSHDB"};
    /* clang-format on */
    unsigned who = (unsigned)random_below(&p->random, CACHERS), node = who / 2;
    uint64_t choice = random_below(&p->random, 16);
    if (choice < 6)
        say(&writers[who], writes[random_below(&p->random, sizeof writes / sizeof writes[0])]);
    else if (choice < 11)
        cache_read(&caches[who], (unsigned)random_below(&p->random, CACHED_KEYS));
    else if (choice < 14)
        pair_turn(p);
    else if (choice < 15)
        pair_tick(p);
    else
        pair_cut(p, node, (node + 1) % 3);
    cache_take(&caches[who], false);
}

static void run_caches(struct pair *p, struct cache *caches, unsigned steps, bool checks)
{
    for (unsigned step = 0; step < steps; step++) {
        pair_run(p, PAIR_STEP_MS);
        for (unsigned i = 0; i < CACHERS; i++)
            cache_take(&caches[i], checks);
    }
}

PAIR_TEST(3, tracking_leaves_no_cache_stale_on_any_port_of_any_node)
{
    struct pair *p = *state;
    struct cache caches[CACHERS];
    struct cacher writers[CACHERS];
    pair_start_with_leader(p);
    for (unsigned i = 0; i < CACHERS; i++) {
        cache_open(&caches[i], p, i, i == 2 || i == 5);
        join(&writers[i], p, i / 2, i % 2 == 0 ? LOCAL : LEADER, nullptr);
        ask(&writers[i], "CLIENT REPLY OFF");
    }
    for (uint64_t round = unit_rounds(100); round > 0; round--) {
        for (unsigned step = 0; step < 16; step++)
            random_step(p, caches, writers);
        for (uint32_t node = 0; node < 3; node++)
            pair_heal(p, node, (node + 1) % 3);
        run_caches(p, caches, 10, false);
        for (unsigned i = 0; i < CACHERS * CACHED_KEYS; i++)
            cache_read(&caches[i / CACHED_KEYS], i % CACHED_KEYS);
        run_caches(p, caches, 4, true);
        for (unsigned i = 0; i < CACHERS; i++)
            assert_int_equal(caches[i].answered, caches[i].sent);
    }
    for (unsigned i = 0; i < CACHERS; i++) {
        session_close(&caches[i].client.session);
        session_close(&writers[i].session);
    }
}
