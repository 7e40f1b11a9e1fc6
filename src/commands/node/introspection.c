/* COMMAND: describes the command table in the format of Redis. */
#include "../shared/internal.h"
#include "kv/base/glob.h"
#include "kv/client/clients.h"
#include "kv/client/command.h"
#include "kv/commands/table.h"
#include "kv/data/replica.h"

#include <stdio.h>

/* Maximum arguments in the usage of a command. */
#define ARGUMENTS_MAX 16u
#define NAME_BYTES    (COMMAND_NAME_BYTES_MAX + 1)
#define TEXTS_MAX     8u

struct texts {
    const char *list[TEXTS_MAX];
    size_t count;
};

static void introspection_add(struct texts *t, bool wanted, const char *text)
{
    if (wanted)
        t->list[t->count++] = text;
}

static void reply_texts(struct reply *r, const struct texts *t)
{
    reply_set(r, t->count);
    for (size_t i = 0; i < t->count; i++)
        reply_status(r, t->list[i]);
}

static void reply_name(struct reply *r, const struct command *c)
{
    char name[NAME_BYTES];
    size_t size = strlen(c->name);
    bytes_lower(bytes_of(c->name, size), name);
    reply_value(r, bytes_of(name, size));
}

static bool introspection_has(const struct command *c, unsigned flag)
{
    return (c->flags & flag) != 0;
}

static bool is_of_group(const struct command *c, const char *group)
{
    return bytes_equal(bytes_text(c->group), bytes_text(group));
}

/* --- INFO ----------------------------------------------------------------------------------- */

static struct texts flags_of(const struct command *c)
{
    struct texts t = {.count = 0};
    introspection_add(&t, introspection_has(c, COMMAND_WRITE), "write");
    introspection_add(&t, introspection_has(c, COMMAND_READONLY), "readonly");
    introspection_add(&t, introspection_has(c, COMMAND_GROWS), "denyoom");
    introspection_add(&t, introspection_has(c, COMMAND_ADMIN), "admin");
    introspection_add(&t, is_of_group(c, "pubsub"), "pubsub");
    introspection_add(&t, introspection_has(c, COMMAND_LOADING), "loading");
    introspection_add(&t, introspection_has(c, COMMAND_FAST), "fast");
    introspection_add(&t, introspection_has(c, COMMAND_NO_MULTI), "no_multi");
    introspection_add(&t, introspection_has(c, COMMAND_BLOCKS), "blocking");
    return t;
}

static struct texts categories_of(const struct command *c)
{
    struct texts t = {.count = 0};
    introspection_add(&t, is_of_group(c, "generic") && c->key_first > 0, "@keyspace");
    introspection_add(&t, introspection_has(c, COMMAND_WRITE), "@write");
    introspection_add(&t, introspection_has(c, COMMAND_READONLY), "@read");
    introspection_add(&t, is_of_group(c, "string"), "@string");
    introspection_add(&t, is_of_group(c, "bitmap"), "@bitmap");
    introspection_add(&t, introspection_has(c, COMMAND_ADMIN), "@admin");
    introspection_add(&t, introspection_has(c, COMMAND_ADMIN), "@dangerous");
    introspection_add(&t, is_of_group(c, "connection"), "@connection");
    introspection_add(&t, is_of_group(c, "pubsub"), "@pubsub");
    introspection_add(&t, is_of_group(c, "transactions"), "@transaction");
    introspection_add(&t, true, introspection_has(c, COMMAND_FAST) ? "@fast" : "@slow");
    return t;
}

/* Replies with Redis' key specification: the positions of the first and last key. */
static void introspection_reply_keys(struct reply *r, const struct command *c)
{
    static const struct texts reads = {{"RO", "access"}, 2}, writes = {{"RW", "update"}, 2};
    reply_set(r, c->key_first > 0);
    if (c->key_first == 0)
        return;
    reply_map(r, 3);
    reply_value_text(r, "flags");
    reply_texts(r, introspection_has(c, COMMAND_WRITE) ? &writes : &reads);
    reply_value_text(r, "begin_search");
    reply_map(r, 2);
    reply_value_text(r, "type");
    reply_value_text(r, "index");
    reply_value_text(r, "spec");
    reply_map(r, 1);
    reply_value_text(r, "index");
    reply_number(r, c->key_first);
    reply_value_text(r, "find_keys");
    reply_map(r, 2);
    reply_value_text(r, "type");
    reply_value_text(r, "range");
    reply_value_text(r, "spec");
    reply_map(r, 3);
    reply_value_text(r, "lastkey");
    reply_number(r, c->key_last < 0 ? c->key_last : c->key_last - c->key_first);
    reply_value_text(r, "keystep");
    reply_number(r, c->key_step);
    reply_value_text(r, "limit");
    reply_number(r, 0);
}

