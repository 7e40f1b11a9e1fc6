/* Reads the files, and lets them take effect. */
#include "credentials.h"

#include "../os/container.h"
#include "bus_links.h"
#include "conn.h"
#include "kv/base/check.h"
#include "kv/client/migration.h"
#include "kv/commands/table.h"
#include "kv/server/shards_file.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <openssl/crypto.h>
#include <openssl/sha.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <time.h>
#include <unistd.h>

static const char *const OPTION_NAMES[] = {
    [CREDENTIALS_PASSWORD] = "--password-file",
    [CREDENTIALS_CLIENT_PASSWORD] = "--client-password-file",
    [CREDENTIALS_USERS] = "--users-file",
    [CREDENTIALS_ACL] = "--acl-file",
    [CREDENTIALS_CERTIFICATE] = "--tls-cert",
    [CREDENTIALS_KEY] = "--tls-key",
    [CREDENTIALS_CA] = "--tls-ca",
    [CREDENTIALS_SHARDS] = "--shards",
    [CREDENTIALS_BOOTSTRAP] = "--bootstrap-file",
};

#define NOTE_BYTES 4096

#define UNUSABLE_TEXT "%s has changed, but cannot be used: %s; the node keeps its old content"

/* docker-compose.yml names /dev/null for each file that there is not. */
static bool is_null_device(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 && S_ISCHR(status.st_mode) && status.st_rdev == makedev(1, 3);
}

/* "" = there is no such file. */
static const char *path_of(const struct options *o, enum credentials_file file)
{
    const char *const paths[] = {[CREDENTIALS_PASSWORD] = o->password_file,
                                 [CREDENTIALS_CLIENT_PASSWORD] = o->client_password_file,
                                 [CREDENTIALS_USERS] = o->users_file,
                                 [CREDENTIALS_ACL] = o->acl_file,
                                 [CREDENTIALS_CERTIFICATE] = o->tls_cert,
                                 [CREDENTIALS_KEY] = o->tls_key,
                                 [CREDENTIALS_CA] = o->tls_ca,
                                 [CREDENTIALS_SHARDS] = o->shards_file,
                                 [CREDENTIALS_BOOTSTRAP] = o->bootstrap_file};
    bool open = file == CREDENTIALS_PASSWORD && options_are_open(o);
    return open || is_null_device(paths[file]) ? "" : paths[file];
}

__attribute__((format(printf, 3, 4))) static bool
refuse(struct credentials *c, enum credentials_file file, const char *format, ...)
{
    struct loop *l = c->loop;
    char *reason = c->reason;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(reason, sizeof c->reason, format, arguments);
    va_end(arguments);
    c->invalid[file] = true;
    c->refused = file;
    if (l->node == NULL && file == CREDENTIALS_CLIENT_PASSWORD &&
        path_of(l->options, file)[0] == '\0')
        log_write(&l->log, LOG_LEVEL_ERROR, "cannot start: requirepass: %s", reason);
    else if (l->node == NULL && file == CREDENTIALS_ACL && path_of(l->options, file)[0] == '\0')
        log_write(&l->log, LOG_LEVEL_ERROR, "cannot start: %s", reason);
    else if (l->node == NULL)
        log_write(&l->log, LOG_LEVEL_ERROR, "cannot start: %s \"%s\": %s", OPTION_NAMES[file],
                  path_of(l->options, file), reason);
    else if (c->changed[file])
        log_write(&l->log, LOG_LEVEL_WARN, UNUSABLE_TEXT, OPTION_NAMES[file], reason);
    else /* the next check finds the same */
        notice_warn_once(&l->node->replica.notices, uv_now(&l->uv), NULL, UNUSABLE_TEXT,
                         OPTION_NAMES[file], reason);
    return false;
}

/* --- reading -------------------------------------------------------------------------------- */

bool credentials_is_pipe(const char *path)
{
    struct stat status;
    return path[0] != '\0' && stat(path, &status) == 0 && S_ISFIFO(status.st_mode);
}

/* Returns 0 or a negative errno. text: empty. */
static int credentials_read_file(const char *path, struct buffer *text)
{
    FILE *file = path[0] == '\0' ? NULL : fopen(path, "re");
    if (file == NULL)
        return path[0] == '\0' ? 0 : -errno;
    uint8_t *room = buffer_reserve(text, ACCESS_FILE_BYTES_MAX + 1);
    size_t size = room == NULL ? 0 : fread(room, 1, ACCESS_FILE_BYTES_MAX + 1, file);
    int error = room == NULL ? -ENOMEM : ferror(file) ? -errno : 0;
    fclose(file);
    if (error == 0 && size > ACCESS_FILE_BYTES_MAX)
        return -EFBIG;
    if (error == 0)
        buffer_added(text, size);
    return error;
}

