/* Replaces users, and decides which sessions go on. */
#include "rights/user_internal.h"

#include "kv/base/check.h"
#include "kv/client/clients.h"
#include "kv/client/monitor.h"
#include "kv/client/pubsub.h"
#include "kv/data/replica.h"

enum user_change {
    USERS_OF_FILES_CHANGE,
    STORED_USERS_CHANGE,
    STORED_USERS_ARRIVE /* they are older than the logins */
};

static enum user_change change_of_table(const struct clients *clients)
{
    return clients->stored.is_late ? STORED_USERS_ARRIVE : STORED_USERS_CHANGE;
}

/* Returns the user as whom the session's login still counts, or NULL. Updates the index of its password. */
static const struct user *renew_login(struct session *s, const struct users *users,
                                      enum user_change change)
{
    const struct user *was = s->user, *named = users_find(users, was->name), *is = nullptr;
    bool is_stored = named != nullptr && named == user_table_find(&users->stored, was->name);
    bool had_password = s->password != USER_NO_PASSWORD;
    if (is_stored && change == STORED_USERS_ARRIVE && !named->is_on)
        return nullptr;
    if (had_password)
        is = users_find_by_digest(users, was->name, user_digest(was, s->password), &s->password);
    if (is != nullptr || named == nullptr)
        return is;
    /* As in Redis, ACL SETUSER leaves connections working. */
    if (is_stored && change == STORED_USERS_CHANGE)
        return named;
    if (had_password)
        return nullptr;
    return (named == users->standard ? !users->closed : named->nopass) ? named : nullptr;
}

/* False if the session would get messages that its new user may not see, or miss invalidations of what it has cached. */
static bool may_go_on_listening(const struct session *s, const struct user *was)
{
    if (s->user->unlimited)
        return true;
    if (s->tracker != nullptr && !user_keeps_keys(was, s->user))
        return false;
    if (s->subscriber == nullptr)
        return true;
    struct bytes name = bytes_text("MONITOR");
    const struct command *monitor = command_find_original(&s->clients->commands, name);
    if (monitor_is_on(s) && user_check(s->user, monitor, &name, 1).refusal != ACCESS_GRANTED)
        return false;
    return pubsub_are_all_allowed(s);
}

static void end_session(struct session *s)
{
    const struct command *last = s->last_command;
    s->user = nullptr;
    /* It may have made this change, and waits for the reply. */
    if (last != nullptr && s->subscriber == nullptr && s->job == nullptr &&
        strcmp((last->parent != nullptr ? last->parent : last)->name, "ACL") == 0)
        s->closing = true;
    else
        s->killed = true;
    pubsub_unsubscribe_all(s);
    session_wake(s);
}

static void continue_session(struct session *s, const struct users *users, enum user_change change)
{
    const struct user *was = s->user;
    if (was == nullptr) {
        if (!s->killed && !s->closing)
            access_log_out(s);
        return;
    }
    if (was == users_find(users, was->name) || was == users->cluster)
        return;
    s->user = renew_login(s, users, change);
    if (s->user == nullptr || !may_go_on_listening(s, was))
        end_session(s);
}

/* The replaced users must still exist. old_cluster: `cluster` before the change. */
static void continue_sessions(struct clients *clients, const struct user *old_cluster,
                              enum user_change change)
{
    struct users *users = &clients->users;
    struct session *script = clients->script_session;
    users_settle(users);
    list_for_each (item, &clients->sessions)
        continue_session(container_of(item, struct session, all), users, change);
    /* A script goes on as the new user of the same name. If there is none, its commands fail. */
    if (script != nullptr && script->user != nullptr)
        script->user =
            script->user == old_cluster ? users->cluster : users_find(users, script->user->name);
}

/* Returns the first user of `files` that `other` lacks, and that hides an ordinary stored user; or NULL. */
static const struct user *find_twin(const struct user_table *files, const struct user_table *other,
                                    const struct user_table *stored)
{
    const struct user *u = files->oldest;
    for (; u != nullptr; u = u->newer) {
        const struct user *twin = user_table_find(stored, u->name);
        if (twin != nullptr && twin->replaces == 0 && !u->yields &&
            user_table_find(other, u->name) == nullptr)
            break;
    }
    return u;
}

