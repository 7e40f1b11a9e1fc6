/* COMMAND: describes the command table in the format of Redis. */
#include "kv/base/glob.h"
#include "kv/client/clients.h"
#include "kv/client/command.h"
#include "kv/client/keys.h"
#include "kv/client/labels.h"
#include "kv/commands/table.h"
#include "kv/commands/tips.h"
#include "kv/data/replica.h"

#include <stdio.h>

/* Maximum arguments in the usage of a command. */
#define ARGUMENTS_MAX 16u

static void reply_name(struct reply *r, const struct command *c)
{
    char name[COMMAND_FULL_NAME_BYTES];
    reply_value_text(r, command_name(c, name));
}

static bool is_of_group(const struct command *c, const char *group)
{
    return bytes_equal(bytes_text(c->group), bytes_text(group));
}

static const struct command *find_offered(const struct command_call *call, struct bytes name)
{
    const struct command *c = command_find(&call->clients->commands, name);
    return command_is_offered(call, c) ? c : nullptr;
}

static uint64_t count_offered(const struct command_call *call)
{
    const struct command_index *index = &call->clients->commands;
    uint64_t count = 0;
    for (size_t i = 0; i < index->count; i++)
        count += command_is_offered(call, index->sorted[i]);
    return count;
}

/* --- INFO ----------------------------------------------------------------------------------- */

/* Takes the next word from *text: a text in brackets is one word. Empty at the end. */
static struct bytes next_word(const char **text)
{
    while (**text == ' ')
        (*text)++;
    const char *begin = *text;
    int depth = 0;
    for (; **text != 0 && (depth > 0 || **text != ' '); (*text)++)
        depth += **text == '[' ? 1 : **text == ']' ? -1 : 0;
    return bytes_of(begin, (size_t)(*text - begin));
}

static size_t split_words(const char *text, struct bytes words[ARGUMENTS_MAX])
{
    size_t count = 0;
    while (count < ARGUMENTS_MAX && (words[count] = next_word(&text)).size > 0)
        count++;
    return count;
}

static void reply_labels(struct reply *r, const struct command *c, const struct label *labels)
{
    uint64_t count = 0;
    for (const struct label *label = labels; label->name != nullptr; label++)
        count += label_applies(label, c);
    reply_set(r, count);
    for (const struct label *label = labels; label->name != nullptr; label++) {
        if (label_applies(label, c))
            reply_status(r, label->name);
    }
}

/* Replies with one half of a key specification. names: of the numbers. keyword: NULL = none. */
static void reply_search(struct reply *r, const char *type, const char *keyword, const char *names,
                         const int *numbers)
{
    struct bytes words[ARGUMENTS_MAX];
    size_t count = split_words(names, words);
    reply_map(r, 2);
    reply_value_text(r, "type");
    reply_value_text(r, type);
    reply_value_text(r, "spec");
    reply_map(r, count + (keyword != nullptr));
    if (keyword != nullptr) {
        reply_value_text(r, "keyword");
        reply_value_text(r, keyword);
    }
    for (size_t i = 0; i < count; i++) {
        reply_value(r, words[i]);
        reply_number(r, numbers[i]);
    }
}

/* text: as key_spec.use. */
static void reply_uses(struct reply *r, const char *text)
{
    struct bytes uses[ARGUMENTS_MAX];
    size_t count = split_words(text, uses);
    reply_set(r, count);
    for (size_t i = 0; i < count; i++) {
        char use[16];
        snprintf(use, sizeof use, "%.*s", (int)uses[i].size, (const char *)uses[i].data);
        reply_status(r, use);
    }
}