static void close_text(struct buffer *text)
{
    if (buffer_size(text) > 0)
        OPENSSL_cleanse(text->data + text->start, buffer_size(text));
    buffer_close(text);
}

static void refuse_unreadable(struct credentials *c, enum credentials_file file, int error)
{
    if (error == -EACCES)
        refuse(c, file, "%s; user ID %u, as which the node runs, must be able to read it",
               strerror(-error), (unsigned)getuid());
    else
        refuse(c, file, "%s%s", strerror(-error),
               file == CREDENTIALS_PASSWORD && error == -ENOENT
                   ? "; ./kv-cli.sh secret FILE creates one"
                   : "");
}

/* Reads all files into `texts`, and notes which have changed. Returns false if one cannot be read. */
static bool read_files(struct credentials *c, struct buffer texts[CREDENTIALS_FILES])
{
    bool complete = true;
    for (size_t i = 0; i < CREDENTIALS_FILES; i++) {
        enum credentials_file file = (enum credentials_file)i;
        uint8_t digest[USER_DIGEST_BYTES] = {0};
        int error = credentials_read_file(path_of(c->loop->options, file), &texts[i]);
        struct bytes text = buffer_bytes(&texts[i]);
        c->changed[i] = false;
        if (error != 0)
            refuse_unreadable(c, file, error);
        else
            SHA256(text.data, text.size, digest);
        complete = complete && error == 0;
        c->changed[i] = error == 0 && memcmp(c->seen[i], digest, sizeof digest) != 0;
        memcpy(c->seen[i], digest, sizeof digest); /* a missing file may come back unchanged */
    }
    return complete;
}

/* Without a password for peers, anybody could join the cluster, and read and write everything. So an empty
 * password file does not mean "no password": a full disk can leave one. An empty users file adds no users. */
static bool peers_are_safe(struct credentials *c, const struct passwords *passwords,
                           const struct buffer *users)
{
    const struct options *o = c->loop->options;
    bool expected =
        path_of(o, CREDENTIALS_PASSWORD)[0] != '\0' || c->passwords.count > 0 || c->passwords.none;
    if (passwords->count == 0 && !passwords->none && expected)
        return refuse(c, CREDENTIALS_PASSWORD,
                      "it is empty; write the password into it, or the line \"none\" to accept "
                      "connections without a password");
    bool wanted = buffer_size(users) > 0 ||
                  (!o->refuses_peers && (o->tls_ca[0] != '\0' || o->tls.ca_dir[0] != '\0'));
    if (passwords->count > 0 || passwords->none || !wanted)
        return true;
    return refuse(c, buffer_size(users) > 0 ? CREDENTIALS_USERS : CREDENTIALS_CA,
                  "it needs --password-file FILE, too; without a password, anybody could join the "
                  "cluster as a peer, and read everything");
}

/* Reads the passwords that only clients use: those of the file, or Redis' requirepass. */
static bool read_client_passwords(struct credentials *c, struct bytes text,
                                  struct passwords *clients)
{
    const struct options *o = c->loop->options;
    const enum credentials_file file = CREDENTIALS_CLIENT_PASSWORD;
    const bool has_file = path_of(o, file)[0] != '\0';
    char error[ACCESS_ERROR_BYTES];
    if (!passwords_read_clients(clients, text, error))
        return refuse(c, file, "%s", error);
    if (has_file && o->client_password[0] != '\0')
        return refuse(c, file, "requirepass is set, too; expected one of them");
    if (has_file && clients->count == 0)
        return refuse(c, file, "it is empty; write the password of the applications into it");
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
    const bool was_opened = c->loop->node != NULL && c->changed[CREDENTIALS_PASSWORD];
    if (passwords->none || options_are_open(o))
        return refuse(
            c, was_opened ? CREDENTIALS_PASSWORD : cause,
            "clients have a password, but \"none\" in --password-file lets anybody connect; "
            "expected a long password for the nodes there (./kv-cli.sh secret FILE)");
    if (path_of(o, CREDENTIALS_PASSWORD)[0] != '\0')
        return true;
    if (o->peer_count > 0 || o->discover[0] != '\0')
        return refuse(
            c, cause,
            "%s, in --password-file or KV_PASSWORD_FILE (./kv-cli.sh secret FILE creates one)",
            cause == CREDENTIALS_ACL
                ? "ACL rules are for clients only; the nodes of a cluster need a long password, too"
                : "this password is for clients only; the nodes of a cluster need a long one, too");
    passwords->list[passwords->count++] = bytes_of(c->unknown_password, sizeof c->unknown_password);
    return true;
}

