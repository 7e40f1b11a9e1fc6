/* Lets a tool replace all stored users in one write, so that an interrupted tool leaves no half of them.
 *
 * A list of users is a text with a line "NAME RULES" for each, as stored_lines_add_to_list() writes it. */
#include "transfer_users.h"

#include "../connection/acl_stored.h"

#include "kv/client/added_users.h"
#include "kv/client/authors.h"
#include "kv/client/clients.h"
#include "kv/client/route.h"
#include "kv/client/token_logins.h"
#include "kv/data/acl_record.h"
#include "kv/data/replica.h"

#include <inttypes.h>

/* A tool may know only the local port: the leader port can be unpublished, or have another number. */
void cmd_transfer_leader(struct command_call *call)
{
    struct session *s = call->session;
    if (call->replica->config.leader_port == 0) {
        reply_error(call->reply, "this node has no --leader-port");
    } else if (s->route != nullptr || s->subscriber != nullptr || s->transaction != nullptr ||
               s->last_write != 0) {
        reply_error(call->reply, "TRANSFER LEADER needs a new connection to the local port");
    } else if (!route_begin(s)) {
        reply_error(call->reply, "out of memory");
    } else {
        (void)route_read(s, call->now, bytes_of(nullptr, 0));
        access_log_out(s); /* another node that leads would not know the login */
        reply_ok(call->reply);
    }
}

static void reply_all_users(struct command_call *call, struct bytes table)
{
    const struct users *users = &call->clients->users;
    struct record rec = acl_record_get(call->replica->store);
    struct buffer text;
    buffer_init(&text, call->replica->allocator);
    for (const struct user *u = users->of_files.oldest; u != nullptr; u = u->newer) {
        const struct user *in_force = users_find(users, u->name);
        buffer_append(&text, u->name);
        buffer_append_text(&text, " ");
        user_describe(in_force != nullptr ? in_force : u, &text);
        buffer_append_text(&text, "\n");
    }
    size_t of_files = buffer_size(&text);
    while (table.size > 0) {
        struct stored_line line = stored_lines_take(&table);
        if (!acl_stored_is_obsolete(call, &line))
            stored_lines_add_to_list(&text, &line);
    }
    if (buffer_failed(&text)) {
        reply_error(call->reply, "out of memory");
    } else {
        reply_list(call->reply, 4);
        reply_number(call->reply, (int64_t)record_since(&rec));
        reply_number(call->reply, !users->closed);
        reply_value(call->reply, bytes_of(buffer_bytes(&text).data, of_files));
        reply_value(call->reply, bytes_after(buffer_bytes(&text), of_files));
    }
    buffer_close(&text);
}

/* Appends the rules in the form of the table. Returns false after replying with an error. */
static bool append_checked_rules(struct command_call *call, struct bytes name, struct bytes rules,
                                 struct buffer *out)
{
    struct rule_error error = {.is_out_of_memory = true};
    char text[USER_ERROR_BYTES];
    struct user *u = user_new(call->replica->allocator, name, USER_STORED);
    bool is_valid = u != nullptr && user_apply_line(u, &call->clients->commands, rules, &error);
    if (is_valid)
        user_describe(u, out);
    else
        reply_error(call->reply, "%s",
                    error.is_out_of_memory ? "out of memory" : rule_error_text(&error, text));
    user_free(u);
    return is_valid;
}

/* Removes the lines before `end` from the old table. Those that replace a user of the files stay, or its old password
 * would return. */
static void keep_replacing_lines(struct bytes *old, const uint8_t *end, struct buffer *table)
{
    while (old->size > 0 && old->data != end) {
        struct stored_line line = stored_lines_take(old);
        if (line.replaces != 0)
            buffer_append(table, line.whole);
    }
}

/* A user that the old table has keeps its birth. Returns false after replying with an error. */
static bool append_listed_user(struct command_call *call, struct stored_line is,
                               const struct stored_line *was, uint64_t version,
                               struct buffer *table)
{
    is.replaces = stored_lines_take_replaces(&is.rules);
    bool is_same = is.replaces == was->replaces && bytes_equal(is.rules, was->rules);
    if (was->replaces != 0 && !acl_stored_is_obsolete(call, was) && (is_same || is.replaces == 0)) {
        buffer_append(table, was->whole);
        return true;
    }
    buffer_append(table, is.name);
    if (is_same || (was->whole.size > 0 && was->replaces == 0 && is.replaces == 0))
        buffer_printf(table, " %.*s ", (int)was->birth.size, (const char *)was->birth.data);
    else
        buffer_printf(table, " 0%" PRIu64 " ", version);
    stored_lines_add_replaces(table, is.replaces);
    if (!append_checked_rules(call, is.name, is.rules, table))
        return false;
    buffer_append_text(table, "\n");
    return true;
}

