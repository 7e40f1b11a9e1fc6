/* CLIENT: lists, closes and names client connections. */
#include "client_tracking.h"
#include "kv/base/check.h"
#include "kv/client/blocking.h"
#include "kv/client/carriers.h"
#include "kv/client/clients.h"
#include "kv/client/command.h"
#include "kv/client/monitor.h"
#include "kv/client/pubsub.h"
#include "kv/client/route.h"
#include "kv/client/transaction.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"

#include <inttypes.h>

/* Enough for "[IPv6]:port" and its NUL. */
#define ADDRESS_BYTES 64u

/* TYPE of CLIENT LIST and CLIENT KILL. */
enum client_type {
    CLIENT_ANY,
    CLIENT_NORMAL,
    CLIENT_PUBSUB,
    CLIENT_NONE /* no connection has it */
};

/* The connections that CLIENT KILL closes. */
struct client_filter {
    int64_t id; /* 0 = any */
    int64_t age_s; /* at least */
    const struct bytes *theirs, *ours; /* remote and local address; NULL = any */
    enum client_type type;
    const struct user *user; /* NULL = any */
    bool skips_self;
};

/* --- INFO and LIST -------------------------------------------------------------------------- */

static size_t output_bytes(const struct session *s)
{
    return buffer_size(&s->out) + buffer_size(&s->pending_text) + s->unsent;
}

static size_t memory_bytes(const struct session *s)
{
    return sizeof *s + s->in.capacity + s->out.capacity + s->pending_text.capacity +
           s->pending.capacity + s->unsent;
}

static void print_text(struct buffer *out, const char *field, struct bytes text)
{
    buffer_append_text(out, field);
    buffer_append(out, text);
}

static void print_flags(const struct session *s, struct buffer *out)
{
    size_t before = buffer_size(out);
    if (monitor_is_on(s))
        buffer_append_text(out, "O");
    if (pubsub_is_subscribed(s))
        buffer_append_text(out, "P");
    if (transaction_queued(s) >= 0)
        buffer_append_text(out, "x");
    if (session_is_waiting(s))
        buffer_append_text(out, "b");
    if (s->tracker != nullptr)
        buffer_printf(out, "t%s%s", s->tracker->is_broken ? "R" : "",
                      s->tracker->mode.bcast ? "B" : "");
    if (s->closing)
        buffer_append_text(out, "c");
    if (s->no_evict)
        buffer_append_text(out, "e");
    if (s->no_touch)
        buffer_append_text(out, "T");
    if (buffer_size(out) == before)
        buffer_append_text(out, "N");
}

/* Prints the session's current or last command, such as "client|list". */
static void print_command(const struct command_call *call, const struct session *s,
                          struct buffer *out)
{
    static const char *const own[] = {"info", "list", "kill", nullptr};
    const bool runs = s == call->session || call->session == nullptr;
    const struct command *c = runs ? call->command : s->last_command;
    char name[COMMAND_NAME_BYTES_MAX + 1] = "";
    if (c != nullptr)
        bytes_lower(bytes_text(c->name), name);
    buffer_printf(out, " cmd=%s", c == nullptr ? "NULL" : name);
    for (size_t i = 0; s == call->session && own[i] != nullptr; i++) {
        if (bytes_equal_ignoring_case(call->words[1], bytes_text(own[i])))
            buffer_printf(out, "|%s", own[i]);
    }
}

/* The socket of a guest belongs to another process. Redis also shows -1 for a client without one. */
static int client_descriptor(const struct session *s)
{
    const struct node_host *host = &s->clients->host;
    return s->is_guest || host->descriptor == nullptr ? -1 : host->descriptor(s);
}