static bool has_unknown_password(const struct credentials *c)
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
    return is_read || refuse(c, CREDENTIALS_USERS, "%s", notes.error);
}

static bool read_acl(struct credentials *c, struct access_draft *d, struct bytes text)
{
    const struct options *o = c->loop->options;
    struct acl_reader reader = {&d->users, &c->loop->allocator, d->commands, o->acl_all_channels};
    /* Rules that were valid before can only have a name in common with the new users file. */
    const enum credentials_file file =
        c->changed[CREDENTIALS_ACL] ? CREDENTIALS_ACL : CREDENTIALS_USERS;
    char error[ACL_USERS_ERROR_BYTES];
    if (o->user_lines_bytes > 0 && path_of(o, CREDENTIALS_ACL)[0] != '\0')
        return refuse(c, file,
                      "there are \"user\" settings, too; as in Redis, expected either "
                      "these or an aclfile");
    if (!acl_users_read_lines(&reader, o, error))
        return refuse(c, file, "%s", error);
    return acl_read_file(&reader, text) || refuse(c, file, "%s", reader.error);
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
    if (has_unknown_password(c) && d->protection < c->protection)
        return refuse(c, CREDENTIALS_ACL,
                      "it would let clients in without a password; keep the line of the user "
                      "\"default\", or restart the node to open it on purpose");
    if (standard == NULL || d->protection == ACL_OPEN ||
        (is_open_on_purpose && standard->is_on && standard->nopass))
        return true;
    return close_to_peers(c, &d->passwords, CREDENTIALS_ACL);
}

static bool read_draft(struct credentials *c, struct access_draft *d,
                       struct buffer texts[CREDENTIALS_FILES])
{
    char error[ACCESS_ERROR_BYTES];
    if (!passwords_read(&d->passwords, buffer_bytes(&texts[CREDENTIALS_PASSWORD]), error))
        return refuse(c, CREDENTIALS_PASSWORD, "%s", error);
    if (!read_client_passwords(c, buffer_bytes(&texts[CREDENTIALS_CLIENT_PASSWORD]), &d->clients) ||
        !read_users_file(c, d, buffer_bytes(&texts[CREDENTIALS_USERS])) ||
        !read_acl(c, d, buffer_bytes(&texts[CREDENTIALS_ACL])) || !settle_protection(c, d) ||
        !peers_are_safe(c, &d->passwords, &texts[CREDENTIALS_USERS]))
        return false;
    return users_finish(&d->users, &c->loop->allocator, &d->passwords, &d->clients) ||
           refuse(c, CREDENTIALS_USERS, "out of memory");
}

/* Reads passwords and users. If something is wrong, nothing has changed. */
static bool read_access(struct credentials *c, struct buffer texts[CREDENTIALS_FILES])
{
    /* At the start, there is no node yet whose index could be used. */
    struct command_index *commands = allocator_alloc(&c->loop->allocator, sizeof *commands);
    struct access_draft draft = {.commands = commands};
    if (commands == NULL)
        return refuse(c, CREDENTIALS_USERS, "out of memory");
    command_index_init(commands, command_tables);
    const bool is_read = read_draft(c, &draft, texts);
    allocator_free(&c->loop->allocator, commands);
    if (!is_read) {
        users_close(&draft.users);
        return false;
    }
    if (draft.warning != NULL && c->changed[CREDENTIALS_ACL])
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
    close_text(&texts[file]);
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
        if (c->loop->node == NULL || !c->changed[c->refused] || !take_back(c, texts, c->refused))
            return false;
    }
    return true;
}

static void load_access(struct credentials *c, struct buffer texts[CREDENTIALS_FILES])
{
    bool *changed = c->changed;
    if (!changed[CREDENTIALS_PASSWORD] && !changed[CREDENTIALS_CLIENT_PASSWORD] &&
        !changed[CREDENTIALS_USERS] && !changed[CREDENTIALS_ACL])
        return;
    c->access_read = read_usable(c, texts);
    for (size_t i = 0; i < CREDENTIALS_ACCESS_FILES; i++) {
        if (c->access_read) {
            close_text(&c->texts[i]);
            buffer_move(&c->texts[i], &texts[i]);
        } else {
            changed[i] = false;
            memset(c->seen[i], 0, sizeof c->seen[i]); /* try again */
        }
    }
}

