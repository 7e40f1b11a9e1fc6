/* Commands about the node. */
#include "../shared/internal.h"
#include "kv/client/clients.h"
#include "kv/client/command.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"

#include <inttypes.h>
#include <stdio.h>

/* All commands of a turn have the same call->now. But limiters and queues tell requests apart by this reply. */
static void tell_time(struct command_call *call)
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

/* There are no functions, but tools that empty a server send this with FLUSHALL. */
static void flush_functions(struct command_call *call)
{
    if (call->word_count > 3)
        subcommand_refuse(call);
    else if (call->word_count == 3 && !command_word_is(call, 2, "SYNC") &&
             !command_word_is(call, 2, "ASYNC"))
        reply_error(call->reply, "FUNCTION FLUSH only supports SYNC|ASYNC option");
    else
        reply_ok(call->reply);
}

static const struct subcommand subcommands_function[] = {
    {"FLUSH", flush_functions, -2, ACCESS_WRITE}, {.name = NULL}};

const struct command commands_server[] = {
    {"FUNCTION", subcommand_run, ACCESS_WRITE, -2, 0, 0, 0, COMMAND_NO_SCRIPT, 0, "scripting",
     "FLUSH [ASYNC|SYNC]", "FLUSH: OK, as there are no functions",
     .subcommands = subcommands_function},
    {"INFO", command_info, ACCESS_MONITOR, -1, 0, 0, 0, COMMAND_LOADING, 0, "server",
     "[section ...]", "facts and counters of this node, name:value"},
    {"TIME", tell_time, ACCESS_MONITOR, 1, 0, 0, 0, COMMAND_LOADING | COMMAND_FAST, 0, "server", "",
     "this node's clock: Unix seconds, and microseconds"},
    {0},
};
