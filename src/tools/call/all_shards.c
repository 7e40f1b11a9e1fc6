#include "all_shards.h"

#include "../shared/node_libraries.h"
#include "../shared/node_users.h"
#include "kv/commands/tips.h"
#include "merging.h"
#include "printing.h"
#include "sending.h"
#include "targets.h"

#include <ctype.h>
#include <stdlib.h>

enum change { ALTERS_NOTHING, ALTERS_KEYS, ALTERS_USERS, ALTERS_LIBRARIES, ALTERS_OTHER };

static const struct {
    const char *command;
    enum change change;
} LASTING_COMMANDS[] = {{"flushall", ALTERS_KEYS},
                        {"flushdb", ALTERS_KEYS},
                        {"acl|setuser", ALTERS_USERS},
                        {"acl|deluser", ALTERS_USERS},
                        {"acl|load", ALTERS_OTHER},
                        {"config|set", ALTERS_OTHER},
                        {"function|load", ALTERS_LIBRARIES},
                        {"function|delete", ALTERS_LIBRARIES},
                        {"function|flush", ALTERS_LIBRARIES},
                        {"function|restore", ALTERS_LIBRARIES}};

struct broadcast {
    struct tool *tool;
    char command[COMMAND_FULL_NAME_BYTES];
    enum change change;
    bool needs_one; /* one_succeeded: the others may refuse */
    struct call_targets targets;
    struct merging_part answers[SHARDS_MAX];
    size_t answer_count;
};

#define for_each_target(one, b)                                                                    \
    for (struct call_target *one = (b)->targets.all; one < (b)->targets.all + (b)->targets.count;  \
         one++)                                                                                    \
        if (one->remote.name != nullptr)

/* --- which commands --------------------------------------------------------------------------- */

/* subcommand: NULL = none. */
static bool is_for_all_shards(struct broadcast *b, const char *subcommand)
{
    snprintf(b->command, sizeof b->command, "%s%s%s", b->tool->words[0],
             subcommand != nullptr ? "|" : "", subcommand != nullptr ? subcommand : "");
    for (char *c = b->command; *c != '\0'; c++)
        *c = (char)tolower((uint8_t)*c);
    for (size_t i = 0; i < sizeof LASTING_COMMANDS / sizeof *LASTING_COMMANDS; i++) {
        if (strcmp(b->command, LASTING_COMMANDS[i].command) == 0)
            b->change = LASTING_COMMANDS[i].change;
    }
    const struct bytes name = bytes_text(b->command);
    b->needs_one = strcmp(tips_value(name, "response_policy:"), "one_succeeded") == 0;
    return b->change != ALTERS_NOTHING ||
           strncmp(tips_value(name, "request_policy:"), "all_", strlen("all_")) == 0;
}

/* --- shards without slots --------------------------------------------------------------------- */

static bool has_never_had_users(struct remote *r)
{
    struct node_users users;
    node_users_read(&users, r);
    node_users_close(&users);
    if (!remote_refused_with(r, ""))
        return r->status == 0 && users.version == 0;
    r->status = 0; /* the user's command may be allowed all the same */
    return false;
}

static void copy_first_users(struct remote *from, struct remote *to)
{
    struct node_users users;
    node_users_read(&users, from);
    if (from->status == 0 && buffer_size(&users.stored) > 0)
        node_users_copy(from, to, 0, buffer_bytes(&users.stored));
    node_users_close(&users);
}

/* That setting is stored as a change of the user `default`. */
static bool sets_password(const struct broadcast *b)
{
    bool sets = false;
    for (char **word = b->tool->words; *word != nullptr; word++)
        sets |= bytes_equal_ignoring_case(bytes_text(*word), bytes_text("requirepass"));
    return sets && strcmp(b->command, "config|set") == 0;
}

/* `reshard` copies users and libraries only to a shard that has none. So a new shard must not get a single one: it gets all
 * now if the operator works beside it, and otherwise from `reshard`. Nor may a shard that does not run yet block a command. */
static void prepare_shard_without_slots(struct broadcast *b, struct call_target *one)
{
    struct remote *r = &one->remote, *old = &b->targets.all[b->targets.map.owners[0]].remote;
    const bool lacks_users =
        (b->change == ALTERS_USERS || sets_password(b)) && has_never_had_users(r);
    const bool lacks_libraries = b->change == ALTERS_LIBRARIES && !node_libraries_exist(r);
    if (!one->is_own && r->status != 0)
        tool_warn(b->tool, "%s has no slots, and does not get the command: %s", r->name,
                  r->io.reason);
    if (!one->is_own &&
        (r->status != 0 || (lacks_users && b->change == ALTERS_USERS) || lacks_libraries))
        remote_close(r);
    else if (lacks_users)
        copy_first_users(old, r);
    else if (lacks_libraries)
        node_libraries_share(old, r);
}

