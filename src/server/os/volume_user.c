/* Hands the data directory over to its user, and gives up root. */
#include "volume_user.h"

#include "errand.h"

#include "kv/disk/history_names.h"
#include "kv/disk/storage.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#define ID_OF_REDIS       999 /* user and group in the images of Redis and Valkey */
#define VOLUME_MODE       0750
#define VOLUME_GROUPS_MAX 256

/* The start waits no longer for the backup folder. */
#define VOLUME_BACKUPS_MS 3000

struct gift {
    int volume;
    uid_t user;
};

/* Another name of the file could be outside the volume. But a file of the history may have a second one in the volume. */
static bool has_no_other_name(const struct gift *g, const char *name, const struct stat *status)
{
    struct history_name n;
    struct stat live;
    char live_name[DISK_NAME_BYTES];
    if (status->st_nlink != 2 || !history_name_parse(&n, name))
        return status->st_nlink == 1;
    storage_file_name(n.is_base ? STORAGE_SNAPSHOT : STORAGE_JOURNAL, n.number, live_name);
    return fstatat(g->volume, live_name, &live, AT_SYMLINK_NOFOLLOW) == 0 &&
           live.st_ino == status->st_ino && live.st_dev == status->st_dev;
}

/* Follows no link, because it could lead out of the volume. Errors do not matter here: the node names each file
 * that it needs and cannot use. depth: levels of folders to enter. */
static void give_directory(const struct gift *g, int parent, const char *name, unsigned depth)
{
    struct stat status;
    const bool is_volume = strcmp(name, ".") == 0;
    int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0)
        return;
    DIR *files = fdopendir(fd);
    if (files == nullptr) {
        close(fd);
        return;
    }
    for (const struct dirent *file; (file = readdir(files)) != nullptr;) {
        if (depth > 0 && file->d_name[0] != '.')
            give_directory(g, fd, file->d_name, depth - 1);
        /* A hung file system may be mounted on a directory. */
        if ((file->d_type == DT_DIR && strcmp(file->d_name, ".") != 0) ||
            fstatat(fd, file->d_name, &status, AT_SYMLINK_NOFOLLOW) != 0 ||
            status.st_uid == g->user)
            continue;
        bool is_inside =
            is_volume ? status.st_nlink == 1 : has_no_other_name(g, file->d_name, &status);
        if ((S_ISREG(status.st_mode) && is_inside) || strcmp(file->d_name, ".") == 0)
            (void)!fchownat(fd, file->d_name, g->user, (gid_t)-1, AT_SYMLINK_NOFOLLOW);
    }
    closedir(files);
}

static void give_volume(const struct options *o, uid_t user)
{
    int volume = open(options_dump_dir(o), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (volume < 0)
        return;
    const struct gift g = {volume, user};
    give_directory(&g, volume, o->append_dir[0] != '\0' ? o->append_dir : "appendonlydir", 0);
    give_directory(&g, volume, HISTORY_DIRECTORY, 1);
    give_directory(&g, volume, ".", 0);
    close(volume);
}

/* A new folder of the host belongs to root or to the operator, whose group can then read the backups. A folder with files
 * may serve other programs, too, so it stays as it is. */
static void give_empty_backup_dir(const struct options *o, uid_t user)
{
    struct stat status;
    const int fd = open(o->backup_dir, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0)
        return;
    DIR *files = fdopendir(fd);
    if (files == nullptr) {
        close(fd);
        return;
    }
    bool is_empty = true;
    for (const struct dirent *file; is_empty && (file = readdir(files)) != nullptr;)
        is_empty = strcmp(file->d_name, ".") == 0 || strcmp(file->d_name, "..") == 0;
    if (is_empty && fstat(fd, &status) == 0 && status.st_uid != user &&
        (status.st_mode & S_IWOTH) == 0 && fchown(fd, user, (gid_t)-1) == 0)
        fchmod(fd, (status.st_mode & S_IRWXO) | S_ISGID | S_IRWXU | S_IRWXG);
    closedir(files);
}

struct backup_gift {
    const struct options *options;
    uid_t user;
};

static int give_on_errand(void *backup_gift, const struct errand *)
{
    const struct backup_gift *g = backup_gift;
    give_empty_backup_dir(g->options, g->user);
    return 0;
}

/* The other groups come from the image or from group_add, and let the node read its secrets. */
static bool leave_group_of_root(void)
{
    gid_t groups[VOLUME_GROUPS_MAX];
    const int count = getgroups(VOLUME_GROUPS_MAX, groups);
    size_t kept = 0;
    for (int i = 0; i < count; i++) {
        if (groups[i] != 0)
            groups[kept++] = groups[i];
    }
    return setgroups(kept, groups) == 0;
}

bool volume_user_become(const struct options *o, const struct log *log)
{
    struct stat status;
    if (!o->in_redis_image || geteuid() != 0)
        return true;
    mkdir(options_dump_dir(o), VOLUME_MODE);
    const bool exists = stat(options_dump_dir(o), &status) == 0;
    const uid_t user = exists && status.st_uid != 0 ? status.st_uid : ID_OF_REDIS;
    const gid_t group = exists && status.st_gid != 0 ? status.st_gid : ID_OF_REDIS;
    give_volume(o, user);
    if (o->backup_dir[0] != '\0') /* if this fails, so do the backups, which say why */
        (void)errand_run(give_on_errand, &(struct backup_gift){o, user}, VOLUME_BACKUPS_MS);
    if (!leave_group_of_root() || setgid(group) != 0 || setuid(user) != 0) {
        log_write(log, LOG_LEVEL_ERROR,
                  "cannot start: the server does not run as root, and cannot change to uid %u: %s; "
                  "add the line cap_add: [CHOWN, SETGID, SETUID] to the service",
                  (unsigned)user, strerror(errno));
        return false;
    }
    prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L);
    prctl(PR_SET_DUMPABLE, 1L, 0L, 0L, 0L); /* otherwise /proc/self stays with root */
    log_write(log, LOG_LEVEL_INFO, "changed from root to uid %u", (unsigned)user);
    return true;
}
