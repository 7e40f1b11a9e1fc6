/* Checks the logins and calls of sessions, and words the refusals. */
#include "kv/client/access.h"

#include "foreign.h"
#include "kv/client/clients.h"
#include "kv/client/command.h"
#include "kv/client/shard_map.h"
#include "kv/client/transaction.h"
#include "kv/data/replica.h"
#include "user_internal.h"

#include <stdio.h>

/* Logs a wrong password once a minute for each IP address. */
static void access_warn(struct clients *clients, const struct denial *d)
{
    char theirs[64], ours[64], cause[80];
    session_addresses(d->session, theirs, ours, sizeof ours);
    char *port = strrchr(theirs, ':');
    if (port != nullptr)
        *port = 0;
    snprintf(cause, sizeof cause, "login %s", theirs);
    /* Only names that exist: somebody may have swapped the name and the password. */
    const struct user *u = users_find(&clients->users, d->user_name);
    notice_warn_once(&clients->replica->notices, d->now.mono_ms, cause,
                     "refused a login from %s: %s%.*s", theirs,
                     u == nullptr ? "unknown user"
                     : u->is_on   ? "wrong password for "
                                  : "the rules turn off ",
                     u == nullptr ? 0 : (int)u->name.size,
                     u == nullptr ? "" : (const char *)u->name.data);
}

/* Without passwords and other users, there is nothing to guess. */
static bool has_secrets(const struct users *users)
{
    return !users->standard->nopass || user_password_count(users->cluster) > 0 ||
           users->of_files.count > 1 || users->stored.count > (users->standard->replaces != 0);
}

void access_denied(struct clients *clients, const struct denial *d)
{
    struct denial logged = *d;
    /* The client may have swapped the name and the password. */
    if (d->reason == ACCESS_REFUSES_LOGIN && users_find(&clients->users, d->user_name) == nullptr)
        logged.user_name = bytes_text("(unknown user)");
    denials_add(&clients->denials, &logged, clients->replica->config.acl_log_length);
    if (d->reason == ACCESS_REFUSES_LOGIN && d->session != nullptr && has_secrets(&clients->users))
        access_warn(clients, d);
}

/* --- logins ----------------------------------------------------------------------------------- */

void access_log_out(struct session *s)
{
    s->user = s->clients->users.closed ? nullptr : s->clients->users.standard;
    s->password = USER_NO_PASSWORD;
    state_news_of_logout(s);
}

/* The change that the node lacks the memory for may be a new password of any user. */
static bool may_be_replaced(const struct clients *clients, const struct user *u)
{
    return clients->stored.are_missing && u != clients->users.cluster;
}

bool access_log_in(struct command_call *call, struct bytes name, struct bytes password)
{
    struct session *s = call->session;
    const struct users *users = &call->clients->users;
    uint32_t found;
    const struct user *user = users_check(users, name, password, &found);
    bool is_unsure = call->replica->joining || call->clients->stored.are_missing;
    if (user != nullptr && !may_be_replaced(call->clients, user)) {
        s->user = user;
        s->password = found;
        state_news_of_login(s, &password);
        return true;
    }
    /* The user may be stored in the cluster. Clients try again after LOADING, but not after WRONGPASS. */
    if (is_unsure && (user != nullptr || users_find(users, name) == nullptr)) {
        command_refuse_loading(call);
        return false;
    }
    reply_known_error(call->reply,
                      is_unsure ? "LOADING wrong password, or one that this node does not know yet"
                                : "WRONGPASS invalid username-password pair or user is disabled.",
                      "wrong user name or password");
    access_denied(call->clients, &(struct denial){.reason = ACCESS_REFUSES_LOGIN,
                                                  .object = call->words[0],
                                                  .command = call->command,
                                                  .user_name = name,
                                                  .session = s,
                                                  .now = call->now});
    if (!has_secrets(users))
        return false;
    call->wait = (struct command_wait){
        .wanted = true, .only_delays = true, .timeout_ms = ACCESS_WRONG_DELAY_MS};
    call->quit = ++s->wrong_logins >= ACCESS_WRONG_LOGINS_MAX;
    return false;
}

static const struct user *user_of_proof(const struct users *users, struct bytes name,
                                        enum access_proof proof, struct bytes secret,
                                        uint32_t *found)
{
    const struct user *named = users_find(users, name), *user = nullptr;
    if (proof == ACCESS_BY_PASSWORD)
        return users_check(users, name, secret, found);
    if (proof == ACCESS_BY_DIGEST && secret.size == USER_DIGEST_BYTES)
        user = users_find_by_digest(users, name, secret.data, found);
    if (user == nullptr && named != nullptr && named->nopass)
        user = named;
    return user != nullptr && user->is_on ? user : nullptr;
}