/* unknown: Redis does not say where the keys are. */
static void reply_key_spec(struct reply *r, const struct key_spec *spec, bool unknown)
{
    int first = spec->first, last = spec->last > 0 ? spec->last - first : spec->last;
    reply_map(r, 3);
    reply_value_text(r, "flags");
    reply_uses(r, spec->use);
    reply_value_text(r, "begin_search");
    if (unknown)
        reply_search(r, "unknown", nullptr, "", &first);
    else if (spec->option != nullptr)
        reply_search(r, "keyword", spec->option, "startfrom", &first);
    else
        reply_search(r, "index", nullptr, "index", &first);
    reply_value_text(r, "find_keys");
    if (unknown)
        reply_search(r, "unknown", nullptr, "", &first);
    else if (spec->search == KEYS_COUNTED)
        reply_search(r, "keynum", nullptr, "keynumidx firstkey keystep", (int[]){0, 1, spec->step});
    else
        reply_search(r, "range", nullptr, "lastkey keystep limit",
                     (int[]){last, spec->step, spec->search == KEYS_BEFORE_IDS ? 2 : 0});
}

/* Replies with all of a row but its subcommands. */
static void reply_row(struct reply *r, const struct command *c)
{
    struct key_spec fixed = {}; /* the keys that old clients know of */
    size_t count = 0;
    bool unknown = false;
    for (const struct key_spec *spec = c->keys; spec->search != KEYS_NONE; spec++, count++) {
        if (spec->search == KEYS_FIXED)
            fixed = (struct key_spec){
                .first = c->keys[0].first, .last = spec->last, .step = spec->step};
    }
    reply_list(r, 10);
    reply_name(r, c);
    reply_number(r, c->arity);
    reply_labels(r, c, LABELS_OF_FLAGS);
    reply_number(r, fixed.first);
    reply_number(r, fixed.last);
    reply_number(r, fixed.step);
    reply_labels(r, c, LABELS_OF_CATEGORIES);
    tips_reply(r, c);
    reply_set(r, count);
    for (size_t i = 0; i < count; i++) {
        unknown = unknown || c->keys[i].search == KEYS_BY_PATTERN;
        reply_key_spec(r, &c->keys[i], unknown);
    }
}

static void reply_command(struct reply *r, const struct command *c)
{
    size_t count = 0;
    while (c->subcommands != nullptr && c->subcommands[count].name != nullptr)
        count++;
    reply_row(r, c);
    (count > 0 ? reply_list : reply_set)(r, count); /* as Redis does */
    for (size_t i = 0; i < count; i++) {
        reply_row(r, &c->subcommands[i]);
        reply_set(r, 0);
    }
}

static void reply_all(struct command_call *call)
{
    const struct command_index *index = &call->clients->commands;
    reply_list(call->reply, count_offered(call));
    for (size_t i = 0; i < index->count; i++) {
        if (command_is_offered(call, index->sorted[i]))
            reply_command(call->reply, index->sorted[i]);
    }
}

/* Also finds a subcommand, by a name such as "config|get". */
static const struct command *find_by_full_name(const struct command_call *call, struct bytes name)
{
    const uint8_t *bar = name.size == 0 ? nullptr : memchr(name.data, '|', name.size);
    if (bar == nullptr)
        return find_offered(call, name);
    size_t size = (size_t)(bar - name.data);
    const struct bytes words[] = {bytes_of(name.data, size), bytes_after(name, size + 1)};
    const struct command *c = find_offered(call, words[0]);
    const struct command *row = c == nullptr ? nullptr : command_row(c, words, 2);
    return row != c && command_is_offered(call, row) ? row : nullptr;
}

static void cmd_command_info(struct command_call *call)
{
    if (call->word_count == 2) {
        reply_all(call);
        return;
    }
    reply_list(call->reply, call->word_count - 2);
    for (size_t i = 2; i < call->word_count; i++) {
        const struct command *c = find_by_full_name(call, call->words[i]);
        if (c != nullptr)
            reply_command(call->reply, c);
        else
            reply_missing(call->reply);
    }
}

