/* Commands about the client's connection. */
#include "../shared/arguments.h"
#include "kv/client/clients.h"
#include "kv/client/command.h"
#include "kv/client/pubsub.h"
#include "kv/client/shards.h"
#include "kv/client/transaction.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"

#define NO_PASSWORD_TEXT                                                                           \
    "AUTH <password> called without any password configured for the default user. Are you sure "   \
    "your configuration is correct?"

#define HELLO_STRANGER_TEXT                                                                        \
    "HELLO must be called with the client already authenticated, otherwise the HELLO <proto> "     \
    "AUTH <user> <pass> option can be used to authenticate the client and select the RESP "        \
    "protocol version at the same time"

/* In RESP3, PING answers a subscriber as usual, because messages have a mark of their own. */
static void pong_to_subscriber(struct command_call *call)
{
    reply_list(call->reply, 2);
    reply_value_text(call->reply, "pong");
    reply_value(call->reply, call->word_count == 2 ? call->words[1] : bytes_of(nullptr, 0));
}

static void cmd_ping(struct command_call *call)
{
    /* In the line protocol, a space after PING is a typing slip, not an empty text. */
    bool typed = call->session->form == REPLY_LINE && call->words[call->word_count - 1].size == 0;
    if (call->word_count > 2)
        command_refuse_arity(call);
    else if (call->reply->form != REPLY_RESP3 && pubsub_is_subscribed(call->session))
        pong_to_subscriber(call);
    else if (call->word_count == 2 && !typed)
        reply_value(call->reply, call->words[1]);
    else
        reply_pong(call->reply);
}

static void cmd_echo(struct command_call *call)
{
    reply_value(call->reply, call->words[1]);
}

static void cmd_quit(struct command_call *call)
{
    /* kv-cli.sh repeats a refused command on the leader port, so `status` has nothing to report. */
    if (call->word_count == 2 && command_word_is(call, 1, "HANDLED"))
        local_port_forget_refusal(call);
    reply_goodbye(call->reply);
    call->quit = true;
}

static void cmd_select(struct command_call *call)
{
    int64_t number;
    if (command_parse_integer(call->words[1], &number) && number != 0 &&
        shards_forbid(call, "SELECT"))
        return;
    if (command_database(call, 1, &call->session->database)) {
        call->session->database_refused = false;
        reply_ok(call->reply);
    } else if (command_parse_integer(call->words[1], &number)) {
        call->session->database_refused = true;
    }
}

static void cmd_auth(struct command_call *call)
{
    const struct user *standard = call->clients->users.standard;
    struct bytes name = call->word_count == 2 ? standard->name : call->words[1];
    if (call->word_count > 3)
        reply_error_syntax(call->reply);
    else if (call->word_count == 2 && standard->nopass && !standard->yields &&
             user_password_count(call->clients->users.cluster) == 0)
        reply_error(call->reply, NO_PASSWORD_TEXT);
    else if (access_log_in(call, name, call->words[call->word_count - 1]))
        /* Load balancers' checks for Redis end a line with \r\n, and look for the +. */
        reply_known_status(call->reply, "OK", call->reply->returns ? "+OK\r" : "OK");
}

/* --- HELLO --------------------------------------------------------------------------------- */

static void greet(struct command_call *call)
{
    struct reply *r = call->reply;
    reply_map(r, 7);
    reply_value_text(r, "server");
    reply_value_text(r, "redis");
    reply_value_text(r, "version");
    reply_value_text(r, command_redis_version(call->clients, call->session->of_leader_port));
    reply_value_text(r, "proto");
    reply_number(r, call->session->form == REPLY_RESP3 ? 3 : 2);
    reply_value_text(r, "id");
    reply_number(r, (int64_t)client_id_of(call->session));
    reply_value_text(r, "mode");
    reply_value_text(r, call->session->is_sharded ? "cluster" : "standalone");
    reply_value_text(r, "role");
    reply_value_text(r, shards_is_at_replica(call->session) ? "replica" : "master");
    reply_value_text(r, "modules");
    reply_list(r, 0);
}

/* The options of HELLO. Data that is NULL = not given. */
struct greeting {
    struct bytes name, user, password;
};

/* Reads the options, or replies with an error. */
static bool connection_read_hello(struct command_call *call, struct greeting *g)
{
    *g = (struct greeting){};
    for (size_t i = 2; i < call->word_count; i++) {
        size_t left = call->word_count - i - 1;
        if (command_word_is(call, i, "AUTH") && left >= 2) {
            g->user = call->words[++i];
            g->password = call->words[++i];
        } else if (command_word_is(call, i, "SETNAME") && left >= 1) {
            g->name = call->words[++i];
            if (!session_label_is_valid(g->name)) {
                reply_error(call->reply, SESSION_NAME_TEXT);
                return false;
            }
        } else {
            struct bytes word = call->words[i];
            reply_error(call->reply, "Syntax error in HELLO option '%.*s'",
                        (int)(word.size < 128 ? word.size : 128), (const char *)word.data);
            return false;
        }
    }
    return true;
}

