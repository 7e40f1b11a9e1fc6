/* ACL rules: what they allow, how they are described, and what their changes do to sessions. The expected texts and
 * verdicts are those of Redis 8.8, unless a test says otherwise. */
#include "client.h"

#include "kv/client/clients.h"
#include "kv/data/replica.h"

#define COUNT_OF(list) (sizeof(list) / sizeof(list)[0])

#define LOGIN     "on #" CLIENT_DIGEST " "
#define NO_KEY    "-NOPERM No permissions to access a key"
#define WORDS_MAX 32u

static struct pair *start(void **state)
{
    pair_start(*state, 0);
    return *state;
}

static struct clients *clients_of(struct pair *p)
{
    return &p->nodes[0].node->clients;
}

static struct user *make(struct pair *p, const char *name, enum user_source source,
                         const char *rules)
{
    struct rule_error error;
    struct user *u = user_new(&p->allocator.allocator, bytes_text(name), source);
    if (!user_apply_line(u, &clients_of(p)->commands, bytes_text(rules), &error))
        fail_msg("%s: %s", error.rule, error.reason);
    return u;
}

/* Gives the stored user "u" these rules. */
static void store(struct pair *p, const char *rules)
{
    assert_true(access_store(clients_of(p), make(p, "u", USER_STORED, rules)));
}

static void become(struct pair *p, const char *rules)
{
    store(p, rules);
    client_log_in(p, "u");
}

/* Replaces the files: one user, a cluster password and a password of the applications. */
static void load(struct pair *p, const char *name, const char *rules)
{
    struct users users = {};
    const struct passwords cluster = {{bytes_text("of-the-cluster")}, 1};
    const struct passwords applications = {{bytes_text("of-the-apps")}, 1};
    assert_true(user_table_add(&users.of_files, make(p, name, USER_OF_ACL_FILE, rules)));
    assert_true(users_finish(&users, &p->allocator.allocator, &cluster, &applications));
    access_replace(clients_of(p), &users);
}

static void reconnect(struct pair *p)
{
    p->nodes[0].session.killed = false;
    access_log_out(&p->nodes[0].session);
}

static size_t split(const char *call, struct bytes words[WORDS_MAX])
{
    struct bytes rest = bytes_text(call);
    size_t count = 0;
    while (count < WORDS_MAX && (words[count] = bytes_take_word(&rest)).size > 0)
        count++;
    return count;
}

static struct verdict check(struct pair *p, const struct user *u, const char *call)
{
    struct bytes words[WORDS_MAX];
    size_t count = split(call, words);
    const struct command *c = command_find(&clients_of(p)->commands, words[0]);
    return user_check(u, command_for_words(c, count), words, count);
}

static void assert_described(const struct user *u, const char *expected)
{
    struct buffer text;
    buffer_init(&text, u->selectors.allocator);
    user_describe(u, &text);
    buffer_append(&text, bytes_of("", 1));
    assert_string_equal((const char *)buffer_bytes(&text).data, expected);
    buffer_close(&text);
}

/* --- rules ------------------------------------------------------------------------------------ */

#define OFF "off sanitize-payload "

CLIENT_TEST(rules_are_described_so_that_they_can_be_read_again)
{
    static const char *const cases[][2] = {
        {"", OFF "resetchannels -@all"},
        {"on >a ~a &b +get (+set) skip-sanitize-payload reset", OFF "resetchannels -@all"},
        {">a nopass ON allkeys &a &* allcommands", "on nopass sanitize-payload ~* &* +@all"},
        {"nopass >a >b #" CLIENT_DIGEST " <a <b", OFF "#" CLIENT_DIGEST " resetchannels -@all"},
        {"%R~a %W~a %r~b %W &c &c", OFF "~a %R~b %W~ resetchannels &c -@all"},
        {"+GET +set -get +@read -@READ", OFF "resetchannels -@all +set -get -@read"},
        {"+config|get -config +config|set +select|1",
         OFF "resetchannels -@all -config +config|set +select|1"},
        {"+@all -debug +psync -memory|purge -@json -json.set alldbs",
         OFF "resetchannels +@all -debug +psync -memory|purge -@json -json.set"},
        {"~a) ( +get ~(a ) ()",
         OFF "~a) resetchannels -@all (~(a resetchannels -@all +get) (resetchannels -@all)"},
        /* Redis writes "~* ~a", and cannot read that. */
        {"%RW~* ~a", OFF "%RW~* ~a resetchannels -@all"}};
    struct pair *p = start(state);
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct user *users[] = {make(p, "u", USER_STORED, cases[i][0]),
                                make(p, "u", USER_STORED, cases[i][1]), nullptr};
        users[2] = user_copy(users[0]);
        for (size_t k = 0; k < COUNT_OF(users); k++) {
            assert_described(users[k], cases[i][1]);
            user_free(users[k]);
        }
    }
}