bool access_log_in_again(struct session *s, struct moment now, struct bytes name,
                         enum access_proof proof, struct bytes secret, bool is_trusted)
{
    const struct bytes auth = bytes_text("AUTH");
    struct clients *clients = s->clients;
    uint32_t found = USER_NO_PASSWORD;
    const struct user *user = proof == ACCESS_BY_DIGEST && !is_trusted
                                  ? nullptr
                                  : user_of_proof(&clients->users, name, proof, secret, &found);
    if (user != nullptr && may_be_replaced(clients, user))
        return false;
    if (user != nullptr) {
        s->user = user;
        s->password = found;
        state_news_of_login(s, proof == ACCESS_BY_PASSWORD ? &secret : nullptr);
    } else if (!is_trusted) {
        access_denied(clients,
                      &(struct denial){.reason = ACCESS_REFUSES_LOGIN,
                                       .object = auth,
                                       .command = command_find_original(&clients->commands, auth),
                                       .user_name = name,
                                       .session = s,
                                       .now = now});
    }
    return user != nullptr;
}

/* --- calls ------------------------------------------------------------------------------------ */

static bool is_queuing(const struct session *s)
{
    return s->transaction != nullptr && s->transaction->open;
}

/* The subcommands of CLUSTER have no rows, but rules name them. words: a well-formed call. */
static const char *refused_name(const struct verdict *v, const struct bytes *words,
                                char name[COMMAND_FULL_NAME_BYTES])
{
    if (strcmp(command_name(v->row, name), "cluster") == 0 &&
        foreign_has_subcommand(bytes_text(name), words[1])) {
        snprintf(name, COMMAND_FULL_NAME_BYTES, "cluster|%.*s", (int)words[1].size,
                 (const char *)words[1].data);
        bytes_lower(bytes_text(name), name);
    }
    return name;
}

static void deny_call(const struct command_call *call, const struct verdict *v)
{
    const struct session *s = call->session;
    char name[COMMAND_FULL_NAME_BYTES];
    bool in_multi = call->in_exec || is_queuing(s);
    struct denial d = {.reason = v->refusal,
                       .context = call->in_script ? DENIED_IN_SCRIPT
                                  : in_multi      ? DENIED_IN_MULTI
                                                  : DENIED_AT_TOP_LEVEL,
                       .object = v->word != 0 ? call->words[v->word] : bytes_text("*"),
                       .command = s->caller != nullptr ? s->caller->last_command
                                  : call->in_exec      ? s->last_command
                                                       : call->command,
                       .user_name = s->user->name,
                       .session = s->caller != nullptr ? s->caller : s,
                       .now = call->now};
    if (v->refusal == ACCESS_REFUSES_COMMAND)
        d.object = bytes_text(refused_name(v, call->words, name));
    access_denied(call->clients, &d);
}

struct verdict access_judge(const struct command_call *call)
{
    const struct user *u = call->session->user;
    struct verdict v = user_check(u, call->command, call->words, call->word_count);
    if (v.refusal == ACCESS_REFUSES_CHANNEL && u->source == USER_OF_USERS_FILE)
        v.refusal = ACCESS_GRANTED; /* see access_check_channels() */
    if (v.refusal != ACCESS_GRANTED && u != nullptr)
        deny_call(call, &v);
    return v;
}

void access_explain(struct buffer *out, const struct user *u, const struct verdict *v,
                    const struct bytes *words, bool names_object)
{
    const char *kind = v->refusal == ACCESS_REFUSES_KEY ? "key" : "channel";
    char name[COMMAND_FULL_NAME_BYTES];
    if (v->refusal == ACCESS_REFUSES_STRANGER) {
        buffer_append_text(out, "Authentication required.");
    } else if (v->refusal != ACCESS_REFUSES_COMMAND && !names_object) {
        buffer_printf(out, "No permissions to access a %s", kind);
    } else {
        buffer_append_text(out, "User ");
        buffer_append(out, u->name);
        if (v->refusal == ACCESS_REFUSES_COMMAND) {
            buffer_printf(out, " has no permissions to run the '%s' command",
                          refused_name(v, words, name));
            return;
        }
        buffer_append_text(out, " has no permissions to access the '");
        buffer_append(out, v->word != 0 ? words[v->word] : bytes_text("*"));
        buffer_printf(out, "' %s", kind);
    }
    if (v->refusal == ACCESS_REFUSES_KEY && v->word == 0)
        buffer_append_text(out, ": this command needs all keys (~*)");
}

