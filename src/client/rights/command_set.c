/* Applies the rules about commands. */
#include "command_set.h"

#include "foreign.h"
#include "kv/client/labels.h"
#include "rule_words.h"
#include "twins.h"

#define UNKNOWN_COMMAND "Unknown command or category name in ACL"

const char RULE_OUT_OF_MEMORY[] = "Out of memory";

/* Commands that Redis lacks, and that tell no more than one of Redis. A rule that allows it allows them, too. */
static const struct {
    const char *leader, *follower;
} FOLLOWERS[] = {{"DBSIZE", "COUNT"}, {"INFO", "PEERS"}};

void command_set_init(struct command_set *s, struct allocator *allocator)
{
    *s = (struct command_set){};
    buffer_init(&s->exceptions, allocator);
    buffer_init(&s->rules, allocator);
}

void command_set_close(struct command_set *s)
{
    buffer_close(&s->exceptions);
    buffer_close(&s->rules);
}

static bool command_set_failed(const struct command_set *s)
{
    return buffer_failed(&s->exceptions) || buffer_failed(&s->rules);
}

bool command_set_copy(struct command_set *to, const struct command_set *from)
{
    command_set_close(to);
    *to = *from;
    buffer_init(&to->exceptions, from->rules.allocator);
    buffer_init(&to->rules, from->rules.allocator);
    buffer_append(&to->exceptions, buffer_bytes(&from->exceptions));
    buffer_append(&to->rules, buffer_bytes(&from->rules));
    return !command_set_failed(to);
}

void command_set_reset(struct command_set *s, bool all)
{
    command_set_close(s);
    memset(s->bits, all ? 0xff : 0, sizeof s->bits);
    memset(s->barred, 0, sizeof s->barred);
    s->began_with_all = s->is_complete = s->writes = s->restores = all;
}

/* Removes a part of the buffer's contents. */
static void cut_out(struct buffer *b, const uint8_t *from, const uint8_t *to)
{
    size_t at = (size_t)(from - b->data), size = (size_t)(to - from);
    memmove(b->data + at, to, b->end - at - size);
    buffer_truncate(b, buffer_size(b) - size);
}

/* --- rows and first arguments ----------------------------------------------------------------- */

static bool has_bit(const struct command_set *s, const struct command *row)
{
    return (s->bits[row->number / 64] >> row->number % 64 & 1) != 0;
}

/* An exception is the row's number in two bytes, the argument, and a blank. Returns where it begins, or NULL.
 * first: NULL = any argument. */
static const uint8_t *find_exception(const struct command_set *s, const struct command *row,
                                     const struct bytes *first, const uint8_t **end)
{
    for (struct bytes rest = buffer_bytes(&s->exceptions); rest.size > 0;) {
        const uint8_t *begin = rest.data;
        rest = bytes_after(rest, sizeof row->number);
        struct bytes argument = bytes_take_until(&rest, ' ');
        *end = argument.data + argument.size + 1;
        if (get_u16(begin) == row->number &&
            (first == nullptr || bytes_equal_ignoring_case(argument, *first)))
            return begin;
    }
    return nullptr;
}

static void remove_exceptions(struct command_set *s, const struct command *row,
                              const struct bytes *first)
{
    for (const uint8_t *begin, *end; (begin = find_exception(s, row, first, &end)) != nullptr;)
        cut_out(&s->exceptions, begin, end);
}

static void set_first_argument(struct command_set *s, const struct command *row, struct bytes first,
                               bool allows)
{
    remove_exceptions(s, row, &first);
    if (has_bit(s, row) == allows ||
        buffer_reserve(&s->exceptions, sizeof row->number + first.size + 1) == nullptr)
        return;
    buffer_append(&s->exceptions, bytes_of(&row->number, sizeof row->number));
    buffer_append(&s->exceptions, first);
    buffer_append_text(&s->exceptions, " ");
}

static void set_bit(struct command_set *s, const struct command *row, bool allows)
{
    uint64_t bit = UINT64_C(1) << row->number % 64, *word = &s->bits[row->number / 64];
    *word = allows ? *word | bit : *word & ~bit;
    remove_exceptions(s, row, nullptr);
}

static void set_with_subcommands(struct command_set *s, const struct command *row, bool allows)
{
    set_bit(s, row, allows);
    for (const struct command *sub = row->subcommands; sub != nullptr && sub->name != nullptr;
         sub++)
        set_bit(s, sub, allows);
}

bool command_set_has(const struct command_set *s, const struct command *row,
                     const struct bytes *first)
{
    const uint8_t *end;
    if ((row->flags & COMMAND_TAKES_OVER) != 0)
        return s->restores;
    if ((s->barred[row->number / 64] >> row->number % 64 & 1) != 0 && !twins_spare(row, first))
        return false;
    return has_bit(s, row) != (first != nullptr && find_exception(s, row, first, &end) != nullptr);
}

/* --- rules ------------------------------------------------------------------------------------ */

static bool is_of_category(const struct command *row, const struct label *category)
{
    return (row->categories >> (category - LABELS_OF_CATEGORIES) & 1) != 0;
}

static const char *apply_category(struct command_set *s, const struct command_index *commands,
                                  struct bytes name, bool allows)
{
    const struct label *label = label_find_category(name);
    if (label == nullptr)
        return foreign_has_category(name) ? nullptr : UNKNOWN_COMMAND;
    for (size_t i = 0; i < commands->row_count; i++) {
        if (is_of_category(&commands->rows[i], label))
            set_with_subcommands(s, &commands->rows[i], allows);
    }
    return nullptr;
}

