/* Tells the settings of Redis on a command line from our options. */
#include "redis_command.h"

#include "redis_table.h"

#include <unistd.h>

static bool names_redis(const char *path)
{
    const char *slash = strrchr(path, '/'), *name = slash != nullptr ? slash + 1 : path;
    return strcmp(name, "redis-server") == 0 || strcmp(name, "valkey-server") == 0;
}

/* Any other word gets the error for an unknown option. */
static bool names_conf(const char *word)
{
    return word[0] != '-' && (strchr(word, '/') != nullptr || strstr(word, ".conf") != nullptr ||
                              access(word, F_OK) == 0);
}

static bool begins_option(const char *word)
{
    return strncmp(word, "--", 2) == 0;
}

static bool awaits_value(const char *word)
{
    return begins_option(word) && strpbrk(word, "= ") == nullptr;
}

static bool take_dash(struct redis_command *c)
{
    if (strcmp(c->argv[c->first], "-") == 0)
        c->first++;
    else if (strcmp(c->argv[c->argc - 1], "-") == 0 && !awaits_value(c->argv[c->argc - 2]))
        c->argc--;
    else
        return false;
    return true;
}

void redis_command_init(struct redis_command *c, int argc, char **argv)
{
    *c = (struct redis_command){.argc = argc, .argv = argv, .first = 1};
    if (c->first < argc && names_redis(argv[c->first]))
        c->first++;
    if (c->first < argc && names_conf(argv[c->first]))
        c->path = argv[c->first++];
    c->is_server = c->first > 1 || (argc > 0 && names_redis(argv[0]));
    c->reads_stdin = c->is_server && c->first < argc && take_dash(c);
}

int redis_command_setting_end(const struct redis_command *c, int i)
{
    if (i >= c->argc || !begins_option(c->argv[i]))
        return i;
    const char *name = c->argv[i] + 2;
    const size_t bytes = strcspn(name, "= ");
    const struct redis_setting *setting = redis_table_find(name, bytes);
    /* In another case, such as --Port, a name of both is a typing mistake in one of ours. */
    const struct option *ours = option_misspelt(name, bytes);
    const bool is_ours = ours != nullptr && option_distance(name, bytes, ours->name) == 0;
    if (setting == nullptr || (is_ours && !c->is_server))
        return i;
    /* As in Redis, a password may begin with two dashes. */
    if (++i < c->argc && name[bytes] == '\0' && setting->kind == REDIS_PASSWORD)
        i++;
    while (i < c->argc && !begins_option(c->argv[i]))
        i++;
    return i;
}

int redis_command_skip(const struct redis_command *c, int i)
{
    for (int end; (end = redis_command_setting_end(c, i)) != i;)
        i = end;
    return i;
}

bool redis_command_next(const struct redis_command *c, int *i, struct redis_line *line)
{
    while (*i < c->argc && redis_command_setting_end(c, *i) == *i)
        (*i)++;
    if (*i >= c->argc)
        return false;
    const int end = redis_command_setting_end(c, *i);
    const char *name = c->argv[(*i)++] + 2;
    const size_t bytes = strcspn(name, "= ");
    const bool joined = name[bytes] == '=';
    *line = (struct redis_line){.path = nullptr};
    if (strlen(name) >= sizeof line->text || end - *i >= REDIS_CONF_WORDS_MAX / 2)
        line->malformed = "a shorter setting";
    /* Redis also takes "--maxmemory 256mb" as one argument. */
    snprintf(line->text, joined ? bytes + 1 : sizeof line->text, "%s", name);
    redis_conf_split(line);
    if (joined)
        line->words[line->count++] = name + bytes + 1;
    for (; *i < end && line->count < REDIS_CONF_WORDS_MAX; (*i)++)
        line->words[line->count++] = c->argv[*i];
    *i = end;
    return true;
}
