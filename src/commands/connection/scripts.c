/* EVAL and SCRIPT. The interpreter is in the folder `script`. */
#include "kv/script/scripts.h"
#include "kv/client/command.h"
#include "kv/commands/table.h"

static void cmd_eval(struct command_call *call)
{
    scripts_run(call, 0);
}

static void cmd_evalsha(struct command_call *call)
{
    scripts_run(call, SCRIPT_BY_SHA);
}

static void cmd_eval_ro(struct command_call *call)
{
    scripts_run(call, SCRIPT_READ_ONLY);
}

static void cmd_evalsha_ro(struct command_call *call)
{
    scripts_run(call, SCRIPT_BY_SHA | SCRIPT_READ_ONLY);
}

static void cmd_script_debug(struct command_call *call)
{
    if (command_word_is(call, 2, "NO"))
        reply_ok(call->reply);
    else
        reply_error(call->reply, "simple-kv has no debugger, so SCRIPT DEBUG takes only NO");
}

static void cmd_script_flush(struct command_call *call)
{
    if (call->word_count == 2 || (call->word_count == 3 && (command_word_is(call, 2, "SYNC") ||
                                                            command_word_is(call, 2, "ASYNC"))))
        scripts_flush(call);
    else
        reply_error(call->reply, "SCRIPT FLUSH only support SYNC|ASYNC option");
}

static void cmd_script_help(struct command_call *call)
{
    static const char *const lines[] = {
        "DEBUG NO",
        "    Change nothing: there is no debugger.",
        "EXISTS <sha1> [<sha1> ...]",
        "    Return information about the existence of the scripts in the script cache.",
        "FLUSH [ASYNC|SYNC]",
        "    Flush the Lua scripts cache.",
        "KILL",
        "    Kill the currently executing Lua script.",
        "LOAD <script>",
        "    Load a script into the scripts cache without executing it.",
    };
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

static const struct command subcommands_script[] = {
    {"DEBUG", cmd_script_debug, .access = ACCESS_READ, .arity = 3, .info = "-allow_busy"},
    {"EXISTS", cmd_script_exists, .access = ACCESS_READ, .arity = -3, .info = "-allow_busy"},
    {"FLUSH", cmd_script_flush, .access = ACCESS_WRITE, .arity = -2, .info = "-allow_busy"},
    {"HELP", cmd_script_help, .access = ACCESS_MONITOR, .arity = 2},
    {"KILL", cmd_script_kill, .access = ACCESS_WRITE, .arity = 2},
    {"LOAD", cmd_script_load, .access = ACCESS_READ, .arity = 3, .info = "+stale -allow_busy"},
    {},
};

/* Users may run scripts if they may read: each command of the script is checked by itself. */
const struct command commands_scripts[] = {
    {"EVAL", cmd_eval, "scripting", ACCESS_READ, .arity = -3,
     .keys = {KEYS_AFTER_COUNT(2, "RW access update")},
     .flags = READS_FIRST | SLOW | LONG | NO_SCRIPT, .usage = "script numkeys [key ...] [arg ...]",
     .summary = "Runs a Lua script.", .may_write = scripts_text_may_write},
    {"EVALSHA", cmd_evalsha, "scripting", ACCESS_READ, .arity = -3,
     .keys = {KEYS_AFTER_COUNT(2, "RW access update")},
     .flags = READS_FIRST | SLOW | LONG | NO_SCRIPT, .usage = "sha1 numkeys [key ...] [arg ...]",
     .summary = "Runs a cached Lua script, given its SHA-1.", .may_write = scripts_sha_may_write},
    {"EVALSHA_RO", cmd_evalsha_ro, "scripting", ACCESS_READ, .arity = -3,
     .keys = {KEYS_AFTER_COUNT(2, "RO access")}, .flags = READONLY | SLOW | LONG | NO_SCRIPT,
     .usage = "sha1 numkeys [key ...] [arg ...]",
     .summary = "Runs a cached Lua script that may not write, given its SHA-1.", .info = "-@read"},
    {"EVAL_RO", cmd_eval_ro, "scripting", ACCESS_READ, .arity = -3,
     .keys = {KEYS_AFTER_COUNT(2, "RO access")}, .flags = READONLY | SLOW | LONG | NO_SCRIPT,
     .usage = "script numkeys [key ...] [arg ...]",
     .summary = "Runs a Lua script that may not write.", .info = "-@read"},
    {"SCRIPT", subcommand_run, "scripting", ACCESS_READ, .arity = -2, .flags = BUSY | NO_SCRIPT,
     .usage = "EXISTS|FLUSH|HELP|KILL|LOAD [word ...]",
     .summary = "Manages the script cache, or stops the running script. See SCRIPT HELP.",
     .subcommands = subcommands_script},
    {},
};
