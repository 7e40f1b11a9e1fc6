/* FCALL and FUNCTION. The interpreter is in the folder `script`. */
#include "kv/script/functions.h"
#include "kv/client/authors.h"
#include "kv/client/clients.h"
#include "kv/client/gate.h"
#include "kv/client/gateway_ports.h"
#include "kv/commands/table.h"
#include "kv/data/libraries.h"
#include "kv/data/replica.h"
#include "kv/rdb/functions.h"
#include "kv/script/scripts.h"

static void cmd_fcall(struct command_call *call)
{
    scripts_run(call, SCRIPT_FUNCTION);
}

static void cmd_fcall_ro(struct command_call *call)
{
    scripts_run(call, SCRIPT_FUNCTION | SCRIPT_READ_ONLY);
}

/* --- changes --------------------------------------------------------------------------------- */

/* A function has the rights of its caller. So a user that may load a library can reach the keys of all users. */
static bool function_may_change(struct command_call *call)
{
    if (user_has_all_keys(call->session->user, KEY_READ_WRITE))
        return gate_state_allows(call, COMMAND_WRITE);
    reply_coded_error(call->reply, "NOPERM", "all users share the functions, so only a user %s",
                      call->session->user->source == USER_OF_USERS_FILE
                          ? "without key prefixes may change them (--users-file)"
                          : "with all keys (~*) may change them");
    return false;
}

static bool function_has_deleted(struct command_call *call, int error)
{
    if (error != 0)
        reply_error(call->reply, "%s", replica_error_text(error));
    return error == 0;
}

/* Returns false after replying with an error. */
static bool function_may_add(struct command_call *call, struct rdb_libraries_size size)
{
    uint64_t most = config_chosen_value_bytes(&call->replica->config);
    if (!function_may_change(call))
        return false;
    if (size.longest_bytes > most) {
        reply_error(call->reply, "a library takes at most %llu bytes (--max-value)",
                    (unsigned long long)most);
        return false;
    }
    if (replica_admits_bytes(call->replica, size.all_bytes))
        return true;
    command_refuse_memory(call, size.all_bytes);
    return false;
}

/* Writes the libraries of a list if all of them are valid. Returns false after replying with an error. */
static bool function_store(struct command_call *call, const struct buffer *list,
                           enum functions_policy policy)
{
    struct bytes rest = buffer_bytes(list);
    struct library l;
    if (buffer_failed(list)) {
        reply_error(call->reply, "out of memory");
        return false;
    }
    /* A client sends this to each port of its gateway, and the second call would fail in the same shard. */
    if (gateway_ports_is_empty(call->session))
        return functions_check(call, rest, FUNCTIONS_FLUSH);
    if (!functions_check(call, rest, policy))
        return false;
    if (policy == FUNCTIONS_FLUSH &&
        !function_has_deleted(call, libraries_flush(call->replica, call->now)))
        return false;
    while (rest.size > 0 && library_read(&l, library_list_take(&rest))) {
        if (!command_write_cluster_record(call, l.part, l.record.value))
            return false;
    }
    return true;
}

/* FUNCTION LOAD [REPLACE] code */
static void cmd_function_load(struct command_call *call)
{
    struct bytes code = call->words[call->word_count - 1];
    struct buffer list;
    struct library l;
    for (size_t i = 2; i + 1 < call->word_count; i++) {
        if (!command_word_is(call, i, "REPLACE")) {
            reply_error(call->reply, "Unknown option given: %.*s", (int)call->words[i].size,
                        (const char *)call->words[i].data);
            return;
        }
    }
    if (!function_may_add(call, (struct rdb_libraries_size){code.size, code.size}))
        return;
    buffer_init(&list, call->replica->allocator);
    library_list_add(&list, code);
    if (function_store(call, &list, call->word_count > 3 ? FUNCTIONS_REPLACE : FUNCTIONS_ADD) &&
        library_read(&l, code))
        reply_value(call->reply, library_name(&l.record));
    buffer_close(&list);
}

/* FUNCTION RESTORE payload [FLUSH|APPEND|REPLACE] */
static void cmd_function_restore(struct command_call *call)
{
    enum functions_policy policy = FUNCTIONS_APPEND;
    struct buffer list;
    if (call->word_count > 4) {
        subcommand_refuse(call);
        return;
    }
    if (call->word_count == 4 && !command_word_is(call, 3, "APPEND")) {
        policy = command_word_is(call, 3, "FLUSH") ? FUNCTIONS_FLUSH : FUNCTIONS_REPLACE;
        if (policy == FUNCTIONS_REPLACE && !command_word_is(call, 3, "REPLACE")) {
            reply_error(
                call->reply,
                "Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.");
            return;
        }
    }
    struct rdb_libraries_size size;
    const char *error = rdb_measure_libraries(call->words[2], &size);
    if (error == nullptr && !function_may_add(call, size))
        return;
    buffer_init(&list, call->replica->allocator);
    if (error == nullptr)
        error = rdb_read_libraries(call->words[2], &list);
    if (error != nullptr)
        reply_error(call->reply, "%s", error);
    else if (function_store(call, &list, policy))
        reply_ok(call->reply);
    buffer_close(&list);
}

static void cmd_function_delete(struct command_call *call)
{
    struct record rec;
    if (!function_may_change(call))
        return;
    const bool has_effect = !gateway_ports_is_empty(call->session);
    if (has_effect && !libraries_find(call->replica->store, call->words[2], &rec))
        reply_error(call->reply, "Library not found");
    else if (!has_effect ||
             function_has_deleted(call, libraries_delete(call->replica, call->now, &rec)))
        reply_ok(call->reply);
}

