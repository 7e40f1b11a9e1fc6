/* The rows of the settings, and their values as text. */
#include "kv/data/settings_table.h"

#include "kv/data/config.h"

#include <string.h>

#define IS_DIRECT_DIRECT          true
#define IS_DIRECT_TRANSLATED(how) false
#define SETTING_ROW(id, name_, kind_, place, conf, ...)                                            \
    {.name = (name_), .kind = SETTING_KIND_##kind_, .is_direct = IS_DIRECT_##conf, __VA_ARGS__},

const struct setting_row SETTING_ROWS[SETTING_IDS] = {SETTINGS(SETTING_ROW)};

enum setting_id setting_find(struct bytes name)
{
    for (enum setting_id id = 0; id < SETTING_IDS; id++) {
        const struct setting_row *row = &SETTING_ROWS[id];
        if (bytes_equal_ignoring_case(name, bytes_text(row->name)) ||
            (row->alias != nullptr && bytes_equal_ignoring_case(name, bytes_text(row->alias))))
            return id;
    }
    return SETTING_IDS;
}

struct bytes setting_word(const struct setting_row *row, int64_t number)
{
    const char *words = row->words;
    for (; number > 0; number--)
        words += strcspn(words, ",") + 2;
    return bytes_of(words, strcspn(words, ","));
}

bool setting_parse(const struct setting_row *row, struct bytes text, int64_t *number)
{
    uint64_t bytes = 0;
    *number = 0;
    if (row->kind == SETTING_KIND_WORD) {
        while (*number <= row->most && !bytes_equal_ignoring_case(text, setting_word(row, *number)))
            ++*number;
        return *number <= row->most;
    }
    if (row->kind != SETTING_KIND_SIZE)
        return bytes_parse_i64(text, number);
    if (!bytes_parse_size(text, &bytes) || bytes > INT64_MAX)
        return false;
    *number = (int64_t)bytes;
    return true;
}
