/* The subcommand `move`: its arguments, and the order of the check, the switch, the user's command and the watch of Redis. */
#include "move.h"
#include "new_address.h"
#include "protection.h"
#include "user_shell.h"

#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#define STATUS_INTERRUPTED (128 + SIGINT)
#define MOVE_SECONDS_MAX   1e6

static const char MOVE_USAGE[] =
    "Usage: simple-kv move redis://HOST NODE [OPTION]…    from Redis into the cluster\n"
    "       simple-kv move NODE redis://HOST [OPTION]…    back to Redis\n"
    "\n"
    "Copies all databases, and follows their changes until you type \"switch\". The old\n"
    "server then refuses writes. If the move fails before that, run it again.\n"
    "\n"
    "NODE is any name from `simple-kv status`. For the login and TLS of Redis, see\n"
    "`simple-kv help import`.\n"
    "\n";

static const char MOVE_NOTES[] =
    "\n"
    "WARNING: --cancel copies nothing back, so the old server lacks all writes since\n"
    "the switch.\n";

struct order {
    struct tool *tool;
    struct move_request request;
    const struct tool_node *node;
    const char *then; /* "" = none */
    struct user_shell shell;
    char new_address[NEW_ADDRESS_BYTES];
};

/* --- arguments -------------------------------------------------------------------------------- */

static int take_then(const struct flag_use *use)
{
    struct order *o = use->target;
    if (use->lacks_value)
        return tool_misused(use->tool, "--then needs a value");
    if (o->then[0] != '\0')
        return tool_misused(use->tool, "move takes only one --then; join the commands with &&");
    o->then = use->value;
    return 0;
}

static int take_seconds_as_ms(const struct flag_use *use)
{
    char *end = nullptr;
    double seconds = strtod(use->value, &end);
    if (end == use->value || *end != '\0' || !(seconds >= 0 && seconds <= MOVE_SECONDS_MAX))
        return tool_misused(use->tool, "%s takes a number of seconds, such as 5", use->name);
    *(uint64_t *)use->target = (uint64_t)(seconds * 1000);
    return 0;
}

static int take_skipped_user(const struct flag_use *use)
{
    struct move_request *q = use->target;
    if (use->value[0] == '\0' || q->skipped_user_count == MOVE_SKIPPED_USERS_MAX)
        return tool_misused(use->tool, "--skip-user takes a name or a pattern, at most %u times",
                            MOVE_SKIPPED_USERS_MAX);
    q->skipped_users[q->skipped_user_count++] = use->value;
    return 0;
}

static const struct flag MOVE_FLAGS[] = {
    FLAG_SWITCH("--switch", struct order, request.switches,
                "switch as soon as the copy has caught up"),
    FLAG_CALL("--then COMMAND", take_then,
              "run this shell command right after the switch, to redirect the applications"),
    FLAG_FIELD("--max-pause SECONDS", struct order, request.max_pause_ms, take_seconds_as_ms,
               "do not switch if writes would wait longer (default: 2)"),
    FLAG_SWITCH("--flush", struct order, request.flushes,
                "first delete the target's keys; on the cluster, also delete or replace users of "
                "ACL SETUSER to match Redis"),
    FLAG_FIELD("--skip-user PATTERN", struct order, request, take_skipped_user,
               "do not copy, compare or delete these users, such as '*'"),
    FLAG_SWITCH("--skip-replicas", struct order, request.skips_replicas,
                "do not log in to the replicas of Redis to block writes; a promoted replica may "
                "accept writes that the cluster misses"),
    FLAG_SWITCH("--force", struct order, request.forces,
                "copy a Redis from which the cluster has moved already"),
    FLAG_FIELD("--watch SECONDS", struct order, request.watch_ms, take_seconds_as_ms,
               "how long to report late writes to the old Redis (default: until it stops)"),
    FLAG_SWITCH("--retire", struct order, request.retires,
                "finish a move that was interrupted after the switch: disconnect the clients of "
                "Redis, and report late writes"),
    FLAG_SWITCH(
        "--cancel", struct order, request.cancels,
        "let both sides accept writes again, and delete the cluster's copy if it is incomplete"),
    FLAGS_END};

static int refuse_side(const struct tool *t, const char *word)
{
    char names[UPSTREAM_TEXT_BYTES] = "";
    const char *login_end = strrchr(word, '@');
    for (size_t i = 0; i < t->node_count; i++)
        snprintf(names + strlen(names), sizeof names - strlen(names), " %s", t->nodes[i].name);
    return tool_misused(t, "move: \"%s\" is neither redis://HOST nor one of the nodes%s",
                        login_end != nullptr ? login_end + 1 : word, names);
}

/* Returns the exit status. */
static int read_side(struct order *o, const char *word, const char **side)
{
    *side = word;
    if (strstr(word, "://") != nullptr)
        return 0;
    int status = tool_find_member(o->tool, word, &o->node);
    if (status != 0 || o->node == nullptr)
        return status != 0 ? status : refuse_side(o->tool, word);
    *side = o->node->address;
    return 0;
}

