/* ACL: shows the users, their rights, and what the node has refused them. */
#include "kv/client/clients.h"
#include "kv/client/command.h"
#include "kv/commands/table.h"

static void cmd_acl_whoami(struct command_call *call)
{
    reply_value(call->reply, call->session->user->name);
}

static void cmd_acl_users(struct command_call *call)
{
    const struct users *users = &call->clients->users;
    uint64_t count = 0;
    for (const struct user *u = NULL; (u = users_next(users, u)) != NULL;)
        count++;
    reply_list(call->reply, count);
    for (const struct user *u = NULL; (u = users_next(users, u)) != NULL;)
        reply_value(call->reply, u->name);
}

static void cmd_acl_help(struct command_call *call)
{
    static const char *const lines[] = {
        "USERS",
        "    List all the registered usernames.",
        "WHOAMI",
        "    Return the current connection username.",
    };
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

static const struct command subcommands_acl[] = {
    {"HELP", cmd_acl_help, .access = ACCESS_MONITOR, .arity = 2},
    {"USERS", cmd_acl_users, .access = ACCESS_ADMIN, .arity = 2, .flags = ADMIN},
    {"WHOAMI", cmd_acl_whoami, .access = ACCESS_MONITOR, .arity = 2},
    {0},
};

const struct command commands_acl[] = {
    {"ACL", subcommand_run, "server", ACCESS_MONITOR, .arity = -2, .flags = LOADING | NO_SCRIPT,
     .usage = "subcommand [argument ...]",
     .summary = "Shows and changes users and their rights. See ACL HELP.",
     .subcommands = subcommands_acl},
    {0},
};
