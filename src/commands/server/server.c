/* Commands about the node. */
#include "facts.h"
#include "kv/client/clients.h"
#include "kv/client/command.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"
#include "kv/script/scripts.h"

#include <inttypes.h>
#include <stdio.h>

/* All commands of a turn have the same call->now. But limiters and queues tell requests apart by this reply. */
static void cmd_time(struct command_call *call)
{
    char seconds[24], rest[24];
    const struct node_host *host = &call->clients->host;
    uint64_t us = host->wall_us != NULL ? host->wall_us(host->owner)
                                        : call->now.wall_ms * 1000 + call->now.fraction_us;
    snprintf(seconds, sizeof seconds, "%" PRIu64, us / 1000000);
    snprintf(rest, sizeof rest, "%" PRIu64, us % 1000000);
    reply_list(call->reply, 2);
    reply_value_text(call->reply, seconds);
    reply_value_text(call->reply, rest);
}

/* The journal has all writes anyway. So NOSAVE only matters to the dump.rdb, and to a script that does not end.
 * There is no reply. */
static void cmd_shutdown(struct command_call *call)
{
    bool discards = call->word_count == 2 && command_word_is(call, 1, "NOSAVE");
    bool saves =
        call->word_count == 1 || (call->word_count == 2 && command_word_is(call, 1, "SAVE"));
    if (!discards && !saves) {
        reply_error_syntax(call->reply);
    } else if (saves && call->word_count == 2 && call->clients->storage == NULL &&
               call->clients->rdb_saves.name == NULL) {
        reply_error(call->reply,
                    "this node has no --data-dir to save to; SHUTDOWN without SAVE stops it");
    } else if (saves && call->clients->script_session != NULL) {
        command_refuse_busy(call);
    } else {
        scripts_abandon(call->clients);
        if (call->word_count == 2)
            call->clients->rdb_saves.at_stop = saves ? RDB_STOP_SAVE : RDB_STOP_NOSAVE;
        call->clients->shutdown_wanted = call->quit = true;
    }
}

/* There are no modules, but tools ask which ones there are. */
static void cmd_module_list(struct command_call *call)
{
    reply_list(call->reply, 0);
}

static void cmd_module_help(struct command_call *call)
{
    static const char *const lines[] = {"LIST", "    Return an empty list: there are no modules."};
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

static const struct command subcommands_module[] = {
    {"HELP", cmd_module_help, .access = ACCESS_MONITOR, .arity = 2},
    {"LIST", cmd_module_list, .access = ACCESS_MONITOR, .arity = 2,
     .info = "+admin +noscript +@admin +@dangerous"},
    {0},
};

const struct command commands_server[] = {
    {"INFO", cmd_info, "server", ACCESS_MONITOR, .arity = -1, .flags = LOADING,
     .usage = "[section ...]", .summary = "Returns the state and the statistics of this node.",
     .info = "+@dangerous"},
    {"MODULE", subcommand_run, "server", ACCESS_MONITOR, .arity = -2, .flags = NO_SCRIPT,
     .usage = "LIST|HELP", .summary = "Lists the modules. The list is always empty.",
     .subcommands = subcommands_module},
    {"SHUTDOWN", cmd_shutdown, "server", ACCESS_ADMIN, .arity = -1,
     .flags = ADMIN | ALL_KEYS | LOADING | BUSY | NO_MULTI | NO_SCRIPT, .usage = "[NOSAVE|SAVE]",
     .summary = "Stops this node. NOSAVE also aborts a running script, and discards its writes."},
    {"TIME", cmd_time, "server", ACCESS_MONITOR, .arity = 1, .flags = FAST | LOADING, .usage = "",
     .summary = "Returns this node's clock as Unix seconds and microseconds."},
    {0},
};