/* --- DOCS ----------------------------------------------------------------------------------- */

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
    size_t count = split_words(c->usage, arguments);
    struct reply *r = call->reply;
    reply_name(r, c);
    reply_map(r, 4u + (count > 0));
    reply_value_text(r, "summary");
    reply_value_text(r, c->summary);
    reply_value_text(r, "since");
    reply_value_text(r, call->replica->config.version);
    reply_value_text(r, "group");
    reply_value_text(r, c->group);
    reply_value_text(r, "complexity"); /* Jedis reads these fields by their position */
    reply_value_text(r, (c->flags & COMMAND_FAST) != 0 ? "O(1) or O(log(N)) for each argument"
                                                       : "depends on the data and the arguments");
    if (count == 0)
        return;
    reply_value_text(r, "arguments");
    reply_list(r, count);
    for (size_t i = 0; i < count; i++)
        reply_argument(r, arguments[i]);
}

/* Leaves unknown commands out of the reply. */
static void cmd_command_docs(struct command_call *call)
{
    const struct command_index *index = &call->clients->commands;
    size_t named = call->word_count - 2;
    uint64_t count = 0;
    for (size_t i = 0; i < named; i++)
        count += find_offered(call, call->words[2 + i]) != nullptr;
    reply_map(call->reply, named == 0 ? count_offered(call) : count);
    for (size_t i = 0; i < (named == 0 ? index->count : named); i++) {
        const struct command *c =
            named == 0 ? index->sorted[i] : command_find(index, call->words[2 + i]);
        if (command_is_offered(call, c))
            reply_docs(call, c);
    }
}

/* --- COUNT and LIST ------------------------------------------------------------------------- */

static void cmd_command_count(struct command_call *call)
{
    reply_number(call->reply, (int64_t)count_offered(call));
}

static bool is_of_category(const struct command *c, struct bytes category)
{
    const struct label *label = label_find_category(category);
    return label != nullptr && label_applies(label, c);
}

static bool matches(const struct command *c, const struct glob *glob)
{
    char name[COMMAND_FULL_NAME_BYTES];
    return glob_matches(glob, bytes_text(command_name(c, name)));
}

/* Which commands LIST names. There are no modules, so none is of one. */
struct filter {
    const struct command_call *call;
    const struct bytes *category; /* NULL = any */
    const struct glob *glob;
    bool none;
};

static bool is_listed(const struct filter *f, const struct command *c)
{
    return !f->none && command_is_offered(f->call, c) &&
           (f->category == nullptr || is_of_category(c, *f->category)) && matches(c, f->glob);
}

/* Unlike COUNT, LIST includes the subcommands. */
static void introspection_list_all(struct command_call *call, const struct filter *filter)
{
    const struct command_index *index = &call->clients->commands;
    const struct command *listed[COMMAND_COUNT_MAX];
    size_t count = 0;
    for (size_t i = 0; i < index->count; i++) {
        const struct command *c = index->sorted[i];
        if (is_listed(filter, c))
            listed[count++] = c;
        for (c = c->subcommands; c != nullptr && c->name != nullptr; c++) {
            if (is_listed(filter, c))
                listed[count++] = c;
        }
    }
    reply_list(call->reply, count);
    for (size_t i = 0; i < count; i++)
        reply_name(call->reply, listed[i]);
}