CLIENT_TEST(rules_that_are_wrong_are_named_without_passwords)
{
    static const char *const cases[][2] = {
        {"+gett", "modifier '+gett': Unknown command or category name in ACL"},
        {"+@reed", "Unknown command"},
        {"-select|1", "Unknown command"},
        {"+config|gett", "Unknown command"},
        {"+cluster|slot", "Unknown command"},
        {"+config|get|a", "Allowing first-arg of a subcommand is not supported"},
        {"+select|", "Syntax error"},
        {"%X~a", "Syntax error"},
        {"db=1", "modifier 'db=1': Syntax error"},
        {"~* %R~a", "Try 'resetkeys' to start with an empty list of patterns"},
        {"&* &a", "Try 'resetchannels' to start with an empty list of channels"},
        {"<secret", "modifier '<...': The password you are trying to remove"},
        {"#secret", "modifier '#...': The password hash must be exactly 64"},
        {"(+get >secret)", "modifier '(+get >...': Syntax error"},
        {"+gett (+get >secret", "Unmatched parenthesis in acl selector starting at '(+get'."}};
    struct pair *p = start(state);
    struct rule_error error;
    char text[USER_ERROR_BYTES];
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct user *u = make(p, "u", USER_STORED, "");
        assert_false(user_apply_line(u, &clients_of(p)->commands, bytes_text(cases[i][0]), &error));
        if (strstr(rule_error_text(&error, text), cases[i][1]) == nullptr)
            fail_msg("%s: %s", cases[i][0], text);
        assert_null(strstr(text, "secret"));
        user_free(u);
    }
}

CLIENT_TEST(rules_survive_every_failed_allocation)
{
    struct pair *p = start(state);
    struct bytes rules = bytes_text(">a ~a?b &c +select|1 (+get ~d) (~e) (~f)");
    struct rule_error error;
    for (uint32_t n = 1;; n++) {
        failing_allocator_arm(&p->allocator, n);
        struct user *u = user_new(&p->allocator.allocator, bytes_text("u"), USER_STORED);
        bool applied = u != nullptr && user_apply_line(u, &clients_of(p)->commands, rules, &error);
        struct user *copy = applied ? user_copy(u) : nullptr;
        bool has_failed = failing_allocator_disarm(&p->allocator);
        assert_true(has_failed == (copy == nullptr));
        user_free(u);
        user_free(copy);
        if (!has_failed)
            break;
    }
}

/* --- verdicts --------------------------------------------------------------------------------- */

/* Calls end with a comma. */
struct verdict_case {
    const char *rules, *allowed, *refused;
    enum access_refusal why;
};

static void check_verdicts(struct pair *p, const struct verdict_case *cases, size_t count)
{
    char call[80];
    for (size_t i = 0; i < 2 * count; i++) {
        struct user *u = make(p, "u", USER_STORED, cases[i / 2].rules);
        struct bytes calls = bytes_text(i % 2 == 0 ? cases[i / 2].allowed : cases[i / 2].refused);
        while (calls.size > 0) {
            struct bytes next = bytes_take_until(&calls, ',');
            snprintf(call, sizeof call, "%.*s", (int)next.size, (const char *)next.data);
            if (check(p, u, call).refusal != (i % 2 == 0 ? ACCESS_GRANTED : cases[i / 2].why))
                fail_msg("%s: %s", cases[i / 2].rules, call);
        }
        user_free(u);
    }
}

