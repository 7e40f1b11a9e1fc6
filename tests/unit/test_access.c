/* Passwords, users and their rights. */
#include "client.h"

#include "kv/client/clients.h"
#include "kv/data/replica.h"

#define SECRET "correct-horse-battery"
#define OTHER  "a-second-one-to-replace-it"

#define NOAUTH    "-NOAUTH Authentication required."
#define WRONGPASS "-WRONGPASS invalid username-password pair or user is disabled."
#define NEEDS_ALL NO_KEY ": this command needs all keys (~*)"
#define NO_KEY    "-NOPERM No permissions to access a key"
#define NO_COMMAND(user, name)                                                                     \
    "-NOPERM User " user " has no permissions to run the '" name "' command"

static bool read_both(struct clients *clients, const char *passwords, const char *users,
                      char error[ACCESS_ERROR_BYTES])
{
    struct passwords list;
    struct users read = {};
    struct users_file_notes notes;
    struct allocator *allocator = clients->replica->allocator;
    if (!passwords_read(&list, bytes_text(passwords), error))
        return false;
    if (!users_read_file(&read, allocator, &clients->commands, bytes_text(users), &notes) ||
        !users_finish(&read, allocator, &list, &(struct passwords){})) {
        memcpy(error, notes.error, ACCESS_ERROR_BYTES);
        users_close(&read);
        return false;
    }
    access_replace(clients, &read);
    return true;
}

static void use(struct pair *p, const char *passwords, const char *users)
{
    char error[ACCESS_ERROR_BYTES] = "";
    if (!read_both(&p->nodes[0].node->clients, passwords, users, error))
        fail_msg("%s", error);
}

/* A node with a password, and with users of all classes whose password is bob's. */
static struct pair *start(void **state)
{
    struct pair *p = *state;
    pair_start(p, 0);
    use(p, SECRET "\n",
        "# who                       what\n"
        "watcher monitor " CLIENT_DIGEST "\r\n"
        "reader  read    " CLIENT_DIGEST "\n\n"
        "writer  write   " CLIENT_DIGEST "\n"
        "boss    admin   " CLIENT_DIGEST "\n"
        "bob     admin   " CLIENT_DIGEST " bob: b2:\n");
    /* As if the client had connected afterwards. */
    p->nodes[0].session.killed = false;
    access_log_out(&p->nodes[0].session);
    return p;
}

/* --- the files ------------------------------------------------------------------------------ */

TEST(passwords_read_takes_one_password_or_two)
{
    struct passwords p;
    char error[ACCESS_ERROR_BYTES];
    assert_true(passwords_read(&p, bytes_text("\n" SECRET "\r\n \t\n" OTHER), error));
    assert_int_equal(p.count, 2);
    assert_false(p.none);
    assert_true(bytes_equal(p.list[0], bytes_text(SECRET)));
    assert_true(bytes_equal(p.list[1], bytes_text(OTHER)));
    assert_true(passwords_read(&p, bytes_text(""), error));
    assert_int_equal(p.count, 0);
    assert_false(p.none);
}

TEST(passwords_read_notes_where_none_stands)
{
    struct passwords p;
    char error[ACCESS_ERROR_BYTES];
    assert_true(passwords_read(&p, bytes_text("none\n" SECRET "\n"), error));
    assert_true(p.none && p.none_first && p.count == 1);
    assert_true(passwords_read(&p, bytes_text(SECRET "\nnone\n"), error));
    assert_true(p.none && !p.none_first && p.count == 1);
    assert_true(passwords_read(&p, bytes_text("none"), error));
    assert_true(p.none && p.count == 0);
}

TEST(passwords_read_says_what_is_wrong)
{
    static const struct {
        const char *text, *error;
    } wrong[] = {{"too-short", "a password of 9 bytes; expected 16 to 512"},
                 {SECRET "\n" OTHER "\n" SECRET, "more than 2 lines"},
                 {SECRET "\nnone\n" OTHER, "more than 2 lines"},
                 {"with\ta tab and more", "control characters"}};
    struct passwords p;
    char error[ACCESS_ERROR_BYTES];
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        assert_false(passwords_read(&p, bytes_text(wrong[i].text), error));
        assert_non_null(strstr(error, wrong[i].error));
    }
}

