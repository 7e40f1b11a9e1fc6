/* Makes passwords and users from the texts of their files. Refuses files that would let anybody in as a peer. */
#include "credentials_internal.h"

#include "kv/commands/table.h"

#include <openssl/sha.h>

/* Without a password for peers, anybody could join the cluster, and read and write everything. So an empty
 * password file does not mean "no password": a full disk can leave one. An empty users file adds no users. */
static bool peers_are_safe(struct credentials *c, const struct passwords *passwords,
                           const struct buffer *users)
{
    const struct options *o = c->loop->options;
    bool expected = credentials_path(o, CREDENTIALS_PASSWORD)[0] != '\0' ||
                    c->passwords.count > 0 || c->passwords.none;
    if (passwords->count == 0 && !passwords->none && expected)
        return credentials_refuse(
            c, CREDENTIALS_PASSWORD,
            "it is empty; write the password into it, or the line \"none\" to accept "
            "connections without a password");
    bool wanted = buffer_size(users) > 0 ||
                  (!o->refuses_peers && (o->tls_ca[0] != '\0' || o->tls.ca_dir[0] != '\0'));
    if (passwords->count > 0 || passwords->none || !wanted)
        return true;
    return credentials_refuse(
        c, buffer_size(users) > 0 ? CREDENTIALS_USERS : CREDENTIALS_CA,
        "it needs --password-file FILE, too; without a password, anybody could join the "
        "cluster as a peer, and read everything");
}

/* Reads the passwords that only clients use: those of the file, or Redis' requirepass. */
static bool read_client_passwords(struct credentials *c, struct bytes text,
                                  struct passwords *clients)
{
    const struct options *o = c->loop->options;
    const enum credentials_file file = CREDENTIALS_CLIENT_PASSWORD;
    const bool has_file = credentials_path(o, file)[0] != '\0';
    char error[ACCESS_ERROR_BYTES];
    if (!passwords_read_clients(clients, text, error))
        return credentials_refuse(c, file, "%s", error);
    if (has_file && o->client_password[0] != '\0')
        return credentials_refuse(c, file, "requirepass is set, too; expected one of them");
    if (has_file && clients->count == 0)
        return credentials_refuse(c, file,
                                  "it is empty; write the password of the applications into it");
    if (o->client_password[0] != '\0')
        clients->list[clients->count++] = bytes_text(o->client_password);
    return true;
}

/* A password of clients protects nothing if anybody can join as a peer. Peers cannot use it instead:
 * a recorded handshake lets an attacker try short passwords. So a node without --password-file gets one
 * that no other node has. cause: the file that protects the node from clients. */
static bool close_to_peers(struct credentials *c, struct passwords *passwords,
                           enum credentials_file cause)
{
    const struct options *o = c->loop->options;
    const bool was_opened = c->loop->node != nullptr && c->changed[CREDENTIALS_PASSWORD];
    if (passwords->none || options_are_open(o))
        return credentials_refuse(
            c, was_opened ? CREDENTIALS_PASSWORD : cause,
            "clients have a password, but \"none\" in --password-file lets anybody connect; "
            "expected a long password for the nodes there (kv-cli secret FILE)");
    if (credentials_path(o, CREDENTIALS_PASSWORD)[0] != '\0')
        return true;
    if (o->peer_count > 0 || o->discover[0] != '\0')
        return credentials_refuse(
            c, cause, "%s, in --password-file or KV_PASSWORD_FILE (kv-cli secret FILE creates one)",
            cause == CREDENTIALS_ACL
                ? "ACL rules are for clients only; the nodes of a cluster need a long password, too"
                : "this password is for clients only; the nodes of a cluster need a long one, too");
    passwords->list[passwords->count++] = bytes_of(c->unknown_password, sizeof c->unknown_password);
    return true;
}

bool credentials_have_unknown_password(const struct credentials *c)
{
    return c->passwords.list[0].data == c->unknown_password;
}

/* What read_access() has found so far. */
struct access_draft {
    const struct command_index *commands;
    struct passwords passwords, clients;
    struct users users;
    enum acl_protection protection;
    const char *warning; /* about the ACL; NULL = none */
};

