/* `gateway` and `healthcheck`, which take their options from the same sources as a node. */
#include "../shared/target.h"

#include "kv/options/help.h"
#include "kv/server/gateway.h"
#include "kv/server/healthcheck.h"

#include <stdlib.h>

extern char **environ;

static const char GATEWAY_USAGE[] =
    "Usage: simple-kv gateway HOST:PORT,… [OPTION]…\n"
    "\n"
    "Runs a proxy that forwards its clients to the current leader. It listens on\n"
    "--port, 6379 by default. List the leader ports of all nodes, here or in\n"
    "KV_GATEWAY.\n"
    "\n";

static const char GATEWAY_USAGE_END[] =
    "\n"
    "A gateway also takes --bind, --publish, --max-clients, --config, --login-timeout,\n"
    "--output-timeout, --shutdown-timeout, and the options of TLS, HTTP and the log: see\n"
    "simple-kv --help.\n";

static const char HEALTHCHECK_USAGE[] =
    "Usage: simple-kv healthcheck [OPTION]…\n"
    "\n"
    "Asks the node or gateway on this machine whether it is ready. It needs no\n"
    "password, and a node needs no leader. In a container or with sudo, it finds the\n"
    "node. Otherwise, give it the node's KV_ variables, --config, or these options:\n"
    "\n"
    "  --port N        the node's local port (default: 8080)\n"
    "  --bind ADDRESS  the node's address (default: 127.0.0.1)\n"
    "\n"
    "Exit status: 0 ready, 1 not ready or no answer, 2 invalid option\n";

/* Reads the tool's words as options, with `flag` before the word of this number. Returns the exit status. */
static int read_service_options(struct tool *t, char *flag, size_t place, struct options *o)
{
    char error[OPTIONS_ERROR_BYTES];
    size_t count = 0;
    while (t->words[count] != nullptr)
        count++;
    if (count > 0 && (strcmp(t->words[0], "-h") == 0 || strcmp(t->words[0], "--help") == 0)) {
        o->show_help = true;
        return 0;
    }
    char **argv = (char **)calloc(count + 3, sizeof *argv);
    if (argv == nullptr)
        return tool_fail(t, STATUS_FAILED, "out of memory");
    int argc = 0;
    argv[argc++] = (char[]){"simple-kv"};
    for (size_t i = 0; i <= count; i++) {
        if (i == place)
            argv[argc++] = flag;
        if (i < count)
            argv[argc++] = t->words[i];
    }
    int result = options_parse(o, argc, argv, environ, error, sizeof error);
    free((void *)argv);
    if (result != 0)
        return tool_fail(t, STATUS_USAGE, "%s", error);
    return o->show_version ? tool_unknown_word(t, "--version") : 0;
}

/* Returns the number of the first word that is neither an option nor its value; SIZE_MAX if there is none. */
static size_t find_gateway_nodes(char *const *words)
{
    bool is_value = false;
    for (size_t i = 0; words[i] != nullptr; i++) {
        if (words[i][0] != '-' && !is_value)
            return i;
        is_value = words[i][0] == '-' && strchr(words[i], '=') == nullptr;
    }
    return SIZE_MAX;
}

static int run_gateway(struct tool *t)
{
    struct options o = {};
    int status = read_service_options(t, (char[]){"--gateway"}, find_gateway_nodes(t->words), &o);
    if (status != 0)
        return status;
    if (o.show_help) {
        fputs(GATEWAY_USAGE, stdout);
        options_print_gateway_help(stdout);
        fputs(GATEWAY_USAGE_END, stdout);
        return 0;
    }
    if (!options_are_for_gateway(&o))
        return tool_misused(t, "gateway takes the leader ports of the nodes, such as "
                               "host1:6379,host2:6379, and no options of a node");
    return o.healthcheck ? healthcheck_run(&o) : gateway_run(&o);
}

/* Any other gateway must not make a dead node look healthy. */
static void take_gateway_of_service(struct tool *t)
{
    struct local_candidates *c = &t->candidates;
    local_node_find_gateways(c);
    for (size_t i = 0; i < c->count && i < LOCAL_CANDIDATES_MAX; i++) {
        if (c->nodes[i].has_read_service_file || !c->nodes[i].is_found)
            t->local = c->nodes[i];
    }
    c->count = 0;
}

/* The node's command line or file can have moved its port. */
static void aim_at_local_node(struct tool *t, struct options *o)
{
    if (t->words[0] != nullptr || getenv("KV_PORT") != nullptr || o->config_path[0] != '\0' ||
        options_are_for_gateway(o))
        return;
    local_node_find(&t->local, &t->candidates);
    if (t->candidates.count == 0)
        take_gateway_of_service(t);
    if (t->local.port == 0)
        return;
    o->port = t->local.port;
    if (getenv("KV_BIND") == nullptr || strcmp(o->bind, "0.0.0.0") == 0)
        memcpy(o->bind, t->local.ip, sizeof t->local.ip);
}

static int run_healthcheck(struct tool *t)
{
    struct options o = {};
    int status = read_service_options(t, (char[]){"--healthcheck"}, 0, &o);
    if (status != 0)
        return status;
    if (o.show_help) {
        fputs(HEALTHCHECK_USAGE, stdout);
        return 0;
    }
    aim_at_local_node(t, &o);
    return target_require_one(t) != 0 ? STATUS_FAILED : healthcheck_run(&o);
}

const struct subcommand gateway_subcommand = {.name = "gateway",
                                              .ignores_nodes = true,
                                              .summary =
                                                  "keep client connections open during failovers",
                                              .run = run_gateway};

const struct subcommand healthcheck_subcommand = {.name = "healthcheck",
                                                  .ignores_nodes = true,
                                                  .summary =
                                                      "test whether a node or gateway is ready",
                                                  .run = run_healthcheck};