/* Prints the fields of Redis that apply to this node. */
static void print_client(const struct command_call *call, const struct session *s,
                         struct buffer *out)
{
    char theirs[ADDRESS_BYTES], ours[ADDRESS_BYTES];
    uint64_t now = call->now.mono_ms;
    const struct transaction *t = s->transaction;
    session_addresses(s, theirs, ours, ADDRESS_BYTES);
    buffer_printf(out, "id=%" PRIu64 " addr=%s laddr=%s fd=%d", client_id_of(s), theirs, ours,
                  client_descriptor(s));
    print_text(out, " name=", session_label(s, SESSION_NAME));
    buffer_printf(out, " age=%" PRIu64 " idle=%" PRIu64 " flags=", (now - s->opened_mono_ms) / 1000,
                  (now - s->active_mono_ms) / 1000);
    print_flags(s, out);
    buffer_printf(out, " db=%u sub=%" PRIu32 " psub=%" PRIu32 " ssub=%" PRIu32, s->database,
                  pubsub_count(s, TOPIC_CHANNEL), pubsub_count(s, TOPIC_PATTERN),
                  pubsub_count(s, TOPIC_SHARD));
    buffer_printf(out, " multi=%" PRId64 " watch=%zu", transaction_queued(s),
                  t == nullptr ? 0 : transaction_watch_count(t));
    buffer_printf(out, " qbuf=%zu qbuf-free=%zu argv-mem=0 multi-mem=%zu", buffer_size(&s->in),
                  s->in.capacity - buffer_size(&s->in), t == nullptr ? 0 : buffer_size(&t->queue));
    buffer_printf(out, " obl=%zu oll=0 omem=%zu tot-mem=%zu events=%s%s", output_bytes(s),
                  output_bytes(s), memory_bytes(s), session_wants_input(s) ? "r" : "",
                  output_bytes(s) > 0 ? "w" : "");
    print_command(call, s, out);
    print_text(out, " user=", (s->user == nullptr ? s->clients->users.standard : s->user)->name);
    buffer_printf(out, " redir=%" PRId64 " resp=%d", client_redirect(s),
                  s->form == REPLY_RESP3 ? 3 : 2);
    print_text(out, " lib-name=", session_label(s, SESSION_LIBRARY_NAME));
    print_text(out, " lib-ver=", session_label(s, SESSION_LIBRARY_VERSION));
    buffer_printf(out, " tot-net-in=%" PRIu64 " tot-net-out=%" PRIu64 " tot-cmds=%" PRIu64 "\n",
                  s->received_bytes, s->sent_bytes, s->commands);
}

void client_describe_denied(const struct denial *d, struct buffer *out)
{
    print_client(&(struct command_call){.command = d->command, .now = d->now}, d->session, out);
    if (!buffer_failed(out))
        buffer_truncate(out, buffer_size(out) - strlen("\n"));
}

static void cmd_client_info(struct command_call *call)
{
    struct buffer text;
    buffer_init(&text, call->replica->allocator);
    print_client(call, call->session, &text);
    command_reply_text(call, &text);
}

/* The connection of a gateway has no type: it carries clients of all types. */
static bool is_of_type(const struct session *s, enum client_type type)
{
    enum client_type own = pubsub_is_subscribed(s) ? CLIENT_PUBSUB : CLIENT_NORMAL;
    return type == CLIENT_ANY || (type == own && !session_is_carrier(s));
}

/* Reads a connection type, or replies with an error. */
static bool read_type(struct command_call *call, size_t index, enum client_type *type)
{
    static const char *const types[] = {"normal", "slave", "replica", "pubsub", "master"};
    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
        if (command_word_is(call, index, types[i])) {
            *type = i == 0 ? CLIENT_NORMAL : i == 3 ? CLIENT_PUBSUB : CLIENT_NONE;
            return true;
        }
    }
    struct bytes word = call->words[index];
    reply_error(call->reply, "Unknown client type '%.*s'", (int)(word.size < 128 ? word.size : 128),
                (const char *)word.data);
    return false;
}

static void client_list_all(struct command_call *call, enum client_type type)
{
    struct buffer text;
    buffer_init(&text, call->replica->allocator);
    list_for_each (item, &call->clients->sessions) {
        const struct session *s = container_of(item, struct session, all);
        if (is_of_type(s, type) && !session_is_gone(s))
            print_client(call, s, &text);
    }
    command_reply_text(call, &text);
}