/* The certificate, its key and --tls-ca belong together. */
static void load_certificate(struct credentials *c)
{
    const struct options *o = c->loop->options;
    bool *changed = c->changed;
    char error[ACCESS_ERROR_BYTES];
    if (o->tls_cert[0] == '\0' || (!changed[CREDENTIALS_CERTIFICATE] && !changed[CREDENTIALS_KEY] &&
                                   !changed[CREDENTIALS_CA]))
        return;
    c->clients = tls_client_context(o->tls_cert, o->tls_key, o->tls_ca, &o->tls, error);
    if (c->clients != NULL)
        return;
    changed[CREDENTIALS_CERTIFICATE] = true; /* so that refuse() logs each new content */
    refuse(c, CREDENTIALS_CERTIFICATE, "%s (with --tls-key \"%s\"%s%s)", error, o->tls_key,
           o->tls_ca[0] == '\0' ? "" : " and --tls-ca ", o->tls_ca);
    changed[CREDENTIALS_CERTIFICATE] = changed[CREDENTIALS_KEY] = changed[CREDENTIALS_CA] = false;
}

static void load_shards(struct credentials *c, struct bytes text)
{
    const struct options *o = c->loop->options;
    const bool has_file = path_of(o, CREDENTIALS_SHARDS)[0] != '\0';
    char error[SHARDS_FILE_ERROR_BYTES] = "out of memory";
    if (!c->changed[CREDENTIALS_SHARDS] || (!has_file && !o->cluster_enabled))
        return;
    struct shard_map *map = allocator_zalloc(&c->loop->allocator, sizeof *map);
    if (map != NULL && !has_file) {
        shard_map_init_whole(map, o->cluster);
    } else if (map == NULL || !shards_file_read(map, text, o->shard, error)) {
        allocator_free(&c->loop->allocator, map);
        c->changed[CREDENTIALS_SHARDS] = refuse(c, CREDENTIALS_SHARDS, "%s", error);
        return;
    }
    allocator_free(&c->loop->allocator, c->shards);
    c->shards = map;
}

static void load_bootstrap(struct credentials *c, struct bytes text)
{
    const enum credentials_file file = CREDENTIALS_BOOTSTRAP;
    uint64_t nodes = 0;
    if (!c->changed[file] || path_of(c->loop->options, file)[0] == '\0')
        return;
    while (text.size > 0 && text.data[text.size - 1] <= ' ')
        text.size--;
    if (bytes_parse_u64(text, &nodes) && nodes >= 1 && nodes <= MEMBERS_MAX)
        c->bootstrap_expect = (uint16_t)nodes;
    else
        c->changed[file] =
            refuse(c, file, "expected the number of nodes, from 1 to %u", MEMBERS_MAX);
}

/* Returns false if the content of a file cannot be used. */
static bool note_validity(struct credentials *c)
{
    c->loop->credentials_invalid = false;
    for (size_t i = 0; i < CREDENTIALS_FILES; i++)
        c->loop->credentials_invalid = c->loop->credentials_invalid || c->invalid[i];
    return !c->loop->credentials_invalid;
}

/* Reads the files that have changed. Returns false if one is invalid. While the node runs, it keeps the old
 * content of this one, and takes the others. */
static bool load(struct credentials *c)
{
    struct buffer texts[CREDENTIALS_FILES];
    bool runs = c->loop->node != NULL;
    for (size_t i = 0; i < CREDENTIALS_FILES; i++)
        buffer_init(&texts[i], &c->loop->allocator);
    if (read_files(c, texts) || runs)
        load_access(c, texts);
    if (c->access_read || runs) {
        load_certificate(c);
        load_shards(c, buffer_bytes(&texts[CREDENTIALS_SHARDS]));
        load_bootstrap(c, buffer_bytes(&texts[CREDENTIALS_BOOTSTRAP]));
    }
    for (size_t i = 0; i < CREDENTIALS_FILES; i++) {
        bool of_tls = i >= CREDENTIALS_CERTIFICATE && i <= CREDENTIALS_CA;
        bool renewed = of_tls ? c->clients != NULL : c->changed[i];
        c->invalid[i] = c->invalid[i] && !renewed;
        close_text(&texts[i]);
    }
    return note_validity(c);
}

/* --- taking effect -------------------------------------------------------------------------- */

/* True if the link may stay: its key, or having none, is still valid. Early in a handshake, the key is not
 * chosen yet. */
static bool link_is_valid(const struct loop *l, const struct conn *c)
{
    const struct tls *t = c->socket.tls;
    if (t == NULL)
        return !l->peers_need_password;
    return tls_key_is_valid(t) || bytes_are_zero(bytes_of(t->identity, TLS_IDENTITY_BYTES));
}