CLIENT_TEST(rules_allow_and_refuse_calls)
{
    static const struct verdict_case cases[] = {
        {"~* +@read +@write", "FLUSHALL,HELLO,GET a,", "SELECT 0,MULTI,", ACCESS_REFUSES_COMMAND},
        {"~* +@all -@dangerous", "GET a,CLIENT ID,", "INFO,SORT a,CLIENT KILL a,",
         ACCESS_REFUSES_COMMAND},
        {"+@all -@blocking", "ECHO a,", "WAIT 0 0,WAITAOF 0 0 0,", ACCESS_REFUSES_COMMAND},
        {"+select|1 +config|get +cluster|slots", "SELECT 1,CONFIG GET a,cluster SLOTS,",
         "SELECT 2,CONFIG SET a b,CLUSTER NODES,", ACCESS_REFUSES_COMMAND},
        {"+@all -cluster|nodes", "CLUSTER INFO,", "CLUSTER NODES,", ACCESS_REFUSES_COMMAND},
        {"+select|1 -@connection", "", "SELECT 1,", ACCESS_REFUSES_COMMAND},
        {"+@all %W~a", "DEL a,EXISTS a,STRLEN a,SET a GET,SET a 1 NX,",
         "INCR a,LPOP a,TTL a,SET a 1 GET,EXISTS b,", ACCESS_REFUSES_KEY},
        {"+@all %R~a", "BITFIELD a GET u1 0,EVAL_RO x 1 a,SORT a,",
         "BITFIELD a GET u1 0 SET u1 0 1,EVAL x 1 a,SORT a STORE a,", ACCESS_REFUSES_KEY},
        {"+@all %R~a* %W~*b", "COPY a b,", "INCR ab,COPY b a,", ACCESS_REFUSES_KEY},
        {"(+mget ~a) (+mget ~b)", "MGET a,MGET b,", "MGET a b,", ACCESS_REFUSES_KEY},
        {"+@all &a:*", "PUBLISH a:b c,PSUBSCRIBE a:*,SSUBSCRIBE a:b,UNSUBSCRIBE b,PUBSUB NUMSUB b,",
         "PSUBSCRIBE a:b*,SUBSCRIBE a:b b,SPUBLISH b c,SUBSCRIBE __keyevent@0__:del,",
         ACCESS_REFUSES_CHANNEL},
        /* From here on, Redis is less strict, or lacks the commands. */
        {"+@all ~a*", "KEYS *,", "FLUSHALL,RANDOMKEY,MONITOR,RESTORE,", ACCESS_REFUSES_KEY},
        {"+@all %R~*", "RANDOMKEY,", "FLUSHALL,", ACCESS_REFUSES_KEY},
        {"+@all %R~*", "BACKUP,SYNC,TRANSFER CONFIRM,TRANSFER STATUS,TRANSFER USERS,",
         "RESTORE,RESHARD,TRANSFER FENCE a b,TRANSFER FILL a b,TRANSFER OPEN,TRANSFER USERS 0 a,",
         ACCESS_REFUSES_KEY},
        {"+@all %W~* %R~a*", "", "BACKUP,SYNC,TRANSFER STATUS,", ACCESS_REFUSES_KEY},
        {"~a* +get -transfer", "TRANSFER LEADER,", "TRANSFER STATUS,", ACCESS_REFUSES_COMMAND},
        {"~* +@all -@admin", "SENTINEL MASTERS,", "SENTINEL FAILOVER a,BACKUP,RESTORE,FORGET a,",
         ACCESS_REFUSES_COMMAND},
        {"~* +backup +restore", "RESTORE,PING,SENTINEL GET-MASTER-ADDR-BY-NAME a,", "COUNT,PEERS,",
         ACCESS_REFUSES_COMMAND},
        {"~* +backup +dbsize +info", "COUNT,PEERS,", "RESTORE,", ACCESS_REFUSES_COMMAND},
        {"+@all -@keyspace -@dangerous", "", "COUNT,PEERS,", ACCESS_REFUSES_COMMAND},
        {"+@admin", "ACL SETUSER a,ACL GETUSER a,ACL DELUSER a,ACL LIST,ACL LOAD,", "BACKUP,",
         ACCESS_REFUSES_KEY},
        {"+@pubsub", "SUBSCRIBE +switch-master,", "PUBLISH +switch-master a,",
         ACCESS_REFUSES_CHANNEL}};
    check_verdicts(start(state), cases, COUNT_OF(cases));
}