static void list_by_id(struct command_call *call)
{
    struct buffer text;
    int64_t id;
    buffer_init(&text, call->replica->allocator);
    for (size_t i = 3; i < call->word_count; i++) {
        if (!bytes_parse_i64(call->words[i], &id)) {
            reply_error(call->reply, "Invalid client ID");
            buffer_close(&text);
            return;
        }
        const struct session *s = id <= 0 ? nullptr : clients_find(call->clients, (uint64_t)id);
        if (s != nullptr)
            print_client(call, s, &text);
    }
    command_reply_text(call, &text);
}

static void cmd_client_list(struct command_call *call)
{
    enum client_type type = CLIENT_ANY;
    if (call->word_count > 3 && command_word_is(call, 2, "ID")) {
        list_by_id(call);
    } else if (call->word_count == 4 && command_word_is(call, 2, "TYPE")) {
        if (read_type(call, 3, &type))
            client_list_all(call, type);
    } else if (call->word_count > 2) {
        reply_error_syntax(call->reply);
    } else {
        client_list_all(call, type);
    }
}

/* --- KILL ----------------------------------------------------------------------------------- */

/* A user of some keys must not disturb the users of other keys. */
static bool may_disturb(const struct command_call *call, const struct session *s)
{
    return user_has_all_keys(call->session->user, KEY_READ_WRITE) || s->user == call->session->user;
}

/* The connection of a gateway would take clients with it that do not match. Its guests match by themselves. */
static bool is_spared_carrier(const struct session *s, const struct client_filter *filter)
{
    return session_is_carrier(s) && filter->id == 0 && filter->theirs == nullptr;
}

static bool is_meant(const struct command_call *call, const struct session *s,
                     const struct client_filter *filter)
{
    char theirs[ADDRESS_BYTES], ours[ADDRESS_BYTES];
    if (!is_of_type(s, filter->type) || session_is_gone(s) || is_spared_carrier(s, filter) ||
        (filter->skips_self && s == call->session) ||
        (filter->id != 0 && client_id_of(s) != (uint64_t)filter->id) ||
        (call->now.mono_ms - s->opened_mono_ms) / 1000 < (uint64_t)filter->age_s ||
        (filter->user != nullptr &&
         (s->user == nullptr || !bytes_equal(s->user->name, filter->user->name))) ||
        !may_disturb(call, s))
        return false;
    session_addresses(s, theirs, ours, ADDRESS_BYTES);
    return (filter->theirs == nullptr || bytes_equal(*filter->theirs, bytes_text(theirs))) &&
           (filter->ours == nullptr || bytes_equal(*filter->ours, bytes_text(ours)));
}

/* Closes the matching connections, this one after its reply. Returns their number. */
static int64_t kill_all(struct command_call *call, const struct client_filter *filter)
{
    int64_t killed = 0;
    list_for_each (item, &call->clients->sessions) {
        struct session *s = container_of(item, struct session, all);
        if (!is_meant(call, s, filter))
            continue;
        killed++;
        if (s == call->session) {
            call->quit = true;
        } else {
            s->killed = true;
            pubsub_unsubscribe_all(s);
            session_wake(s);
            if (s->is_guest && s->route->has_checkpoints)
                receipts_note_kill(s, call->now);
        }
    }
    return killed;
}

static bool client_read_user(struct command_call *call, size_t index, struct client_filter *filter)
{
    struct bytes word = call->words[index];
    filter->user = users_find(&call->clients->users, word);
    if (filter->user != nullptr)
        return true;
    reply_error(call->reply, "No such user '%.*s'", (int)(word.size < 128 ? word.size : 128),
                (const char *)word.data);
    return false;
}

static bool read_age(struct command_call *call, size_t index, int64_t *age_s)
{
    bool is_number = command_parse_integer(call->words[index], age_s);
    if (is_number && *age_s > 0)
        return true;
    reply_error(call->reply, is_number ? "maxage should be greater than 0"
                                       : "maxage is not an integer or out of range");
    return false;
}

