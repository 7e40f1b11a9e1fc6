/* Keeps the `user` lines for the server. */
#include "redis_users.h"

#include <strings.h>

static_assert(REDIS_CONF_WORDS_MAX <= OPTIONS_USER_WORDS_MAX, "the server has room for all rules");

static bool users_keep_word(struct options *o, const char *word)
{
    const size_t bytes = strlen(word) + 1;
    if (bytes > sizeof o->user_lines - o->user_lines_bytes)
        return false;
    memcpy(o->user_lines + o->user_lines_bytes, word, bytes);
    o->user_lines_bytes += bytes;
    return true;
}

static bool users_line_has(const struct redis_line *line, const char *rule, const char *synonym)
{
    for (size_t i = 2; i < line->count; i++) {
        if (strcasecmp(line->words[i], rule) == 0 || strcasecmp(line->words[i], synonym) == 0)
            return true;
    }
    return false;
}

/* True for the line that CONFIG REWRITE adds to every file: "default", who may do everything. */
static bool users_line_is_usual(const struct redis_line *line)
{
    static const char *const USUAL[] = {
        "on",          "nopass", "~*",     "allkeys",          "&*",
        "allchannels", "+@all",  "alldbs", "sanitize-payload", "skip-sanitize-payload",
        "allcommands"};
    for (size_t i = 2; i < line->count; i++) {
        bool is_usual = line->words[i][0] == '>' || line->words[i][0] == '#';
        for (size_t j = 0; j < sizeof USUAL / sizeof USUAL[0]; j++)
            is_usual = is_usual || strcasecmp(line->words[i], USUAL[j]) == 0;
        if (!is_usual)
            return false;
    }
    return users_line_has(line, "on", "on") && users_line_has(line, "~*", "allkeys") &&
           users_line_has(line, "+@all", "allcommands");
}

int redis_users_take(struct redis_translation *t, const struct redis_line *line)
{
    if (line->count < 2 || line->words[1][0] == '\0')
        return redis_fail(t, t->origin, "expected a user name, and then its rules");
    const bool is_default = strcmp(line->words[1], "default") == 0;
    const bool is_usual = is_default && users_line_is_usual(line);
    bool fits = users_keep_word(t->o, t->origin);
    for (size_t i = 1; i < line->count; i++)
        fits = fits && (line->words[i][0] == '\0' || users_keep_word(t->o, line->words[i]));
    /* Redis 6.0 has no rules for channels, so its line allows all of them. */
    if (is_usual)
        fits = fits && users_keep_word(t->o, "allchannels");
    if (!fits || !users_keep_word(t->o, ""))
        return redis_fail(t, t->origin, "there are too many users; move them into an aclfile");
    if (is_default && !(is_usual && users_line_has(line, "nopass", "nopass")))
        t->acl_may_protect = true;
    return 0;
}

int redis_users_finish(struct redis_translation *t)
{
    const struct redis_kept *file = &t->kept[REDIS_SLOT_ACL_FILE];
    char path[2 * OPTIONS_TEXT_MAX];
    t->o->acl_all_channels = strcmp(t->kept[REDIS_SLOT_ACL_CHANNELS].value, "allchannels") == 0;
    redis_locate(t, file->value, path);
    int result = file->value[0] == '\0' ? 0 : redis_set(t, file->origin, OPTION_ACL_FILE_ID, path);
    t->acl_may_protect = t->acl_may_protect || t->o->acl_file[0] != '\0';
    return result;
}
