/* The table `redis` of scripts. */
#include "script_internal.h"

#include "kv/base/check.h"
#include "kv/base/decimal.h"
#include "kv/client/shards.h"
#include "kv/client/transaction.h"
#include "kv/data/replica.h"

#include <stdio.h>

#define VERSION_NUMBER_WITHOUT_DEADLINES 0x00070204

#define REFUSAL_BYTES (ACCESS_REFUSAL_BYTES + 32)

/* --- redis.call and redis.pcall -------------------------------------------------------------- */

/* Lua would print only 14 digits. Adding 0 turns -0 into 0, which commands accept as an integer. */
static void redis_print_number(lua_State *lua, int index)
{
    uint8_t text[DECIMAL_BYTES_MAX];
    size_t size = decimal_print(lua_tonumber(lua, index) + 0.0, text);
    lua_pushlstring(lua, (const char *)text, size);
    lua_replace(lua, index);
}

/* Collects the arguments as the words of the command. They stay on the stack, which owns their
 * bytes. False after pushing an error. */
static bool redis_collect(lua_State *lua, struct command_call *call)
{
    struct scripts *s = scripts_of(lua);
    int count = lua_gettop(lua);
    if (count == 0) {
        errors_push(lua,
                    bytes_text("Please specify at least one argument for this redis lib call"));
        return false;
    }
    buffer_truncate(&s->words, 0);
    for (int i = 1; i <= count; i++) {
        struct bytes word;
        if (lua_type(lua, i) == LUA_TNUMBER)
            redis_print_number(lua, i);
        word.data = (const uint8_t *)lua_tolstring(lua, i, &word.size);
        if (word.data == nullptr) {
            errors_push(lua,
                        bytes_text("Lua redis lib command arguments must be strings or integers"));
            return false;
        }
        buffer_append(&s->words, bytes_of(&word, sizeof word));
    }
    if (buffer_failed(&s->words)) {
        buffer_close(&s->words);
        errors_push(lua, bytes_text("out of memory"));
        return false;
    }
    *call = (struct command_call){
        .clients = s->clients,
        .replica = s->clients->replica,
        .session = &s->run.session,
        /* The buffer contains only struct bytes, so it is aligned. */
        .words = (const struct bytes *)(const void *)buffer_bytes(&s->words).data,
        .word_count = (size_t)count,
        .now = s->run.now,
        .database = s->run.session.database,
        .in_exec = true,
        .in_script = true};
    call->command =
        command_for_words(command_find(&s->clients->commands, call->words[0]), call->word_count);
    return true;
}

/* Returns why a script may not call the command, in Redis' words. NULL = it may. */
static const char *redis_refusal(struct script_run *run, struct command_call *call,
                                 char text[REFUSAL_BYTES])
{
    const struct command *c = call->command;
    const struct command *row = command_is_offered(call, c) ? command_row_of(call) : nullptr;
    if (row == nullptr)
        return "Unknown Redis command called from script";
    if (!command_arity_fits(row->arity, call->word_count))
        return "Wrong number of args calling Redis command from script";
    if ((c->flags & COMMAND_NO_SCRIPT) != 0)
        return "This Redis command is not allowed from script";
    struct verdict verdict = call->session->user != nullptr && call->session->user->unlimited
                                 ? (struct verdict){}
                                 : access_judge(call);
    if (verdict.refusal != ACCESS_GRANTED) {
        char reason[ACCESS_REFUSAL_BYTES];
        snprintf(text, REFUSAL_BYTES, "ACL failure in script: %s",
                 access_refusal_text(call, &verdict, reason));
        return text;
    }
    if (run->read_only && (c->flags & (COMMAND_WRITE | COMMAND_PUBLISHES)) != 0)
        return "Write commands are not allowed from read-only scripts.";
    if (run->keeps_to_slot && !shards_keep_to_slot(call, &run->slot))
        return "Script attempted to access keys that do not hash to the same slot";
    return nullptr;
}

/* Runs the command, which replies to s->reply. */
static void redis_run(struct scripts *s, struct command_call *call)
{
    struct script_run *run = &s->run;
    struct reply reply;
    buffer_truncate(&s->reply, 0);
    reply_init(&reply, &s->reply, run->form);
    reply.counts = &s->clients->errors;
    call->reply = &reply;
    /* Once it has written, a script may go on: half of it would be worse than a full node. */
    if (!run->wrote && !run->grows_always && !transaction_fits_memory(call)) {
        command_reject(call);
        return;
    }
    run->wrote = run->wrote ||
                 ((call->command->flags & COMMAND_WRITE) != 0 && !local_port_refuses_claims(call));
    call->whole_reply = run->whole_reply = run->whole_reply || run->wrote;
    command_run(call);
    run->read_bytes += buffer_size(&s->reply);
    memory_set_limit(s);
}

