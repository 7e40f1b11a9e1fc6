/* `init` and `join`: the arguments, the order of the steps, and the restart. */
#define _GNU_SOURCE /* environ */
#include "setup.h"

#include <ctype.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#define SETUP_START_MS    5000u
#define SETUP_POLL_MS     50u
#define SETUP_LEADER_PORT 6379
#define SETUP_COMMON_USAGE                                                                         \
    "  --address HOST  this machine's address, if NAT or a container hides it\n"                   \
    "  --dir DIR       write to DIR instead of /etc/simple-kv, and restart nothing\n"              \
    "  --try           only show the changes\n"

static const char INIT_USAGE[] =
    "Usage: simple-kv init [OPTION]… HOST[:PORT]…\n"
    "       simple-kv init --token\n"
    "\n"
    "Begins a cluster of these machines. Run it on the first one, which keeps its\n"
    "keys. It adds a password, a leader port and nightly backups to the\n"
    "configuration, and restarts the service. Then it prints a secret token for\n"
    "`simple-kv join`, and the application's URL.\n"
    "\n"
    "  --tls           also require TLS, with a self-signed cluster.crt for these\n"
    "                  hosts and localhost, valid for ten years\n"
    "  --token         only print the token again, on any member\n" SETUP_COMMON_USAGE;

static const char JOIN_USAGE[] =
    "Usage: simple-kv join [OPTION]…\n"
    "\n"
    "Reads the token of `simple-kv init` from stdin, adds the cluster to this\n"
    "machine's configuration, and restarts the service. The same token lets a new\n"
    "machine replace a dead one.\n"
    "\n"
    "  --replace HOST  the dead machine, if this one has a new --address\n" SETUP_COMMON_USAGE;