static void warn_of_hidden(struct clients *clients, const struct user *u)
{
    notice_add(&clients->replica->notices, NOTICE_WARN,
               "the configuration hides the stored user '%.*s', whose passwords and rights return "
               "if you remove the name there. Delete each such user of ACL STORED with ACL DELUSER",
               (int)u->name.size, (const char *)u->name.data);
}

/* An operator who removes a name from a file expects that it can no longer log in. */
static void warn_of_twins(struct clients *clients, const struct user_table *before)
{
    const struct users *users = &clients->users;
    const struct user *hidden = find_twin(&users->of_files, before, &users->stored);
    const struct user *shown = find_twin(before, &users->of_files, &users->stored);
    if (hidden != nullptr)
        warn_of_hidden(clients, hidden);
    if (shown != nullptr)
        notice_add(
            &clients->replica->notices, NOTICE_WARN,
            "the user '%.*s' has left the configuration, but its stored passwords and rights "
            "now apply. Check ACL STORED, and delete unwanted users with ACL DELUSER",
            (int)shown->name.size, (const char *)shown->name.data);
}

/* A user of the users file has more channels than its rules say. It keeps them if a command changes it. */
static bool settle_replaced(struct clients *clients, struct bytes before)
{
    struct users *users = &clients->users;
    bool is_noted = replaced_users_decide(clients, before);
    for (const struct user *u = users->of_files.oldest; u != nullptr; u = u->newer) {
        struct user *stored = u->yields ? user_table_find(&users->stored, u->name) : nullptr;
        if (stored != nullptr && stored->replaces != 0) {
            stored->source = u->source;
            stored->file_class = u->file_class;
        }
    }
    return is_noted;
}

bool access_follow_table(struct clients *clients, const struct bytes *before)
{
    const struct users *users = &clients->users;
    bool is_noted = settle_replaced(
        clients, before != nullptr ? *before : buffer_bytes(&clients->stored.table));
    continue_sessions(clients, users->cluster,
                      before != nullptr ? change_of_table(clients) : STORED_USERS_ARRIVE);
    /* One warning stands for all hidden users. */
    const struct user *hidden = find_twin(&users->of_files, &(struct user_table){}, &users->stored);
    if (hidden != nullptr &&
        (before == nullptr || stored_lines_find(*before, hidden->name).whole.size == 0))
        warn_of_hidden(clients, hidden);
    return is_noted;
}

void access_replace(struct clients *clients, struct users *users)
{
    struct users old = clients->users;
    clients->users = *users;
    clients->users.stored = old.stored;
    old.stored = users->stored;
    *users = (struct users){};
    (void)settle_replaced(clients, buffer_bytes(&clients->stored.table));
    continue_sessions(clients, old.cluster, USERS_OF_FILES_CHANGE);
    warn_of_twins(clients, &old.of_files);
    users_close(&old);
}

void access_replace_stored(struct clients *clients, struct user_table *stored)
{
    struct user_table old = clients->users.stored;
    clients->users.stored = *stored;
    *stored = (struct user_table){};
    continue_sessions(clients, clients->users.cluster, STORED_USERS_CHANGE);
    user_table_close(&old);
}

bool access_store(struct clients *clients, struct user *u)
{
    const struct users *users = &clients->users;
    struct user *old = user_table_find(&users->stored, u->name);
    if (old != nullptr)
        user_table_remove(&clients->users.stored, old);
    /* It needs no memory if it takes the place of `old`. */
    if (!user_table_add(&clients->users.stored, u))
        return false;
    if (old != nullptr)
        continue_sessions(clients, clients->users.cluster, change_of_table(clients));
    user_free(old);
    return true;
}

void access_delete_stored(struct clients *clients, struct bytes name)
{
    struct user *old = user_table_find(&clients->users.stored, name);
    if (old == nullptr)
        return;
    user_table_remove(&clients->users.stored, old);
    continue_sessions(clients, clients->users.cluster, STORED_USERS_CHANGE);
    user_free(old);
}