/* Makes a table from a list. Returns false after replying with an error. */
static bool build_table(struct command_call *call, struct bytes list, struct bytes old,
                        uint64_t version, struct buffer *table)
{
    for (struct bytes last = {}; list.size > 0;) {
        struct bytes rules = bytes_take_until(&list, '\n'), name = bytes_take_until(&rules, ' ');
        if (name.size == 0 || rules.size == 0 || !user_name_is_valid(name) ||
            (last.data != nullptr && bytes_compare(last, name) >= 0)) {
            reply_error(call->reply, "expected a line NAME RULES for each user, sorted by name");
            return false;
        }
        struct stored_line was = stored_lines_find(old, name);
        keep_replacing_lines(&old, was.whole.data, table);
        old = bytes_after(old, was.whole.size);
        last = name;
        if (!append_listed_user(call, (struct stored_line){.name = name, .rules = rules}, &was,
                                version, table))
            return false;
    }
    keep_replacing_lines(&old, nullptr, table);
    return true;
}

static void replace_stored_users(struct command_call *call, struct bytes old)
{
    const struct author author = author_of(call);
    struct record rec = acl_record_get(call->replica->store);
    uint64_t expected, version = acl_record_next_version(call->replica, call->now, true);
    uint64_t added_since_ms = 0;
    struct buffer table;
    if (call->word_count == 5 && !bytes_parse_u64(call->words[4], &added_since_ms)) {
        reply_error_syntax(call->reply);
        return;
    }
    if (!bytes_parse_u64(call->words[2], &expected) || expected != record_since(&rec)) {
        reply_error(call->reply, "another client has changed the stored users meanwhile");
        return;
    }
    buffer_init(&table, call->replica->allocator);
    if (build_table(call, call->words[3], old, version, &table)) {
        if (!buffer_failed(&table) && bytes_equal(buffer_bytes(&table), old)) {
            reply_number(call->reply, (int64_t)expected);
        } else if (acl_stored_write(call, &table, version, added_since_ms)) {
            author_note(author, DEED_USERS, "changed the stored users with a tool");
            reply_number(call->reply, (int64_t)version);
        }
    }
    buffer_close(&table);
}

static void note_restored_backup(struct command_call *call)
{
    uint64_t made_ms = 0;
    if (!bytes_parse_u64(call->words[3], &made_ms)) {
        reply_error_syntax(call->reply);
        return;
    }
    const int error = added_users_note_backup(call->replica, call->now, made_ms);
    if (error != 0)
        reply_error(call->reply, "%s", replica_error_text(error));
    else
        reply_ok(call->reply);
}

static void transfer_users_with(struct command_call *call, struct bytes table)
{
    if (call->word_count == 2) {
        if (acl_stored_may_run(call, "LIST"))
            reply_all_users(call, table);
    } else if (call->word_count == 3 && command_word_is(call, 2, "TOKENS")) {
        if (acl_stored_may_run(call, "LIST"))
            reply_value(call->reply, token_roll_get(call->replica->store));
    } else if (call->word_count == 4 && command_word_is(call, 2, "RESTORED")) {
        if (acl_stored_may_run(call, "SETUSER") && acl_stored_may_change(call))
            note_restored_backup(call);
    } else if (call->word_count != 4 && call->word_count != 5) {
        reply_error_syntax(call->reply);
    } else if (acl_stored_may_run(call, "SETUSER") && acl_stored_may_run(call, "DELUSER") &&
               acl_stored_may_change(call)) {
        replace_stored_users(call, table);
    }
}

/* TRANSFER USERS [TOKENS | RESTORED made_ms | version list [added_since_ms]] */
void cmd_transfer_users(struct command_call *call)
{
    struct buffer table;
    call->session->is_tool = true;
    if (acl_stored_read(call, &table))
        transfer_users_with(call, buffer_bytes(&table));
    buffer_close(&table);
}