/* Leaves only the addresses in t->words. */
static int read_setup_options(struct setup *s, bool is_init)
{
    struct tool *t = s->tool;
    char **kept = t->words;
    for (char **at = t->words; *at != NULL; at++) {
        const char *value = NULL, *word = *at;
        if (strcmp(word, "--try") == 0)
            s->is_trial = true;
        else if (is_init && strcmp(word, "--tls") == 0)
            s->wants_tls = true;
        else if (is_init && strcmp(word, "--token") == 0)
            s->wants_token = true;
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
    if (!is_init && t->words[0] != NULL)
        return tool_misused(t,
                            "join takes only options, and reads the token from the standard input");
    if (is_init && (s->wants_token ? t->words[0] != NULL || s->wants_tls : t->words[0] == NULL))
        return tool_misused(t, "init takes either the addresses of all machines, as in `init "
                               "10.0.0.1 10.0.0.2 10.0.0.3`, or --token");
    if (s->replaced != NULL && s->address == NULL)
        return tool_misused(t, "--replace also needs this machine's --address");
    return 0;
}

/* A repeated command interrupts no node, but finishes the work of one that was interrupted. */
static bool needs_restart(const struct setup *s)
{
    const struct local_node *n = &s->tool->local;
    return s->has_changes || !n->is_found || n->leader_port != s->old.leader_port ||
           strcmp(n->password, s->old_password) != 0 ||
           (s->old.name[0] != '\0' && strcmp(n->name, s->old.name) != 0) ||
           (n->certificate[0] == '\0' && s->old.tls_cert[0] != '\0');
}

/* The service may not be ready before the next machine has joined. So if the new node runs,
 * this stops waiting after a while; systemd goes on with the job. False if the restart failed. */
static bool await_restart(const struct setup *s, pid_t systemctl)
{
    const struct local_node *old = &s->tool->local;
    int result;
    for (unsigned ms = 0; ms < SETUP_START_MS; uv_sleep(SETUP_POLL_MS)) {
        const pid_t ended = waitpid(systemctl, &result, WNOHANG);
        if (ended != 0)
            return ended == systemctl && result == 0;
        if (!old->is_found || kill(old->process, 0) != 0)
            ms += SETUP_POLL_MS;
    }
    kill(systemctl, SIGKILL);
    waitpid(systemctl, &result, 0);
    tool_say("The node is still starting: it loads data, or waits for the other machines.");
    return true;
}

static int restart_service(const struct setup *s)
{
    char *argv[] = {(char[]){"systemctl"}, (char[]){"restart"}, (char[]){"simple-kv"}, NULL};
    pid_t child;
    if (s->dir != NULL && !s->is_trial)
        tool_say("Start the node with: simple-kv --config %s", s->config);
    if (s->dir != NULL || !needs_restart(s))
        return 0;
    tool_say("%s the service simple-kv.", s->is_trial ? "Would restart" : "Restarting");
    if (s->is_trial ||
        (posix_spawnp(&child, argv[0], NULL, NULL, argv, environ) == 0 && await_restart(s, child)))
        return 0;
    return tool_fail(s->tool, STATUS_FAILED,
                     "the files are written, but `systemctl restart simple-kv` failed; read `sudo "
                     "journalctl -u simple-kv`, and repeat this command");
}

/* Only beside the token does the URL show the password, so that the output of `join` can be logged. */
static void print_application_url(const struct setup *s, bool shows_password)
{
    char address[SETUP_ADDRESS_BYTES];
    const struct options *o = &s->old;
    const bool has_own_tls = o->tls_cert[0] != '\0';
    const unsigned port = o->leader_port != 0
                              ? o->leader_port
                              : (unsigned)strtoul(s->token.fields[JOIN_LEADER_PORT], NULL, 10);
    tool_say("When all machines have joined, `simple-kv status` shows %zu of %zu up.",
             s->node_count, s->node_count);
    if (s->token.fields[JOIN_KEY][0] != '\0')
        tool_say("Applications must trust the certificate %s.",
                 has_own_tls ? o->tls_cert : s->certificate);
    tool_say("The application's URL, with the password from %s:",
             o->password_file[0] != '\0' ? o->password_file : s->secret);
    printf("%s://default:", has_own_tls ? "rediss" : s->token.fields[JOIN_SCHEME]);
    for (const char *at = shows_password ? s->token.fields[JOIN_PASSWORD] : "PASSWORD"; *at != '\0';
         at++)
        printf(isalnum((unsigned char)*at) ? "%c" : "%%%02X", (unsigned char)*at);
    printf("@%s\n", setup_address_text(s->nodes[s->self].host, port, address));
}

/* A member's own list has the order from which the nodes have their names. */
static int fill_token(struct setup *s)
{
    char text[SETUP_ADDRESS_BYTES], *list = s->token.fields[JOIN_PEERS];
    const struct options_address *nodes = s->old.peer_count > 0 ? s->old.peers : s->nodes;
    const size_t count = s->old.peer_count > 0 ? s->old.peer_count : s->node_count;
    for (size_t i = 0, used = 0; i < count; i++) {
        used += (size_t)snprintf(list + used, JOIN_FIELD_BYTES - used, "%s%s", i > 0 ? "," : "",
                                 setup_address_text(nodes[i].host, nodes[i].port, text));
        if (used >= JOIN_FIELD_BYTES || nodes[i].port == 0)
            return tool_fail(s->tool, STATUS_FAILED,
                             "a token cannot hold these peers; list IP addresses");
    }
    snprintf(s->token.fields[JOIN_CLUSTER], JOIN_FIELD_BYTES, "%s", s->old.cluster);
    snprintf(s->token.fields[JOIN_LEADER_PORT], JOIN_FIELD_BYTES, "%d",
             s->old.leader_port != 0 ? s->old.leader_port : SETUP_LEADER_PORT);
    return setup_choose_secrets(s);
}

static int print_token_again(struct setup *s)
{
    if (s->old.peer_count == 0 || s->old.password_file[0] == '\0')
        return tool_fail(
            s->tool, STATUS_FAILED,
            "%s lacks peers or a password; ask a machine on which init or join has run", s->config);
    const int status = fill_token(s);
    setup_warn_of_unshared(s);
    return status != 0 ? status : join_token_print(s->tool, &s->token);
}

static int init_cluster(struct setup *s)
{
    int status = 0;
    if (s->wants_token)
        return print_token_again(s);
    for (char **word = s->tool->words; *word != NULL && status == 0; word++)
        status = setup_add_nodes(s, *word);
    status = status != 0 ? status : fill_token(s);
    status = status != 0 ? status : setup_find_self(s);
    status = status != 0 ? status : setup_check_init(s);
    status = status != 0 ? status : setup_plan(s);
    status = status != 0 ? status : setup_save(s);
    if (status == 0)
        setup_warn_of_unshared(s);
    if (status == 0 && s->node_count < 3)
        tool_warn(s->tool, "with fewer than three machines, the leader port survives no failure");
    if (status != 0 || s->is_trial)
        return status;
    tool_say(
        "Run `sudo simple-kv join` on the other machines, and paste this token. Keep it secret.");
    return join_token_print(s->tool, &s->token);
}

static int join_cluster(struct setup *s)
{
    int status = join_token_read(s->tool, &s->token);
    status = status != 0 ? status : setup_add_nodes(s, s->token.fields[JOIN_PEERS]);
    status = status != 0 ? status : setup_find_self(s);
    status = status != 0 ? status : setup_check_join(s);
    status = status != 0 ? status : setup_plan(s);
    status = status != 0 ? status : setup_save(s);
    if (status != 0 || s->replaced == NULL)
        return status;
    tool_say("On the other machines, change %s to %s in `peers`.", s->replaced, s->address);
    if (s->token.fields[JOIN_KEY][0] != '\0')
        tool_warn(s->tool,
                  "applications can use %s only with a certificate that names it; see "
                  "docs/guide/security.md#replace-a-certificate",
                  s->address);
    return 0;
}

static int set_up_machine(struct setup *s, bool is_init)
{
    int status = read_setup_options(s, is_init);
    if (status == 0 && s->dir == NULL && geteuid() != 0)
        return tool_fail(s->tool, STATUS_FAILED,
                         "only root can set up the service; use sudo, or write the files elsewhere "
                         "with --dir DIR");
    status = status != 0 ? status : setup_load(s);
    if (status != 0)
        return status;
    if (s->dir == NULL)
        local_node_find(&s->tool->local, &s->tool->candidates);
    status = is_init ? init_cluster(s) : join_cluster(s);
    if (status != 0 || s->wants_token)
        return status;
    status = restart_service(s);
    if (status == 0 && !s->is_trial)
        print_application_url(s, is_init);
    return status;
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
    buffer_init(&s->added, &t->allocator);
    const int status = set_up_machine(s, is_init);
    buffer_close(&s->added);
    free(s);
    return status;
}

const struct subcommand init_subcommand = {
    .name = "init", .summary = "begin a cluster of several machines", .run = run_setup};
const struct subcommand join_subcommand = {.name = "join",
                                           .summary =
                                               "make this machine a member, with the token of init",
                                           .run = run_setup};