static void close_invalid_links(struct loop *l)
{
    list_for_each (item, &l->conns) {
        struct conn *c = container_of(item, struct conn, all);
        bool shakes_hands = c->socket.tls != NULL && c->socket.tls->side == TLS_PEER;
        if ((c->kind != CONN_PEER && !shakes_hands) || link_is_valid(l, c))
            continue;
        if (c->link != NULL)
            link_fail(c->link, "the password has changed (--password-file)");
        conn_close(c);
    }
}

/* docker-compose takes the password file from a variable. In another terminal, this may not be set, and
 * the node would start without its password. So it keeps a note in its data directory. Returns false if
 * there is no such directory. */
static bool name_note(const struct options *o, char note[NOTE_BYTES])
{
    int size = snprintf(note, NOTE_BYTES, "%s/.had-password", o->data_dir);
    return o->data_dir[0] != '\0' && size < NOTE_BYTES;
}

static void note_password(const struct loop *l)
{
    char note[NOTE_BYTES];
    if (!name_note(l->options, note))
        return;
    int file = l->peers_need_password ? open(note, O_WRONLY | O_CREAT | O_CLOEXEC, 0640) : -1;
    if (file >= 0)
        close(file);
    else if (!l->peers_need_password) /* on purpose: see has_lost_password() */
        unlink(note);
}

static void apply_access(struct credentials *c)
{
    struct loop *l = c->loop;
    access_replace(&l->node->clients, &c->users);
    c->users = (struct users){0};
    c->access_read = false;
    l->peers_need_password = c->passwords.count > 0 && !c->passwords.none;
    l->dials_with_password = c->passwords.count > 0 && !c->passwords.none_first;
    note_password(l);
}

static void apply_certificate(struct credentials *c)
{
    struct loop *l = c->loop;
    uint64_t now_s = loop_now(l).wall_ms / 1000;
    bool early = tls_is_early(c->clients, now_s);
    if (early || tls_expiry_s(c->clients) <= now_s)
        log_write(&l->log, LOG_LEVEL_WARN,
                  "the certificate \"%s\" %s: clients refuse to connect with TLS",
                  l->options->tls_cert, early ? "is not valid yet" : "has expired");
    SSL_CTX_free(l->tls.clients);
    l->tls.clients = c->clients;
    io_set_certificate(&l->io, l->tls.clients);
    c->clients = NULL;
}

/* A script that has paused must find its keys until it ends, so the map waits for that. */
static void apply_shards(struct credentials *c)
{
    struct clients *clients = &c->loop->node->clients;
    if (c->shards == NULL || clients->script_session != NULL)
        return;
    migration_use_file(clients, c->shards, loop_now(c->loop));
    c->shards = NULL;
}

static void apply_bootstrap(struct credentials *c)
{
    struct node *n = c->loop->node;
    if (c->bootstrap_expect == 0)
        return;
    n->replica.config.bootstrap_expect = c->bootstrap_expect;
    n->mesh.election.quorum.is_stale = n->mesh.election.due = true;
    c->bootstrap_expect = 0;
}

/* The bus always uses TLS. Without a password, and for the line "none", its key is zeros. */
static bool derive_for_bus(struct credentials *c)
{
    const struct passwords *p = &c->passwords;
    memset(c->bus_keys, 0, sizeof c->bus_keys);
    for (uint32_t i = 0; i < p->count; i++) {
        if (!tls_derive(&c->loop->bus_tls, p->list[i], BUS_KEY_NAME,
                        &c->bus_keys[i + p->none_first]))
            return false;
    }
    return true;
}

static void apply_bus_keys(const struct credentials *c)
{
    struct tls_shared *tls = &c->loop->bus_tls;
    memcpy(tls->keys, c->bus_keys, sizeof tls->keys);
    tls->key_count = c->passwords.count + (c->passwords.none || c->passwords.count == 0);
    tls->waits = false;
}

/* Runs in a thread. Meanwhile, the event loop only reads the old keys. */
static void derive(uv_work_t *work)
{
    struct credentials *c = container_of(work, struct credentials, work);
    c->derived = c->loop->options->shards_file[0] == '\0' || derive_for_bus(c);
    for (uint32_t i = 0; i < c->passwords.count; i++)
        c->derived = c->derived && tls_derive(&c->loop->tls, c->passwords.list[i],
                                              c->loop->options->cluster, &c->keys[i]);
}

