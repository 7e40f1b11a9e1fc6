/* Copies the command line, and overwrites the secrets in the original. */
#include "kv/options/secrets.h"

#include "redis_command.h"
#include "redis_table.h"

#include <stdlib.h>

static char **copy_arguments(int argc, char **argv)
{
    size_t bytes = ((size_t)argc + 1) * sizeof(char *);
    for (int i = 0; i < argc; i++)
        bytes += strlen(argv[i]) + 1;
    char **copy = (char **)malloc(bytes);
    if (copy == nullptr)
        return nullptr;
    char *at = (char *)(copy + argc + 1);
    for (int i = 0; i < argc; i++) {
        copy[i] = at;
        at = stpcpy(at, argv[i]) + 1;
    }
    copy[argc] = nullptr;
    return copy;
}

static void hide_rest(char *text)
{
    memset(text, '*', strlen(text));
}

/* As in redis://user:password@host, or redis://password@host. */
static void hide_login_of_url(char *word)
{
    char *login = strstr(word, "://"), *end = strrchr(word, '@');
    if (login != nullptr && end != nullptr && end > login)
        memset(login + 3, '*', (size_t)(end - login) - 3);
}

/* words: "--name", "--name=value" or "--name value", and the further values. */
static void hide_setting(char **words, int count)
{
    char *name = words[0] + 2;
    const size_t bytes = strcspn(name, "= ");
    const struct redis_setting *setting = redis_table_find(name, bytes);
    if (!setting->is_secret && setting->kind != REDIS_PASSWORD && setting->kind != REDIS_USER)
        return;
    if (name[bytes] != '\0')
        hide_rest(name + bytes + 1);
    for (int i = 1; i < count; i++)
        hide_rest(words[i]);
}

char **secrets_hide(int argc, char **argv)
{
    struct redis_command command;
    char **copy = copy_arguments(argc, argv);
    if (copy == nullptr)
        return nullptr;
    redis_command_init(&command, argc, copy);
    for (int i = command.first; i < argc;) {
        const int end = redis_command_setting_end(&command, i);
        if (end == i)
            hide_login_of_url(argv[i]);
        else
            hide_setting(argv + i, end - i);
        i = end == i ? i + 1 : end;
    }
    return copy;
}
