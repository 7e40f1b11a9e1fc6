/* For a node in ThreadSanitizer. libuv closes descriptors with syscall(), which the sanitizer does not see. It would take
 * the next file with the same number for the old one, and report a race. So this tells it, as a sanitized libuv does. */
#include <dlfcn.h>
#include <sanitizer/linux_syscall_hooks.h>
#include <stdarg.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#define SYSCALL_ARGUMENTS 6

long syscall(long number, ...)
{
    long (*real)(long, ...) = nullptr;
    void *found = dlsym(RTLD_NEXT, "syscall");
    memcpy(&real, &found, sizeof real);
    long a[SYSCALL_ARGUMENTS];
    va_list arguments;
    va_start(arguments, number);
    for (int i = 0; i < SYSCALL_ARGUMENTS; i++)
        a[i] = va_arg(arguments, long);
    va_end(arguments);
    if (number == SYS_close)
        __sanitizer_syscall_pre_close((int)a[0]);
    return real(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}
