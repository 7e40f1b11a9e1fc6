/* Decides whether a user may run a call, or use a key or a channel. */
#include "user_internal.h"

#include "kv/client/keys.h"
#include "kv/client/pubsub.h"
#include "kv/client/tracking.h"

/* A call, and the row that describes it. */
struct request {
    const struct user *user;
    const struct command *command, *row;
    const struct bytes *words;
    size_t count;
};

static bool row_is(const struct command *row, const char *name)
{
    return strcmp(row->name, name) == 0;
}

/* --- keys ------------------------------------------------------------------------------------- */

/* As in Redis, a command reads a key only if it returns or copies its data. So EXISTS needs neither right. */
static unsigned rights_needed(const struct request *r, const struct key_spec *spec)
{
    unsigned rights = 0;
    struct bytes uses = bytes_text(keys_use(r->row, spec, r->words, r->count)), use;
    while ((use = bytes_take_word(&uses)).size > 0) {
        if (rule_is(use, "access"))
            rights |= KEY_READ;
        else if (rule_is(use, "insert") || rule_is(use, "update") || rule_is(use, "delete"))
            rights |= KEY_WRITE;
    }
    return rights;
}

/* Returns the position of the first key that the selector refuses, or 0. */
static size_t refused_key(const struct selector *s, const struct request *r)
{
    struct keys keys = keys_of(r->command, r->words, r->count);
    for (size_t at; !s->keys.all && (at = keys_next(&keys)) != 0;) {
        const struct key_spec *spec = keys.spec - 1;
        /* Most patterns give both rights. Then it does not matter which are needed. */
        if (patterns_match(&s->keys, r->words[at], KEY_READ_WRITE))
            continue;
        /* The prefixes of the users file treat shard channels as keys. */
        if (strcmp(spec->use, "not_key") == 0 && r->user->source != USER_OF_USERS_FILE)
            continue;
        if (!patterns_match(&s->keys, r->words[at], rights_needed(r, spec)))
            return at;
    }
    return 0;
}

/* A backup job needs no right to write a key, although its commands are for admins. */
static bool only_reads_keys(const struct request *r)
{
    const struct command *row = r->row;
    if (row->parent != nullptr && row_is(row->parent, "TRANSFER"))
        return row_is(row, "CONFIRM") || row_is(row, "STATUS") ||
               (row_is(row, "USERS") && r->count == 2);
    return (row->flags & COMMAND_READONLY) != 0 || row_is(row, "BACKUP") || row_is(row, "SYNC");
}

static bool lacks_all_keys(const struct selector *s, const struct request *r)
{
    /* Rules can forbid ACL by name. The users file cannot, so there prefixes do. */
    if (r->row->parent != nullptr && row_is(r->row->parent, "ACL") &&
        r->user->source != USER_OF_USERS_FILE)
        return false;
    return (r->row->flags & COMMAND_ALL_KEYS) != 0 &&
           !patterns_match_all(&s->keys, only_reads_keys(r) ? KEY_READ : KEY_READ_WRITE);
}

bool user_has_key(const struct user *u, struct bytes key, unsigned rights)
{
    if (u == nullptr || u->unlimited)
        return u != nullptr;
    for (size_t i = 0; i < user_selector_count(u); i++) {
        if (patterns_match(&user_selector(u, i)->keys, key, rights))
            return true;
    }
    return false;
}

bool user_has_all_keys(const struct user *u, unsigned rights)
{
    if (u == nullptr || u->unlimited)
        return u != nullptr;
    for (size_t i = 0; i < user_selector_count(u); i++) {
        if (patterns_match_all(&user_selector(u, i)->keys, rights))
            return true;
    }
    return false;
}

static bool has_key_pattern(const struct user *u, struct bytes text)
{
    for (size_t i = 0; i < user_selector_count(u); i++) {
        if (patterns_find(&user_selector(u, i)->keys, text) != nullptr)
            return true;
    }
    return false;
}

bool user_keeps_keys(const struct user *was, const struct user *is)
{
    if (user_has_all_keys(is, KEY_KNOW))
        return true;
    for (size_t i = 0; i < user_selector_count(was); i++) {
        const struct patterns *keys = &user_selector(was, i)->keys;
        for (size_t k = 0; k < patterns_count(keys); k++) {
            if (!has_key_pattern(is, patterns_at(keys, k)->text))
                return false;
        }
    }
    return !user_has_all_keys(was, KEY_KNOW);
}

/* --- channels --------------------------------------------------------------------------------- */

/* Libraries subscribe to several channels of a sentinel with one command, which must not fail as a whole. */
static bool is_of_sentinel(struct bytes name)
{
    static const char *const names[] = {"+switch-master",     "switch-master",       "+slave",
                                        "+sentinel",          "[-+]sdown",           "[-+]odown",
                                        "+slave-reconf-done", "+replica-reconf-done"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (bytes_equal(name, bytes_text(names[i])))
            return true;
    }
    return false;
}

/* The users file cannot name channels. So its readers may subscribe to keyspace events and invalidations, of which they
 * get only those of their keys, and to any pattern that begins with a prefix. */
