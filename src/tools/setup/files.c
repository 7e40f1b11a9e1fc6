/* Reads and writes the configuration and the secrets. Each file appears whole or not at all. */
#define _GNU_SOURCE /* realpath, F_OFD_GETLK */
#include "setup.h"

#include "kv/base/check.h"
#include "kv/client/users.h"

#include <fcntl.h>
#include <grp.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define SETUP_DIR_BYTES 160u /* so that each path fits into a line of the configuration */

static int fail_at_path(const struct setup *s, const char *verb, const char *path)
{
    const int error = errno;
    return tool_fail(s->tool, STATUS_FAILED, "cannot %s %s: %s%s", verb, path, strerror(error),
                     error == EACCES ? "; use sudo" : "");
}

int setup_read_file(struct setup *s, const char *path, const char **text)
{
    FILE *file = fopen(path, "re");
    *text = "";
    if (file == NULL)
        return errno == ENOENT ? 0 : fail_at_path(s, "read", path);
    char *room = setup_allocate(s, ACCESS_FILE_BYTES_MAX + 2);
    errno = EFBIG;
    room[fread(room, 1, ACCESS_FILE_BYTES_MAX + 1, file)] = '\0';
    const int status = feof(file) ? 0 : fail_at_path(s, "read", path);
    fclose(file);
    *text = room;
    return status;
}

const char *setup_path(struct setup *s, const char *name)
{
    return setup_text(s, "%s/%s", s->home, name);
}

/* A missing --dir gets the path that it will have, so that a repeated command finds the same. */
static int choose_home(struct setup *s)
{
    char real[PATH_MAX];
    if (s->dir == NULL || realpath(s->dir, real) != NULL) {
        s->home = setup_text(s, "%s", s->dir == NULL ? "/etc/simple-kv" : real);
        return 0;
    }
    size_t end = strlen(s->dir);
    while (end > 0 && s->dir[end - 1] == '/')
        end--;
    size_t start = end;
    while (start > 0 && s->dir[start - 1] != '/')
        start--;
    if (realpath(setup_text(s, "%.*s.", (int)start, s->dir), real) == NULL)
        return fail_at_path(s, "create", s->dir);
    s->home =
        setup_text(s, "%s/%.*s", real[1] == '\0' ? "" : real, (int)(end - start), s->dir + start);
    return 0;
}

/* path: NULL = the defaults. Returns NULL, or what is wrong. */
static const char *parse_config(struct setup *s, const char *path, struct options *o)
{
    char *error = setup_allocate(s, OPTIONS_ERROR_BYTES), flag[PATH_MAX];
    char *argv[] = {(char[]){"simple-kv"}, path != NULL ? flag : NULL, NULL};
    snprintf(flag, sizeof flag, "--config=%s", path != NULL ? path : "");
    return options_parse(o, path != NULL ? 2 : 1, argv, (char *[]){NULL}, error,
                         OPTIONS_ERROR_BYTES) == 0
               ? NULL
               : error;
}

static int load_password(struct setup *s)
{
    const bool is_set = s->old.password_file[0] != '\0';
    const char *path = is_set ? s->old.password_file : setup_path(s, SETUP_SECRET_FILE);
    if (options_are_open(&s->old))
        return tool_fail(s->tool, STATUS_FAILED,
                         "the cluster needs a password; remove `password-file = none` from %s",
                         s->config);
    if (!upstream_read_password_file(path, s->old_password))
        return !is_set && errno == ENOENT ? 0 : fail_at_path(s, "read", path);
    return strlen(s->old_password) >= ACCESS_PASSWORD_BYTES_MIN
               ? 0
               : tool_fail(s->tool, STATUS_FAILED,
                           "%s has no password of at least %u characters; remove the file, and the "
                           "setting password-file",
                           path, ACCESS_PASSWORD_BYTES_MIN);
}