CLIENT_TEST(users_read_says_what_is_wrong_and_keeps_the_old_ones)
{
    static const struct {
        const char *text, *error;
    } wrong[] = {
        {"a read", "line 1: expected: name class sha256"},
        {"# x\na reed " CLIENT_DIGEST,
         "line 2: the second word is no class; expected monitor, read, write or admin"},
        {"a read 123", "line 1: the third word is no SHA-256"},
        {"default read " CLIENT_DIGEST, "its password is in --password-file"},
        {"a read " CLIENT_DIGEST "\na read " CLIENT_DIGEST, "line 2: user 'a' exists already"}};
    struct pair *p = start(state);
    char error[ACCESS_ERROR_BYTES];
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        assert_false(read_both(&p->nodes[0].node->clients, SECRET, wrong[i].text, error));
        assert_non_null(strstr(error, wrong[i].error));
    }
    client_log_in(p, "reader");
}

CLIENT_TEST(users_read_ignores_a_byte_order_mark)
{
    struct pair *p = start(state);
    use(p, SECRET, "\xef\xbb\xbfreader read " CLIENT_DIGEST "\n");
    client_log_in(p, "reader");
}

CLIENT_TEST(users_read_survives_every_failed_allocation)
{
    struct pair *p = start(state);
    char error[ACCESS_ERROR_BYTES];
    uint32_t failures = 0;
    for (uint32_t n = 1;; n++) {
        failing_allocator_arm(&p->allocator, n);
        bool read =
            read_both(&p->nodes[0].node->clients, SECRET, "a read " CLIENT_DIGEST " x:\n", error);
        if (!failing_allocator_disarm(&p->allocator)) {
            assert_true(read);
            break;
        }
        assert_false(read);
        failures++;
    }
    assert_true(failures >= 3);
}

/* --- logins --------------------------------------------------------------------------------- */

CLIENT_TEST(nothing_but_ping_runs_before_the_login)
{
    struct pair *p = start(state);
    assert_answer(p, "PING", "+PONG");
    assert_answer(p, "GET a", "ERROR log in first: AUTH [user] password");
    assert_resp(p, "GET a", NOAUTH);
    assert_resp(p, "INFO", NOAUTH);
    assert_resp(p, "MULTI", NOAUTH);
    assert_resp(p, "NONSENSE a", "-ERR unknown command 'NONSENSE', with args beginning with: 'a' ");
    assert_resp(p, "GET", "-ERR wrong number of arguments for 'get' command");
    assert_true(strncmp(client_send(p, "HELLO 3"), "-NOAUTH HELLO must", 18) == 0);
    assert_resp(p, "PING", "+PONG");
}

CLIENT_TEST(auth_logs_in_and_reset_logs_out)
{
    struct pair *p = start(state);
    assert_resp(p, "AUTH " SECRET, "+OK");
    assert_resp(p, "ACL WHOAMI", "$7\r\ndefault");
    assert_resp(p, "AUTH default " SECRET, "+OK");
    assert_resp(p, "RESET", "+RESET");
    assert_resp(p, "GET a", NOAUTH);
    assert_resp(p, "EXEC",
                "-EXECABORT Transaction discarded because of: NOAUTH Authentication required.");
    assert_true(strncmp(client_send(p, "HELLO 3 AUTH default " SECRET), "%7", 2) == 0);
    assert_resp(p, "GET a", "_");
    assert_resp(p, "MULTI", "+OK");
    assert_resp(p, "AUTH " SECRET, "-ERR Command not allowed inside a transaction");
    assert_resp(p, "HELLO 2", "-ERR Command not allowed inside a transaction");
    assert_true(strncmp(client_send(p, "EXEC"), "-EXECABORT", 10) == 0);
}

CLIENT_TEST(a_wrong_password_delays_and_changes_nothing)
{
    struct pair *p = start(state);
    client_log_in(p, "reader");
    client_send(p, "AUTH writer x");
    assert_string_equal(client_send(p, "PING"), ""); /* replies keep their order */
    pair_run(p, ACCESS_WRONG_DELAY_MS / 2);
    assert_string_equal(pair_replies(p, 0), "");
    pair_run(p, ACCESS_WRONG_DELAY_MS);
    assert_string_equal(pair_replies(p, 0), WRONGPASS "\r\n+PONG\r");
    assert_resp(p, "ACL WHOAMI", "$6\r\nreader");
    client_send(p, "HELLO 3 AUTH nobody x SETNAME me");
    assert_string_equal(client_await_refusal(p), WRONGPASS);
    assert_resp(p, "CLIENT GETNAME", "$-1");
}