/* Tools that empty a server send this first. So without libraries, it needs neither all keys nor a disk. */
static void cmd_function_flush(struct command_call *call)
{
    const uint64_t count = libraries_count(call->replica->store);
    if (call->word_count > 3)
        subcommand_refuse(call);
    else if (call->word_count == 3 && !command_word_is(call, 2, "SYNC") &&
             !command_word_is(call, 2, "ASYNC"))
        reply_error(call->reply, "FUNCTION FLUSH only supports SYNC|ASYNC option");
    else if (gate_state_allows(call, 0) && (count == 0 || function_may_change(call)) &&
             (gateway_ports_is_empty(call->session) ||
              function_has_deleted(call, libraries_flush(call->replica, call->now))))
        reply_ok(call->reply);
    if (libraries_count(call->replica->store) < count)
        author_note(author_of(call), DEED_FLUSH, "sent FUNCTION FLUSH");
}

static bool function_may_write(const struct command_call *call)
{
    const struct command *row = command_row_of(call);
    return row != nullptr && row->access == ACCESS_WRITE && row->run != cmd_script_kill;
}

/* --- reading --------------------------------------------------------------------------------- */

static void cmd_function_dump(struct command_call *call)
{
    struct buffer payload;
    if (!gate_state_allows(call, 0))
        return;
    functions_warn_of_clashes(call);
    buffer_init(&payload, call->replica->allocator);
    rdb_dump_libraries(&payload, call->replica->store);
    if (buffer_failed(&payload))
        reply_error(call->reply, "out of memory");
    else
        reply_value(call->reply, buffer_bytes(&payload));
    buffer_close(&payload);
}

/* FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE] */
static void cmd_function_list(struct command_call *call)
{
    size_t pattern = 0;
    bool with_code = false;
    struct glob glob;
    for (size_t i = 2; i < call->word_count; i++) {
        if (!with_code && command_word_is(call, i, "WITHCODE")) {
            with_code = true;
        } else if (pattern == 0 && command_word_is(call, i, "LIBRARYNAME")) {
            pattern = ++i;
        } else {
            reply_error(call->reply, "Unknown argument %.*s", (int)call->words[i].size,
                        (const char *)call->words[i].data);
            return;
        }
    }
    if (pattern == call->word_count) {
        reply_error(call->reply, "library name argument was not given");
        return;
    }
    if (glob_init(&glob, pattern == 0 ? bytes_text("*") : call->words[pattern], true,
                  call->replica->allocator))
        functions_list(call, &glob, with_code);
    else
        reply_error(call->reply, "out of memory");
    glob_close(&glob);
}

static void cmd_function_help(struct command_call *call)
{
    static const char *const lines[] = {
        "DELETE <library>",
        "    Delete a library.",
        "DUMP",
        "    Return all libraries, for RESTORE.",
        "FLUSH [ASYNC|SYNC]",
        "    Delete all libraries.",
        "KILL",
        "    End the running function, if it has written nothing.",
        "LIST [LIBRARYNAME <pattern>] [WITHCODE]",
        "    Return the libraries and their functions.",
        "LOAD [REPLACE] <code>",
        "    Store a library on all nodes. Its first line is: #!lua name=<library>",
        "RESTORE <payload> [APPEND|FLUSH|REPLACE]",
        "    Add the libraries of a DUMP. First delete none, all, or those with the same names.",
        "STATS",
        "    Return the running function, and the numbers of libraries and functions.",
    };
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

/* The gate knows only the flags of FUNCTION itself. So the subcommands ask it again, with their own. */
static const struct command subcommands_function[] = {
    {"DELETE", cmd_function_delete, .access = ACCESS_WRITE, .arity = 3,
     .info = "+write +@write -allow_busy"},
    {"DUMP", cmd_function_dump, .access = ACCESS_READ, .arity = 2, .info = "-allow_busy"},
    {"FLUSH", cmd_function_flush, .access = ACCESS_WRITE, .arity = -2,
     .info = "+write +@write -allow_busy"},
    {"HELP", cmd_function_help, .access = ACCESS_MONITOR, .arity = 2},
    {"KILL", cmd_script_kill, .access = ACCESS_WRITE, .arity = 2},
    {"LIST", cmd_function_list, .access = ACCESS_READ, .arity = -2, .info = "-allow_busy"},
    {"LOAD", cmd_function_load, .access = ACCESS_WRITE, .arity = -3,
     .info = "+write +denyoom +@write -allow_busy"},
    {"RESTORE", cmd_function_restore, .access = ACCESS_WRITE, .arity = -3,
     .info = "+write +denyoom +@write -allow_busy"},
    {"STATS", cmd_function_stats, .access = ACCESS_READ, .arity = 2},
    {},
};

const struct command commands_functions[] = {
    {"FCALL", cmd_fcall, "scripting", ACCESS_READ, .arity = -3,
     .keys = {KEYS_AFTER_COUNT(2, "RW access update")},
     .flags = READS_FIRST | SLOW | LONG | NO_SCRIPT,
     .usage = "function numkeys [key ...] [arg ...]", .summary = "Calls a function of a library.",
     .may_write = functions_may_write},
    {"FCALL_RO", cmd_fcall_ro, "scripting", ACCESS_READ, .arity = -3,
     .keys = {KEYS_AFTER_COUNT(2, "RO access")}, .flags = READONLY | SLOW | LONG | NO_SCRIPT,
     .usage = "function numkeys [key ...] [arg ...]",
     .summary = "Calls a function that has the flag no-writes.", .info = "-@read"},
    {"FUNCTION", subcommand_run, "scripting", ACCESS_READ, .arity = -2,
     .flags = BUSY | SLOW | NO_SCRIPT, .usage = "subcommand [argument ...]",
     .summary = "Manages the libraries of functions. See FUNCTION HELP.",
     .subcommands = subcommands_function, .may_write = function_may_write},
    {},
};
