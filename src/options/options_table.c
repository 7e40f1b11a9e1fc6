/* The table of options, with look-up and suggestions. */
#include "options_table.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#define SUGGEST_BYTES_MAX 32 /* longest name to compare; no option may be longer */
#define PREFIX_BYTES_MIN  3 /* shortest prefix that suggests an option */

const struct option OPTION_TABLE[OPTION_COUNT] = {
#define OPTION_ROW(id, name, scope, kind, ...)                                                     \
    [OPTION_##id##_ID] = {name, OPTION_##scope, OPTION_##kind, __VA_ARGS__},
    OPTIONS(OPTION_ROW)
#undef OPTION_ROW
};

const struct option *option_find(const char *name, size_t name_bytes)
{
    for (size_t i = 0; i < OPTION_COUNT; i++) {
        const char *known = OPTION_TABLE[i].name;
        if (strlen(known) == name_bytes && memcmp(known, name, name_bytes) == 0)
            return &OPTION_TABLE[i];
    }
    return nullptr;
}

const struct option *option_find_in_any_case(const char *name)
{
    for (size_t i = 0; i < OPTION_COUNT; i++) {
        if (strcasecmp(OPTION_TABLE[i].name, name) == 0)
            return &OPTION_TABLE[i];
    }
    return nullptr;
}

static size_t least(size_t a, size_t b)
{
    return a < b ? a : b;
}

size_t option_distance(const char *a, size_t a_bytes, const char *b)
{
    size_t row[SUGGEST_BYTES_MAX + 1];
    const size_t b_bytes = strlen(b);
    for (size_t j = 0; j <= b_bytes; j++)
        row[j] = j;
    for (size_t i = 1; i <= a_bytes; i++) {
        size_t diagonal = row[0];
        row[0] = i;
        for (size_t j = 1; j <= b_bytes; j++) {
            const bool same = tolower((unsigned char)a[i - 1]) == tolower((unsigned char)b[j - 1]);
            size_t replaced = diagonal + !same;
            diagonal = row[j];
            row[j] = least(replaced, least(row[j - 1], row[j]) + 1);
        }
    }
    return row[b_bytes];
}

/* True for a name such as "tls-cert-file" and the option "tls-cert". */
static bool adds_file(const char *name, size_t name_bytes, const char *option)
{
    const size_t bytes = strlen(option);
    return name_bytes == bytes + strlen("-file") && memcmp(name, option, bytes) == 0 &&
           (memcmp(name + bytes, "-file", name_bytes - bytes) == 0 ||
            memcmp(name + bytes, "-path", name_bytes - bytes) == 0);
}

const struct option *option_nearest(const char *name, size_t name_bytes)
{
    if (name_bytes > SUGGEST_BYTES_MAX)
        return nullptr;
    const struct option *nearest = nullptr;
    size_t best = name_bytes / 3 + 2; /* this many wrong bytes are too many */
    for (size_t i = 0; i < OPTION_COUNT; i++) {
        const struct option *option = &OPTION_TABLE[i];
        size_t wrong = option_distance(name, name_bytes, option->name);
        if ((name_bytes >= PREFIX_BYTES_MIN && strncmp(option->name, name, name_bytes) == 0) ||
            adds_file(name, name_bytes, option->name))
            wrong = least(wrong, 1);
        if (wrong < best) {
            best = wrong;
            nearest = option;
        }
    }
    return nearest;
}

void option_variable(const struct option *option, char out[OPTIONS_VARIABLE])
{
    size_t used = 3;
    memcpy(out, "KV_", used);
    for (const char *at = option->name; *at != '\0' && used + 1 < OPTIONS_VARIABLE; at++)
        out[used++] = *at == '-' ? '_' : (char)toupper((unsigned char)*at);
    out[used] = '\0';
}

const struct option *option_misspelt(const char *name, size_t name_bytes)
{
    const struct option *meant = nullptr;
    for (size_t i = 0; i < OPTION_COUNT && name_bytes <= SUGGEST_BYTES_MAX; i++) {
        size_t wrong = option_distance(name, name_bytes, OPTION_TABLE[i].name);
        if (wrong == 0)
            return &OPTION_TABLE[i];
        meant = wrong == 1 ? &OPTION_TABLE[i] : meant;
    }
    return meant;
}
