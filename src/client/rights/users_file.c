/* Translates the users file into users with rules. A line has a name, a class, a hash, and prefixes of keys. */
#include "text_file.h"
#include "user_internal.h"

#define NAME_BYTES_MAX 64u

static const char *const CLASSES[] = {[ACCESS_ADMIN] = "admin",
                                      [ACCESS_MONITOR] = "monitor",
                                      [ACCESS_READ] = "read",
                                      [ACCESS_WRITE] = "write"};
#define CLASS_COUNT (sizeof CLASSES / sizeof CLASSES[0])

struct users_file {
    struct users *users;
    struct allocator *allocator;
    const struct command_index *commands;
    struct users_file_notes *notes;
    size_t line;
    struct command_set of_class[CLASS_COUNT];
};

/* --- classes ---------------------------------------------------------------------------------- */

const char *access_class_name(enum access_class c)
{
    return CLASSES[c];
}

bool access_class_includes(enum access_class has, enum access_class needed)
{
    return has == ACCESS_ADMIN || (needed != ACCESS_ADMIN && needed <= has);
}

static bool read_class(struct bytes word, enum access_class *found)
{
    for (size_t i = 0; i < CLASS_COUNT; i++) {
        if (CLASSES[i] != nullptr && bytes_equal(word, bytes_text(CLASSES[i]))) {
            *found = (enum access_class)i;
            return true;
        }
    }
    return false;
}

/* Begins with the categories that come closest, and then names each row that they get wrong. */
static bool translate_class(struct command_set *s, const struct command_index *commands,
                            enum access_class c)
{
    static const char *const FIRST_RULES[] = {
        [ACCESS_ADMIN] = "+@all",
        /* These two read keys, but have no rows. */
        [ACCESS_MONITOR] = "+cluster -cluster|countkeysinslot -cluster|getkeysinslot",
        [ACCESS_READ] = "+@all -@write -@admin",
        [ACCESS_WRITE] = "+@all -@admin"};
    struct bytes rules = bytes_text(FIRST_RULES[c]), word;
    bool applied = true;
    while (applied && (word = bytes_take_word(&rules)).size > 0)
        applied = command_set_apply(s, commands, word) == nullptr;
    for (size_t i = 0; applied && i < commands->row_count; i++) {
        const struct command *row = &commands->rows[i];
        bool allows = access_class_includes(c, row->access);
        char rule[1 + COMMAND_FULL_NAME_BYTES] = {allows ? '+' : '-'};
        if (row->name == nullptr || command_set_has(s, row, nullptr) == allows)
            continue;
        command_name(row, rule + 1);
        applied = command_set_apply(s, commands, bytes_text(rule)) == nullptr;
    }
    command_set_finish(s, commands);
    return applied;
}

/* --- prefixes --------------------------------------------------------------------------------- */

/* Returns the next word of a line; empty at its end or at a comment. */
static struct bytes take_field(struct bytes *rest)
{
    return bytes_equal(line_first_word(*rest), bytes_text("#")) ? bytes_text("")
                                                                : text_file_take_word(rest);
}

static void warn_of_mistake(struct users_file *f, struct bytes prefix)
{
    bool has_sign = prefix.data[0] == '~' || prefix.data[0] == '%';
    bool has_wildcard = memchr(prefix.data, '*', prefix.size) != nullptr ||
                        memchr(prefix.data, '?', prefix.size) != nullptr;
    if (f->notes->warning[0] != 0)
        return;
    if (bytes_equal(prefix, bytes_text("-")))
        snprintf(f->notes->warning, sizeof f->notes->warning,
                 "line %zu: the \"-\" that sha256sum prints after a hash counts as a prefix of "
                 "keys; remove it",
                 f->line);
    if (!has_sign && !has_wildcard)
        return;
    snprintf(f->notes->warning, sizeof f->notes->warning,
             "line %zu: the prefix \"%.*s\" looks like a pattern, but it allows only the keys that "
             "begin with exactly these bytes; write \"app:\" for \"~app:*\", and no prefix for all "
             "keys, or use --acl-file",
             f->line, (int)(prefix.size < NAME_BYTES_MAX ? prefix.size : NAME_BYTES_MAX),
             line_has_control_bytes(prefix) ? "" : (const char *)prefix.data);
}

/* A prefix limits keys and channels alike. */
static bool add_prefix(struct selector *s, struct bytes prefix)
{
    struct buffer text;
    buffer_init(&text, s->keys.list.allocator);
    for (size_t i = 0; i < prefix.size; i++) {
        buffer_append_text(&text, pattern_is_special(prefix.data[i]) ? "\\" : "");
        buffer_append(&text, bytes_of(prefix.data + i, 1));
    }
    buffer_append_text(&text, "*");
    bool added = !buffer_failed(&text) &&
                 patterns_append(&s->keys, buffer_bytes(&text), KEY_READ_WRITE) &&
                 patterns_append(&s->channels, buffer_bytes(&text), KEY_READ_WRITE);
    buffer_close(&text);
    return added;
}

