/* Temporary files that nothing has to remove. */
#include "tool.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

const char *tool_temporary_directory(void)
{
    const char *given = getenv("TMPDIR");
    return given != nullptr && given[0] != '\0' ? given : "/tmp";
}

void tool_choose_temporary_directory(const struct tool *t)
{
    if (t->local.is_found && access("/tmp", W_OK) != 0)
        setenv("TMPDIR", access(t->local.data_dir, W_OK) == 0 ? t->local.data_dir : "/dev/shm", 0);
}

FILE *tool_temporary_file(void)
{
    char path[PATH_MAX];
    int fd = open(tool_temporary_directory(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    if (fd < 0) { /* some file systems need a name, at least for a moment */
        snprintf(path, sizeof path, "%s/simple-kv-XXXXXX", tool_temporary_directory());
        if ((fd = mkostemp(path, O_CLOEXEC)) < 0)
            return nullptr;
        unlink(path);
    }
    FILE *file = fdopen(fd, "w+");
    if (file == nullptr)
        close(fd);
    return file;
}

int tool_cannot_copy(const struct tool *t, const char *what, int error, const char *consequence)
{
    return tool_fail(t, STATUS_FAILED,
                     "cannot copy %s to %s: %s (TMPDIR names another directory)%s", what,
                     tool_temporary_directory(), strerror(error), consequence);
}