/* Runs the command in the arguments, and pushes its reply. True if this is an error. */
static bool redis_command(lua_State *lua)
{
    struct scripts *s = scripts_of(lua);
    struct command_call call;
    if (!redis_collect(lua, &call))
        return true;
    char text[REFUSAL_BYTES];
    const char *refusal = redis_refusal(&s->run, &call, text);
    if (refusal != nullptr) {
        error_counts_add(&s->clients->errors, "ERR");
        errors_push(lua, bytes_text(refusal));
        lua_pushboolean(lua, 1);
        lua_setfield(lua, -2, "ignore_error_stats_update");
        return true;
    }
    redis_run(s, &call);
    lua_settop(lua, 0);
    if (buffer_failed(&s->reply)) {
        buffer_close(&s->reply);
        errors_push(lua, bytes_text("out of memory"));
        return true;
    }
    bool failed = buffer_bytes(&s->reply).data[0] == '-';
    convert_reply(lua, buffer_bytes(&s->reply));
    if (s->reply.capacity > SCRIPT_BUFFER_KEPT_BYTES)
        buffer_close(&s->reply);
    return failed;
}

/* So many calls take long enough that the time may be up, even if the script itself does little. */
#define CALLS_PER_CHECK 16u

static int redis_pcall(lua_State *lua)
{
    redis_command(lua);
    if (++scripts_of(lua)->run.calls % CALLS_PER_CHECK == 0)
        pause_check(lua);
    return 1;
}

static int redis_call(lua_State *lua)
{
    if (redis_command(lua))
        return lua_error(lua);
    if (++scripts_of(lua)->run.calls % CALLS_PER_CHECK == 0)
        pause_check(lua);
    return 1;
}

static int redis_acl_check_cmd(lua_State *lua)
{
    struct command_call call;
    if (!redis_collect(lua, &call))
        return lua_error(lua);
    if (call.command == nullptr)
        return errors_raise(lua, "Invalid command passed to redis.acl_check_cmd()");
    struct verdict v = user_check(call.session->user, call.command, call.words, call.word_count);
    lua_pushboolean(lua, v.refusal == ACCESS_GRANTED);
    return 1;
}

/* --- replies --------------------------------------------------------------------------------- */

static bool redis_has_text(lua_State *lua)
{
    if (lua_gettop(lua) == 1 && lua_type(lua, 1) == LUA_TSTRING)
        return true;
    errors_push(lua, bytes_text("wrong number or type of arguments"));
    return false;
}

static int redis_error_reply(lua_State *lua)
{
    if (!redis_has_text(lua))
        return 1;
    const char *text = lua_tostring(lua, 1);
    if (text[0] != '-')
        text = lua_pushfstring(lua, "-%s", text);
    errors_push(lua, bytes_text(text));
    return 1;
}

static int redis_status_reply(lua_State *lua)
{
    if (!redis_has_text(lua))
        return 1;
    lua_createtable(lua, 0, 1);
    lua_pushvalue(lua, 1);
    lua_setfield(lua, -2, "ok");
    return 1;
}

static int redis_setresp(lua_State *lua)
{
    if (lua_gettop(lua) != 1)
        return errors_raise(lua, "redis.setresp() requires one argument.");
    double version = lua_tonumber(lua, 1);
    if (!(version >= 2 && version < 4))
        return errors_raise(lua, "RESP version must be 2 or 3.");
    scripts_of(lua)->run.form = version < 3 ? REPLY_RESP2 : REPLY_RESP3;
    return 0;
}

/* --- others ---------------------------------------------------------------------------------- */

static int redis_sha1hex(lua_State *lua)
{
    char digits[SCRIPT_SHA_BYTES + 1];
    size_t size = 0;
    if (lua_gettop(lua) != 1)
        return errors_raise(lua, "wrong number of arguments");
    const char *text = lua_tolstring(lua, 1, &size);
    cache_digest(bytes_of(text, size), digits);
    lua_pushlstring(lua, digits, SCRIPT_SHA_BYTES);
    return 1;
}

