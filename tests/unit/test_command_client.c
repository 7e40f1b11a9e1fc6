/* What a connection may ask and say of itself, and of others: HELLO, AUTH, RESET, CLIENT. */
#include "client.h"

/* Addresses as a shell would tell them: by the session's number. */
static void tell_addresses(void *, const struct session *s, char *theirs, char *ours, size_t size)
{
    snprintf(theirs, size, "10.0.0.9:%u", (unsigned)s->id);
    snprintf(ours, size, "10.0.0.1:8080");
}

static void start(struct pair *p)
{
    pair_start(p, 0);
    p->nodes[0].node->clients.host.addresses = tell_addresses;
}

CLIENT_TEST(command_client_names_are_kept_and_taken_away)
{
    struct pair *p = *state;
    start(p);
    assert_resp(p, "CLIENT ID", ":1");
    assert_resp(p, "CLIENT SETNAME me", "+OK");
    assert_resp(p, "CLIENT GETNAME", "$2\r\nme");
    assert_resp(p, "CLIENT SETNAME ~", "+OK");
    assert_resp(p, "CLIENT GETNAME", "$-1");
    assert_resp(p, "CLIENT SETINFO LIB-NAME lib", "+OK");
    assert_resp(p, "CLIENT SETINFO lib-ver a\tb",
                "-ERR lib-ver cannot contain spaces, newlines or special characters.");
    assert_resp(p, "CLIENT SETINFO x y", "-ERR Unrecognized option 'x'");
}

CLIENT_TEST(command_client_list_shows_each_connection)
{
    struct pair *p = *state;
    struct session second;
    start(p);
    session_init(&second, &p->nodes[0].node->clients);
    p->now.mono_ms += 5000;
    second.active_mono_ms = second.opened_mono_ms = p->now.mono_ms;
    p->now.mono_ms += 2000;
    pair_command(p, 0, "CLIENT SETNAME me");
    assert_non_null(strstr(pair_command(p, 0, "CLIENT LIST"),
                           "2\nid=1 addr=10.0.0.9:1 laddr=10.0.0.1:8080 fd=-1 name=me age="));
    assert_non_null(strstr(pair_command(p, 0, "CLIENT LIST"), " cmd=client|list user=default "));
    assert_non_null(strstr(pair_command(p, 0, "CLIENT LIST ID 7 2"),
                           "1\nid=2 addr=10.0.0.9:2 laddr=10.0.0.1:8080 fd=-1 name= age=2 idle=2 "
                           "flags=N db=0 sub=0 psub=0 ssub=0 multi=-1 watch=0 qbuf=0 "));
    assert_non_null(strstr(pair_command(p, 0, "CLIENT LIST ID 2"), " cmd=NULL user=default "));
    assert_string_equal(pair_command(p, 0, "CLIENT LIST TYPE pubsub"), "0");
    assert_string_equal(pair_command(p, 0, "CLIENT LIST ID 3"), "0");
    pair_command(p, 0, "MULTI\nPING");
    pair_command(p, 0, "CLIENT INFO");
    assert_non_null(strstr(pair_command(p, 0, "EXEC"), " name=me "));
    session_close(&second);
}

/* Another connection ends at once; the own one when it has its answer. */
CLIENT_TEST(command_client_kill_ends_who_is_meant)
{
    struct pair *p = *state;
    struct session others[3];
    start(p);
    for (size_t i = 0; i < 3; i++)
        session_init(&others[i], &p->nodes[0].node->clients);
    assert_answer(p, "CLIENT KILL ID 2 ADDR 10.0.0.9:3", "0");
    assert_answer(p, "CLIENT KILL ID 2 ADDR 10.0.0.9:2 LADDR 10.0.0.1:8080 USER default", "1");
    assert_true(others[0].killed && session_finished(&others[0]));
    assert_false(list_is_empty(&others[0].ready));
    assert_null(strstr(pair_command(p, 0, "CLIENT LIST"), "id=2 "));
    assert_answer(p, "CLIENT LIST ID 2", "0");
    assert_answer(p, "CLIENT KILL TYPE pubsub", "0");
    assert_answer(p, "CLIENT KILL 10.0.0.9:3", "OK");
    assert_true(others[1].killed && !others[2].killed);
    assert_answer(p, "CLIENT KILL TYPE normal", "1");
    assert_true(others[2].killed);
    assert_false(session_finished(&p->nodes[0].session));
    assert_answer(p, "CLIENT KILL SKIPME no", "1");
    assert_true(session_finished(&p->nodes[0].session));
    for (size_t i = 0; i < 3; i++)
        session_close(&others[i]);
}

CLIENT_TEST(command_client_kill_maxage_ends_only_old_connections)
{
    struct pair *p = *state;
    struct session old, young;
    start(p);
    session_init(&old, &p->nodes[0].node->clients);
    session_init(&young, &p->nodes[0].node->clients);
    old.opened_mono_ms = p->now.mono_ms;
    young.opened_mono_ms = p->now.mono_ms + 1;
    p->now.mono_ms += 5000;
    assert_answer(p, "CLIENT KILL MAXAGE 5", "1");
    assert_true(old.killed && !young.killed);
    session_close(&old);
    session_close(&young);
}

CLIENT_TEST(command_client_no_touch_lets_keys_stay_idle)
{
    struct pair *p = *state;
    start(p);
    pair_command(p, 0, "SET s v\nHSET h f v\nPFADD l a\nSETBIT b 100000 1\nCLIENT NO-TOUCH ON");
    p->now.wall_ms += 9000;
    pair_command(p, 0, "GET s\nHGET h f\nPFCOUNT l\nGETBIT b 0\nEVAL redis.call('GET','s') 0");
    assert_answer(p, "OBJECT IDLETIME s\nOBJECT IDLETIME h\nOBJECT IDLETIME l\nOBJECT IDLETIME b",
                  "9\n9\n9\n9");
    assert_non_null(strstr(pair_command(p, 0, "CLIENT INFO"), " flags=T "));
    assert_answer(p, "TOUCH s\nOBJECT IDLETIME s", "1\n0");
    pair_command(p, 0, "RESET\nHGET h f");
    assert_answer(p, "OBJECT IDLETIME h", "0");
}

/* Of RESP it ends the connection; of a line, it takes the place of an answer. */
CLIENT_TEST(command_client_reply_leaves_out_the_errors_of_malformed_requests)
{
    struct pair *p = *state;
    pair_start(p, 0);
    assert_answer(p, "CLIENT REPLY SKIP\nGET \"a\nPING", "+PONG");
    assert_answer(p, "CLIENT REPLY OFF\nGET \"a\nCLIENT REPLY ON\nGET \"a",
                  "OK\nERROR malformed quoted string; end it with its quote and a space. \"...\" "
                  "takes \\\" \\\\ \\xHH, and '...' takes \\'");
    assert_resp(p, "CLIENT REPLY OFF", "");
    assert_answer(p, "*x\r", "");
    assert_true(session_finished(&p->nodes[0].session));
}
