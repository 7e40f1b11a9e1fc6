/* Compares a user's rights with those that 0.5.0 gave for the same rules. */
#include "kv/client/changed_rights.h"

#include "user_internal.h"

/* In 0.5.0, the row needed all keys, and no twin was barred. */
static bool was_granted(const struct selector *s, const struct command *row)
{
    return (s->commands.bits[row->number / 64] >> row->number % 64 & 1) != 0 &&
           patterns_match_all(&s->keys, KEY_READ_WRITE);
}

static bool is_granted_with_any_keys(const struct selector *s, const struct command *row)
{
    return command_set_has(&s->commands, row, NULL);
}

static size_t first_selector(const struct user *u, const struct command *row,
                             bool (*grants)(const struct selector *, const struct command *))
{
    for (size_t i = 0; i < user_selector_count(u); i++) {
        if (grants(user_selector(u, i), row))
            return i;
    }
    return SIZE_MAX;
}

size_t changed_rights_gained_acl(const struct user *u, const struct command_index *commands)
{
    const struct command *row = command_find_original(commands, bytes_text("ACL"))->subcommands;
    size_t found = SIZE_MAX;
    for (; u->source != USER_OF_USERS_FILE && row->name != NULL && found == SIZE_MAX; row++) {
        if ((row->flags & COMMAND_ALL_KEYS) != 0 && first_selector(u, row, was_granted) == SIZE_MAX)
            found = first_selector(u, row, is_granted_with_any_keys);
    }
    return found;
}

size_t changed_rights_lost_backup(const struct user *u, const struct command_index *commands)
{
    const struct bytes name = bytes_text("BACKUP");
    const struct command *row = command_find_original(commands, name);
    if (user_check(u, row, &name, 1).refusal == ACCESS_GRANTED)
        return SIZE_MAX;
    return first_selector(u, row, was_granted);
}
