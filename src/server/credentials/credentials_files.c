/* Reads the files, notices which have changed, and logs what is wrong with them. */
#include "credentials_internal.h"

#include "../os/container.h"

#include <errno.h>
#include <openssl/crypto.h>
#include <openssl/sha.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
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

#define UNUSABLE_TEXT "%s has changed, but cannot be used: %s; the node keeps its old content"

bool credentials_is_null_device(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 && S_ISCHR(status.st_mode) && status.st_rdev == makedev(1, 3);
}

const char *credentials_path(const struct options *o, enum credentials_file file)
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
    return open || credentials_is_null_device(paths[file]) ? "" : paths[file];
}

bool credentials_refuse(struct credentials *c, enum credentials_file file, const char *format, ...)
{
    struct loop *l = c->loop;
    char *reason = c->reason;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(reason, sizeof c->reason, format, arguments);
    va_end(arguments);
    c->invalid[file] = true;
    c->refused = file;
    if (l->node == nullptr && file == CREDENTIALS_CLIENT_PASSWORD &&
        credentials_path(l->options, file)[0] == '\0')
        log_write(&l->log, LOG_LEVEL_ERROR, "cannot start: requirepass: %s", reason);
    else if (l->node == nullptr && file == CREDENTIALS_ACL &&
             credentials_path(l->options, file)[0] == '\0')
        log_write(&l->log, LOG_LEVEL_ERROR, "cannot start: %s", reason);
    else if (l->node == nullptr)
        log_write(&l->log, LOG_LEVEL_ERROR, "cannot start: %s \"%s\": %s", OPTION_NAMES[file],
                  credentials_path(l->options, file), reason);
    else if (c->changed[file])
        log_write(&l->log, LOG_LEVEL_WARN, UNUSABLE_TEXT, OPTION_NAMES[file], reason);
    else /* the next check finds the same */
        notice_warn_once(&l->node->replica.notices, uv_now(&l->uv), nullptr, UNUSABLE_TEXT,
                         OPTION_NAMES[file], reason);
    return false;
}

/* --- reading -------------------------------------------------------------------------------- */

bool credentials_is_pipe(const char *path)
{
    struct stat status;
    return path[0] != '\0' && stat(path, &status) == 0 && S_ISFIFO(status.st_mode);
}

int credentials_read_file(const char *path, struct buffer *text)
{
    FILE *file = path[0] == '\0' ? nullptr : fopen(path, "re");
    if (file == nullptr)
        return path[0] == '\0' ? 0 : -errno;
    uint8_t *room = buffer_reserve(text, ACCESS_FILE_BYTES_MAX + 1);
    size_t size = room == nullptr ? 0 : fread(room, 1, ACCESS_FILE_BYTES_MAX + 1, file);
    int error = room == nullptr ? -ENOMEM : ferror(file) ? -errno : 0;
    fclose(file);
    if (error == 0 && size > ACCESS_FILE_BYTES_MAX)
        return -EFBIG;
    if (error == 0)
        buffer_added(text, size);
    return error;
}

void credentials_close_text(struct buffer *text)
{
    if (buffer_size(text) > 0)
        OPENSSL_cleanse(text->data + text->start, buffer_size(text));
    buffer_close(text);
}

static void refuse_unreadable(struct credentials *c, enum credentials_file file, int error)
{
    if (error == -EACCES)
        credentials_refuse(c, file,
                           "%s; user ID %u, as which the node runs, must be able to read it",
                           strerror(-error), (unsigned)getuid());
    else
        credentials_refuse(c, file, "%s%s", strerror(-error),
                           file == CREDENTIALS_PASSWORD && error == -ENOENT
                               ? "; kv-cli secret FILE creates one"
                               : "");
}

/* A mount of a single file keeps the old one after `mv` or `sed -i`. Only there can a path name a file without links. */
static bool is_replaced_under_mount(struct credentials *c, enum credentials_file file)
{
    struct stat status;
    if (lstat(credentials_path(c->loop->options, file), &status) != 0 || !S_ISREG(status.st_mode))
        return false;
    c->had_links[file] |= status.st_nlink > 0;
    return c->had_links[file] && status.st_nlink == 0;
}

bool credentials_read_option(struct credentials *c, enum credentials_file file, struct buffer *text)
{
    if (is_replaced_under_mount(c, file) && c->loop->node != nullptr)
        return credentials_refuse(c, file,
                                  "it was replaced or deleted on the host, and a container sees "
                                  "the new file only after a restart");
    const int error = credentials_read_file(credentials_path(c->loop->options, file), text);
    if (error != 0)
        refuse_unreadable(c, file, error);
    return error == 0;
}

bool credentials_read_files(struct credentials *c, struct buffer texts[CREDENTIALS_FILES])
{
    bool complete = true;
    for (size_t i = 0; i < CREDENTIALS_FILES; i++) {
        uint8_t digest[USER_DIGEST_BYTES] = {};
        c->changed[i] = false;
        const bool is_read = credentials_read_option(c, (enum credentials_file)i, &texts[i]);
        if (is_read)
            SHA256(buffer_bytes(&texts[i]).data, buffer_size(&texts[i]), digest);
        complete = complete && is_read;
        c->changed[i] = is_read && memcmp(c->seen[i], digest, sizeof digest) != 0;
        memcpy(c->seen[i], digest, sizeof digest); /* a missing file may come back unchanged */
    }
    return complete;
}

/* --- the log -------------------------------------------------------------------------------- */

/* The password opens everything, and the key lets others pose as this node. */
static void warn_if_exposed(const struct credentials *c, enum credentials_file file)
{
    struct stat status;
    const char *path = credentials_path(c->loop->options, file);
    if (c->changed[file] && path[0] != '\0' && stat(path, &status) == 0 &&
        (status.st_mode & S_IRWXO) != 0 && !runs_in_container())
        log_write(
            &c->loop->log, LOG_LEVEL_WARN,
            "every user of this machine can open the file %s \"%s\"; protect it with chmod 600",
            OPTION_NAMES[file], path);
}

static void warn_of_exposed_files(const struct credentials *c)
{
    warn_if_exposed(c, CREDENTIALS_PASSWORD);
    warn_if_exposed(c, CREDENTIALS_CLIENT_PASSWORD);
    warn_if_exposed(c, CREDENTIALS_KEY);
}

void credentials_log_changes(const struct credentials *c)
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
    warn_of_exposed_files(c);
}

void credentials_warn_of_files(const struct credentials *c)
{
    const struct loop *l = c->loop;
    warn_of_exposed_files(c);
    for (size_t i = 0; i < CREDENTIALS_FILES; i++) {
        if (credentials_is_pipe(credentials_path(l->options, (enum credentials_file)i)))
            log_write(&l->log, LOG_LEVEL_WARN,
                      "%s is a pipe: the node does not notice changes of passwords, users and "
                      "certificates until it is started again",
                      OPTION_NAMES[i]);
    }
}
