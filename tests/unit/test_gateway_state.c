/* A gateway keeps the state of its clients, and can change it. That must give it no rights. */
#include "rig.h"
#include "unit.h"

#include "../../src/client/session/state_items.h"
#include "kv/client/pubsub.h"

#include <stdio.h>

enum { OLD, NEXT };

#define LOG_IN "AUTH app secret\n"

static void start(struct rig *r, struct pair *p, const char *rules)
{
    char line[160];
    rig_start_nodes(p);
    rig_open(r, p, (1u << p->size) - 1);
    rig_settle(r);
    snprintf(line, sizeof line, "ACL SETUSER app on >secret ~* &news +@all %s\n" LOG_IN, rules);
    rig_send(r, 0, line);
    rig_run(r, 100);
    assert_string_equal(rig_wait(r, 0), "OK\nOK\n");
}

static struct buffer *state_of(struct rig *r, uint32_t app)
{
    return &r->apps[app].client.passage.last.state;
}

static void fail_over(struct rig *r)
{
    rig_stop(r, OLD);
    rig_run(r, 500);
}

static void assert_refused(struct rig *r, enum obstacle obstacle)
{
    fail_over(r);
    assert_false(r->apps[0].is_open);
    assert_int_equal(r->gateway->counts.resumes.closed[obstacle], 1);
}

static void claim_settings(struct buffer *state, uint64_t id, uint8_t database, uint8_t flags)
{
    uint8_t text[SETTINGS_BYTES] = {[8 + SETTINGS_DATABASE] = database,
                                    [8 + SETTINGS_FLAGS] = flags};
    put_u64(text, id);
    state_put_item(state, ITEM_SETTINGS, 0, bytes_of(text, sizeof text));
}

static void claim_login(struct buffer *state, enum access_proof proof, struct bytes secret)
{
    uint8_t text[64] = {3, 0, 0, 0, 'a', 'p', 'p'};
    memcpy(text + 7, secret.data, secret.size);
    state_put_item(state, ITEM_LOGIN, proof, bytes_of(text, 7 + secret.size));
}

PAIR_TEST(3, gateway_state_shows_the_password_to_each_next_leader)
{
    struct rig r;
    start(&r, *state, "");
    fail_over(&r);
    pair_start(r.pair, OLD);
    rig_run(&r, 3000);
    rig_stop(&r, NEXT);
    rig_run(&r, 3000);
    assert_string_equal(rig_ask(&r, 0, "ACL WHOAMI\n"), "app\n");
    assert_int_equal(r.gateway->counts.resumes.resumed, 2);
    rig_close(&r);
}

TEST(gateway_state_without_the_password_is_a_failed_login)
{
    for (enum access_proof proof = ACCESS_BY_NAME; proof <= ACCESS_BY_PASSWORD; proof++) {
        struct pair p;
        struct rig r;
        pair_open(&p, 3);
        start(&r, &p, "");
        const struct user *u = users_find(&p.nodes[OLD].node->clients.users, bytes_text("app"));
        claim_login(state_of(&r, 0), proof, buffer_bytes(&u->digests));
        assert_refused(&r, OBSTACLE_LOGIN);
        assert_int_equal(pair_info(&p, NEXT, "acl_access_denied_auth"), 1);
        rig_close(&r);
        pair_close(&p);
    }
}

TEST(gateway_state_gives_nothing_that_the_user_could_not_ask_for)
{
    static const struct {
        const char *rules, *channel;
        uint8_t database, flags;
    } cases[] = {{"-select", nullptr, 1, 0},
                 {"-client|no-evict", nullptr, 0, SETTINGS_NO_EVICT},
                 {"-client|no-touch", nullptr, 0, SETTINGS_NO_TOUCH},
                 {"-multi", nullptr, 0, SETTINGS_IN_MULTI},
                 {"-subscribe", "news", 0, 0},
                 {"", "other", 0, 0}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct pair p;
        struct rig r;
        pair_open(&p, 3);
        start(&r, &p, cases[i].rules);
        claim_settings(state_of(&r, 0), 0, cases[i].database, cases[i].flags);
        state_put_item(state_of(&r, 0), ITEM_QUEUE, 1, bytes_of(nullptr, 0));
        if (cases[i].channel != nullptr)
            state_put_item(state_of(&r, 0), ITEM_SUBSCRIBE, TOPIC_CHANNEL,
                           bytes_text(cases[i].channel));
        assert_refused(&r, OBSTACLE_LOGIN);
        rig_close(&r);
        pair_close(&p);
    }
}

PAIR_TEST(3, gateway_state_does_not_take_the_id_of_another_client)
{
    struct rig r;
    struct visitor v;
    char id[32];
    start(&r, *state, "");
    assert_true(visitor_open(&v, r.pair, 2));
    snprintf(id, sizeof id, "%.31s", visitor_ask(&v, "CLIENT ID\n"));
    claim_settings(state_of(&r, 0), strtoull(id, nullptr, 10), 0, 0);
    fail_over(&r);
    assert_string_equal(visitor_ask(&v, "CLIENT ID\n"), id);
    assert_false(r.apps[0].is_open);
    session_close(&v.session);
    rig_close(&r);
}