CLIENT_TEST(five_wrong_passwords_end_the_connection)
{
    struct pair *p = start(state);
    for (uint32_t i = 1; i < ACCESS_WRONG_LOGINS_MAX; i++)
        client_send(p, "AUTH x");
    assert_false(p->nodes[0].session.closing);
    client_send(p, "AUTH x");
    assert_true(p->nodes[0].session.closing);
    client_send(p, "AUTH " SECRET);
    assert_null(p->nodes[0].session.user);
}

/* Otherwise, a user with few rights could guess the passwords of others without a limit. */
CLIENT_TEST(a_right_password_does_not_take_back_wrong_ones)
{
    struct pair *p = start(state);
    for (uint32_t i = 1; i < ACCESS_WRONG_LOGINS_MAX; i++) {
        client_send(p, "AUTH x");
        client_send(p, "AUTH " SECRET);
    }
    assert_false(p->nodes[0].session.closing);
    client_send(p, "AUTH x");
    assert_true(p->nodes[0].session.closing);
}

CLIENT_TEST(commands_before_the_login_are_short)
{
    static char words[2 * ACCESS_STRANGER_BYTES];
    struct pair *p = start(state);
    assert_resp(p, "PING 2 3 4 5 6 7 8 9 10", "-ERR wrong number of arguments for 'ping' command");
    assert_resp(p, "PING 2 3 4 5 6 7 8 9 10 11",
                "-ERR Protocol error: unauthenticated multibulk length");
    assert_true(p->nodes[0].session.closing);
    pair_stop(p, 0);
    start(state);
    snprintf(words, sizeof words, "PING %0*d", (int)ACCESS_STRANGER_BYTES + 1, 0);
    assert_resp(p, words, "-ERR Protocol error: unauthenticated bulk length");
}

/* The limits of what comes after AUTH are those of the user, even in the same piece of input. */
CLIENT_TEST(a_pipeline_may_begin_with_the_login)
{
    struct pair *p = start(state);
    struct buffer input;
    buffer_init(&input, &p->allocator.allocator);
    buffer_printf(&input, "*2\r\n$4\r\nAUTH\r\n$%zu\r\n" SECRET "\r\n*12\r\n$6\r\nEXISTS\r\n",
                  strlen(SECRET));
    for (int i = 0; i < 11; i++)
        buffer_append_text(&input, "$1\r\na\r\n");
    session_read(&p->nodes[0].session, p->now, buffer_bytes(&input));
    assert_string_equal(pair_replies(p, 0), "+OK\r\n:0\r");
    buffer_close(&input);
}

/* --- new files ------------------------------------------------------------------------------ */

CLIENT_TEST(a_removed_password_disconnects_who_used_it)
{
    struct pair *p = start(state);
    struct session *s = &p->nodes[0].session;
    assert_answer(p, "AUTH " SECRET, "OK");
    use(p, OTHER "\n" SECRET, "");
    assert_false(s->killed);
    assert_answer(p, "GET a", "NOT_FOUND");
    use(p, OTHER, "");
    assert_true(s->killed);
}

CLIENT_TEST(none_lets_everybody_in_until_it_is_removed)
{
    struct pair *p = start(state);
    struct session *s = &p->nodes[0].session;
    use(p, "none\n" SECRET, "");
    assert_answer(p, "GET a", "NOT_FOUND");
    use(p, SECRET "\nnone", "");
    assert_answer(p, "GET a", "NOT_FOUND");
    use(p, SECRET, "");
    assert_true(s->killed);
}

CLIENT_TEST(a_user_keeps_the_connection_but_gets_the_new_rights)
{
    struct pair *p = start(state);
    client_log_in(p, "writer");
    assert_resp(p, "SET a 1", "+OK");
    use(p, SECRET, "writer read " CLIENT_DIGEST " b:\n");
    assert_resp(p, "SET b:a 1", NO_COMMAND("writer", "set"));
    assert_resp(p, "GET a", NO_KEY);
    assert_resp(p, "GET b:a", "$-1");
    use(p, SECRET, "");
    assert_true(p->nodes[0].session.killed);
}

/* --- rights --------------------------------------------------------------------------------- */