static bool read_users_file(struct credentials *c, struct access_draft *d, struct bytes text)
{
    struct loop *l = c->loop;
    struct users_file_notes notes;
    bool is_read = users_read_file(&d->users, &l->allocator, d->commands, text, &notes);
    if (is_read && notes.warning[0] != '\0' && c->changed[CREDENTIALS_USERS])
        log_write(&l->log, LOG_LEVEL_WARN, "--users-file: %s", notes.warning);
    return is_read || credentials_refuse(c, CREDENTIALS_USERS, "%s", notes.error);
}

static bool read_acl(struct credentials *c, struct access_draft *d, struct bytes text)
{
    const struct options *o = c->loop->options;
    struct acl_reader reader = {&d->users, &c->loop->allocator, d->commands, o->acl_all_channels};
    /* Rules that were valid before can only have a name in common with the new users file. */
    const enum credentials_file file =
        c->changed[CREDENTIALS_ACL] ? CREDENTIALS_ACL : CREDENTIALS_USERS;
    char error[ACL_USERS_ERROR_BYTES];
    if (o->user_lines_bytes > 0 && credentials_path(o, CREDENTIALS_ACL)[0] != '\0')
        return credentials_refuse(c, file,
                                  "there are \"user\" settings, too; as in Redis, expected either "
                                  "these or an aclfile");
    if (!acl_users_read_lines(&reader, o, error))
        return credentials_refuse(c, file, "%s", error);
    return acl_read_file(&reader, text) || credentials_refuse(c, file, "%s", reader.error);
}

/* Decides how well the node is protected from clients, and protects it from peers in the same way. */
static bool settle_protection(struct credentials *c, struct access_draft *d)
{
    const bool has_clients_password = d->clients.count > 0;
    const bool is_open_on_purpose = d->passwords.none || options_are_open(c->loop->options);
    const struct user *standard = user_table_find(&d->users.of_files, bytes_text(USER_DEFAULT));
    d->warning = acl_users_combine(&d->users, c->loop->options, &d->passwords, &d->clients);
    d->protection = has_clients_password || (d->passwords.count > 0 && !d->passwords.none)
                        ? ACL_PROTECTED
                        : acl_protection_of(standard, d->commands);
    if (has_clients_password)
        return close_to_peers(c, &d->passwords, CREDENTIALS_CLIENT_PASSWORD);
    /* A full disk can leave an empty file. */
    if (credentials_have_unknown_password(c) && d->protection < c->protection)
        return credentials_refuse(
            c, CREDENTIALS_ACL,
            "it would let clients in without a password; keep the line of the user "
            "\"default\", or restart the node to open it on purpose");
    if (standard == nullptr || d->protection == ACL_OPEN ||
        (is_open_on_purpose && standard->is_on && standard->nopass))
        return true;
    return close_to_peers(c, &d->passwords, CREDENTIALS_ACL);
}

static bool read_draft(struct credentials *c, struct access_draft *d,
                       struct buffer texts[CREDENTIALS_FILES])
{
    char error[ACCESS_ERROR_BYTES];
    if (!passwords_read(&d->passwords, buffer_bytes(&texts[CREDENTIALS_PASSWORD]), error))
        return credentials_refuse(c, CREDENTIALS_PASSWORD, "%s", error);
    if (!read_client_passwords(c, buffer_bytes(&texts[CREDENTIALS_CLIENT_PASSWORD]), &d->clients) ||
        !read_users_file(c, d, buffer_bytes(&texts[CREDENTIALS_USERS])) ||
        !read_acl(c, d, buffer_bytes(&texts[CREDENTIALS_ACL])) || !settle_protection(c, d) ||
        !peers_are_safe(c, &d->passwords, &texts[CREDENTIALS_USERS]))
        return false;
    return users_finish(&d->users, &c->loop->allocator, &d->passwords, &d->clients) ||
           credentials_refuse(c, CREDENTIALS_USERS, "out of memory");
}