static void on_derived(uv_work_t *work, int status)
{
    struct credentials *c = container_of(work, struct credentials, work);
    struct loop *l = c->loop;
    c->deriving = false;
    if (status != 0 || !c->derived) {
        log_write(&l->log, LOG_LEVEL_ERROR,
                  "out of memory: the peers' new password does not take effect");
        l->tls.waits = l->tls.key_count == 0;
        memset(c->seen, 0, sizeof c->seen); /* try again */
        return;
    }
    memcpy(l->tls.keys, c->keys, sizeof c->keys);
    l->tls.key_count = c->passwords.count;
    l->tls.waits = false;
    apply_bus_keys(c);
    if (l->node != NULL)
        close_invalid_links(l);
}

static void start_deriving(struct credentials *c)
{
    c->deriving = uv_queue_work(&c->loop->uv, &c->work, derive, on_derived) == 0;
    if (!c->deriving)
        memset(c->seen, 0, sizeof c->seen); /* try again */
    else if (c->loop->tls.key_count == 0)
        c->loop->tls.waits = true; /* otherwise handshakes go on with the old keys */
}

/* --- safe by default ------------------------------------------------------------------------ */

/* True if the host publishes the port of this container to itself only. Outside of a container, --bind
 * alone decides: KV_PUBLISH may still be set from a docker-compose command. */
static bool is_published_locally(const struct options *o)
{
    return options_is_loopback(o->publish) && runs_in_container();
}

bool credentials_are_open(const struct loop *l)
{
    const struct options *o = l->options;
    const struct clients *clients = &l->node->clients;
    const struct user *standard = clients->users.standard;
    if (standard->nopass && acl_protection_of(standard, &clients->commands) == ACL_PROTECTED)
        return false;
    return !clients->users.closed && !options_bind_only_loopback(o) && !is_published_locally(o);
}

#define EXPOSED_TEXT "cannot start: other machines could %s without a password. "
#define CONTAINER_WAYS_TEXT                                                                        \
    "set a password with KV_PASSWORD_FILE; publish the port on this machine only, with -p "        \
    "127.0.0.1:8080:8080 -e KV_PUBLISH=127.0.0.1; or leave the node open on purpose, with "        \
    "KV_PASSWORD_FILE=none"

/* A single node probably replaces a Redis. So the first line names the setting of Redis, and where to write it. */
static void advise_as_redis(const struct options *o, const struct log *log, const char *danger)
{
    if (o->has_arguments)
        log_write(log, LOG_LEVEL_ERROR,
                  EXPOSED_TEXT "Add --requirepass PASSWORD to the arguments of the server; or, if "
                               "only your own programs can reach it, add --protected-mode no",
                  danger);
    else
        log_write(log, LOG_LEVEL_ERROR,
                  EXPOSED_TEXT "Add the line \"command: redis-server --requirepass PASSWORD\" to "
                               "the service; or, if only your own programs can reach it, "
                               "\"command: redis-server --protected-mode no\"",
                  danger);
    if (!o->stands_for_redis)
        log_write(log, LOG_LEVEL_ERROR, "with the options of simple-kv: " CONTAINER_WAYS_TEXT);
}

/* Returns false if other machines could use the node without a password, and no option allows it. */
static bool is_private(const struct credentials *c)
{
    const struct options *o = c->loop->options;
    const struct log *log = &c->loop->log;
    bool http_only = options_bind_only_loopback(o);
    if (c->protection == ACL_PROTECTED || c->passwords.none || options_are_open(o) ||
        o->is_unprotected || o->needs_no_password || is_published_locally(o) ||
        (http_only && (o->http_port == 0 || options_is_loopback(o->http_bind))))
        return true;
    const char *danger = http_only ? "read the node's state" : "read and change all data";
    /* protected-mode no has no effect beside a password file, even if that is /dev/null. */
    bool is_single = o->peer_count == 0 && o->discover[0] == '\0' && o->password_file[0] == '\0' &&
                     o->client_password_file[0] == '\0';
    if (is_single && (o->stands_for_redis || runs_in_container())) {
        advise_as_redis(o, log, danger);
    } else if (runs_in_container()) {
        log_write(log, LOG_LEVEL_ERROR, EXPOSED_TEXT "Do one of these: " CONTAINER_WAYS_TEXT,
                  danger);
        log_write(log, LOG_LEVEL_ERROR,
                  "with an older docker-compose.yml, add this line below "
                  "\"environment:\" of each node: KV_PUBLISH: ${KV_PUBLISH:-127.0.0.1}");
    } else {
        log_write(
            log, LOG_LEVEL_ERROR,
            EXPOSED_TEXT
            "Do one of these: set a "
            "password with --password-file FILE (./kv-cli.sh secret FILE creates one); accept only "
            "this machine, with %s 127.0.0.1; or leave the node open on purpose, with "
            "--password-file none",
            danger, http_only ? "--http-bind" : "--bind");
    }
    if (path_of(o, CREDENTIALS_ACL)[0] != '\0' || o->user_lines_bytes > 0)
        log_write(log, LOG_LEVEL_ERROR,
                  "the ACL protects the node only with \"user default off\", or with a password "
                  "for the user \"default\"");
    return false;
}