static int read_order(struct order *o)
{
    const struct tool *t = o->tool;
    const char *sides[2] = {nullptr}, *first = t->nodes[0].name;
    struct upstream problem;
    size_t count = 0;
    if (t->named != nullptr)
        return tool_misused(t, "move takes no -n: name the node as FROM or TO");
    if (flags_read(o->tool, o) != 0)
        return STATUS_USAGE;
    for (; t->words[count] != nullptr; count++) {
        int status = read_side(o, t->words[count], &sides[count % 2]);
        if (status != 0)
            return status;
    }
    if (count != 2 || (strstr(sides[0], "://") == nullptr) == (strstr(sides[1], "://") == nullptr))
        return tool_misused(t, "move takes FROM and TO: redis://HOST %s, or %s redis://HOST", first,
                            first);
    if (o->request.cancels && o->then[0] != '\0')
        return tool_misused(t, "move takes no --then with --cancel");
    if (move_request_set_sides(&o->request, sides[0], sides[1], &problem) != 0)
        return tool_misused(t, "%s", problem.reason);
    tool_complete(t, o->node, &o->request.node);
    return 0;
}

/* --- the order -------------------------------------------------------------------------------- */

/* The check of --then has failed. */
static int name_other_obstacles(struct order *o)
{
    o->request.checks = o->request.skips_replicas = o->request.is_quiet = true;
    move_once(&o->request);
    return STATUS_USAGE;
}

static void find_new_address(struct order *o)
{
    const char *address = o->node->address;
    struct bytes host = bytes_of(address, (size_t)(strrchr(address, ':') - address));
    /* kv-cli.sh has put in the name by which a container of Docker Desktop reaches the user's machine. */
    if (o->shell.is_outside && bytes_equal(host, bytes_text("host.docker.internal")))
        host = bytes_text("localhost");
    if (o->request.is_inward)
        new_address_find(o->tool, o->node, host, o->new_address);
}

/* With --retire, only makes sure that the move has switched. */
static int reach_switch(struct order *o)
{
    struct move_request first = o->request;
    first.checks = first.retires;
    if (first.is_inward && !first.retires)
        protection_check(&o->tool->steps, &first.redis, &first.node, o->node->name);
    int status = tool_go_ahead(o->tool);
    return status != 0 ? status : move_once(&first);
}

static void end_after_switch(int number)
{
    static const char TEXT[] =
        "Interrupted after the switch. Redirect the applications, and add --retire.\n";
    _exit(write(STDERR_FILENO, TEXT, sizeof TEXT - 1) < 0 ? STATUS_FAILED : 128 + number);
}

/* Returns the exit status, or USER_SHELL_PENDING. */
static int redirect_applications(struct order *o)
{
    if (o->then[0] == '\0') {
        printf("Redirect the applications now, to %s\n", o->new_address);
        fflush(stdout);
        return 0;
    }
    void (*before)(int) = signal(SIGINT, end_after_switch);
    int status = user_shell_run(&o->shell, o->then);
    signal(SIGINT, status == STATUS_INTERRUPTED ? SIG_IGN : before);
    if (status == STATUS_INTERRUPTED)
        end_after_switch(SIGINT);
    if (status <= 0)
        return status;
    return tool_fail(o->tool, STATUS_FAILED,
                     "the command of --then has failed, but the move has switched. Redirect the "
                     "applications now, to %s",
                     o->new_address);
}

static int run_move(struct tool *t)
{
    struct order o = {.tool = t, .then = "", .shell = user_shell_of(t), .new_address = "Redis"};
    move_request_init(&o.request);
    o.request.tool = t;
    int status = read_order(&o);
    if (status != 0)
        return status;
    if (o.request.cancels || (o.request.retires && o.then[0] == '\0'))
        return move_once(&o.request);
    status = user_shell_check(&o.shell, o.then);
    if (status != 0)
        return status == USER_SHELL_PENDING ? USER_SHELL_LEFT : name_other_obstacles(&o);
    find_new_address(&o); /* now, while no application waits for it */
    if (!user_shell_is_ahead(&o.shell) && (status = reach_switch(&o)) != 0)
        return status;
    int redirected = redirect_applications(&o);
    if (redirected == USER_SHELL_PENDING)
        return USER_SHELL_LEFT;
    o.request.retires = true;
    status = move_once(&o.request);
    return status != 0 ? status : redirected;
}

const struct subcommand move_subcommand = {.name = "move",
                                           .summary = "migrate from a running Redis, or back",
                                           .usage = MOVE_USAGE,
                                           .flags = MOVE_FLAGS,
                                           .notes = MOVE_NOTES,
                                           .handles_signals = true,
                                           .holds_data = true,
                                           .run = run_move};