CLIENT_TEST(rules_forbid_the_twins_of_forbidden_commands)
{
    static const struct verdict_case cases[] = {
        {"~* &* +@all -psync", "SYNC,SNAPSHOT,", "BACKUP,RESTORE,", ACCESS_REFUSES_COMMAND},
        {"~* +@all -sync -flushall", "TRANSFER CONFIRM,GATEWAY 1,TRANSFER FENCE a b,",
         "BACKUP,TRANSFER FILL a b,TRANSFER OPEN,", ACCESS_REFUSES_COMMAND},
        {"~* +backup +transfer +count -sync -flushall -dbsize", "BACKUP,TRANSFER FILL a b,COUNT,",
         "", ACCESS_REFUSES_COMMAND},
        {"~* +@all -sync +sync -bgsave", "BACKUP,", "SNAPSHOT,", ACCESS_REFUSES_COMMAND},
        {"~* +@all -@write", "BACKUP,", "TRANSFER FILL a b,", ACCESS_REFUSES_COMMAND},
        {"~* +@admin", "BACKUP,TRANSFER FILL a b,FORGET a,", "", ACCESS_REFUSES_COMMAND},
        {"~* +@all -cluster -failover -client|pause", "RESHARD,RESHARD MAP,",
         "FORGET a,RESHARD SWEEP 0,SENTINEL FAILOVER a,TRANSFER FENCE a b,",
         ACCESS_REFUSES_COMMAND},
    };
    check_verdicts(start(state), cases, COUNT_OF(cases));
}

CLIENT_TEST(rules_of_the_users_file_give_each_class_its_rows)
{
    static const enum access_class classes[] = {ACCESS_MONITOR, ACCESS_READ, ACCESS_WRITE,
                                                ACCESS_ADMIN};
    struct pair *p = start(state);
    const struct command_index *index = &clients_of(p)->commands;
    char line[128];
    for (size_t rank = 0; rank < COUNT_OF(classes); rank++) {
        snprintf(line, sizeof line, "u %s " CLIENT_DIGEST, access_class_name(classes[rank]));
        client_use_users_file(p, line);
        const struct user *u = users_find(&clients_of(p)->users, bytes_text("u"));
        for (const struct command *c = index->rows; c < index->rows + index->row_count; c++) {
            bool expected = c->access == ACCESS_ANYBODY;
            for (size_t k = 0; k <= rank; k++)
                expected = expected || c->access == classes[k];
            if (c->name != nullptr && user_has_command(u, c) != expected)
                fail_msg("%s: %s", line, c->name);
        }
        assert_true(u->may_write == (rank >= 2) && u->unlimited == (rank == 3));
    }
}

CLIENT_TEST(rules_of_the_users_file_take_prefixes_literally_and_warn)
{
    static const char *const suspects[] = {"app:*", "~app:", "%R~a", "a?", "-"};
    struct pair *p = start(state);
    struct users_file_notes notes;
    char line[128];
    client_use_users_file(p, "u write " CLIENT_DIGEST " a*[b]?\\ c:");
    const struct user *u = users_find(&clients_of(p)->users, bytes_text("u"));
    assert_int_equal(check(p, u, "GET a*[b]?\\x").refusal, ACCESS_GRANTED);
    assert_int_equal(check(p, u, "GET axbx\\").refusal, ACCESS_REFUSES_KEY);
    assert_int_equal(check(p, u, "PSUBSCRIBE c:d*").refusal, ACCESS_GRANTED);
    assert_int_equal(check(p, u, "PSUBSCRIBE a*[b]?\\x").refusal, ACCESS_REFUSES_CHANNEL);
    for (size_t i = 0; i <= COUNT_OF(suspects); i++) {
        struct users users = {};
        snprintf(line, sizeof line, "\nu read " CLIENT_DIGEST " %s",
                 i < COUNT_OF(suspects) ? suspects[i] : "app-");
        assert_true(users_read_file(&users, &p->allocator.allocator, &clients_of(p)->commands,
                                    bytes_text(line), &notes));
        assert_true((strstr(notes.warning, "line 2") != nullptr) == (i < COUNT_OF(suspects)));
        users_close(&users);
    }
}