static bool users_file_has_channel(const struct selector *s, const struct user *u,
                                   struct bytes name, enum channel_use use)
{
    if (use != CHANNEL_BY_NAME && u->file_class != ACCESS_MONITOR &&
        (pubsub_is_about_keys(name) || bytes_equal(name, bytes_text(TRACKING_CHANNEL))))
        return true;
    return patterns_match(&s->channels, use == CHANNEL_PATTERN ? pattern_plain_part(name) : name,
                          KEY_KNOW);
}

static bool selector_has_channel(const struct selector *s, const struct user *u, struct bytes name,
                                 enum channel_use use)
{
    if (s->channels.all || (use != CHANNEL_BY_NAME && is_of_sentinel(name)))
        return true;
    if (u->source == USER_OF_USERS_FILE)
        return users_file_has_channel(s, u, name, use);
    return use == CHANNEL_PATTERN ? patterns_find(&s->channels, name) != nullptr
                                  : patterns_match(&s->channels, name, KEY_KNOW);
}

bool user_has_channel(const struct user *u, struct bytes name, enum channel_use use)
{
    for (size_t i = 0; u != nullptr && i < user_selector_count(u); i++) {
        if (selector_has_channel(user_selector(u, i), u, name, use))
            return true;
    }
    return false;
}

/* Returns the position of the first channel that the selector refuses, or 0. */
static size_t refused_channel(const struct selector *s, const struct request *r)
{
    const struct command *row = r->row;
    size_t first = 1, end = r->count;
    if (s->channels.all || row->group[0] != 'p' || strcmp(row->group, "pubsub") != 0)
        return 0;
    enum channel_use use = row_is(row, "PSUBSCRIBE")  ? CHANNEL_PATTERN
                           : row_is(row, "SUBSCRIBE") ? CHANNEL_SUBSCRIPTION
                                                      : CHANNEL_BY_NAME;
    if ((row->flags & COMMAND_PUBLISHES) != 0)
        end = end < 2 ? end : 2;
    else if (row_is(row, "NUMSUB") || row_is(row, "SHARDNUMSUB"))
        first = r->user->source == USER_OF_USERS_FILE ? 2 : end;
    else if (use == CHANNEL_BY_NAME && !row_is(row, "SSUBSCRIBE"))
        return 0;
    for (size_t at = first; at < end; at++) {
        if (!selector_has_channel(s, r->user, r->words[at], use))
            return at;
    }
    return 0;
}

/* --- calls ------------------------------------------------------------------------------------ */

/* Without a way to the leader, a client could not use any of its rights. These subcommands give it no further ones. */
static bool leads_to_leader(const struct command *row)
{
    return row->parent != nullptr && row->access == ACCESS_MONITOR &&
           (row_is(row->parent, "SENTINEL") ||
            (row_is(row->parent, "TRANSFER") && row_is(row, "LEADER")));
}

bool user_has_command(const struct user *u, const struct command *row)
{
    for (size_t i = 0; u != nullptr && i < user_selector_count(u); i++) {
        if (command_set_has(&user_selector(u, i)->commands, row, nullptr))
            return true;
    }
    return false;
}

static struct verdict selector_check(const struct selector *s, const struct request *r)
{
    struct verdict v = {.row = r->row};
    if (leads_to_leader(r->row))
        return v;
    if (!command_set_has(&s->commands, r->row, r->count > 1 ? &r->words[1] : nullptr))
        v.refusal = ACCESS_REFUSES_COMMAND;
    else if ((v.word = refused_key(s, r)) != 0 || lacks_all_keys(s, r))
        v.refusal = ACCESS_REFUSES_KEY;
    else if ((v.word = refused_channel(s, r)) != 0)
        v.refusal = ACCESS_REFUSES_CHANNEL;
    return v;
}

static struct request request_of(const struct user *u, const struct command *c,
                                 const struct bytes *words, size_t count)
{
    const struct command *row = command_row(c, words, count);
    return (struct request){u, c, row != nullptr ? row : c, words, count};
}

struct verdict user_check(const struct user *u, const struct command *c, const struct bytes *words,
                          size_t count)
{
    struct request r = request_of(u, c, words, count);
    struct verdict worst = {.row = r.row};
    if (r.row->access == ACCESS_ANYBODY || (u != nullptr && u->unlimited))
        return worst;
    worst.refusal = ACCESS_REFUSES_STRANGER;
    for (size_t i = 0; u != nullptr && i < user_selector_count(u); i++) {
        struct verdict v = selector_check(user_selector(u, i), &r);
        if (v.refusal == ACCESS_GRANTED)
            return v;
        if (v.refusal > worst.refusal || (v.refusal == worst.refusal && v.word > worst.word))
            worst = v;
    }
    return worst;
}

bool user_reads_all_keys_with(const struct user *u, const struct command *c,
                              const struct bytes *words, size_t count)
{
    struct request r = request_of(u, c, words, count);
    for (size_t i = 0; u != nullptr && i < user_selector_count(u); i++) {
        const struct selector *s = user_selector(u, i);
        if (patterns_match_all(&s->keys, KEY_READ) &&
            selector_check(s, &r).refusal == ACCESS_GRANTED)
            return true;
    }
    return false;
}