/* HELLO with a version also switches a connection from the line protocol to RESP. */
static void cmd_hello(struct command_call *call)
{
    struct session *s = call->session;
    struct greeting g;
    int64_t version = 0;
    if (call->word_count > 1 && !bytes_parse_i64(call->words[1], &version)) {
        reply_error(call->reply, "Protocol version is not an integer or out of range");
        return;
    }
    if (call->word_count > 1 && version != 2 && version != 3) {
        reply_coded_error(call->reply, "NOPROTO", "unsupported protocol version");
        return;
    }
    if (!connection_read_hello(call, &g) ||
        (g.user.data != nullptr && !access_log_in(call, g.user, g.password)))
        return;
    if (s->user == nullptr) {
        reply_coded_error(call->reply, "NOAUTH", HELLO_STRANGER_TEXT);
        return;
    }
    if (g.name.data != nullptr && !session_set_label(s, SESSION_NAME, g.name)) {
        reply_error(call->reply, "out of memory");
        return;
    }
    if (version != 0)
        s->form = call->reply->form = version == 3 ? REPLY_RESP3 : REPLY_RESP2;
    greet(call);
}

static void cmd_reset(struct command_call *call)
{
    struct session *s = call->session;
    transaction_free(s);
    tracking_end(s);
    pubsub_end(s);
    session_set_label(s, SESSION_NAME, bytes_of(nullptr, 0));
    if (s->replies != SESSION_SKIPS_THIS) /* which also holds for this reply */
        s->replies = SESSION_REPLIES;
    access_log_out(s);
    s->database = 0;
    s->database_refused = false;
    s->no_touch = s->no_evict = false;
    s->stranger_mono_ms = call->now.mono_ms;
    if (s->form != REPLY_LINE)
        s->form = call->reply->form = REPLY_RESP2;
    reply_status(call->reply, "RESET");
}

static void cmd_help(struct command_call *call)
{
    const struct command_index *index = &call->clients->commands;
    const struct command *only = nullptr;
    struct buffer text;
    if (call->word_count > 2) {
        command_refuse_arity(call);
        return;
    }
    if (call->word_count == 2 && (only = command_find(index, call->words[1])) == nullptr) {
        reply_error(call->reply, "no such command; HELP lists the commands");
        return;
    }
    buffer_init(&text, call->replica->allocator);
    command_help(index, &text, only);
    command_reply_text(call, &text);
}

const struct command commands_connection[] = {
    {"AUTH", cmd_auth, "connection", ACCESS_ANYBODY, .arity = -2,
     .flags = FAST | LOADING | BUSY | NO_MULTI | NO_SCRIPT | COMMAND_SETS_UP,
     .usage = "[username] password",
     .summary = "Logs in. Without a user name, the user is \"default\".", .info = "-no_multi"},
    {"ECHO", cmd_echo, "connection", ACCESS_MONITOR, .arity = 2, .flags = FAST | LOADING,
     .rest_index = 1, .usage = "text", .summary = "Returns its argument."},
    {"HELLO", cmd_hello, "connection", ACCESS_ANYBODY, .arity = -1,
     .flags = FAST | LOADING | BUSY | NO_MULTI | NO_SCRIPT | COMMAND_SETS_UP,
     .usage = "[version [AUTH username password] [SETNAME name]]",
     .summary = "Selects RESP2 or RESP3, and describes the server.", .info = "-no_multi"},
    {"HELP", cmd_help, "server", ACCESS_MONITOR, .arity = -1, .flags = LOADING,
     .usage = "[command]", .summary = "Lists all commands, or describes one."},
    {"PING", cmd_ping, "connection", ACCESS_ANYBODY, .arity = -1,
     .flags = FAST | HEALTH | SUBSCRIBED, .rest_index = 1, .usage = "[text]",
     .summary = "Returns PONG, or its argument.", .info = "-no_auth"},
    {"QUIT", cmd_quit, "connection", ACCESS_ANYBODY, .arity = -1,
     .flags = FAST | LOADING | BUSY | AT_ONCE | NO_SCRIPT | SUBSCRIBED, .usage = "",
     .summary = "Closes the connection."},
    {"RESET", cmd_reset, "connection", ACCESS_ANYBODY, .arity = 1,
     .flags = FAST | LOADING | BUSY | AT_ONCE | NO_SCRIPT | SUBSCRIBED, .usage = "",
     .summary = "Returns the connection to its initial state."},
    {"SELECT", cmd_select, "connection", ACCESS_MONITOR, .arity = 2,
     .flags = FAST | LOADING | COMMAND_SETS_UP, .usage = "index",
     .summary = "Selects the database of this connection. A connection starts in database 0."},
    {},
};
