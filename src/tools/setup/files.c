/* Reads and writes the configuration and the secrets. Each file appears whole or not at all. */
#include "setup.h"

#include "kv/base/check.h"
#include "kv/client/users.h"

#include <grp.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

int setup_fail_at_path(const struct setup *s, const char *verb, const char *path)
{
    const int error = errno;
    return tool_fail(s->tool, STATUS_FAILED, "cannot %s %s: %s%s", verb, path, strerror(error),
                     error == EACCES ? "; use sudo" : "");
}

int setup_read_file(struct setup *s, const char *path, const char **text)
{
    FILE *file = fopen(path, "re");
    *text = "";
    if (file == nullptr)
        return errno == ENOENT ? 0 : setup_fail_at_path(s, "read", path);
    char *room = setup_allocate(s, ACCESS_FILE_BYTES_MAX + 2);
    errno = EFBIG;
    room[fread(room, 1, ACCESS_FILE_BYTES_MAX + 1, file)] = '\0';
    const int status = feof(file) ? 0 : setup_fail_at_path(s, "read", path);
    fclose(file);
    *text = room;
    return status;
}

const char *setup_path(struct setup *s, const char *name)
{
    return setup_text(s, "%s/%s", s->home, name);
}

const char *setup_parse_config(struct setup *s, const char *path, struct options *o)
{
    char *error = setup_allocate(s, OPTIONS_ERROR_BYTES), flag[PATH_MAX];
    char *argv[] = {(char[]){"simple-kv"}, path != nullptr ? flag : nullptr, nullptr};
    snprintf(flag, sizeof flag, "--config=%s", path != nullptr ? path : "");
    return options_parse(o, path != nullptr ? 2 : 1, argv, (char *[]){nullptr}, error,
                         OPTIONS_ERROR_BYTES) == 0
               ? nullptr
               : error;
}

/* --- the plan --------------------------------------------------------------------------------- */

const struct planned_file *setup_planned_file(const struct setup *s, const char *path)
{
    for (size_t i = 0; i < s->file_count; i++) {
        if (strcmp(s->files[i].path, path) == 0)
            return &s->files[i];
    }
    return nullptr;
}

int setup_plan_file(struct setup *s, const char *path, const char *text, mode_t mode)
{
    struct planned_file file = {.path = path, .text = text, .mode = mode};
    if (setup_read_file(s, path, &file.old_text) != 0)
        return STATUS_FAILED;
    CHECK(s->file_count < SETUP_FILES_MAX);
    if (strcmp(file.old_text, text) != 0 && setup_planned_file(s, path) == nullptr)
        s->files[s->file_count++] = file;
    return 0;
}

int setup_plan_new_file(struct setup *s, const char *path, const char *text, mode_t mode)
{
    const int status = setup_plan_file(s, path, text, mode);
    const struct planned_file *file = setup_planned_file(s, path);
    if (file != nullptr && file->old_text[0] != '\0' && !setup_may_replace_files(s->role))
        return tool_fail(s->tool, STATUS_FAILED, "%s is not this cluster's; move the file away",
                         path);
    return status;
}

/* A file that exists keeps its owner and mode. One that only its owner may read belongs to the operator. */
static bool set_file_rights(const struct setup *s, int file, const char *path, mode_t mode)
{
    const struct group *service = s->request.dir == nullptr ? getgrnam("simple-kv") : nullptr;
    struct stat model;
    if (path != s->planned.members_file && stat(path, &model) == 0)
        mode = model.st_mode & 0777;
    else if ((mode & S_IRGRP) == 0)
        return fchmod(file, mode) == 0;
    else if (stat(s->home, &model) != 0)
        return false;
    else if (service != nullptr)
        model.st_gid = service->gr_gid;
    return (geteuid() != 0 || fchown(file, model.st_uid, model.st_gid) == 0) &&
           fchmod(file, mode) == 0;
}

static int write_whole_file(const struct setup *s, const char *path, mode_t mode, const char *text)
{
    char real[PATH_MAX], temporary[TOOL_UNFINISHED_BYTES];
    if (text[0] == '\0' && (path != s->config || s->task == SETUP_ADD_GATEWAY))
        return unlink(path) == 0 ? 0 : setup_fail_at_path(s, "remove", path);
    /* The service could have put a link there. */
    if (path != s->planned.members_file && realpath(path, real) != nullptr)
        path = real;
    snprintf(temporary, sizeof temporary, "%s.XXXXXX", path);
    const int file = mkstemp(temporary);
    if (file < 0)
        return setup_fail_at_path(s, "write", path);
    const bool is_written = set_file_rights(s, file, path, mode) &&
                            dprintf(file, "%s", text) >= 0 && fsync(file) == 0 &&
                            rename(temporary, path) == 0;
    const int status = is_written ? 0 : setup_fail_at_path(s, "write", path);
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

/* The service must get into its directory, whatever root's umask is. */
static bool make_home(const struct setup *s)
{
    if (mkdir(s->home, 0750) != 0 && errno != EEXIST)
        return false;
    /* systemd gives it to the service at the next start. */
    if (s->request.dir == nullptr && setup_planned_file(s, s->planned.members_file) != nullptr)
        (void)mkdir(SETUP_MEMBERS_DIR, 0750);
    return s->task != SETUP_ADD_GATEWAY || s->role == SETUP_GATEWAY || chmod(s->home, 0755) == 0;
}

static int write_plan(struct setup *s)
{
    if (!make_home(s))
        return setup_fail_at_path(s, "create", s->home);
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
            tool_say("%s in %s:\n\n%s", s->request.is_trial ? "Would set" : "Set", f->path,
                     s->changes);
        else if (f->text[0] == '\0')
            tool_say("%s %s", s->request.is_trial ? "Would remove" : "Removed", f->path);
        else if (f->old_text[0] == '\0')
            tool_say("%s %s", s->request.is_trial ? "Would create" : "Created", f->path);
        else
            tool_say("%s %s", s->request.is_trial ? "Would replace" : "Replaced", f->path);
    }
}

int setup_save(struct setup *s)
{
    const char *error = setup_parse_config(s, setup_as_file(s, s->text), &s->planned);
    if (error != nullptr)
        return tool_fail(s->tool, STATUS_FAILED,
                         "the new settings do not fit into %s; nothing was changed: %s", s->config,
                         error);
    int status = setup_check_ports(s);
    status = status != 0 ? status : setup_plan_file(s, s->config, s->text, 0644);
    status = status != 0 || s->request.is_trial ? status : write_plan(s);
    if (status == 0)
        show_plan(s);
    return status;
}