/* Reads passwords and users. If something is wrong, nothing has changed. */
static bool read_access(struct credentials *c, struct buffer texts[CREDENTIALS_FILES])
{
    /* At the start, there is no node yet whose index could be used. */
    struct command_index *commands = allocator_alloc(&c->loop->allocator, sizeof *commands);
    struct access_draft draft = {.commands = commands};
    if (commands == nullptr)
        return credentials_refuse(c, CREDENTIALS_USERS, "out of memory");
    command_index_init(commands, command_tables);
    const bool is_read = read_draft(c, &draft, texts);
    allocator_free(&c->loop->allocator, commands);
    if (!is_read) {
        users_close(&draft.users);
        return false;
    }
    if (draft.warning != nullptr && c->changed[CREDENTIALS_ACL])
        log_write(&c->loop->log, LOG_LEVEL_WARN, "ACL: %s", draft.warning);
    if (!c->deriving) /* otherwise only the ACL file has changed, and a thread reads the passwords */
        c->passwords = draft.passwords;
    c->protection = draft.protection;
    c->users = draft.users;
    return true;
}

/* Replaces the text of a file that cannot be used by the one in use. Returns false if out of memory. */
static bool take_back(struct credentials *c, struct buffer texts[CREDENTIALS_FILES],
                      enum credentials_file file)
{
    if (file >= CREDENTIALS_ACCESS_FILES)
        return false;
    credentials_close_text(&texts[file]);
    buffer_append(&texts[file], buffer_bytes(&c->texts[file]));
    c->changed[file] = false;
    return !buffer_failed(&texts[file]);
}

/* Reads passwords and users. While the node runs, an error in one of the files does not keep a change
 * of another one from taking effect: somebody may be replacing a password that was stolen. Returns false
 * if nothing can be used. */
static bool read_usable(struct credentials *c, struct buffer texts[CREDENTIALS_FILES])
{
    /* The ACL file may have been refused only for a conflict with the file that has changed now. */
    if (c->invalid[CREDENTIALS_ACL] && buffer_size(&texts[CREDENTIALS_ACL]) > 0)
        c->changed[CREDENTIALS_ACL] = true;
    for (size_t i = 0; i < CREDENTIALS_ACCESS_FILES; i++) {
        if (c->invalid[i] && !c->changed[i] && !take_back(c, texts, (enum credentials_file)i))
            return false;
    }
    while (!read_access(c, texts)) {
        if (c->loop->node == nullptr || !c->changed[c->refused] || !take_back(c, texts, c->refused))
            return false;
    }
    return true;
}

void credentials_load_access(struct credentials *c, struct buffer texts[CREDENTIALS_FILES])
{
    bool *changed = c->changed;
    if (!changed[CREDENTIALS_PASSWORD] && !changed[CREDENTIALS_CLIENT_PASSWORD] &&
        !changed[CREDENTIALS_USERS] && !changed[CREDENTIALS_ACL])
        return;
    c->access_read = read_usable(c, texts);
    for (size_t i = 0; i < CREDENTIALS_ACCESS_FILES; i++) {
        if (c->access_read) {
            credentials_close_text(&c->texts[i]);
            buffer_move(&c->texts[i], &texts[i]);
        } else {
            changed[i] = false;
            memset(c->seen[i], 0, sizeof c->seen[i]); /* try again */
        }
    }
}

bool credentials_reread_acl(struct credentials *c, struct buffer *text)
{
    struct buffer texts[CREDENTIALS_FILES]; /* borrowed */
    memset(c->changed, 0, sizeof c->changed);
    memset(c->seen[CREDENTIALS_ACL], 0, sizeof c->seen[CREDENTIALS_ACL]);
    c->changed[CREDENTIALS_ACL] = true;
    if (!credentials_read_option(c, CREDENTIALS_ACL, text))
        return false;
    SHA256(buffer_bytes(text).data, buffer_size(text), c->seen[CREDENTIALS_ACL]);
    memcpy(texts, c->texts, sizeof c->texts);
    texts[CREDENTIALS_ACL] = *text;
    return read_access(c, texts);
}
