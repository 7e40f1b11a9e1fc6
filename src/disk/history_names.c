/* Prints and parses the names of the history's files. */
#include "kv/disk/history_names.h"

#include <inttypes.h>
#include <stdio.h>

void history_name_print(const struct history_name *n, char path[DISK_NAME_BYTES])
{
    if (n->is_base)
        snprintf(path, DISK_NAME_BYTES,
                 HISTORY_DIRECTORY "/%016" PRIx64 "/base-%016" PRIx64 "-%016" PRIx64, n->chain,
                 n->number, n->needed);
    else
        snprintf(path, DISK_NAME_BYTES, HISTORY_DIRECTORY "/%016" PRIx64 "/journal-%016" PRIx64,
                 n->chain, n->number);
}

/* Returns what follows the prefix and 16 digits, or NULL. text: may be NULL. */
static const char *history_take_number(const char *text, const char *prefix, uint64_t *number)
{
    if (text == nullptr || strncmp(text, prefix, strlen(prefix)) != 0)
        return nullptr;
    text += strlen(prefix);
    *number = 0;
    for (const char *c = text; c - text < 16; c++) {
        if ((*c < '0' || *c > '9') && (*c < 'a' || *c > 'f'))
            return nullptr;
        *number = *number << 4 | (uint64_t)(*c <= '9' ? *c - '0' : *c - 'a' + 10);
    }
    return text + 16;
}

bool history_name_parse(struct history_name *n, const char *name)
{
    const char *rest = history_take_number(name, "base-", &n->number);
    n->is_base = rest != nullptr;
    n->needed = 0;
    rest = n->is_base ? history_take_number(rest, "-", &n->needed)
                      : history_take_number(name, "journal-", &n->number);
    return rest != nullptr && *rest == 0;
}

bool history_path_parse(struct history_name *n, const char *path)
{
    const char *rest = history_take_number(path, HISTORY_DIRECTORY "/", &n->chain);
    return rest != nullptr && *rest == '/' && history_name_parse(n, rest + 1);
}