PAIR_TEST(3, gateway_state_gives_an_id_back_to_the_client_that_comes_later)
{
    struct rig r;
    struct visitor v;
    char id[32];
    start(&r, *state, "");
    assert_true(visitor_open(&v, r.pair, 2));
    snprintf(id, sizeof id, "%.31s", visitor_ask(&v, "CLIENT ID\n"));
    claim_settings(state_of(&r, 0), strtoull(id, nullptr, 10), 0, 0);
    pair_cut(r.pair, OLD, 2);
    pair_reset(r.pair, OLD, 2);
    rig_leader_wire(&r)->session.killed = true;
    rig_run(&r, 500);
    assert_string_equal(rig_ask(&r, 0, "CLIENT ID\n"), id);
    pair_heal(r.pair, OLD, 2);
    rig_run(&r, 2000);
    assert_string_equal(visitor_ask(&v, "CLIENT ID\n"), id);
    assert_false(r.apps[0].is_open);
    session_close(&v.session);
    rig_close(&r);
}

PAIR_TEST(3, gateway_state_keeps_an_id_that_only_its_own_clients_may_redirect_to)
{
    struct rig r;
    struct visitor v;
    char id[32], lines[96];
    start(&r, *state, "");
    snprintf(id, sizeof id, "%s", rig_ask(&r, 0, "CLIENT ID\n"));
    fail_over(&r);
    assert_string_equal(rig_ask(&r, 0, "CLIENT ID\n"), id);
    snprintf(lines, sizeof lines, "HELLO 2\nCLIENT TRACKING ON REDIRECT %s", id);
    assert_true(visitor_open(&v, r.pair, NEXT));
    assert_non_null(strstr(visitor_ask(&v, lines), "does not exist"));
    assert_non_null(strstr(rig_ask(&r, 1, lines), "+OK"));
    session_close(&v.session);
    rig_close(&r);
}

/* Each broken connection to the leader makes the gateway show its tickets again. */
PAIR_TEST(1, gateway_state_with_any_byte_changed_harms_no_leader)
{
    struct rig r;
    size_t size = 1;
    start(&r, *state, "");
    for (size_t at = 0; at < size; at++) {
        if (r.apps[0].is_open)
            rig_ask(&r, 0, "RESET\nQUIT\n");
        rig_ask(&r, 0,
                LOG_IN "HELLO 3 SETNAME me\nEVAL \"return 1\" 0\r\nSUBSCRIBE news\r\n"
                       "MULTI\r\nCLIENT ID\r\nINCR n\r\n");
        size = buffer_size(state_of(&r, 0));
        state_of(&r, 0)->data[state_of(&r, 0)->start + at] ^= at % 2 == 0 ? 0x81 : 1;
        rig_leader_wire(&r)->session.killed = true;
        rig_run(&r, 500);
        if (r.apps[0].is_open)
            rig_ask(&r, 0, "EXEC\r\n");
    }
    assert_in_range(r.gateway->counts.resumes.resumed, 1, size / 2);
    assert_string_equal(rig_ask(&r, 1, "PING\n"), "+PONG\n");
    rig_close(&r);
}

PAIR_TEST(3, gateway_state_keeps_all_that_the_user_could_ask_for)
{
    struct rig r;
    start(&r, *state, "");
    rig_ask(&r, 0, "SELECT 1\nCLIENT NO-EVICT on\nCLIENT NO-TOUCH on\nWATCH k\nMULTI\nECHO ran\n");
    fail_over(&r);
    assert_string_equal(rig_ask(&r, 0, "EXEC\n"), "1\nran\n");
    rig_close(&r);
}

PAIR_TEST(3, gateway_state_needs_no_right_that_the_client_has_not_used)
{
    struct rig r;
    start(&r, *state, "-select -client -multi");
    fail_over(&r);
    assert_string_equal(rig_ask(&r, 0, "PING\n"), "+PONG\n");
    rig_close(&r);
}

TEST(gateway_state_keeps_no_watch_that_the_user_could_not_make_now)
{
    static const char *const changes[] = {"ACL SETUSER app -watch\n", "ACL SETUSER app -select\n"};
    for (size_t i = 0; i < sizeof changes / sizeof *changes; i++) {
        struct pair p;
        struct rig r;
        pair_open(&p, 3);
        start(&r, &p, "");
        rig_ask(&r, 0, "SELECT 1\nWATCH k\nSELECT 0\n");
        rig_send(&r, 1, changes[i]);
        rig_run(&r, 100);
        assert_refused(&r, OBSTACLE_LOGIN);
        rig_close(&r);
        pair_close(&p);
    }
}
