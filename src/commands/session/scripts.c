/* EVAL and SCRIPT. The interpreter is in the folder `script`. */
#include "kv/script/scripts.h"
#include "kv/client/command.h"
#include "kv/commands/table.h"

static void eval(struct command_call *call)
{
    scripts_run(call, 0);
}

static void evalsha(struct command_call *call)
{
    scripts_run(call, SCRIPT_BY_SHA);
}

static void eval_ro(struct command_call *call)
{
    scripts_run(call, SCRIPT_READ_ONLY);
}

static void evalsha_ro(struct command_call *call)
{
    scripts_run(call, SCRIPT_BY_SHA | SCRIPT_READ_ONLY);
}

static void script_flush(struct command_call *call)
{
    if (call->word_count == 2 || (call->word_count == 3 && (command_word_is(call, 2, "SYNC") ||
                                                            command_word_is(call, 2, "ASYNC"))))
        scripts_flush(call);
    else
        reply_error(call->reply, "SCRIPT FLUSH only support SYNC|ASYNC option");
}

static void script_help(struct command_call *call)
{
    static const char *const lines[] = {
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

static const struct subcommand subcommands_script[] = {
    {"EXISTS", scripts_exist, -3, ACCESS_READ}, {"FLUSH", script_flush, -2, ACCESS_WRITE},
    {"HELP", script_help, 2, ACCESS_MONITOR},   {"KILL", scripts_kill, 2, ACCESS_WRITE},
    {"LOAD", scripts_load, 3, ACCESS_READ},     {.name = NULL}};

/* Users may run scripts if they may read: each command of the script is checked by itself. */
#define RUNS (COMMAND_SLOW | COMMAND_LONG | COMMAND_NO_SCRIPT)

const struct command commands_scripts[] = {
    {"EVAL", eval, ACCESS_READ, -3, 0, 0, 0, RUNS | COMMAND_READS_FIRST, 0, "scripting",
     "script numkeys [key ...] [arg ...]", "run a Lua script"},
    {"EVALSHA", evalsha, ACCESS_READ, -3, 0, 0, 0, RUNS | COMMAND_READS_FIRST, 0, "scripting",
     "sha1 numkeys [key ...] [arg ...]", "run a script that the node knows, by its SHA-1"},
    {"EVALSHA_RO", evalsha_ro, ACCESS_READ, -3, 0, 0, 0, RUNS | COMMAND_READONLY, 0, "scripting",
     "sha1 numkeys [key ...] [arg ...]", "the same as EVALSHA, but the script may not write"},
    {"EVAL_RO", eval_ro, ACCESS_READ, -3, 0, 0, 0, RUNS | COMMAND_READONLY, 0, "scripting",
     "script numkeys [key ...] [arg ...]", "the same as EVAL, but the script may not write"},
    {"SCRIPT", subcommand_run, ACCESS_READ, -2, 0, 0, 0, COMMAND_NO_SCRIPT | COMMAND_BUSY, 0,
     "scripting", "EXISTS|FLUSH|HELP|KILL|LOAD [word ...]",
     "keep scripts, find them, forget them, or end the one that runs",
     .subcommands = subcommands_script},
    {0},
};