static void reply_command(struct reply *r, const struct command *c)
{
    struct texts flags = flags_of(c), categories = categories_of(c);
    reply_list(r, 10);
    reply_name(r, c);
    reply_number(r, c->arity);
    reply_texts(r, &flags);
    reply_number(r, c->key_first);
    reply_number(r, c->key_last);
    reply_number(r, c->key_step);
    reply_texts(r, &categories);
    reply_set(r, 0); /* tips */
    introspection_reply_keys(r, c);
    reply_set(r, 0); /* subcommands */
}

static void reply_all(struct command_call *call)
{
    const struct command_index *index = &call->clients->commands;
    reply_list(call->reply, index->count);
    for (size_t i = 0; i < index->count; i++)
        reply_command(call->reply, index->sorted[i]);
}

static void introspection_info(struct command_call *call)
{
    if (call->word_count == 2) {
        reply_all(call);
        return;
    }
    reply_list(call->reply, call->word_count - 2);
    for (size_t i = 2; i < call->word_count; i++) {
        const struct command *c = command_find(&call->clients->commands, call->words[i]);
        if (c != NULL)
            reply_command(call->reply, c);
        else
            reply_missing(call->reply);
    }
}

/* --- DOCS ----------------------------------------------------------------------------------- */

/* Takes the next argument from *usage: a word, or text in brackets. Empty at the end. */
static struct bytes next_argument(const char **usage)
{
    while (**usage == ' ')
        (*usage)++;
    const char *begin = *usage;
    int depth = 0;
    for (; **usage != 0 && (depth > 0 || **usage != ' '); (*usage)++)
        depth += **usage == '[' ? 1 : **usage == ']' ? -1 : 0;
    return bytes_of(begin, (size_t)(*usage - begin));
}

static size_t split_usage(const char *usage, struct bytes *arguments)
{
    size_t count = 0;
    while (count < ARGUMENTS_MAX && (arguments[count] = next_argument(&usage)).size > 0)
        count++;
    return count;
}

static void reply_argument(struct reply *r, struct bytes argument)
{
    bool optional = argument.data[0] == '[' && argument.data[argument.size - 1] == ']';
    bool key = bytes_equal(argument, bytes_text("key"));
    if (optional)
        argument = bytes_of(argument.data + 1, argument.size - 2);
    reply_map(r, 2u + key + optional);
    reply_value_text(r, "name");
    reply_value(r, argument);
    reply_value_text(r, "type");
    reply_value_text(r, key ? "key" : "string");
    if (key) {
        reply_value_text(r, "key_spec_index");
        reply_number(r, 0);
    }
    if (optional) {
        reply_value_text(r, "flags");
        reply_set(r, 1);
        reply_status(r, "optional");
    }
}

static void reply_docs(struct command_call *call, const struct command *c)
{
    struct bytes arguments[ARGUMENTS_MAX];
    size_t count = split_usage(c->usage, arguments);
    struct reply *r = call->reply;
    reply_name(r, c);
    reply_map(r, 3u + (count > 0));
    reply_value_text(r, "summary");
    reply_value_text(r, c->summary);
    reply_value_text(r, "since");
    reply_value_text(r, call->replica->config.version);
    reply_value_text(r, "group");
    reply_value_text(r, c->group);
    if (count == 0)
        return;
    reply_value_text(r, "arguments");
    reply_list(r, count);
    for (size_t i = 0; i < count; i++)
        reply_argument(r, arguments[i]);
}

/* Leaves unknown commands out of the reply. */
static void docs(struct command_call *call)
{
    const struct command_index *index = &call->clients->commands;
    size_t named = call->word_count - 2;
    uint64_t count = 0;
    for (size_t i = 0; i < named; i++)
        count += command_find(index, call->words[2 + i]) != NULL;
    reply_map(call->reply, named == 0 ? index->count : count);
    for (size_t i = 0; i < (named == 0 ? index->count : named); i++) {
        const struct command *c =
            named == 0 ? index->sorted[i] : command_find(index, call->words[2 + i]);
        if (c != NULL)
            reply_docs(call, c);
    }
}

/* --- COUNT and LIST ------------------------------------------------------------------------- */

