/* The subcommands of ACL for stored users. SETUSER and DELUSER write a new table (stored_users.h), and leave the node's users
 * alone: these follow the table once it is committed. */
#include "acl_stored.h"

#include "kv/client/clients.h"
#include "kv/client/gate.h"
#include "kv/data/acl_record.h"
#include "kv/data/replica.h"
#include "kv/leader/voting.h"

#include <inttypes.h>

/* For "%.*s". */
#define NAME_ARGUMENTS(name) (int)((name).size < 128 ? (name).size : 128), (const char *)(name).data

/* --- changes ---------------------------------------------------------------------------------- */

/* If two nodes could write tables at once, the later table would undo the other one's change. */
static bool is_only_writer(struct command_call *call)
{
    const struct replica *r = call->replica;
    unsigned port = r->config.leader_port;
    if (r->request.logged ||
        (!r->has_peers && (port == 0 || !election_uses_log(call->clients->mesh))))
        return true;
    if (port != 0)
        reply_error(
            call->reply,
            "in a cluster, only the leader port changes users: send this command to port %u", port);
    else
        reply_error(call->reply,
                    "in a cluster, only the leader port changes users: send this command to a node "
                    "that has --leader-port, or put the user into the aclfile of each node");
    return false;
}

bool acl_stored_may_change(struct command_call *call)
{
    return gate_state_allows(call, COMMAND_WRITE) && is_only_writer(call);
}

static bool is_of_files(const struct command_call *call, struct bytes name)
{
    return user_table_find(&call->clients->users.of_files, name) != NULL;
}

static void refuse_user_of_files(struct command_call *call, struct bytes name)
{
    const struct user *u = user_table_find(&call->clients->users.of_files, name);
    const char *advice =
        u->source == USER_OF_USERS_FILE ? "change it in --users-file"
        : call->clients->acl_file.path != NULL
            ? "change it in the ACL file, and send ACL LOAD"
            : "change it with a \"user\" line or an ACL file, and restart the node";
    reply_error(call->reply, "The user '%.*s' is set by the configuration of each node: %s",
                NAME_ARGUMENTS(name), advice);
}

bool acl_stored_write(struct command_call *call, const struct buffer *table, uint64_t version)
{
    struct replica *r = call->replica;
    if (buffer_size(table) > STORED_USERS_BYTES_MAX) {
        reply_error(call->reply,
                    "the stored users would take %zu bytes, and may take at most %u: delete "
                    "users, or shorten their rules",
                    buffer_size(table), STORED_USERS_BYTES_MAX);
        return false;
    }
    if (command_refuse_format(call, RECORD_ACL_FORMAT))
        return false;
    if (buffer_failed(table) || acl_record_write(r, call->now, version, buffer_bytes(table)) != 0) {
        reply_error(call->reply, "out of memory, or the disk takes no writes");
        return false;
    }
    /* The rollback makes all commands of the leader port wait for the commit, so they run with the new rights. */
    (void)replica_take_store(r);
    if (call->session->is_guest && tunnel_link(call->session->route->tunnel) != NULL)
        call->wait = (struct command_wait){.wanted = true,
                                           .at_entrance = true,
                                           .stamp = r->request.written,
                                           .timeout_ms = STORED_USERS_WAIT_MS};
    stored_users_follow(&call->clients->stored, call->clients); /* a single node has no commit */
    return true;
}

/* --- SETUSER ---------------------------------------------------------------------------------- */

/* Returns the user with the rules of the call, or NULL after replying with an error. */
static struct user *changed_user(struct command_call *call, const struct stored_line *old)
{
    const struct command_index *commands = &call->clients->commands;
    struct rule_error error = {.is_out_of_memory = true};
    char text[USER_ERROR_BYTES];
    struct user *u = user_new(call->replica->allocator, call->words[2], USER_STORED);
    if (u != NULL && call->clients->acl_file.all_channels)
        user_begin_with_all_channels(u);
    if (u != NULL && user_apply_line(u, commands, old->rules, &error) &&
        user_apply(u, commands, call->words + 3, call->word_count - 3, &error))
        return u;
    user_free(u);
    if (call->session->is_guest) /* the error quotes the rule, which may be a password */
        call->session->route->receipts.hides = true;
    reply_error(call->reply, "%s",
                error.is_out_of_memory ? "out of memory" : rule_error_text(&error, text));
    return NULL;
}