/* Gives the user the rights of its class on the prefixes. Returns false if out of memory. */
static bool give_rights(struct users_file *f, struct user *u, struct bytes prefixes)
{
    struct selector *s = user_selector(u, 0);
    bool has_keys = u->file_class != ACCESS_MONITOR;
    for (struct bytes prefix; has_keys && (prefix = take_field(&prefixes)).size > 0;) {
        warn_of_mistake(f, prefix);
        user_note_word(u, prefix);
        if (!add_prefix(s, prefix))
            return false;
    }
    s->keys.all = s->channels.all = has_keys && patterns_count(&s->keys) == 0;
    if (!command_set_copy(&s->commands, &f->of_class[u->file_class]))
        return false;
    user_summarize(u);
    return true;
}

/* --- lines ------------------------------------------------------------------------------------ */

static bool check_user_name(const struct users_file *f, struct bytes name)
{
    char *error = f->notes->error;
    bool is_default = bytes_equal(name, bytes_text(USER_DEFAULT));
    if (name.size > NAME_BYTES_MAX || line_has_control_bytes(name))
        return text_file_fail(error, "line %zu: expected a name of 1 to %u printable bytes",
                              f->line, NAME_BYTES_MAX);
    if (is_default || user_table_find(&f->users->of_files, name) != nullptr)
        return text_file_fail(error, "line %zu: user '%.*s' exists already%s", f->line,
                              (int)name.size, (const char *)name.data,
                              is_default ? "; its password is in --password-file" : "");
    return true;
}

/* The errors do not quote a word, which may be a password. */
static bool read_user_line(struct users_file *f, struct bytes rest)
{
    char *error = f->notes->error;
    struct bytes name = take_field(&rest);
    struct bytes class_name = take_field(&rest);
    struct bytes hash = take_field(&rest);
    enum access_class file_class = ACCESS_MONITOR;
    uint8_t digest[USER_DIGEST_BYTES];
    if (class_name.size > 0 && !read_class(class_name, &file_class))
        return text_file_fail(
            error, "line %zu: the second word is no class; expected monitor, read, write or admin",
            f->line);
    if (hash.size == 0)
        return text_file_fail(
            error, "line %zu: expected: name class sha256-of-password [key-prefix ...]", f->line);
    if (!user_read_digest(hash, digest))
        return text_file_fail(
            error,
            "line %zu: the third word is no SHA-256; expected 64 hexadecimal digits, "
            "as kv-cli secret FILE prints them",
            f->line);
    if (!check_user_name(f, name))
        return false;
    struct user *u = user_new(f->allocator, name, USER_OF_USERS_FILE);
    if (u == nullptr || !user_table_add(&f->users->of_files, u))
        return text_file_fail(error, "out of memory");
    u->is_on = true;
    u->file_class = file_class;
    user_note_word(u, class_name);
    user_note_word(u, bytes_of(digest, sizeof digest));
    return (user_add_digest(u, digest) && give_rights(f, u, rest)) ||
           text_file_fail(error, "out of memory");
}

/* Some programs end lines with \r alone. The next user's line would then count as prefixes of keys. */
static void mend_line_ends(struct buffer *text)
{
    for (size_t i = text->start; i + 1 < text->end; i++) {
        if (text->data[i] == '\r' && text->data[i + 1] != '\n')
            text->data[i] = '\n';
    }
}

static bool read_user_lines(struct users_file *f, struct bytes rest)
{
    for (size_t i = 0; i < CLASS_COUNT; i++) {
        if (CLASSES[i] != nullptr &&
            !translate_class(&f->of_class[i], f->commands, (enum access_class)i))
            return text_file_fail(f->notes->error, "out of memory");
    }
    for (f->line = 1; rest.size > 0; f->line++) {
        struct bytes words = text_file_take_line(&rest), first = line_first_word(words);
        if (first.size > 0 && first.data[0] != '#' && !read_user_line(f, words))
            return false;
    }
    return true;
}

bool users_read_file(struct users *u, struct allocator *allocator,
                     const struct command_index *commands, struct bytes text,
                     struct users_file_notes *notes)
{
    struct users_file f = {
        .users = u, .allocator = allocator, .commands = commands, .notes = notes};
    struct buffer copy;
    notes->error[0] = notes->warning[0] = 0;
    text = text_file_without_bom(text);
    if (text.size == 0)
        return true;
    if (!text_file_check(text, notes->error))
        return false;
    buffer_init(&copy, allocator);
    buffer_append(&copy, text);
    mend_line_ends(&copy);
    for (size_t i = 0; i < CLASS_COUNT; i++)
        command_set_init(&f.of_class[i], allocator);
    bool is_read = buffer_failed(&copy) ? text_file_fail(notes->error, "out of memory")
                                        : read_user_lines(&f, buffer_bytes(&copy));
    for (size_t i = 0; i < CLASS_COUNT; i++)
        command_set_close(&f.of_class[i]);
    buffer_close(&copy);
    return is_read;
}