static void cmd_command_list(struct command_call *call)
{
    struct glob glob;
    struct filter filter = {.call = call, .glob = &glob};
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

/* Returns why the keys of a call cannot be listed, or NULL. */
static const char *keys_refusal(const struct command *c, const struct bytes *words, size_t count)
{
    const struct command *row = c == nullptr ? nullptr : command_row(c, words, count);
    if (row == nullptr)
        return "Invalid command specified";
    if (row->keys[0].search == KEYS_NONE || is_of_group(row, "pubsub"))
        return "The command has no key arguments";
    if (!command_arity_fits(row->arity, count))
        return "Invalid number of arguments specified for command";
    for (const struct key_spec *spec = row->keys; spec->search != KEYS_NONE; spec++) {
        bool needs_keys = spec->search == KEYS_COUNTED || spec->search == KEYS_BEFORE_IDS;
        if (needs_keys && !command_runs_script(row) && keys_search(spec, words, count).end == 0)
            return "Invalid arguments specified for command";
    }
    return nullptr;
}

static void introspection_reply_keys(struct command_call *call, bool with_uses)
{
    const struct bytes *words = call->words + 2;
    size_t word_count = call->word_count - 2;
    const struct command *c = find_offered(call, words[0]);
    const char *refusal = keys_refusal(c, words, word_count);
    if (refusal != nullptr) {
        reply_error(call->reply, "%s", refusal);
        return;
    }
    struct keys keys = keys_of(c, words, word_count), counted = keys;
    uint64_t count = 0;
    while (keys_next(&counted) != 0)
        count++;
    reply_list(call->reply, count);
    const struct command *row = command_row(c, words, word_count);
    for (size_t at; (at = keys_next(&keys)) != 0;) {
        if (with_uses)
            reply_list(call->reply, 2);
        reply_key(call->reply, words[at]);
        if (with_uses)
            reply_uses(call->reply, keys_use(row, keys.spec - 1, words, word_count));
    }
}

static void cmd_command_getkeys(struct command_call *call)
{
    introspection_reply_keys(call, false);
}

static void cmd_command_getkeysandflags(struct command_call *call)
{
    introspection_reply_keys(call, true);
}

static void cmd_command_help(struct command_call *call)
{
    static const char *const lines[] = {
        "(no subcommand)",
        "    Return details about all commands.",
        "COUNT",
        "    Return the total number of commands in this server.",
        "LIST [FILTERBY (PATTERN <pattern>|ACLCAT <category>|MODULE <name>)]",
        "    Return a list of all commands and subcommands in this server.",
        "INFO [<command-name> ...]",
        "    Return details about multiple commands.",
        "    If no command names are given, details for all commands are returned.",
        "DOCS [<command-name> ...]",
        "    Return documentation details about multiple commands.",
        "    If no command names are given, documentation details for all",
        "    commands are returned.",
        "GETKEYS <full-command>",
        "    Return the keys from a full command.",
        "GETKEYSANDFLAGS <full-command>",
        "    Return the keys from a full command, and what it does with each.",
    };
    subcommand_help(call, lines, sizeof lines / sizeof lines[0]);
}

static const struct command subcommands_command[] = {
    {"COUNT", cmd_command_count, .access = ACCESS_MONITOR, .arity = 2, .info = "+@connection"},
    {"DOCS", cmd_command_docs, .access = ACCESS_MONITOR, .arity = -2, .info = "+@connection"},
    {"GETKEYS", cmd_command_getkeys, .access = ACCESS_MONITOR, .arity = -3, .info = "+@connection"},
    {"GETKEYSANDFLAGS", cmd_command_getkeysandflags, .access = ACCESS_MONITOR, .arity = -3,
     .info = "+@connection"},
    {"HELP", cmd_command_help, .access = ACCESS_MONITOR, .arity = 2, .info = "+@connection"},
    {"INFO", cmd_command_info, .access = ACCESS_MONITOR, .arity = -2, .info = "+@connection"},
    {"LIST", cmd_command_list, .access = ACCESS_MONITOR, .arity = -2, .info = "+@connection"},
    {},
};

static void cmd_command(struct command_call *call)
{
    if (call->word_count == 1)
        reply_all(call);
    else
        subcommand_run(call);
}

const struct command commands_introspection[] = {
    {"COMMAND", cmd_command, "server", ACCESS_MONITOR, .arity = -1, .flags = LOADING,
     .usage = "[subcommand [argument ...]]",
     .summary = "Describes the commands of this server. See COMMAND HELP.", .info = "+@connection",
     .subcommands = subcommands_command},
    {},
};