/* Reads the option at words[index] and its value, or replies with an error. */
static bool read_filter(struct command_call *call, size_t index, struct client_filter *filter)
{
    const struct bytes *value = &call->words[index + 1];
    if (command_word_is(call, index, "ID")) {
        if (bytes_parse_i64(*value, &filter->id) && filter->id > 0)
            return true;
        reply_error(call->reply, "client-id should be greater than 0");
        return false;
    }
    if (command_word_is(call, index, "MAXAGE"))
        return read_age(call, index + 1, &filter->age_s);
    if (command_word_is(call, index, "TYPE"))
        return read_type(call, index + 1, &filter->type);
    if (command_word_is(call, index, "USER"))
        return client_read_user(call, index + 1, filter);
    if (command_word_is(call, index, "ADDR")) {
        filter->theirs = value;
        return true;
    }
    if (command_word_is(call, index, "LADDR")) {
        filter->ours = value;
        return true;
    }
    if (command_word_is(call, index, "SKIPME") &&
        (command_word_is(call, index + 1, "YES") || command_word_is(call, index + 1, "NO"))) {
        filter->skips_self = command_word_is(call, index + 1, "YES");
        return true;
    }
    reply_error_syntax(call->reply);
    return false;
}

/* The old form, CLIENT KILL ip:port, can close this connection too, and replies OK. */
static void kill_address(struct command_call *call)
{
    struct client_filter filter = {.theirs = &call->words[2]};
    if (kill_all(call, &filter) == 0)
        reply_error(call->reply, "No such client");
    else
        reply_ok(call->reply);
}

static void cmd_client_kill(struct command_call *call)
{
    struct client_filter filter = {.skips_self = true};
    if (call->word_count == 3) {
        kill_address(call);
        return;
    }
    if (call->word_count % 2 != 0) {
        reply_error_syntax(call->reply);
        return;
    }
    for (size_t i = 2; i < call->word_count; i += 2) {
        if (!read_filter(call, i, &filter))
            return;
    }
    reply_number(call->reply, kill_all(call, &filter));
}

/* --- UNBLOCK -------------------------------------------------------------------------------- */