/* --- the steps -------------------------------------------------------------------------------- */

/* In a transaction, a node checks the rights, its state and the number of words, but does not run the command yet. */
static void try_without_effect(const struct tool *t, struct remote *r)
{
    if (remote_try(r, "MULTI").kind != '+')
        return;
    sending_queue(t, r, "");
    remote_check(r, remote_read_any(r));
    if (remote_refused_with(r, "ERR Command not allowed inside")) /* the last of these checks */
        r->status = 0;
    remote_run(r, "DISCARD");
}

/* Returns the error of all shards if they agree, as after a typing mistake; otherwise NULL. */
static const char *find_common_error(struct broadcast *b)
{
    const char *reason = nullptr;
    for_each_target(one, b)
    {
        if (!remote_refused_with(&one->remote, "") ||
            (reason != nullptr && strcmp(reason, one->remote.io.reason) != 0))
            return nullptr;
        reason = one->remote.io.reason;
    }
    return reason != nullptr ? reason + strlen(REMOTE_REFUSAL) : nullptr;
}

/* Names each shard that has failed. Returns the exit status. */
static int report_failed_shards(struct broadcast *b, bool was_sent)
{
    const char *common = find_common_error(b);
    int status = 0;
    if (common != nullptr)
        return tool_fail(b->tool, STATUS_SERVER, "%s", common);
    for_each_target(one, b)
    {
        const struct remote *r = &one->remote;
        if (r->status != 0)
            status = tool_fail(
                b->tool, r->status == STATUS_USAGE ? STATUS_FAILED : r->status, "%s: %s%s", r->name,
                r->io.reason,
                was_sent && r->status == STATUS_CONNECT ? ". The command may have run" : "");
    }
    if (status != 0 && !was_sent)
        tool_say("No shard got the command. To send it to one shard, add -n NODE.");
    for_each_target(one, b)
    {
        if (status != 0 && was_sent && one->remote.status == 0 && b->change != ALTERS_NOTHING)
            tool_say("The command has run on %s.", one->remote.name);
    }
    return status;
}

static int check_all_shards(struct broadcast *b)
{
    call_targets_connect(&b->targets, b->tool);
    for_each_target(one, b)
    {
        if (one->lacks_slots)
            prepare_shard_without_slots(b, one);
    }
    for_each_target(one, b)
    {
        if (b->change != ALTERS_NOTHING)
            try_without_effect(b->tool, &one->remote);
    }
    return b->needs_one ? 0 : report_failed_shards(b, false);
}

/* A failure does not stop it, so a repeated command reaches the shards that the first one has missed. */
static int send_to_all_shards(struct broadcast *b)
{
    for_each_target(one, b)
    {
        const struct upstream_reply reply = sending_run(b->tool, &one->remote);
        remote_check(&one->remote, reply);
        if (one->remote.status == 0)
            b->answers[b->answer_count++] = (struct merging_part){&one->remote, reply};
    }
    const bool is_settled = b->needs_one && b->answer_count > 0;
    int status = is_settled ? 0 : report_failed_shards(b, true);
    if (status != 0)
        return status;
    merging_print(bytes_text(b->command), b->answers, b->answer_count);
    status = printing_finish(b->tool);
    return status != 0 || is_settled ? status : report_failed_shards(b, true);
}

static int run_on_all_shards(struct broadcast *b, bool agrees)
{
    if (b->change == ALTERS_KEYS && !agrees)
        return tool_misused(b->tool,
                            "this deletes the keys of all %zu shards. If you mean that, put --yes "
                            "before the command; -n NODE flushes one shard",
                            b->targets.count);
    const int status = check_all_shards(b);
    return status != 0 ? status : send_to_all_shards(b);
}

int all_shards_call(struct approach *entrance, bool agrees, bool *is_done)
{
    struct tool *t = entrance->tool;
    int status = 0;
    *is_done = false;
    if (t->named != nullptr || t->database != 0) /* shards refuse other databases */
        return 0;
    struct broadcast *b = calloc(1, sizeof *b);
    if (b == nullptr)
        return tool_fail(t, STATUS_FAILED, "out of memory");
    b->tool = t;
    if (is_for_all_shards(b, nullptr) || is_for_all_shards(b, t->words[1])) {
        b->targets.shards.takes_busy = b->needs_one;
        status = call_targets_find(&b->targets, entrance);
        *is_done = status == 0 && b->targets.count > 1;
    }
    if (*is_done)
        status = run_on_all_shards(b, agrees);
    call_targets_close(&b->targets);
    free(b);
    return status;
}
