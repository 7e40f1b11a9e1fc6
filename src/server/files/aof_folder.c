/* Works inside the folder of Redis, and never renames it: it may be a link, or a volume of its own.
 *
 * The base is a copy of the dump, not a link to it: Redis 6 appends to its file, and `cp` overwrites a dump in place. */
#include "aof_folder.h"

#include "file_disk_internal.h"
#include "kv/server/arrivals.h"
#include "kv/server/given_file.h"
#include "kv/server/own_aof.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#define AOF_KEEPING         ".aof-keeping"
#define AOF_FOLDER_MODE     0750
#define AOF_COPY_STEP_BYTES (64u << 20)

/* --- files --------------------------------------------------------------------------------- */

/* A new file gets the permissions of the base, so that the backup job can still read it. */
static void aof_inherit_mode(const struct aof_list *l, int fd)
{
    struct stat base;
    if (aof_list_count(l) > 0 && fstatat(l->directory, aof_list_path(l, 0), &base, 0) == 0)
        fchmod(fd, (base.st_mode & 0666) | S_IRUSR | S_IWUSR);
}

/* Returns a descriptor or an error. */
static int aof_create(const struct aof_list *l, int folder, const char *name)
{
    unlinkat(folder, name, 0);
    int fd = openat(folder, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, DIRECTORY_FILE_MODE);
    if (fd < 0)
        return -errno;
    aof_inherit_mode(l, fd);
    return fd;
}

/* Syncs the file unless there is an error already, and closes it. */
static int aof_finish(int fd, int error)
{
    if (error == 0)
        error = directory_outcome(fdatasync(fd));
    close(fd);
    return error;
}

static int aof_copy(const struct aof_list *l, int from, int folder, const char *name)
{
    int fd = aof_create(l, folder, name);
    if (fd < 0)
        return fd;
    off_t offset = 0;
    ssize_t size = 1;
    while (size > 0)
        size = sendfile(fd, from, &offset, AOF_COPY_STEP_BYTES);
    if (size == 0 && folder == l->directory && strcmp(name, OWN_AOF_UNFINISHED) == 0)
        arrivals_mark_saved(fd);
    return aof_finish(fd, size < 0 ? -errno : 0);
}