static void count(struct command_call *call)
{
    reply_number(call->reply, (int64_t)call->clients->commands.count);
}

static bool is_of_category(const struct command *c, struct bytes category)
{
    struct texts categories = categories_of(c);
    for (size_t i = 0; i < categories.count; i++) {
        if (bytes_equal_ignoring_case(category, bytes_text(categories.list[i] + 1)))
            return true;
    }
    return false;
}

static bool matches(const struct command *c, const struct glob *glob)
{
    char name[NAME_BYTES];
    size_t size = strlen(c->name);
    bytes_lower(bytes_of(c->name, size), name);
    return glob_matches(glob, bytes_of(name, size));
}

/* Which commands LIST names. There are no modules, so none is of one. */
struct filter {
    const struct bytes *category; /* NULL = any */
    const struct glob *glob;
    bool none;
};

static bool is_listed(const struct filter *f, const struct command *c)
{
    return !f->none && (f->category == NULL || is_of_category(c, *f->category)) &&
           matches(c, f->glob);
}

static void introspection_list_all(struct command_call *call, const struct filter *filter)
{
    const struct command_index *index = &call->clients->commands;
    uint64_t listed = 0;
    for (size_t i = 0; i < index->count; i++)
        listed += is_listed(filter, index->sorted[i]);
    reply_list(call->reply, listed);
    for (size_t i = 0; i < index->count; i++) {
        if (is_listed(filter, index->sorted[i]))
            reply_name(call->reply, index->sorted[i]);
    }
}

static void introspection_list(struct command_call *call)
{
    struct glob glob;
    struct filter filter = {.glob = &glob};
    struct bytes pattern = bytes_text("*");
    bool filters = call->word_count == 5 && command_word_is(call, 2, "FILTERBY");
    if (filters && command_word_is(call, 3, "PATTERN")) {
        pattern = call->words[4];
    } else if (filters && command_word_is(call, 3, "ACLCAT")) {
        filter.category = &call->words[4];
    } else if (filters && command_word_is(call, 3, "MODULE")) {
        filter.none = true;
    } else if (call->word_count > 2) {
        reply_error_syntax(call->reply);
        return;
    }
    if (glob_init(&glob, pattern, true, call->replica->allocator))
        introspection_list_all(call, &filter);
    else
        reply_error(call->reply, "out of memory");
    glob_close(&glob);
}

/* --- GETKEYS -------------------------------------------------------------------------------- */

/* Positions of keys among the words of a call. */
struct keys {
    size_t first, count, step;
};

/* EVAL and its variants have the number of their keys in the third word. If it is wrong, Redis lists none. */
static bool is_eval(const struct command *c)
{
    return strncmp(c->name, "EVAL", 4) == 0;
}

static size_t keys_of_eval(const struct command_call *full)
{
    uint64_t count;
    return bytes_parse_u64(full->words[2], &count) && count <= full->word_count - 3 ? (size_t)count
                                                                                    : 0;
}

/* Finds the keys of `full`, a call whose first word names a command. Replies with an error if there
 * are none, or if the number of words is wrong. */
static bool find_keys(const struct command_call *full, struct keys *keys)
{
    const struct command *c = full->command;
    const struct subcommand *sub = NULL;
    if (c != NULL && c->subcommands != NULL)
        sub = subcommand_find(full);
    if (c == NULL || (c->subcommands != NULL && sub == NULL)) {
        reply_error(full->reply, "Invalid command specified");
        return false;
    }
    int arity = sub != NULL ? sub->arity : c->arity;
    int first = sub != NULL ? sub->key : c->key_first;
    if (first == 0 && !is_eval(c) && c->key_number == 0) {
        reply_error(full->reply, "The command has no key arguments");
        return false;
    }
    if (arity < 0 ? full->word_count < (size_t)-arity : full->word_count != (size_t)arity) {
        reply_error(full->reply, "Invalid number of arguments specified for command");
        return false;
    }
    if (is_eval(c)) {
        *keys = (struct keys){.first = 3, .count = keys_of_eval(full), .step = 1};
        return true;
    }
    if (c->key_number > 0) {
        *keys = (struct keys){
            .first = (size_t)c->key_number + 1, .count = command_counted_keys(full), .step = 1};
        if (keys->count == 0)
            reply_error(full->reply, "Invalid arguments specified for command");
        return keys->count > 0;
    }
    size_t last = sub != NULL       ? (size_t)first
                  : c->key_last < 0 ? full->word_count - (size_t)-c->key_last
                                    : (size_t)c->key_last;
    keys->first = (size_t)first;
    keys->step = sub != NULL ? 1 : (size_t)c->key_step;
    keys->count = (last - keys->first) / keys->step + 1;
    return true;
}

