/* Compares the logins in a token with those of a member. An old token must not bring a revoked password back. */
#include "setup.h"

#include "kv/client/acl_file.h"
#include "kv/commands/table.h"

#include <stdlib.h>

static struct bytes carried_file(const struct setup *s, const char *name)
{
    const struct join_setting *setting = join_token_setting(&s->token, name);
    return bytes_text(setting != nullptr ? setting->content : "");
}

/* Reads the files as a node with a cluster password does. */
static bool read_carried_users(struct setup *s, const struct command_index *commands,
                               struct users *users)
{
    struct allocator *allocator = &s->tool->allocator;
    struct acl_reader reader = {users, allocator, commands};
    struct passwords cluster = {{bytes_text(s->token.fields[JOIN_PASSWORD])}, 1}, clients;
    struct users_file_notes notes;
    if (!passwords_read_clients(&clients, carried_file(s, "client-password-file"), notes.error) ||
        !users_read_file(users, allocator, commands, carried_file(s, "users-file"), &notes) ||
        !acl_read_file(&reader, carried_file(s, "acl-file")))
        return false;
    struct user *standard = user_table_find(&users->of_files, bytes_text(USER_DEFAULT));
    if (standard != nullptr && standard->is_on)
        standard->nopass = false;
    return users_finish(users, allocator, &cluster, &clients);
}

/* Marks the users that a command has changed: there, the file does not count. A joining member answers with an error. */
static void mark_changed_users(struct remote *member, struct users *users)
{
    remote_ask(member, "ACL STORED", 0, nullptr);
    const struct upstream_reply list = remote_read_any(member);
    for (int64_t i = 0; list.kind == '*' && i < list.number; i++) {
        struct bytes line = remote_read(member, '$').text;
        bytes_take_word(&line);
        struct user *u = user_table_find(&users->of_files, bytes_take_word(&line));
        if (u != nullptr)
            u->yields = true;
    }
}

static size_t count_equal_users(struct setup *s, struct remote *member, const struct users *users)
{
    struct buffer rules;
    size_t count = 0;
    buffer_init(&rules, &s->tool->allocator);
    remote_ask(member, "ACL LIST", 0, nullptr);
    for (int64_t left = remote_read(member, '*').number; left > 0; left--) {
        struct bytes line = remote_read(member, '$').text;
        bytes_take_until(&line, ' ');
        const struct user *u = user_table_find(&users->of_files, bytes_take_until(&line, ' '));
        if (u == nullptr)
            continue;
        buffer_truncate(&rules, 0);
        user_describe(u, &rules);
        const bool is_carried = u->source != USER_BUILT_IN || user_password_count(u) > 0;
        count += u->yields || !is_carried || bytes_equal(line, buffer_bytes(&rules));
    }
    buffer_close(&rules);
    return count;
}

bool setup_has_logins_of(struct setup *s, struct remote *member)
{
    struct command_index *commands = malloc(sizeof *commands);
    struct users users = {};
    if (commands == nullptr)
        return false;
    command_index_init(commands, command_tables);
    bool is_same = read_carried_users(s, commands, &users);
    if (is_same) {
        mark_changed_users(member, &users);
        is_same = count_equal_users(s, member, &users) == users.of_files.count;
    }
    users_close(&users);
    free(commands);
    return is_same;
}