static int aof_copy_across(const struct aof_list *l, int from, int to, const char *name)
{
    int fd = openat(from, name, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    int error = aof_copy(l, fd, to, name);
    close(fd);
    return error;
}

static bool aof_name_nameless(const struct aof_list *l, int dump)
{
    char path[32];
    struct stat status;
    snprintf(path, sizeof path, "/proc/self/fd/%d", dump);
    return fstat(dump, &status) == 0 && status.st_nlink == 0 &&
           linkat(AT_FDCWD, path, l->directory, OWN_AOF_UNFINISHED, AT_SYMLINK_FOLLOW) == 0;
}

int aof_folder_stage(const struct aof_list *l, int dump)
{
    unlinkat(l->directory, OWN_AOF_UNFINISHED, 0);
    if (!aof_name_nameless(l, dump))
        return aof_copy(l, dump, l->directory, OWN_AOF_UNFINISHED);
    aof_inherit_mode(l, dump);
    arrivals_mark_saved(dump);
    int error = directory_outcome(fsync(dump)); /* the count of links must be durable, too */
    return directory_is_unsupported(error) ? directory_outcome(fdatasync(dump)) : error;
}

static int aof_move_staged(const struct aof_list *l, int folder, const char *name)
{
    int error = directory_outcome(renameat(l->directory, OWN_AOF_UNFINISHED, folder, name));
    if (error == -EXDEV) {
        error = aof_copy_across(l, l->directory, folder, OWN_AOF_UNFINISHED);
        if (error == 0)
            error = directory_outcome(renameat(folder, OWN_AOF_UNFINISHED, folder, name));
    }
    return error != 0 ? error : directory_sync_folder(folder);
}

/* --- names --------------------------------------------------------------------------------- */

static bool aof_is_single(const struct aof_list *l)
{
    return aof_list_count(l) == 1 && strcmp(aof_list_path(l, 0), l->file) == 0;
}

static const char *aof_listed_name(const struct aof_list *l, size_t index)
{
    return aof_list_path(l, index) + strlen(l->folder) + 1;
}

static bool aof_is_listed(const struct aof_list *l, const char *name)
{
    for (size_t i = 0; i < aof_list_count(l); i++) {
        if (strcmp(aof_listed_name(l, i), name) == 0)
            return true;
    }
    return false;
}

/* Returns what follows appendfilename and a dot; "" for other names. Several servers can share a folder. */
static const char *aof_ending(const struct aof_list *l, const char *name)
{
    size_t size = strlen(l->file);
    return strncmp(name, l->file, size) == 0 && name[size] == '.' ? name + size + 1 : "";
}

/* Returns the number in the name of a base or an increment; 0 for other names. */
static unsigned long aof_number(const struct aof_list *l, const char *name)
{
    char *rest;
    unsigned long number = strtoul(aof_ending(l, name), &rest, 10);
    bool is_part = strcmp(rest, ".base.rdb") == 0 || strcmp(rest, ".base.aof") == 0 ||
                   strcmp(rest, ".incr.aof") == 0;
    return is_part ? number : 0;
}

/* --- keeping ------------------------------------------------------------------------------- */

static int aof_link_all(const struct aof_list *l, DIR *files)
{
    if (mkdirat(l->directory, AOF_KEEPING, AOF_FOLDER_MODE) != 0)
        return -errno;
    int to = openat(l->directory, AOF_KEEPING, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (to < 0)
        return -errno;
    int error = 0;
    for (const struct dirent *file; error == 0 && (file = readdir(files)) != nullptr;) {
        const char *name = file->d_name;
        bool counts = aof_number(l, name) != 0 || aof_is_listed(l, name) ||
                      strcmp(aof_ending(l, name), "manifest") == 0;
        if (counts && linkat(dirfd(files), name, to, name, 0) != 0)
            error = aof_copy_across(l, dirfd(files), to, name);
    }
    if (error == 0)
        error = directory_sync_folder(to);
    close(to);
    return error;
}

static int aof_keep_folder(const struct aof_list *l, char *kept)
{
    DIR *files = directory_list_folder(l->directory, l->folder);
    if (files == nullptr)
        return errno == ENOENT ? 0 : -errno;
    directory_remove_folder(l->directory, AOF_KEEPING);
    int error = aof_link_all(l, files);
    closedir(files);
    bool is_empty = unlinkat(l->directory, AOF_KEEPING, AT_REMOVEDIR) == 0;
    if (error == 0 && !is_empty)
        error = given_file_keep_copy(l->directory, l->folder, AOF_KEEPING, kept);
    directory_remove_folder(l->directory, AOF_KEEPING);
    return error;
}

/* Without links, a rename would leave Redis no file for a moment. */
static int aof_keep_single(const struct aof_list *l, char *kept)
{
    int fd = openat(l->directory, l->file, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0)
        return errno == ENOENT ? 0 : -errno;
    int error = given_file_keep(l->directory, l->file, false, kept);
    if (error != 0) {
        error = aof_copy(l, fd, l->directory, AOF_KEEPING);
        if (error == 0)
            error = given_file_keep_copy(l->directory, l->file, AOF_KEEPING, kept);
    }
    close(fd);
    return error;
}

int aof_folder_keep(const struct aof_list *l, char *kept)
{
    int error = aof_keep_single(l, kept);
    unlinkat(l->directory, AOF_KEEPING, 0);
    return error != 0 || aof_is_single(l) ? error : aof_keep_folder(l, kept);
}

/* --- the manifest -------------------------------------------------------------------------- */

static int aof_write_line(int manifest, const char *name, unsigned long number, char type)
{
    char word[4 * AOF_PATH_BYTES] = "";
    size_t used = 0;
    for (const uint8_t *at = (const uint8_t *)name; *at != 0; at++) {
        bool is_plain = *at > ' ' && *at <= '~' && strchr("\"'\\", *at) == nullptr;
        used += (size_t)snprintf(word + used, sizeof word - used, is_plain ? "%c" : "\\x%02x", *at);
    }
    const char *quote = used == strlen(name) ? "" : "\"";
    int size = dprintf(manifest, "file %s%s%s seq %lu type %c\n", quote, word, quote, number, type);
    return size < 0 ? -errno : 0;
}

/* Without an increment in the manifest, Redis would overwrite that of number 1, which may be a link to a kept file. */
static int aof_add_increment(const struct aof_list *l, int folder, int manifest,
                             unsigned long number)
{
    char name[AOF_PATH_BYTES];
    snprintf(name, sizeof name, "%s.%lu.incr.aof", l->file, number);
    int fd = aof_create(l, folder, name);
    int error = fd < 0 ? fd : aof_finish(fd, 0);
    if (error == 0)
        error = directory_sync_folder(folder);
    return error != 0 ? error : aof_write_line(manifest, name, number, 'i');
}

static int aof_write_manifest(const struct aof_list *l, int folder, unsigned long number)
{
    char name[AOF_PATH_BYTES];
    snprintf(name, sizeof name, "%s.%lu.base.rdb", l->file, number);
    int error = aof_move_staged(l, folder, name);
    int fd = error != 0 ? error : aof_create(l, folder, OWN_AOF_UNFINISHED);
    if (fd < 0)
        return fd;
    error = aof_write_line(fd, name, number, 'b');
    if (error == 0 && l->name[0] != '\0')
        error = aof_add_increment(l, folder, fd, number);
    error = aof_finish(fd, error);
    snprintf(name, sizeof name, "%s.manifest", l->file);
    return error != 0 ? error
                      : directory_outcome(renameat(folder, OWN_AOF_UNFINISHED, folder, name));
}

/* --- switching ----------------------------------------------------------------------------- */

static unsigned long aof_last_number(const struct aof_list *l, DIR *files)
{
    unsigned long last = 0;
    rewinddir(files);
    for (const struct dirent *file; (file = readdir(files)) != nullptr;) {
        unsigned long number = aof_number(l, file->d_name);
        last = number > last ? number : last;
    }
    return last;
}

/* Removes the bases and increments from the number `first` to `last` that the list lacks. */
static void aof_remove_unlisted(const struct aof_list *l, DIR *files, unsigned long first,
                                unsigned long last)
{
    rewinddir(files);
    for (const struct dirent *file; (file = readdir(files)) != nullptr;) {
        unsigned long number = aof_number(l, file->d_name);
        if (number >= first && number <= last && !aof_is_listed(l, file->d_name))
            unlinkat(dirfd(files), file->d_name, 0);
    }
}

static int aof_replace_manifest(const struct aof_list *l, DIR *files, unsigned long number)
{
    int error = aof_write_manifest(l, dirfd(files), number);
    if (error != 0)
        aof_remove_unlisted(l, files, number, number);
    else
        error = directory_sync_folder(dirfd(files));
    if (error != 0)
        return error;
    for (size_t i = 0; i < aof_list_count(l); i++)
        unlinkat(l->directory, aof_list_path(l, i), 0);
    unlinkat(l->directory, l->file, 0);
    return 0;
}

/* Most saves change no name. So a job that copies the folder meanwhile gets a manifest and a base that fit. */
int aof_folder_switch(const struct aof_list *l, bool is_only_base)
{
    if (aof_is_single(l))
        return aof_move_staged(l, l->directory, l->file);
    if (mkdirat(l->directory, l->folder, AOF_FOLDER_MODE) != 0 && errno != EEXIST)
        return -errno;
    DIR *files = directory_list_folder(l->directory, l->folder);
    if (files == nullptr)
        return -errno;
    const unsigned long last = aof_last_number(l, files);
    int error = is_only_base ? aof_move_staged(l, dirfd(files), aof_listed_name(l, 0))
                             : aof_replace_manifest(l, files, last + 1);
    if (error == 0)
        aof_remove_unlisted(l, files, 1, last);
    unlinkat(dirfd(files), OWN_AOF_UNFINISHED, 0);
    closedir(files);
    return error;
}
