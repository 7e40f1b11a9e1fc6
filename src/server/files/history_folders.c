/* The folders of the history on a file disk. No symbolic link is followed: it could lead to the files of another node. */
#include "file_disk_internal.h"

#include "kv/base/check.h"
#include "kv/disk/history_names.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define HISTORY_FOLDER_MODE 0750

/* The open folders of history/CHAIN/FILE. */
struct folders {
    int history, chain; /* descriptors, or negative errors */
    char chain_name[DISK_NAME_BYTES];
    const char *file; /* borrowed from the path */
};

static int sync_folder(const struct file_disk *d, int folder)
{
    return d->unsyncable ? 0 : directory_outcome(fsync(folder));
}

/* Returns a descriptor or an error. parent: may be an error, too. */
static int open_folder(const struct file_disk *d, int parent, const char *name, bool creates)
{
    int error = parent < 0 ? parent : 0;
    if (error == 0 && creates)
        error = mkdirat(parent, name, HISTORY_FOLDER_MODE) == 0 ? sync_folder(d, parent) : -errno;
    if (error != 0 && error != -EEXIST)
        return error;
    int folder = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    return folder < 0 ? -errno : folder;
}

static int open_folders(const struct file_disk *d, const char *path, bool creates,
                        struct folders *f)
{
    const char *chain = path + sizeof HISTORY_DIRECTORY;
    f->file = strrchr(path, '/') + 1;
    CHECK(f->file > chain);
    snprintf(f->chain_name, sizeof f->chain_name, "%.*s", (int)(f->file - chain - 1), chain);
    f->history = open_folder(d, d->directory, HISTORY_DIRECTORY, creates);
    f->chain = open_folder(d, f->history, f->chain_name, creates);
    return f->chain < 0 ? f->chain : 0;
}

/* Also removes the folders if they are empty. */
static void close_folders(const struct file_disk *d, const struct folders *f)
{
    if (f->chain >= 0)
        close(f->chain);
    if (f->history < 0)
        return;
    if (unlinkat(f->history, f->chain_name, AT_REMOVEDIR) == 0)
        unlinkat(d->directory, HISTORY_DIRECTORY, AT_REMOVEDIR);
    close(f->history);
}

/* A power cut or a start must find nothing to change in the file. */
static int finish_file(const struct file_disk *d, const char *name, uint64_t bytes)
{
    struct stat status;
    int fd = openat(d->directory, name, (bytes == 0 ? O_RDONLY : O_RDWR) | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    int error = directory_outcome(fstat(fd, &status));
    if (error == 0 && bytes != 0 && (uint64_t)status.st_size != bytes)
        error = (uint64_t)status.st_size < bytes ? -ENOENT
                                                 : directory_outcome(ftruncate(fd, (off_t)bytes));
    if (error == 0)
        error = directory_outcome(fdatasync(fd));
    close(fd);
    return error;
}

int history_folders_link(const struct file_disk *d, const struct disk_request *r)
{
    struct folders f;
    int error = finish_file(d, r->name, r->bytes);
    if (error != 0)
        return error;
    error = open_folders(d, r->new_name, true, &f);
    if (error == 0)
        error = directory_outcome(linkat(d->directory, r->name, f.chain, f.file, 0));
    if (error == 0 && (error = sync_folder(d, f.chain)) != 0)
        unlinkat(f.chain, f.file, 0);
    close_folders(d, &f);
    return error;
}

/* Does not sync: after a power cut, the next start removes the file again. */
int history_folders_remove(const struct file_disk *d, const char *path)
{
    struct folders f;
    int error = open_folders(d, path, false, &f);
    if (error == 0)
        error = directory_outcome(unlinkat(f.chain, f.file, 0));
    close_folders(d, &f);
    return error == -ENOENT ? 0 : error;
}

int history_folders_measure(const struct file_disk *d, struct disk_request *r)
{
    struct statvfs space;
    struct stat status;
    bool is_known = fstatvfs(d->directory, &space) == 0;
    r->bytes = is_known ? (uint64_t)space.f_blocks * space.f_frsize : 0;
    r->free_bytes = is_known ? (uint64_t)space.f_bavail * space.f_frsize : 0;
    if (r->name[0] == 0)
        return 0;
    return directory_outcome(fstatat(d->directory, r->name, &status, AT_SYMLINK_NOFOLLOW));
}

/* Returns NULL if it is no folder that can be read. */
static DIR *read_folder(const struct file_disk *d, int parent, const char *name)
{
    int folder = open_folder(d, parent, name, false);
    DIR *listing = folder < 0 ? nullptr : fdopendir(folder);
    if (listing == nullptr && folder >= 0)
        close(folder);
    return listing;
}

static void list_chain(DIR *listing, const char *chain, struct buffer *files)
{
    struct stat status;
    for (const struct dirent *entry; (entry = readdir(listing)) != nullptr;) {
        struct disk_listed file = {};
        if (snprintf(file.name, sizeof file.name, HISTORY_DIRECTORY "/%s/%s", chain,
                     entry->d_name) >= (int)sizeof file.name ||
            fstatat(dirfd(listing), entry->d_name, &status, AT_SYMLINK_NOFOLLOW) != 0 ||
            !S_ISREG(status.st_mode))
            continue;
        file.bytes = (uint64_t)status.st_size;
        file.written_ms =
            (uint64_t)status.st_mtim.tv_sec * 1000 + (uint64_t)status.st_mtim.tv_nsec / 1000000;
        buffer_append(files, bytes_of(&file, sizeof file));
    }
}

int history_folders_list(struct disk *disk, struct buffer *files)
{
    const struct file_disk *d = container_of(disk, struct file_disk, disk);
    DIR *chains = read_folder(d, d->directory, HISTORY_DIRECTORY);
    if (chains == nullptr)
        return errno == ENOENT || errno == ENOTDIR || errno == ELOOP ? 0 : -errno;
    for (const struct dirent *entry; (entry = readdir(chains)) != nullptr;) {
        DIR *chain =
            entry->d_name[0] == '.' ? nullptr : read_folder(d, dirfd(chains), entry->d_name);
        if (chain == nullptr)
            continue;
        list_chain(chain, entry->d_name, files);
        closedir(chain);
    }
    closedir(chains);
    return 0;
}

/* The lock is on the data directory, because the folders of the history come and go. */
enum history_lock history_folders_find_lock(struct disk *disk)
{
    const struct file_disk *d = container_of(disk, struct file_disk, disk);
    for (int level = HISTORY_LOCKED; level > HISTORY_UNLOCKED; level--) {
        struct flock lock = {.l_type = F_WRLCK, .l_start = level, .l_len = 1};
        if (fcntl(d->directory, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK)
            return (enum history_lock)level;
    }
    return HISTORY_UNLOCKED;
}
