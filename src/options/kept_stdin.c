/* Copies standard input into a sealed file in memory, which outlives exec(). */
#include "kv/options/kept_stdin.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#define KEPT_STDIN_BYTES_MAX (16U << 20)
#define KEPT_STDIN_SEALS     (F_SEAL_WRITE | F_SEAL_GROW | F_SEAL_SHRINK)

bool kept_stdin_exists(void)
{
    const int seals = fcntl(STDIN_FILENO, F_GET_SEALS);
    return seals >= 0 && (seals & KEPT_STDIN_SEALS) == KEPT_STDIN_SEALS;
}

static int kept_stdin_copy(int copy)
{
    char block[4096];
    for (size_t total = 0; total <= KEPT_STDIN_BYTES_MAX;) {
        const ssize_t size = read(STDIN_FILENO, block, sizeof block);
        if (size <= 0)
            return size == 0 ? 0 : -errno;
        if (write(copy, block, (size_t)size) != size)
            return -ENOMEM;
        total += (size_t)size;
    }
    return -EFBIG;
}

int kept_stdin_make(void)
{
    if (kept_stdin_exists())
        return 0;
    const int copy = memfd_create("settings", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    if (copy < 0)
        return -errno;
    int result = kept_stdin_copy(copy);
    if (result == 0 &&
        (fcntl(copy, F_ADD_SEALS, KEPT_STDIN_SEALS) < 0 || dup2(copy, STDIN_FILENO) < 0))
        result = -errno;
    close(copy);
    return result;
}