static void cmd_client_unblock(struct command_call *call)
{
    int64_t id;
    if (call->word_count > 4) {
        subcommand_refuse(call);
        return;
    }
    bool with_error = call->word_count > 3 && command_word_is(call, 3, "ERROR");
    if (call->word_count > 3 && !with_error && !command_word_is(call, 3, "TIMEOUT")) {
        reply_error(call->reply, "CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
        return;
    }
    if (!command_integer(call, 2, &id))
        return;
    struct session *s = id <= 0 ? nullptr : clients_find(call->clients, (uint64_t)id);
    bool blocked = s != nullptr && blocking_is_blocked(s) && may_disturb(call, s);
    if (blocked)
        blocking_end(s, call->now, with_error ? BLOCKING_ERROR : BLOCKING_TIMEOUT);
    reply_number(call->reply, blocked);
}

/* --- this connection ------------------------------------------------------------------------ */

static void cmd_client_id(struct command_call *call)
{
    reply_number(call->reply, (int64_t)client_id_of(call->session));
}

static void cmd_client_getname(struct command_call *call)
{
    struct bytes name = session_label(call->session, SESSION_NAME);
    if (name.size == 0)
        reply_missing(call->reply);
    else
        reply_value(call->reply, name);
}

static void set_label(struct command_call *call, enum session_label which, struct bytes text)
{
    if (session_set_label(call->session, which, text))
        reply_ok(call->reply);
    else
        reply_error(call->reply, "out of memory");
}

static void cmd_client_setname(struct command_call *call)
{
    if (session_label_is_valid(call->words[2]))
        set_label(call, SESSION_NAME, call->words[2]);
    else
        reply_error(call->reply, SESSION_NAME_TEXT);
}

static void cmd_client_setinfo(struct command_call *call)
{
    bool name = command_word_is(call, 2, "LIB-NAME");
    struct bytes option = call->words[2];
    if (!name && !command_word_is(call, 2, "LIB-VER"))
        reply_error(call->reply, "Unrecognized option '%.*s'",
                    (int)(option.size < 128 ? option.size : 128), (const char *)option.data);
    else if (!session_label_is_valid(call->words[3]))
        reply_error(call->reply, "%.*s cannot contain spaces, newlines or special characters.",
                    (int)option.size, (const char *)option.data);
    else
        set_label(call, name ? SESSION_LIBRARY_NAME : SESSION_LIBRARY_VERSION, call->words[3]);
}

static void set_switch(struct command_call *call, bool *setting)
{
    bool on = command_word_is(call, 2, "ON");
    if (!on && !command_word_is(call, 2, "OFF")) {
        reply_error_syntax(call->reply);
        return;
    }
    *setting = on;
    reply_ok(call->reply);
}

static void cmd_client_no_evict(struct command_call *call)
{
    set_switch(call, &call->session->no_evict);
}

static void cmd_client_no_touch(struct command_call *call)
{
    set_switch(call, &call->session->no_touch);
}

/* OFF and SKIP have no reply. */
static void cmd_client_reply(struct command_call *call)
{
    struct session *s = call->session;
    if (command_word_is(call, 2, "ON")) {
        s->replies = SESSION_REPLIES;
        reply_ok(call->reply);
    } else if (command_word_is(call, 2, "OFF")) {
        s->replies = SESSION_SILENT;
    } else if (command_word_is(call, 2, "SKIP")) {
        if (s->replies != SESSION_SILENT)
            s->replies = SESSION_SKIPS_NEXT;
    } else {
        reply_error_syntax(call->reply);
    }
}

static void cmd_client_pause(struct command_call *call)
{
    int64_t ms;
    bool only_writes = call->word_count == 4 && command_word_is(call, 3, "WRITE");
    if (call->word_count > 4) {
        subcommand_refuse(call);
    } else if (call->word_count == 4 && !only_writes && !command_word_is(call, 3, "ALL")) {
        reply_error(call->reply, "CLIENT PAUSE mode must be WRITE or ALL");
    } else if (!command_parse_integer(call->words[2], &ms)) {
        reply_error(call->reply, "timeout is not an integer or out of range");
    } else if (ms < 0) {
        reply_error(call->reply, "timeout is negative");
    } else if (ms > INT64_MAX - (int64_t)call->now.wall_ms) {
        reply_error(call->reply, "timeout is out of range");
    } else {
        pause_begin(call->session, only_writes ? PAUSE_WRITE : PAUSE_ALL,
                    call->now.mono_ms + (uint64_t)ms);
        reply_ok(call->reply);
    }
}

static void cmd_client_unpause(struct command_call *call)
{
    pause_end(call->clients);
    reply_ok(call->reply);
}

static void cmd_client_help(struct command_call *call)
{
    static const char *const lines[] = {
        "CACHING (YES|NO)",
        "    Track the keys of the next command (OPTIN), or do not track them (OPTOUT).",
        "GETREDIR",
        "    Return the ID of the connection that gets this connection's invalidations.",
        "GETNAME",
        "    Return the name of the current connection.",
        "ID",
        "    Return the ID of the current connection.",
        "INFO",
        "    Return information about the current client connection.",
        "KILL <ip:port>",
        "    Kill connection made from <ip:port>.",
        "KILL <option> <value> [<option> <value> [...]]",
        "    Kill connections. Options are:",
        "    * ADDR <ip:port>",
        "      Kill connections made from the specified address",
        "    * ID <client-id>",
        "      Kill the connection with that ID",
        "    * LADDR <ip:port>",
        "      Kill connections made to specified local address",
        "    * TYPE (NORMAL|MASTER|REPLICA|PUBSUB)",
        "      Kill connections by type.",
        "    * USER <username>",
        "      Kill connections authenticated by <username>.",
        "    * MAXAGE <seconds>",
        "      Kill connections that are at least <seconds> old.",
        "    * SKIPME (YES|NO)",
        "      Skip killing current connection (default: yes).",
        "LIST [options ...]",
        "    Return information about client connections. Options:",
        "    * ID <client-id> [<client-id> [...]]",
        "      Return the clients with these IDs.",
        "    * TYPE (NORMAL|MASTER|REPLICA|PUBSUB)",
        "      Return clients of specified type.",
        "NO-EVICT (ON|OFF)",
        "    With ON, --max-output-total closes other connections instead of this one.",
        "NO-TOUCH (ON|OFF)",
        "    With ON, reads of the current connection do not count for eviction, except TOUCH.",
        "PAUSE <timeout> [WRITE|ALL]",
        "    Suspend all, or just write, clients for <timeout> milliseconds.",
        "REPLY (ON|OFF|SKIP)",
        "    Control the replies sent to the current connection.",
        "SETINFO (LIB-NAME|LIB-VER) <value>",
        "    Tell which client library the current connection uses.",
        "SETNAME <name>",
        "    Assign the name <name> to the current connection.",
        "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [...]]",
        "         [OPTIN] [OPTOUT] [NOLOOP]",
        "    Send invalidations for the keys that this client may have cached.",
        "TRACKINGINFO",
        "    Return the tracking mode of the current connection.",
        "UNBLOCK <clientid> [TIMEOUT|ERROR]",
        "    Unblock the specified blocked client.",
        "UNPAUSE",
        "    Stop the current client pause, resuming traffic.",
    };
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

static const struct command subcommands_client[] = {
    {"CACHING", cmd_client_caching, .access = ACCESS_READ, .arity = 3},
    {"GETNAME", cmd_client_getname, .access = ACCESS_MONITOR, .arity = 2},
    {"GETREDIR", cmd_client_getredir, .access = ACCESS_MONITOR, .arity = 2},
    {"HELP", cmd_client_help, .access = ACCESS_MONITOR, .arity = 2},
    {"ID", cmd_client_id, .access = ACCESS_MONITOR, .arity = 2},
    {"INFO", cmd_client_info, .access = ACCESS_MONITOR, .arity = 2},
    {"KILL", cmd_client_kill, .access = ACCESS_ADMIN, .arity = -3,
     .info = "+admin +@admin +@dangerous"},
    {"LIST", cmd_client_list, .access = ACCESS_MONITOR, .arity = -2,
     .info = "+admin +@admin +@dangerous"},
    {"NO-EVICT", cmd_client_no_evict, .access = ACCESS_MONITOR, .arity = 3,
     .info = "+admin +@admin +@dangerous"},
    {"NO-TOUCH", cmd_client_no_touch, .access = ACCESS_MONITOR, .arity = 3},
    {"PAUSE", cmd_client_pause, .access = ACCESS_ADMIN, .arity = -3,
     .info = "+admin +@admin +@dangerous"},
    {"REPLY", cmd_client_reply, .access = ACCESS_MONITOR, .arity = 3},
    {"SETINFO", cmd_client_setinfo, .access = ACCESS_MONITOR, .arity = 4, .flags = COMMAND_SETS_UP},
    {"SETNAME", cmd_client_setname, .access = ACCESS_MONITOR, .arity = 3, .flags = COMMAND_SETS_UP},
    {"TRACKING", cmd_client_tracking, .access = ACCESS_READ, .arity = -3},
    {"TRACKINGINFO", cmd_client_trackinginfo, .access = ACCESS_MONITOR, .arity = 2},
    {"UNBLOCK", cmd_client_unblock, .access = ACCESS_WRITE, .arity = -3,
     .info = "+admin +@admin +@dangerous"},
    {"UNPAUSE", cmd_client_unpause, .access = ACCESS_ADMIN, .arity = 2,
     .info = "+admin +@admin +@dangerous"},
    {},
};

const struct command commands_client[] = {
    {"CLIENT", subcommand_run, "connection", ACCESS_MONITOR, .arity = -2,
     .flags = SLOW | LOADING | NO_SCRIPT, .usage = "subcommand [argument ...]",
     .summary = "Lists, configures and closes client connections. See CLIENT HELP.",
     .subcommands = subcommands_client},
    {},
};