CLIENT_TEST(classes_include_those_before_them)
{
    struct pair *p = start(state);
    client_log_in(p, "watcher");
    assert_resp(p, "GET a", NO_COMMAND("watcher", "get"));
    assert_resp(p, "CONFIG SET maxmemory 0", NO_COMMAND("watcher", "config|set"));
    assert_resp(p, "DBSIZE", ":0");
    client_log_in(p, "reader");
    assert_resp(p, "GET a", "$-1");
    assert_resp(p, "SET a 1", NO_COMMAND("reader", "set"));
    client_log_in(p, "writer");
    assert_resp(p, "SET a 1", "+OK");
    assert_resp(p, "FLUSHALL", NO_COMMAND("writer", "flushall"));
    client_log_in(p, "boss");
    assert_resp(p, "FLUSHALL", "+OK");
}

CLIENT_TEST(key_prefixes_hold_for_every_key)
{
    struct pair *p = start(state);
    assert_answer(p, "AUTH " SECRET, "OK");
    assert_answer(p, "MSET bob:1 x b2:1 x other x", "OK");
    client_log_in(p, "bob");
    assert_resp(p, "MGET bob:1 b2:1", "*2\r\n$1\r\nx\r\n$1\r\nx");
    assert_resp(p, "MGET bob:1 other", NO_KEY);
    assert_resp(p, "OBJECT ENCODING other", NO_KEY);
    assert_resp(p, "MEMORY USAGE other", NO_KEY);
    assert_resp(p, "RENAME bob:1 other", NO_KEY);
    assert_resp(p, "SINTERCARD 2 bob:3 other", NO_KEY);
    assert_resp(p, "ZUNIONSTORE bob:3 2 bob:3 other", NO_KEY);
    assert_resp(p, "ZUNIONSTORE other 1 bob:3", NO_KEY);
    assert_resp(p, "GEORADIUS bob:3 1 1 1 m STORE other", NO_KEY);
    assert_resp(p, "SINTERCARD 2 bob:3 b2:3 LIMIT 1", ":0");
    assert_resp(p, "SORT bob:3 STORE other", NO_KEY);
    assert_resp(p, "SORT bob:3 BY o*",
                "-ERR BY option of SORT denied due to insufficient ACL permissions.");
    assert_resp(p, "SORT bob:3 GET o*",
                "-ERR GET option of SORT denied due to insufficient ACL permissions.");
    assert_resp(p, "SORT bob:3 BY nothing STORE b2:3", ":0");
    assert_resp(p, "RANDOMKEY", NEEDS_ALL);
    assert_resp(p, "FLUSHALL", NEEDS_ALL);
    assert_resp(p, "BACKUP", NEEDS_ALL);
    assert_null(strstr(client_send(p, "KEYS *"), "other"));
    assert_null(strstr(client_send(p, "SCAN 0 COUNT 100"), "other"));
    assert_resp(p, "MULTI", "+OK");
    assert_resp(p, "GET other", NO_KEY);
    assert_true(strncmp(client_send(p, "EXEC"), "-EXECABORT", 10) == 0);
}

CLIENT_TEST(key_prefixes_keep_an_administrator_from_the_keys_and_clients_of_others)
{
    struct pair *p = start(state);
    struct session other;
    char line[64];
    session_init(&other, &p->nodes[0].node->clients);
    session_read(&other, p->now, bytes_text("AUTH " SECRET "\nBLPOP jobs 0\n"));
    client_log_in(p, "bob");
    assert_resp(p, "CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru", NEEDS_ALL);
    assert_resp(p, "SHUTDOWN NOSAVE", NEEDS_ALL);
    assert_resp(p, "FORGET b", NEEDS_ALL);
    assert_resp(p, "ACL SETUSER root on ~* +@all", NEEDS_ALL);
    assert_resp(p, "CONFIG GET maxmemory", "*2\r\n$9\r\nmaxmemory\r\n$1\r\n0");
    snprintf(line, sizeof line, "CLIENT UNBLOCK %u", (unsigned)other.id);
    assert_resp(p, line, ":0");
    assert_resp(p, "CLIENT KILL TYPE normal", ":0");
    client_log_in(p, "boss");
    assert_resp(p, line, ":1");
    assert_resp(p, "CLIENT KILL TYPE normal", ":1");
    session_close(&other);
}

#define ANN "ann read " CLIENT_DIGEST " a:"
#define BOB "bob read " CLIENT_DIGEST