static const char *apply_command(struct command_set *s, const struct command_index *commands,
                                 struct bytes name, bool allows)
{
    const struct command *row = command_find_original(commands, name);
    if (row == nullptr)
        return foreign_has_command(name) ? nullptr : UNKNOWN_COMMAND;
    set_with_subcommands(s, row, allows);
    for (size_t i = 0; i < sizeof FOLLOWERS / sizeof FOLLOWERS[0]; i++) {
        if (allows && strcmp(row->name, FOLLOWERS[i].leader) == 0)
            set_bit(s, command_find_original(commands, bytes_text(FOLLOWERS[i].follower)), true);
    }
    return nullptr;
}

/* Returns true if the name is "command|subcommand", here or in Redis. */
static bool is_subcommand(const struct command_index *commands, struct bytes name)
{
    struct bytes parent = bytes_take_until(&name, '|');
    const struct command *row = command_find_original(commands, parent);
    return (row != nullptr && row->subcommands != nullptr &&
            subcommand_find(row, name) != nullptr) ||
           foreign_has_subcommand(parent, name);
}

/* name: "command|word". The word is a subcommand or a first argument. */
static const char *apply_pair(struct command_set *s, const struct command_index *commands,
                              struct bytes name, bool allows)
{
    size_t bar = name.size - 1;
    while (name.data[bar] != '|')
        bar--;
    struct bytes parent = bytes_of(name.data, bar), word = bytes_after(name, bar + 1);
    const struct command *row = command_find_original(commands, parent);
    if (!is_subcommand(commands, name)) {
        if (allows && is_subcommand(commands, parent))
            return "Allowing first-arg of a subcommand is not supported";
        if (!allows || (row == nullptr && !foreign_has_command(parent)))
            return UNKNOWN_COMMAND;
        if (word.size == 0 || !rule_is_one_word(word))
            return RULE_SYNTAX_ERROR;
        if ((row != nullptr && row->subcommands != nullptr) || foreign_has_subcommands(parent))
            return UNKNOWN_COMMAND;
    }
    /* The subcommands of CLUSTER have no rows. So they are first arguments, which can be forbidden, too. */
    if (row != nullptr && row->subcommands == nullptr)
        set_first_argument(s, row, word, allows);
    else if (row != nullptr && subcommand_find(row, word) != nullptr)
        set_bit(s, subcommand_find(row, word), allows);
    return nullptr;
}

/* Appends the rule, and removes the earlier ones about the same name and its subcommands, as Redis does. */
static void note_rule(struct buffer *rules, struct bytes rule)
{
    struct bytes name = bytes_after(rule, 1), rest = buffer_bytes(rules), word;
    while ((word = bytes_take_word(&rest)).size > 0) {
        if (word.size < rule.size || (word.size > rule.size && word.data[rule.size] != '|') ||
            !bytes_equal_ignoring_case(bytes_of(word.data + 1, name.size), name))
            continue;
        cut_out(rules, word.data - 1, word.data + word.size);
        rest.data = word.data - 1;
    }
    uint8_t *at = buffer_reserve(rules, 1 + rule.size);
    if (at == nullptr)
        return;
    at[0] = ' ';
    bytes_lower(rule, at + 1);
    buffer_added(rules, 1 + rule.size);
}

const char *command_set_apply(struct command_set *s, const struct command_index *commands,
                              struct bytes rule)
{
    bool allows = rule.data[0] == '+';
    struct bytes name = bytes_after(rule, 1);
    const char *error;
    if (bytes_equal_ignoring_case(name, bytes_text("@all"))) {
        command_set_reset(s, allows);
        return nullptr;
    }
    if (name.size > 0 && name.data[0] == '@')
        error = apply_category(s, commands, bytes_after(name, 1), allows);
    else if (name.size > 0 && memchr(name.data, '|', name.size) != nullptr)
        error = apply_pair(s, commands, name, allows);
    else
        error = apply_command(s, commands, name, allows);
    if (error != nullptr)
        return error;
    note_rule(&s->rules, rule);
    return command_set_failed(s) ? RULE_OUT_OF_MEMORY : nullptr;
}

void command_set_finish(struct command_set *s, const struct command_index *commands)
{
    const struct label *writing = label_find_category(bytes_text("write"));
    bool bars_twins = twins_find_barred(buffer_bytes(&s->rules), commands, s->barred);
    s->is_complete = !bars_twins && buffer_size(&s->exceptions) == 0;
    s->writes = false;
    for (size_t i = 0; i < commands->row_count; i++) {
        const struct command *row = &commands->rows[i];
        if (row->name == nullptr)
            continue;
        s->is_complete = s->is_complete && has_bit(s, row);
        s->writes = s->writes || (has_bit(s, row) && is_of_category(row, writing));
    }
    s->restores =
        command_set_has(s, command_find_original(commands, bytes_text("BACKUP")), nullptr) &&
        has_bit(s, command_find_original(commands, bytes_text("RESTORE")));
}

void command_set_describe(const struct command_set *s, struct buffer *out)
{
    buffer_append_text(out, s->began_with_all ? "+@all" : "-@all");
    buffer_append(out, buffer_bytes(&s->rules));
}
