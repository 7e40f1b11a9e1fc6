#include "history_lock.h"

#include "info_text.h"

#include "kv/disk/disk.h"

#include <fcntl.h>

#define LOCKED_LEVELS 3

void history_lock_directory(struct tool *t, const char *directory)
{
    int fd = AT_FDCWD;
    for (int level = 0; level < LOCKED_LEVELS && t->lock_count < TOOL_LOCKS_MAX; level++) {
        fd = openat(fd, level == 0 ? directory : "..", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        if (fd < 0)
            return;
        (void)fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = F_RDLCK});
        t->locks[t->lock_count++] = fd;
    }
}

void history_lock_ask_directory(struct remote *r, char told[PATH_MAX])
{
    struct bytes value;
    told[0] = '\0';
    if (remote_setting(r, bytes_text("dir"), &value) && value.size > 0 && value.data[0] == '/')
        info_text_copy(value, told, PATH_MAX);
}

void history_lock_node(struct tool *t)
{
    struct remote r;
    char directory[PATH_MAX];
    tool_connect(t, t->node, &r);
    history_lock_ask_directory(&r, directory);
    remote_close(&r);
    history_lock_directory(t, directory);
}

void history_lock_weaken(const struct tool *t)
{
    struct flock lock = {.l_type = F_UNLCK, .l_start = HISTORY_LOCKED};
    for (size_t i = 0; i < t->lock_count; i++)
        (void)fcntl(t->locks[i], F_OFD_SETLK, &lock);
}

void history_lock_tighten(const struct tool *t)
{
    for (size_t i = 0; i < t->lock_count; i++)
        (void)fcntl(t->locks[i], F_OFD_SETLK, &(struct flock){.l_type = F_RDLCK});
}