/* --- commands --------------------------------------------------------------------------------- */

CLIENT_TEST(rules_hold_in_scripts_sort_and_lists_of_keys)
{
    struct pair *p = start(state);
    assert_resp(p, "MSET a 1 b 2", "+OK");
    become(p, LOGIN "+@all -del ~a");
    assert_resp(p, "KEYS *", "*1\r\n$1\r\na");
    assert_non_null(strstr(client_send(p, "EVAL redis.call('get','b') 0"),
                           "ACL failure in script: No permissions to access a key"));
    assert_non_null(strstr(client_send(p, "EVAL redis.call('publish','b','c') 0"),
                           "ACL failure in script: No permissions to access a channel"));
    assert_resp(p, "EVAL return(redis.acl_check_cmd('get','a')) 0", ":1");
    assert_resp(p, "EVAL return(redis.acl_check_cmd('del','a')) 0", "$-1");
    store(p, LOGIN "+sort ~l (+get ~*)");
    assert_non_null(strstr(client_send(p, "SORT l GET *"), "insufficient ACL permissions"));
    store(p, LOGIN "+sort %R~*");
    assert_resp(p, "SORT l GET *", "*0");
}

CLIENT_TEST(rules_are_checked_again_by_exec)
{
    struct pair *p = start(state);
    become(p, LOGIN "+@all ~*");
    assert_resp(p, "MULTI", "+OK");
    assert_resp(p, "SET a 1", "+QUEUED");
    assert_resp(p, "SET b 1", "+QUEUED");
    store(p, LOGIN "+@all ~b");
    assert_non_null(strstr(client_send(p, "EXEC"), "to touch the specified keys\r\n+OK"));
    assert_resp(p, "MULTI", "+OK");
    store(p, LOGIN "+@all -exec ~b");
    assert_resp(p, "EXEC",
                "-EXECABORT Transaction discarded because of: NOPERM User u has no permissions to "
                "run the 'exec' command");
    assert_resp(p, "EXISTS b", ":1");
    store(p, LOGIN "+@all -discard ~b");
    assert_resp(p, "MULTI", "+OK");
    assert_resp(p, "DEL b", "+QUEUED");
    assert_non_null(strstr(client_send(p, "DISCARD"), "-NOPERM"));
    assert_non_null(strstr(client_send(p, "EXEC"), "-EXECABORT"));
}

CLIENT_TEST(rules_are_checked_again_by_a_woken_command)
{
    struct pair *p = start(state);
    struct session other;
    become(p, LOGIN "+@all ~*");
    client_send(p, "BLPOP l 0");
    store(p, LOGIN "+@all ~b");
    session_init(&other, clients_of(p));
    session_read(&other, p->now, bytes_text("RPUSH l x\n"));
    session_close(&other);
    pair_run(p, PAIR_STEP_MS);
    assert_string_equal(pair_replies(p, 0), NO_KEY "\r");
    store(p, LOGIN "+@all ~*");
    assert_resp(p, "LLEN l", ":1");
}

/* --- logins and changes ----------------------------------------------------------------------- */