enum redis_level { LEVEL_DEBUG, LEVEL_VERBOSE, LEVEL_NOTICE, LEVEL_WARNING };

static int redis_log(lua_State *lua)
{
    static const enum notice_level levels[] = {NOTICE_DEBUG, NOTICE_DEBUG, NOTICE_INFO,
                                               NOTICE_WARN};
    struct notices *notices = &scripts_of(lua)->clients->replica->notices;
    int count = lua_gettop(lua);
    if (count < 2)
        return errors_raise(lua, "redis.log() requires two arguments or more.");
    if (!lua_isnumber(lua, 1))
        return errors_raise(lua, "First argument must be a number (log level).");
    double level = lua_tonumber(lua, 1);
    if (!(level > -1 && level < LEVEL_WARNING + 1))
        return errors_raise(lua, "Invalid log level.");
    char text[NOTICE_TEXT_BYTES] = "";
    for (int i = 2; i <= count; i++) {
        size_t used = strlen(text);
        if (lua_isstring(lua, i))
            snprintf(text + used, sizeof text - used, "%s%s", i == 2 ? "" : " ",
                     lua_tostring(lua, i));
    }
    notice_add(notices, levels[(int)level], "script: %s", text);
    return 0;
}

/* Nodes get the records that a script writes, whatever it says. */
static int redis_set_repl(lua_State *lua)
{
    if (lua_gettop(lua) != 1)
        return errors_raise(lua, "redis.set_repl() requires one argument.");
    if ((lua_tointeger(lua, 1) & ~3) != 0)
        return errors_raise(lua, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL "
                                 "or REPL_NONE.");
    return 0;
}

static int redis_replicate_commands(lua_State *lua)
{
    lua_pushboolean(lua, 1);
    return 1;
}

/* There is no debugger. */
static int redis_breakpoint(lua_State *lua)
{
    lua_pushboolean(lua, 0);
    return 1;
}

static int redis_debug(lua_State *)
{
    return 0;
}

void redis_register(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"call", redis_call},
                                         {"pcall", redis_pcall},
                                         {"acl_check_cmd", redis_acl_check_cmd},
                                         {"error_reply", redis_error_reply},
                                         {"status_reply", redis_status_reply},
                                         {"setresp", redis_setresp},
                                         {"sha1hex", redis_sha1hex},
                                         {"log", redis_log},
                                         {"set_repl", redis_set_repl},
                                         {"replicate_commands", redis_replicate_commands},
                                         {"breakpoint", redis_breakpoint},
                                         {"debug", redis_debug},
                                         {nullptr, nullptr}};
    static const struct {
        const char *name;
        int value;
    } numbers[] = {{"LOG_DEBUG", LEVEL_DEBUG},
                   {"LOG_VERBOSE", LEVEL_VERBOSE},
                   {"LOG_NOTICE", LEVEL_NOTICE},
                   {"LOG_WARNING", LEVEL_WARNING},
                   {"REPL_NONE", 0},
                   {"REPL_AOF", 1},
                   {"REPL_SLAVE", 2},
                   {"REPL_REPLICA", 2},
                   {"REPL_ALL", 3},
                   {"REDIS_VERSION_NUM", VERSION_NUMBER}};
    luaL_register(lua, nullptr, functions);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        lua_pushinteger(lua, numbers[i].value);
        lua_setfield(lua, -2, numbers[i].name);
    }
    lua_pushliteral(lua, REDIS_VERSION);
    lua_setfield(lua, -2, "REDIS_VERSION");
    scripts_of(lua)->shows_deadlines = true;
}

void redis_show_version(lua_State *lua)
{
    struct scripts *s = scripts_of(lua);
    bool deadlines = command_fields_expire(s->clients, s->run.session.of_leader_port);
    if (deadlines == s->shows_deadlines)
        return;
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SCRIPT_GLOBALS);
    lua_getfield(lua, -1, "redis");
    luaL_getmetafield(lua, -1, "__index"); /* the real table: readonly.c */
    lua_pushstring(lua, deadlines ? REDIS_VERSION : REDIS_VERSION_WITHOUT_DEADLINES);
    lua_setfield(lua, -2, "REDIS_VERSION");
    lua_pushinteger(lua, deadlines ? VERSION_NUMBER : VERSION_NUMBER_WITHOUT_DEADLINES);
    lua_setfield(lua, -2, "REDIS_VERSION_NUM");
    lua_pop(lua, 3);
    s->shows_deadlines = deadlines;
}