CLIENT_TEST(users_are_read_as_editors_save_them)
{
    static const char *const FILES[] = {ANN "\n" BOB, ANN "\r" BOB "\r",
                                        "\xef\xbb\xbf" ANN "\r\n" BOB,
                                        ANN " # the shop\n\t" BOB "\t# reports\n"};
    struct pair *p = start(state);
    const struct users *users = &p->nodes[0].node->clients.users;
    for (size_t i = 0; i < sizeof FILES / sizeof FILES[0]; i++) {
        use(p, SECRET, FILES[i]);
        assert_int_equal(users->of_files.count, 3);
        client_log_in(p, "ann");
        assert_answer(p, "GET a:1", "NOT_FOUND");
        assert_true(client_is_refused(p, "GET bob", "certain prefixes"));
        assert_true(client_is_refused(p, "GET the", "certain prefixes"));
        assert_true(user_has_all_keys(users_find(users, bytes_text("bob")), KEY_READ));
    }
}

/* A backup contains values, which may look like commands. */
CLIENT_TEST(a_refused_restore_ends_the_connection)
{
    struct pair *p = start(state);
    client_log_in(p, "writer");
    assert_answer(p, "RESTORE\nSET a 1",
                  "ERROR user 'writer' is write; this command needs admin (--users-file)");
    assert_true(p->nodes[0].session.closing);
}

/* Every command without a key must say whether it touches all keys: this list is the other ones. */
CLIENT_TEST(commands_without_keys_are_known)
{
    static const char *const harmless[] = {
        "BGSAVE", "FAILOVER", "FUNCTION", "GATEWAY",  "KEYS",      "REPLCONF", "RESHARD",
        "SAVE",   "SCAN",     "SHUTDOWN", "SNAPSHOT", "REPLICAOF", "SLAVEOF",  "BGREWRITEAOF"};
    struct pair *p = start(state);
    const struct command_index *index = &p->nodes[0].node->clients.commands;
    for (size_t i = 0; i < index->count; i++) {
        const struct command *c = index->sorted[i];
        bool known = c->keys[0].search != KEYS_NONE || c->subcommands != nullptr ||
                     c->access == ACCESS_ANYBODY || c->access == ACCESS_MONITOR ||
                     (c->flags & COMMAND_ALL_KEYS) != 0;
        known = known || strcmp(c->group, "pubsub") == 0; /* they check the channels */
        for (size_t k = 0; k < sizeof harmless / sizeof harmless[0]; k++)
            known = known || strcmp(c->name, harmless[k]) == 0;
        if (!known)
            fail_msg("%s has no keys: does it need COMMAND_ALL_KEYS?", c->name);
    }
}

CLIENT_TEST(slowlog_hides_keys_from_whom_may_not_see_them)
{
    struct pair *p = start(state);
    struct slowlog *log = p->nodes[0].node->clients.slowlog;
    struct bytes words[] = {bytes_text("GET"), bytes_text("hidden")};
    struct command_call call = {.clients = &p->nodes[0].node->clients,
                                .replica = &p->nodes[0].node->replica,
                                .session = &p->nodes[0].session,
                                .command =
                                    command_find(&p->nodes[0].node->clients.commands, words[0]),
                                .words = words,
                                .word_count = 2,
                                .now = p->now};
    slowlog_note(log, &call, 20000);
    words[0] = bytes_text("AUTH");
    call.command = command_find(&p->nodes[0].node->clients.commands, words[0]);
    slowlog_note(log, &call, 20000);
    assert_int_equal(log->length, 1);
    client_log_in(p, "watcher");
    assert_null(strstr(pair_command(p, 0, "SLOWLOG GET"), "hidden"));
    client_log_in(p, "bob");
    assert_null(strstr(pair_command(p, 0, "SLOWLOG GET"), "hidden"));
    client_log_in(p, "reader");
    assert_non_null(strstr(pair_command(p, 0, "SLOWLOG GET"), "hidden"));
}

CLIENT_TEST(acl_and_client_name_the_users)
{
    struct pair *p = start(state);
    client_log_in(p, "boss");
    assert_answer(p, "ACL USERS", "6\nbob\nboss\ndefault\nreader\nwatcher\nwriter");
    assert_non_null(strstr(pair_command(p, 0, "CLIENT LIST"), " user=boss "));
    assert_resp(p, "CLIENT KILL USER reader", ":0");
    assert_resp(p, "CLIENT KILL USER boss SKIPME no", ":1");
    assert_true(p->nodes[0].session.closing);
}