const char *access_refusal_text(const struct command_call *call, const struct verdict *v,
                                char text[ACCESS_REFUSAL_BYTES])
{
    struct buffer out;
    buffer_init(&out, call->replica->allocator);
    access_explain(&out, call->session->user, v, call->words, false);
    struct bytes all = buffer_failed(&out) ? bytes_text("No permissions") : buffer_bytes(&out);
    snprintf(text, ACCESS_REFUSAL_BYTES, "%.*s", (int)all.size, (const char *)all.data);
    buffer_close(&out);
    return text;
}

/* The line protocol tells a user of the users file what to change there. known: for RESP. */
static void refuse_by_users_file(struct command_call *call, const struct verdict *v,
                                 const char *known)
{
    const struct user *u = call->session->user;
    const char *name = (const char *)u->name.data;
    /* Only some subcommands of CLUSTER need more than their row says. */
    enum access_class needed =
        access_class_includes(u->file_class, v->row->access) ? ACCESS_READ : v->row->access;
    if (v->refusal == ACCESS_REFUSES_COMMAND)
        reply_known_error(
            call->reply, known, "user '%.*s' is %s; this command needs %s (--users-file)",
            (int)u->name.size, name, access_class_name(u->file_class), access_class_name(needed));
    else
        reply_known_error(
            call->reply, known, "user '%.*s' may only use %s with certain prefixes (--users-file)",
            (int)u->name.size, name, v->refusal == ACCESS_REFUSES_KEY ? "keys" : "channels");
}

/* Redis' words for a queued command that EXEC finds forbidden. */
static void refuse_queued(struct command_call *call, const struct verdict *v)
{
    reply_coded_error(call->reply, "NOPERM",
                      "ACLs rules changed between the moment the transaction was accumulated and "
                      "the EXEC call. This command is no longer allowed for the following reason: "
                      "no permission to %s",
                      v->refusal == ACCESS_REFUSES_COMMAND ? "execute the command or subcommand"
                      : v->refusal == ACCESS_REFUSES_KEY
                          ? "touch the specified keys"
                          : "access one of the channels used as arguments");
}

/* A gateway sends GATEWAY without waiting for the reply to AUTH. That tells it from other clients with a wrong login.
 * A new shard gets the logins only with its slots. */
static void note_refused_gateway(const struct command_call *call)
{
    const struct shard_map *map = call->clients->shards;
    char theirs[TUNNEL_ADDRESS_BYTES], ours[TUNNEL_ADDRESS_BYTES];
    if (!call->session->of_leader_port || strcmp(call->command->name, "GATEWAY") != 0 ||
        (map != nullptr && map->shards[map->own].slot_count == 0))
        return;
    session_addresses(call->session, theirs, ours, sizeof ours);
    refused_gateways_note(&call->clients->refused_gateways, theirs, call->now);
}

static bool refuse_call(struct command_call *call, const struct verdict *v)
{
    static const char aborted[] = "EXECABORT Transaction discarded because of: ";
    const struct user *u = call->session->user;
    char text[ACCESS_REFUSAL_BYTES], known[sizeof aborted + sizeof "NOPERM " + sizeof text];
    snprintf(known, sizeof known, "%s%s %s",
             (call->command->flags & COMMAND_EXECABORT) != 0 ? aborted : "",
             u == nullptr ? "NOAUTH" : "NOPERM", access_refusal_text(call, v, text));
    if ((call->command->flags & COMMAND_EXECABORT) != 0)
        transaction_free(call->session);
    /* As in Redis, EXEC runs nothing after a refused DISCARD. The users file allows DISCARD to all. */
    else if (is_queuing(call->session) && u != nullptr && u->source != USER_OF_USERS_FILE)
        call->session->transaction->failed = true;
    note_refused_gateway(call);
    if (u == nullptr)
        reply_known_error(call->reply, known, "log in first: AUTH [user] password");
    else if (u->source == USER_OF_USERS_FILE)
        refuse_by_users_file(call, v, known);
    else if (call->in_exec && !call->in_script)
        refuse_queued(call, v);
    else
        reply_known_error(call->reply, known, "%s", text);
    return false;
}

bool access_check(struct command_call *call)
{
    struct verdict v = access_judge(call);
    return v.refusal == ACCESS_GRANTED || refuse_call(call, &v);
}

bool access_check_channels(struct command_call *call)
{
    const struct user *u = call->session->user;
    if (u->unlimited || u->source != USER_OF_USERS_FILE)
        return true;
    struct verdict v = user_check(u, call->command, call->words, call->word_count);
    if (v.refusal == ACCESS_GRANTED)
        return true;
    deny_call(call, &v);
    return refuse_call(call, &v);
}