/* Returns the position of the key that SORT writes; 0 = none. The last STORE counts. */
static size_t key_of_sort(const struct command_call *full)
{
    size_t found = 0;
    for (size_t i = 2; i + 1 < full->word_count; i++) {
        if (command_word_is(full, i, "STORE"))
            found = i + 1;
        else if (command_word_is(full, i, "BY") || command_word_is(full, i, "GET"))
            i++;
        else if (command_word_is(full, i, "LIMIT"))
            i += 2;
    }
    return found;
}

/* Returns the position of the key after an option of GEORADIUS and GEORADIUSBYMEMBER; 0 = none. The first one counts. */
static size_t key_of_search(const struct command_call *full, const char *option)
{
    for (size_t i = (size_t)-full->command->arity; i + 1 < full->word_count; i++) {
        if (command_word_is(full, i, option))
            return i + 1;
    }
    return 0;
}

/* Finds the keys that are written, if they are not among the others. Returns how many there are. */
static size_t find_written(const struct command_call *full, size_t written[2])
{
    const struct command *c = full->command;
    size_t count = 0;
    written[0] = written[1] = 0;
    if (c->key_number > 0) {
        written[0] = (size_t)c->key_first;
    } else if (bytes_equal(bytes_text(c->name), bytes_text("SORT"))) {
        written[0] = key_of_sort(full);
    } else if (strncmp(c->name, "GEORADIUS", 9) == 0 && introspection_has(c, COMMAND_WRITE)) {
        written[0] = key_of_search(full, "STORE");
        written[1] = key_of_search(full, "STOREDIST");
    }
    for (size_t i = 0; i < 2; i++) {
        if (written[i] != 0)
            written[count++] = written[i];
    }
    return count;
}

static void get_keys(struct command_call *call)
{
    struct keys keys;
    struct command_call full = *call;
    size_t written[2];
    full.words += 2;
    full.word_count -= 2;
    full.command = command_find(&call->clients->commands, full.words[0]);
    if (!find_keys(&full, &keys))
        return;
    size_t count = find_written(&full, written);
    bool first = full.command->key_number > 0; /* the order of Redis */
    reply_list(call->reply, keys.count + count);
    for (size_t i = 0; first && i < count; i++)
        reply_key(call->reply, full.words[written[i]]);
    for (size_t i = 0; i < keys.count; i++)
        reply_key(call->reply, full.words[keys.first + i * keys.step]);
    for (size_t i = 0; !first && i < count; i++)
        reply_key(call->reply, full.words[written[i]]);
}

static void introspection_help(struct command_call *call)
{
    static const char *const lines[] = {
        "(no subcommand)",
        "    Return details about all commands.",
        "COUNT",
        "    Return the total number of commands in this server.",
        "LIST [FILTERBY (PATTERN <pattern>|ACLCAT <category>|MODULE <name>)]",
        "    Return a list of all commands in this server.",
        "INFO [<command-name> ...]",
        "    Return details about multiple commands.",
        "    If no command names are given, details for all commands are returned.",
        "DOCS [<command-name> ...]",
        "    Return documentation details about multiple commands.",
        "    If no command names are given, documentation details for all",
        "    commands are returned.",
        "GETKEYS <full-command>",
        "    Return the keys from a full command.",
    };
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

static const struct subcommand subcommands_command[] = {
    {"COUNT", count, 2, ACCESS_MONITOR},
    {"DOCS", docs, -2, ACCESS_MONITOR},
    {"GETKEYS", get_keys, -4, ACCESS_MONITOR},
    {"HELP", introspection_help, 2, ACCESS_MONITOR},
    {"INFO", introspection_info, -2, ACCESS_MONITOR},
    {"LIST", introspection_list, -2, ACCESS_MONITOR},
    {.name = NULL},
};

static void command(struct command_call *call)
{
    if (call->word_count == 1)
        reply_all(call);
    else
        subcommand_run(call);
}

const struct command commands_introspection[] = {
    {"COMMAND", command, ACCESS_MONITOR, -1, 0, 0, 0, COMMAND_LOADING, 0, "server",
     "[subcommand [argument ...]]", "the commands, for Redis' clients; COMMAND HELP",
     .subcommands = subcommands_command},
    {0},
};