/* The one that the node has or will get. */
static const char *choose_data_dir(struct setup *s)
{
    const char *of_image = getenv("KV_DATA_DIR");
    if (s->old.data_dir[0] != '\0')
        return s->old.data_dir;
    if (s->dir == NULL)
        return "/var/lib/simple-kv";
    return of_image != NULL && of_image[0] == '/' ? of_image : setup_path(s, "data");
}

static bool is_data_dir_in_use(struct setup *s)
{
    struct flock lock = {.l_type = F_WRLCK};
    const int file = open(setup_text(s, "%s/lock", s->data_dir), O_RDONLY | O_CLOEXEC);
    if (file < 0)
        return false;
    const bool is_in_use = fcntl(file, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    close(file);
    return is_in_use;
}

static void look_at_node(struct setup *s)
{
    const struct options *o = &s->old;
    const char *members;
    s->data_dir = choose_data_dir(s);
    s->has_met_members =
        setup_read_file(s, setup_text(s, "%s/members", s->data_dir), &members) != 0 ||
        members[strcspn(members, " =")] == ' ';
    s->is_correction = !s->has_met_members && o->peer_count > 0 && o->advertise.host[0] != '\0' &&
                       o->data_dir[0] != '\0' && o->backup_dir[0] != '\0';
    if (s->dir == NULL)
        local_node_find(&s->tool->local, &s->tool->candidates);
    s->node_runs = s->tool->local.has_read_service_file || is_data_dir_in_use(s);
}

int setup_load(struct setup *s)
{
    if (choose_home(s) != 0)
        return STATUS_FAILED;
    if (strlen(s->home) >= SETUP_DIR_BYTES || strpbrk(s->home, "#;\r\n") != NULL)
        return tool_misused(s->tool, "--dir takes a path of less than %u bytes, without # and ;",
                            SETUP_DIR_BYTES);
    s->config = setup_path(s, "simple-kv.conf");
    s->changes = "";
    if (setup_read_file(s, s->config, &s->text) != 0)
        return STATUS_FAILED;
    if (s->dir == NULL && (access(s->config, F_OK) != 0 || getgrnam("simple-kv") == NULL))
        return tool_fail(s->tool, STATUS_FAILED,
                         "the service simple-kv is not installed; install the package, or write "
                         "the files elsewhere with --dir DIR");
    const char *error = parse_config(s, s->text[0] != '\0' ? s->config : NULL, &s->old);
    /* Settings such as fsync need the data directory that the node has yet to get. */
    if (error != NULL && s->dir != NULL && config_value(s, "data-dir") == NULL &&
        parse_config(s, setup_as_file(s, setup_text(s, "%s\ndata-dir = /", s->text)), &s->old) ==
            NULL)
        s->old.data_dir[0] = '\0';
    else if (error != NULL)
        return tool_fail(s->tool, STATUS_FAILED, "correct %s first: %s", s->config, error);
    look_at_node(s);
    return load_password(s);
}

/* --- the plan --------------------------------------------------------------------------------- */

const struct planned_file *setup_planned_file(const struct setup *s, const char *path)
{
    for (size_t i = 0; i < s->file_count; i++) {
        if (strcmp(s->files[i].path, path) == 0)
            return &s->files[i];
    }
    return NULL;
}

int setup_plan_file(struct setup *s, const char *path, const char *text, mode_t mode)
{
    struct planned_file file = {.path = path, .text = text, .mode = mode};
    if (setup_read_file(s, path, &file.old_text) != 0)
        return STATUS_FAILED;
    CHECK(s->file_count < SETUP_FILES_MAX);
    if (strcmp(file.old_text, text) != 0 && setup_planned_file(s, path) == NULL)
        s->files[s->file_count++] = file;
    return 0;
}

int setup_plan_new_file(struct setup *s, const char *path, const char *text, mode_t mode)
{
    const int status = setup_plan_file(s, path, text, mode);
    const struct planned_file *file = setup_planned_file(s, path);
    if (file != NULL && file->old_text[0] != '\0' && !s->is_correction)
        return tool_fail(s->tool, STATUS_FAILED, "%s is not this cluster's; move the file away",
                         path);
    return status;
}

/* A file that exists keeps its owner and mode. One that only its owner may read belongs to the operator. */
static bool set_file_rights(const struct setup *s, int file, const char *path, mode_t mode)
{
    const struct group *service = s->dir == NULL ? getgrnam("simple-kv") : NULL;
    struct stat model;
    if (stat(path, &model) == 0)
        mode = model.st_mode & 0777;
    else if ((mode & S_IRGRP) == 0)
        return fchmod(file, mode) == 0;
    else if (stat(s->home, &model) != 0)
        return false;
    else if (service != NULL)
        model.st_gid = service->gr_gid;
    return (geteuid() != 0 || fchown(file, model.st_uid, model.st_gid) == 0) &&
           fchmod(file, mode) == 0;
}

static int write_whole_file(const struct setup *s, const char *path, mode_t mode, const char *text)
{
    char real[PATH_MAX], temporary[TOOL_UNFINISHED_BYTES];
    if (text[0] == '\0' && path != s->config)
        return unlink(path) == 0 ? 0 : fail_at_path(s, "remove", path);
    if (realpath(path, real) != NULL)
        path = real;
    snprintf(temporary, sizeof temporary, "%s.XXXXXX", path);
    const int file = mkstemp(temporary);
    if (file < 0)
        return fail_at_path(s, "write", path);
    const bool is_written = set_file_rights(s, file, path, mode) &&
                            dprintf(file, "%s", text) >= 0 && fsync(file) == 0 &&
                            rename(temporary, path) == 0;
    const int status = is_written ? 0 : fail_at_path(s, "write", path);
    close(file);
    if (!is_written)
        unlink(temporary);
    return status;
}

int setup_undo(struct setup *s)
{
    for (; s->file_count > 0; s->file_count--) {
        const struct planned_file *f = &s->files[s->file_count - 1];
        if (write_whole_file(s, f->path, f->mode, f->old_text) != 0)
            return STATUS_FAILED;
    }
    return 0;
}

static int write_plan(struct setup *s)
{
    if (mkdir(s->home, 0750) != 0 && errno != EEXIST)
        return fail_at_path(s, "create", s->home);
    for (size_t i = 0; i < s->file_count; i++) {
        if (write_whole_file(s, s->files[i].path, s->files[i].mode, s->files[i].text) != 0) {
            s->file_count = i;
            setup_undo(s);
            return STATUS_FAILED;
        }
    }
    return 0;
}

static void show_plan(const struct setup *s)
{
    if (s->file_count == 0)
        tool_say("%s needs no change.", s->config);
    for (const struct planned_file *f = s->files; f < s->files + s->file_count; f++) {
        if (f->path == s->config)
            tool_say("%s in %s:\n\n%s", s->is_trial ? "Would set" : "Set", f->path, s->changes);
        else if (f->text[0] == '\0')
            tool_say("%s %s", s->is_trial ? "Would remove" : "Removed", f->path);
        else if (f->old_text[0] == '\0')
            tool_say("%s %s", s->is_trial ? "Would create" : "Created", f->path);
        else
            tool_say("%s %s", s->is_trial ? "Would replace" : "Replaced", f->path);
    }
}

int setup_save(struct setup *s)
{
    const char *error = parse_config(s, setup_as_file(s, s->text), &s->planned);
    if (error != NULL)
        return tool_fail(s->tool, STATUS_FAILED,
                         "the new settings do not fit into %s; nothing was changed: %s", s->config,
                         error);
    int status = setup_check_ports(s);
    status = status != 0 ? status : setup_plan_file(s, s->config, s->text, 0644);
    status = status != 0 || s->is_trial ? status : write_plan(s);
    if (status == 0)
        show_plan(s);
    return status;
}
