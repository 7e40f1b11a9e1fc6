/* The arguments of `init` and `join`. */
#include "setup.h"

#include <stdlib.h>
#include <unistd.h>

#define SETUP_COMMON_USAGE                                                                         \
    "  --address HOST  this machine's address, if NAT or a container hides it\n"                   \
    "  --dir DIR       write to DIR instead of /etc/simple-kv, and restart nothing\n"              \
    "  --try           only show the changes\n"

static const char INIT_USAGE[] =
    "Usage: simple-kv init [OPTION]… HOST[:PORT]…\n"
    "       simple-kv init --token [--gateway] | --update | --tls\n"
    "\n"
    "Begins a cluster of these machines. Run it on the first one, which keeps its\n"
    "keys. It adds a password, a leader port, a memory limit and nightly backups to\n"
    "the configuration, restarts the service, and prints a secret token for\n"
    "`simple-kv join`. Until a machine has joined, you can repeat it with other\n"
    "hosts. The forms without hosts work on any member.\n"
    "\n"
    "  --tls           also require TLS, with a new CA in cluster.crt; without\n"
    "                  hosts, renew this machine's certificate if it needs that\n"
    "  --token         print the token for members, with the present settings\n"
    "  --gateway       with --token: create two logins, and print a token for the\n"
    "                  machines of an application\n"
    "  --update        write the present members into the configuration\n" SETUP_COMMON_USAGE;

static const char JOIN_USAGE[] =
    "Usage: simple-kv join [OPTION]…\n"
    "\n"
    "Reads a token of `simple-kv init` from stdin, and checks it with the members.\n"
    "Then it adds the cluster's settings to this machine's configuration, keeps your\n"
    "own, and restarts the service. With a gateway token, it turns the service into\n"
    "a gateway, and prints the application's URL.\n"
    "\n"
    "  --replace HOST  take the place of the dead machine that had this address\n"
    "  --add           become a further member\n" SETUP_COMMON_USAGE;

static bool *find_switch(struct setup *s, const char *word, bool is_init)
{
    const struct {
        const char *word;
        bool *field, is_known;
    } switches[] = {
        {"--try", &s->is_trial, true},           {"--tls", &s->wants_tls, is_init},
        {"--token", &s->wants_token, is_init},   {"--gateway", &s->wants_gateway, is_init},
        {"--update", &s->wants_update, is_init}, {"--add", &s->is_added, !is_init}};
    for (size_t i = 0; i < sizeof switches / sizeof switches[0]; i++) {
        if (switches[i].is_known && strcmp(switches[i].word, word) == 0)
            return switches[i].field;
    }
    return NULL;
}

/* Leaves only the addresses in t->words. */
static int read_setup_options(struct setup *s, bool is_init)
{
    struct tool *t = s->tool;
    char **kept = t->words;
    for (char **at = t->words; *at != NULL; at++) {
        const char *value = NULL, *word = *at;
        bool *is_on = find_switch(s, word, is_init);
        if (is_on != NULL)
            *is_on = true;
        else if ((value = tool_option_value(&at, "--dir")) != NULL)
            s->dir = value;
        else if ((value = tool_option_value(&at, "--address")) != NULL)
            s->address = value;
        else if (!is_init && (value = tool_option_value(&at, "--replace")) != NULL)
            s->replaced = value;
        else if (word[0] == '-')
            return tool_unknown_word(t, word);
        else
            *kept++ = *at;
        if (value != NULL && (value[0] == '\0' || value[0] == '-'))
            return tool_misused(t, "%s needs a value", word);
    }
    *kept = NULL;
    return 0;
}

static int refuse_init_form(const struct tool *t)
{
    return tool_misused(t, "init takes either the addresses of all machines, as in `init 10.0.0.1 "
                           "10.0.0.2 10.0.0.3`, or on a member one of --token, --update and --tls");
}

static int check_setup_options(const struct setup *s, bool is_init)
{
    const struct tool *t = s->tool;
    if (!is_init && t->words[0] != NULL)
        return tool_misused(t,
                            "join takes only options, and reads the token from the standard input");
    if (s->wants_gateway && !s->wants_token)
        return tool_misused(t, "--gateway needs --token");
    if (is_init && (t->words[0] != NULL || s->wants_tls) + s->wants_token + s->wants_update != 1)
        return refuse_init_form(t);
    if (s->replaced != NULL && s->is_added)
        return tool_misused(t, "join takes either --replace or --add");
    if (s->dir == NULL && geteuid() != 0)
        return tool_fail(t, STATUS_FAILED,
                         "only root can set up the service; use sudo, or write the files elsewhere "
                         "with --dir DIR");
    return 0;
}

static int set_up_machine(struct setup *s, bool is_init)
{
    int status = read_setup_options(s, is_init);
    status = status != 0 ? status : check_setup_options(s, is_init);
    status = status != 0 ? status : setup_load(s);
    status = status != 0 || is_init ? status : join_token_read(s);
    if (status != 0)
        return status;
    if (join_token_has(&s->token, JOIN_LOGIN))
        return setup_join_as_gateway(s);
    if (options_are_for_gateway(&s->old))
        return tool_fail(s->tool, STATUS_FAILED,
                         "%s is for a gateway. Run init on a member, and give join here only the "
                         "token of `init --token --gateway`.\nTo make this machine a node instead, "
                         "stop the gateway, and empty that file",
                         s->config);
    if (!is_init)
        return setup_join(s);
    if (s->wants_token)
        return s->wants_gateway ? setup_print_gateway_token(s) : setup_print_token(s);
    if (s->wants_update)
        return setup_update(s);
    if (s->tool->words[0] != NULL)
        return setup_init(s);
    return s->old.peer_count > 0 ? setup_renew(s) : refuse_init_form(s->tool);
}

static int run_setup(struct tool *t)
{
    const bool is_init = strcmp(t->command->name, "init") == 0;
    for (char **word = t->words; *word != NULL; word++) {
        if (strcmp(*word, "--help") == 0 || strcmp(*word, "-h") == 0) {
            fputs(is_init ? INIT_USAGE : JOIN_USAGE, stdout);
            return 0;
        }
        if (join_token_is_in(*word))
            return tool_misused(t, "other users can see arguments, so join reads the secret token "
                                   "from the standard input");
    }
    struct setup *s = calloc(1, sizeof *s);
    if (s == NULL)
        return tool_fail(t, STATUS_FAILED, "out of memory");
    s->tool = t;
    join_token_init(&s->token);
    const int status = set_up_machine(s, is_init);
    for (size_t i = 0; i < s->machine_count; i++)
        remote_close(&s->machines[i].remote);
    setup_free_texts(s);
    free(s);
    return status;
}

const struct subcommand init_subcommand = {
    .name = "init", .summary = "begin a cluster of several machines", .run = run_setup};
const struct subcommand join_subcommand = {
    .name = "join",
    .summary = "make this machine a member or gateway, with a token of init",
    .run = run_setup};
