/* Safe by default: a node does not start without a password if other machines can reach it, or if it had one before. */
#include "credentials_internal.h"

#include "../os/container.h"
#include "../os/far_clients.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#define NOTE_BYTES       4096
#define NOTE_OF_PASSWORD ".had-password"
#define NOTE_OF_REPLACED ".replaced-users"

/* --- other machines ------------------------------------------------------------------------- */

bool credentials_are_open(const struct loop *l)
{
    const struct options *o = l->options;
    const struct clients *clients = &l->node->clients;
    const struct user *standard = clients->users.standard;
    if (standard->nopass && acl_protection_of(standard, &clients->commands) == ACL_PROTECTED)
        return false;
    /* A password that a command has set does not keep peers out of a cluster. */
    bool is_closed =
        clients->users.closed_by_files || (clients->users.closed && !l->node->replica.has_peers);
    return !is_closed && !options_bind_only_loopback(o) && !far_clients_are_unpublished(o);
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

bool credentials_are_private(const struct credentials *c)
{
    const struct options *o = c->loop->options;
    const struct log *log = &c->loop->log;
    bool http_only = options_bind_only_loopback(o);
    if (c->protection == ACL_PROTECTED || c->passwords.none || options_are_open(o) ||
        o->is_unprotected || o->needs_no_password || far_clients_are_unpublished(o) ||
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
    } else {
        log_write(
            log, LOG_LEVEL_ERROR,
            EXPOSED_TEXT
            "Do one of these: set a "
            "password with --password-file FILE (kv-cli secret FILE creates one); accept only "
            "this machine, with %s 127.0.0.1; or leave the node open on purpose, with "
            "--password-file none",
            danger, http_only ? "--http-bind" : "--bind");
    }
    if (credentials_path(o, CREDENTIALS_ACL)[0] != '\0' || o->user_lines_bytes > 0)
        log_write(log, LOG_LEVEL_ERROR,
                  "the ACL protects the node only with \"user default off\", or with a password "
                  "for the user \"default\"");
    return false;
}

/* --- a lost password ------------------------------------------------------------------------ */

/* docker-compose takes the password file from a variable. In another terminal, this may not be set, and
 * the node would start without its password. So it keeps a note in its data directory. Returns false if
 * there is no such directory. */
static bool name_note(const struct options *o, const char *name, char note[NOTE_BYTES])
{
    int size = snprintf(note, NOTE_BYTES, "%s/%s", o->data_dir, name);
    return o->data_dir[0] != '\0' && size < NOTE_BYTES;
}

void credentials_note_password(const struct loop *l)
{
    char note[NOTE_BYTES];
    if (!name_note(l->options, NOTE_OF_PASSWORD, note))
        return;
    int file = l->peers_need_password ? open(note, O_WRONLY | O_CREAT | O_CLOEXEC, 0640) : -1;
    if (file >= 0)
        close(file);
    else if (!l->peers_need_password) /* on purpose: see credentials_have_lost_password() */
        unlink(note);
}

bool credentials_have_lost_password(const struct credentials *c)
{
    char note[NOTE_BYTES];
    if (c->passwords.count > 0 || c->passwords.none || options_are_open(c->loop->options) ||
        c->loop->options->is_unprotected || !name_note(c->loop->options, NOTE_OF_PASSWORD, note) ||
        access(note, F_OK) != 0)
        return false;
    log_write(&c->loop->log, LOG_LEVEL_ERROR,
              "cannot start: this node had a password, and has none now. Set --password-file "
              "(KV_PASSWORD_FILE) again; or, to go on without a password, name a file there that "
              "contains the word none");
    return true;
}

/* --- replaced passwords --------------------------------------------------------------------- */

void credentials_keep_replaced(void *owner, struct bytes names)
{
    const struct loop *l = ((struct credentials *)owner)->loop;
    char note[NOTE_BYTES];
    if (!name_note(l->options, NOTE_OF_REPLACED, note))
        return;
    if (names.size == 0) {
        unlink(note);
        return;
    }
    /* The old names stay until the new ones are there. */
    int file = open(note, O_WRONLY | O_CREAT | O_CLOEXEC, 0640);
    if (file < 0 || write(file, names.data, names.size) != (ssize_t)names.size ||
        ftruncate(file, (off_t)names.size) != 0)
        log_write(&l->log, LOG_LEVEL_WARN,
                  "cannot write \"%s\": %s; after a restart, replaced passwords may work until the "
                  "node has joined",
                  note, strerror(errno));
    if (file >= 0)
        close(file);
}

void credentials_read_replaced(const struct loop *l, struct buffer *names)
{
    char note[NOTE_BYTES];
    if (name_note(l->options, NOTE_OF_REPLACED, note))
        (void)credentials_read_file(note, names);
}