/* Returns true if the node had a password before, and none of its settings says that it is to have none. */
static bool has_lost_password(const struct credentials *c)
{
    char note[NOTE_BYTES];
    if (c->passwords.count > 0 || c->passwords.none || options_are_open(c->loop->options) ||
        c->loop->options->is_unprotected || !name_note(c->loop->options, note) ||
        access(note, F_OK) != 0)
        return false;
    log_write(&c->loop->log, LOG_LEVEL_ERROR,
              "cannot start: this node had a password, and has none now. Set --password-file "
              "(KV_PASSWORD_FILE) again; or, to go on without a password, name a file there that "
              "contains the word none");
    return true;
}

/* --- the life of the credentials ------------------------------------------------------------ */

/* The password opens everything, and the key lets others pose as this node. */
static void warn_if_exposed(const struct credentials *c, enum credentials_file file)
{
    struct stat status;
    const char *path = path_of(c->loop->options, file);
    if (c->changed[file] && path[0] != '\0' && stat(path, &status) == 0 &&
        (status.st_mode & S_IRWXO) != 0 && !runs_in_container())
        log_write(
            &c->loop->log, LOG_LEVEL_WARN,
            "every user of this machine can open the file %s \"%s\"; protect it with chmod 600",
            OPTION_NAMES[file], path);
}

static void log_changes(const struct credentials *c)
{
    char names[CREDENTIALS_FILES * sizeof ", --client-password-file"] = "";
    size_t used = 0;
    for (size_t i = 0; i < CREDENTIALS_FILES; i++) {
        if (c->changed[i])
            used += (size_t)snprintf(names + used, sizeof names - used, "%s%s",
                                     used == 0 ? "" : ", ", OPTION_NAMES[i]);
    }
    if (used > 0)
        log_write(&c->loop->log, LOG_LEVEL_INFO, "using the new content of %s", names);
    warn_if_exposed(c, CREDENTIALS_PASSWORD);
    warn_if_exposed(c, CREDENTIALS_CLIENT_PASSWORD);
    warn_if_exposed(c, CREDENTIALS_KEY);
}

bool credentials_open(struct credentials *c, struct loop *l)
{
    c->loop = l;
    for (size_t i = 0; i < CREDENTIALS_ACCESS_FILES; i++)
        buffer_init(&c->texts[i], &l->allocator);
    if (!tls_shared_init(&l->tls) || !tls_shared_init(&l->bus_tls)) {
        log_write(&l->log, LOG_LEVEL_ERROR, "cannot start: out of memory");
        return false;
    }
    if (getrandom(c->unknown_password, sizeof c->unknown_password, 0) !=
        sizeof c->unknown_password) {
        log_write(&l->log, LOG_LEVEL_ERROR, "cannot start: no random numbers: %s", strerror(errno));
        return false;
    }
    if (!load(c) || has_lost_password(c) || !is_private(c))
        return false;
    l->tls.waits = l->bus_tls.waits = c->passwords.count > 0;
    if (has_unknown_password(c))
        log_write(&l->log, LOG_LEVEL_INFO,
                  "only clients have a password, so no other node can join; "
                  "for a cluster, give all nodes the same --password-file");
    warn_if_exposed(c, CREDENTIALS_PASSWORD);
    warn_if_exposed(c, CREDENTIALS_CLIENT_PASSWORD);
    warn_if_exposed(c, CREDENTIALS_KEY);
    for (size_t i = 0; i < CREDENTIALS_FILES; i++) {
        if (credentials_is_pipe(path_of(l->options, (enum credentials_file)i)))
            log_write(&l->log, LOG_LEVEL_WARN,
                      "%s is a pipe: the node does not notice changes of passwords, users and "
                      "certificates until it is started again",
                      OPTION_NAMES[i]);
    }
    return true;
}

/* The peers need new keys after a change of their password, and if rules now protect a node that had none. */
static void apply_changed_access(struct credentials *c, bool password_has_changed)
{
    const bool had_password = c->loop->peers_need_password;
    if (c->access_read)
        apply_access(c);
    if (password_has_changed || had_password != c->loop->peers_need_password)
        start_deriving(c);
}

