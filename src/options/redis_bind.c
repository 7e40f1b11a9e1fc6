/* Chooses --bind among the addresses of Redis, and keeps the others. */
#include "redis_bind.h"

#include "kv/options/value.h"

#include <strings.h>

static const char *plain_address(const char *word)
{
    word += word[0] == '-';
    if (strcasecmp(word, "localhost") == 0)
        return "127.0.0.1";
    if (strcmp(word, "*") == 0)
        return "0.0.0.0";
    return strcmp(word, "::*") == 0 ? "::" : word;
}

/* Many files name ::1 without a dash, and many containers have no IPv6. */
static bool bind_is_optional(const char *word)
{
    return word[0] == '-' || strcmp(word, "::1") == 0;
}

/* The address with the highest rank becomes --bind. */
static int bind_rank(const char *word)
{
    const char *address = plain_address(word);
    if (strcmp(address, "0.0.0.0") == 0)
        return 4;
    if (word[0] == '-')
        return 0;
    return !options_is_loopback(address) ? 3 : bind_is_optional(word) ? 1 : 2;
}

/* True if the socket of `wide` also takes the connections to `address`. */
static bool bind_covers(const char *wide, const char *address)
{
    return strcmp(wide, address) == 0 ||
           strcmp(wide, strchr(address, ':') != nullptr ? "::" : "0.0.0.0") == 0;
}

static bool bind_is_covered(const struct options *o, const char *address)
{
    bool covered = bind_covers(o->bind, address);
    for (size_t i = 0; i < o->more_bind_count; i++)
        covered = covered || bind_covers(o->more_binds[i].address, address);
    return covered;
}

int redis_bind_take(struct redis_translation *t, const struct redis_line *list)
{
    struct options *o = t->o;
    if (list->count == 0 || list->count > 1 + OPTIONS_MORE_BINDS_MAX || list->malformed != nullptr)
        return redis_fail(t, t->origin, "expected 1 to %d addresses for --bind, such as 127.0.0.1",
                          1 + OPTIONS_MORE_BINDS_MAX);
    const char *chosen = list->words[0];
    for (size_t i = 1; i < list->count; i++)
        chosen = bind_rank(list->words[i]) > bind_rank(chosen) ? list->words[i] : chosen;
    int result = redis_set(t, t->origin, OPTION_BIND_ID, plain_address(chosen));
    o->more_bind_count = 0;
    for (size_t i = 0; result == 0 && !t->given[OPTION_BIND_ID] && i < list->count; i++) {
        const char *word = list->words[i];
        struct options_bind more = {.is_optional =
                                        bind_is_optional(word) || strcmp(o->bind, "0.0.0.0") == 0};
        if (value_parse_bind(plain_address(word), more.address, sizeof more.address) == 0) {
            if (!bind_is_covered(o, more.address))
                o->more_binds[o->more_bind_count++] = more;
        } else if (more.is_optional) {
            redis_note(t, "bind: the node does not listen on %.50s, which is no numeric address",
                       plain_address(word));
        } else {
            result = redis_fail(t, t->origin,
                                "\"%.100s\": expected a numeric address such as 127.0.0.1", word);
        }
    }
    return result;
}

void redis_bind_finish(struct redis_translation *t)
{
    struct options *o = t->o;
    size_t kept = 0;
    if (!options_is_loopback(o->bind) || o->password_file[0] != '\0' ||
        o->client_password_file[0] != '\0' || o->client_password[0] != '\0' || t->acl_may_protect)
        return;
    for (size_t i = 0; i < o->more_bind_count; i++) {
        if (options_is_loopback(o->more_binds[i].address))
            o->more_binds[kept++] = o->more_binds[i];
        else
            redis_note(t, "bind: without a password, the node does not listen on %.50s",
                       o->more_binds[i].address);
    }
    o->more_bind_count = kept;
}