CLIENT_TEST(rules_of_default_do_not_bind_the_cluster_password)
{
    struct pair *p = start(state);
    struct session *s = &p->nodes[0].session;
    load(p, "default", "on +get ~a");
    reconnect(p);
    assert_null(s->user);
    assert_resp(p, "AUTH of-the-apps", "+OK");
    assert_resp(p, "GET b", NO_KEY);
    assert_resp(p, "AUTH of-the-cluster", "+OK");
    load(p, "default", "off");
    assert_resp(p, "GET b", "$-1");
    assert_resp(p, "AUTH default of-the-cluster", "+OK");
    assert_int_equal(user_password_count(clients_of(p)->users.standard), 1);
    assert_null(users_check(&clients_of(p)->users, bytes_text("default"), bytes_text("of-the-apps"),
                            nullptr));
    load(p, "u", "on nopass");
    assert_true(clients_of(p)->users.closed);
    load(p, "default", "on nopass");
    assert_false(clients_of(p)->users.closed);
}

CLIENT_TEST(rules_without_the_password_close_only_the_sessions_of_files)
{
    struct pair *p = start(state);
    struct session *s = &p->nodes[0].session;
    become(p, LOGIN "+@all");
    store(p, "off +@all");
    assert_resp(p, "ECHO a", "$1\r\na");
    access_delete_stored(clients_of(p), bytes_text("u"));
    assert_true(s->killed && s->user == nullptr);
    load(p, "u", LOGIN "+@all");
    reconnect(p);
    client_log_in(p, "u");
    store(p, "on nopass"); /* the file's user hides it */
    load(p, "u", ">first " LOGIN "off +@all");
    assert_resp(p, "ECHO a", "$1\r\na");
    load(p, "u", "on >first +@all");
    assert_true(s->killed);
}

CLIENT_TEST(rules_that_an_acl_command_removes_still_get_their_reply)
{
    struct pair *p = start(state);
    struct session *s = &p->nodes[0].session;
    become(p, LOGIN "+@all");
    client_send(p, "ACL WHOAMI");
    access_replace_stored(clients_of(p), &(struct user_table){});
    assert_true(s->closing && !s->killed && s->user == nullptr);
}

CLIENT_TEST(rules_close_who_listens_to_what_they_forbid)
{
    static const struct {
        const char *call, *harmless, *harmful;
    } cases[] = {{"SUBSCRIBE a:1", LOGIN "&a:*", LOGIN "+@all &b"},
                 {"PSUBSCRIBE a:*", LOGIN "&a:*", LOGIN "+@all &a*"},
                 {"SSUBSCRIBE a:1", LOGIN "&a:1", LOGIN "+@all ~*"},
                 {"MONITOR", LOGIN "+monitor ~*", LOGIN "+@all ~a"},
                 {"CLIENT TRACKING ON", LOGIN "%R~*", LOGIN "+@all ~a"}};
    struct pair *p = *state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        start(state);
        become(p, LOGIN "+@all ~* &*");
        client_send(p, cases[i].call);
        store(p, cases[i].harmless);
        assert_false(p->nodes[0].session.killed);
        store(p, cases[i].harmful);
        assert_true(p->nodes[0].session.killed);
        size_t sent = buffer_size(&p->nodes[0].session.out);
        struct session other;
        session_init(&other, clients_of(p));
        session_read(&other, p->now, bytes_text("PUBLISH a:1 x\nSPUBLISH a:1 x\n"));
        session_close(&other);
        assert_int_equal(buffer_size(&p->nodes[0].session.out), sent);
        pair_stop(p, 0);
    }
}

CLIENT_TEST(rules_of_100000_users_come_and_go_without_growth)
{
    struct pair *p = start(state);
    struct counting_allocator counted;
    struct user_table table = {};
    size_t bytes = 0;
    counting_allocator_init(&counted, &p->allocator.allocator);
    for (uint32_t i = 0; i < 100000; i++) {
        uint32_t old = i - 100;
        struct user *u = user_new(&counted.allocator, bytes_of(&i, sizeof i), USER_STORED);
        assert_true(user_table_add(&table, u));
        if (i < 100)
            continue;
        u = user_table_find(&table, bytes_of(&old, sizeof old));
        assert_ptr_equal(u, table.oldest);
        user_table_remove(&table, u);
        user_free(u);
        bytes = i == 100 ? counted.bytes : bytes;
    }
    assert_int_equal(counted.bytes, bytes);
    user_table_close(&table);
    assert_int_equal(counted.bytes, 0);
}