/* Reads only the ACL file, so that it also works while a thread uses the text of the password file. */
static bool reread_acl(struct credentials *c, const char *path, struct buffer *text)
{
    struct buffer texts[CREDENTIALS_FILES]; /* borrowed */
    memset(c->changed, 0, sizeof c->changed);
    memset(c->seen[CREDENTIALS_ACL], 0, sizeof c->seen[CREDENTIALS_ACL]);
    c->changed[CREDENTIALS_ACL] = true;
    int error = credentials_read_file(path, text);
    if (error != 0) {
        refuse_unreadable(c, CREDENTIALS_ACL, error);
        return false;
    }
    SHA256(buffer_bytes(text).data, buffer_size(text), c->seen[CREDENTIALS_ACL]);
    memcpy(texts, c->texts, sizeof c->texts);
    texts[CREDENTIALS_ACL] = *text;
    return read_access(c, texts);
}

/* ACL LOAD */
static bool load_acl_now(void *owner, char error[ACCESS_ERROR_BYTES])
{
    struct credentials *c = owner;
    const char *path = path_of(c->loop->options, CREDENTIALS_ACL);
    struct buffer text;
    if (credentials_is_pipe(path)) {
        snprintf(error, ACCESS_ERROR_BYTES, "it is a pipe, which the node can read only once");
        return false;
    }
    buffer_init(&text, &c->loop->allocator);
    const bool is_read = c->access_read = reread_acl(c, path, &text);
    if (is_read) {
        close_text(&c->texts[CREDENTIALS_ACL]);
        buffer_move(&c->texts[CREDENTIALS_ACL], &text);
        apply_changed_access(c, false);
        log_changes(c);
    } else {
        snprintf(error, ACCESS_ERROR_BYTES, "%.*s", (int)ACCESS_ERROR_BYTES - 1, c->reason);
    }
    close_text(&text);
    c->invalid[CREDENTIALS_ACL] = !is_read;
    note_validity(c);
    return is_read;
}

void credentials_begin(struct credentials *c)
{
    const char *acl_path = path_of(c->loop->options, CREDENTIALS_ACL);
    c->loop->node->clients.acl_file =
        (struct acl_file){.path = acl_path[0] == '\0' ? NULL : acl_path,
                          .all_channels = c->loop->options->acl_all_channels,
                          .load = load_acl_now,
                          .owner = c};
    apply_access(c);
    apply_shards(c);
    apply_bootstrap(c);
    if (c->clients != NULL)
        apply_certificate(c);
    if (c->loop->tls.waits)
        start_deriving(c);
    else
        apply_bus_keys(c);
}

/* Half a line of the users file could lack its prefixes, and its user could then access all keys. Half a line of
 * the ACL file could lack the rules that take rights away. */
static bool may_be_half_written(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 && llabs((long long)(time(NULL) - status.st_mtime)) <= 1;
}

void credentials_tick(struct credentials *c, bool now)
{
    uint64_t mono_ms = uv_now(&c->loop->uv);
    apply_shards(c);
    if (now)
        c->checked_mono_ms = 0;
    if (c->deriving ||
        (c->checked_mono_ms != 0 && mono_ms - c->checked_mono_ms < CREDENTIALS_CHECK_MS))
        return;
    if (c->checked_mono_ms != 0 &&
        (may_be_half_written(path_of(c->loop->options, CREDENTIALS_USERS)) ||
         may_be_half_written(path_of(c->loop->options, CREDENTIALS_ACL)) ||
         may_be_half_written(path_of(c->loop->options, CREDENTIALS_SHARDS))))
        return;
    c->checked_mono_ms = mono_ms;
    for (size_t i = 0; i < CREDENTIALS_FILES; i++) {
        if (credentials_is_pipe(path_of(c->loop->options, (enum credentials_file)i)))
            return;
    }
    load(c);
    apply_changed_access(c, c->changed[CREDENTIALS_PASSWORD]);
    if (c->clients != NULL)
        apply_certificate(c);
    apply_shards(c);
    apply_bootstrap(c);
    log_changes(c);
}

void credentials_close(struct credentials *c)
{
    for (size_t i = 0; i < CREDENTIALS_ACCESS_FILES; i++)
        close_text(&c->texts[i]);
    users_close(&c->users);
    allocator_free(&c->loop->allocator, c->shards);
    SSL_CTX_free(c->clients);
    tls_shared_close(&c->loop->tls);
    tls_shared_close(&c->loop->bus_tls);
    OPENSSL_cleanse(c->bus_keys, sizeof c->bus_keys);
}