static void store_user(struct command_call *call, const struct user *u, struct bytes table,
                       const struct stored_line *old)
{
    bool exists = old->whole.size > 0;
    uint64_t version = acl_record_next_version(call->replica, call->now, exists);
    size_t at = (size_t)(old->whole.data - table.data);
    struct buffer fresh;
    buffer_init(&fresh, call->replica->allocator);
    buffer_append(&fresh, bytes_of(table.data, at));
    buffer_append(&fresh, u->name);
    if (exists)
        buffer_printf(&fresh, " %.*s ", (int)old->birth.size, (const char *)old->birth.data);
    else
        buffer_printf(&fresh, " %" PRIu64 " ", version);
    user_describe(u, &fresh);
    buffer_append_text(&fresh, "\n");
    buffer_append(&fresh, bytes_after(table, at + old->whole.size));
    if (acl_stored_write(call, &fresh, version))
        reply_ok(call->reply);
    buffer_close(&fresh);
}

/* ACL SETUSER name [rule ...] */
void cmd_acl_setuser(struct command_call *call)
{
    struct bytes name = call->words[2];
    if (!user_name_is_valid(name)) {
        reply_error(call->reply, "Usernames can't contain spaces or null characters");
    } else if (name.size == 0) { /* an ACL file would read its first rule as the name */
        reply_error(call->reply, "Usernames can't be empty");
    } else if (is_of_files(call, name)) {
        refuse_user_of_files(call, name);
    } else if (acl_stored_may_change(call)) {
        struct bytes table = acl_record_get(call->replica->store).value;
        struct stored_line old = stored_users_find_line(table, name);
        struct user *u = changed_user(call, &old);
        if (u != NULL)
            store_user(call, u, table, &old);
        user_free(u);
    }
}

/* --- DELUSER ---------------------------------------------------------------------------------- */

static bool call_names_user(const struct command_call *call, struct bytes name)
{
    for (size_t i = 2; i < call->word_count; i++) {
        if (bytes_equal(call->words[i], name))
            return true;
    }
    return false;
}

/* A file can hide a stored user. That user can be deleted, or it would return when the file drops the name.
 * *hidden: out, such a name; else unchanged. */
static bool may_delete_all(struct command_call *call, struct bytes table,
                           const struct bytes **hidden)
{
    for (size_t i = 2; i < call->word_count; i++) {
        struct bytes name = call->words[i];
        if (!is_of_files(call, name))
            continue;
        *hidden = &call->words[i];
        if (stored_users_find_line(table, name).whole.size > 0)
            continue;
        if (bytes_equal(name, bytes_text(USER_DEFAULT)))
            reply_error(call->reply, "The 'default' user cannot be removed");
        else
            refuse_user_of_files(call, name);
        return false;
    }
    return true;
}

/* ACL DELUSER name [name ...] */
void cmd_acl_deluser(struct command_call *call)
{
    struct bytes table = acl_record_get(call->replica->store).value;
    const struct bytes *hidden = NULL;
    struct buffer fresh;
    int64_t count = 0;
    if (!may_delete_all(call, table, &hidden) || !acl_stored_may_change(call))
        return;
    buffer_init(&fresh, call->replica->allocator);
    while (table.size > 0) {
        struct stored_line line = stored_users_take_line(&table);
        if (call_names_user(call, line.name))
            count++;
        else
            buffer_append(&fresh, line.whole);
    }
    if (count == 0 ||
        acl_stored_write(call, &fresh, acl_record_next_version(call->replica, call->now, true))) {
        if (hidden == NULL)
            reply_number(call->reply, count);
        else
            reply_error(call->reply,
                        "The stored users are deleted, but '%.*s' can still log in: it is also set "
                        "by the configuration of each node",
                        NAME_ARGUMENTS(*hidden));
    }
    buffer_close(&fresh);
}

/* --- STORED ----------------------------------------------------------------------------------- */

bool acl_stored_may_run(struct command_call *call, const char *subcommand)
{
    const struct command *acl = command_find_original(&call->clients->commands, bytes_text("ACL"));
    if (user_has_command(call->session->user, subcommand_find(acl, bytes_text(subcommand))))
        return true;
    reply_coded_error(call->reply, "NOPERM", "this command also needs the right to run ACL %s",
                      subcommand);
    return false;
}

/* ACL STORED: like ACL LIST, but only the stored users, and also those that a file hides. */
void cmd_acl_stored(struct command_call *call)
{
    struct bytes table = acl_record_get(call->replica->store).value;
    uint64_t count = 0;
    if (!acl_stored_may_run(call, "LIST") || !gate_state_allows(call, 0))
        return;
    for (struct bytes rest = table; rest.size > 0; count++)
        (void)stored_users_take_line(&rest);
    reply_list(call->reply, count);
    struct buffer text;
    buffer_init(&text, call->replica->allocator);
    while (table.size > 0) {
        struct stored_line line = stored_users_take_line(&table);
        buffer_append_text(&text, "user ");
        buffer_append(&text, line.name);
        buffer_append_text(&text, " ");
        buffer_append(&text, line.rules);
        if (buffer_failed(&text))
            reply_error(call->reply, "out of memory");
        else
            reply_value(call->reply, buffer_bytes(&text));
        buffer_close(&text);
    }
}
