/* Reports a failed CHECK and aborts. */
#include "kv/base/check.h"

#include <stdio.h>
#include <stdlib.h>

/* Weak: the program simple-kv replaces it, to put the report into its log. */
[[gnu::weak]] [[noreturn]] void check_failed(const char *condition, const char *file, int line)
{
    fprintf(stderr, "%s:%d: check failed: %s\n", file, line, condition);
    abort();
}
