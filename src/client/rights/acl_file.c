/* Splits an ACL file into users and their rules. It takes every file that Redis takes, and also tabs, comments after the
 * rules, byte order marks and all kinds of line ends. */
#include "kv/client/acl_file.h"

#include "kv/client/command.h"
#include "text_file.h"

#define ACL_NO_BREAK_SPACE "\xc2\xa0"

static bool acl_fail(struct acl_reader *r, const char *reason)
{
    snprintf(r->error, sizeof r->error, "%s", reason);
    return false;
}

/* Returns a user that the reader's table has, or NULL and an error. */
static struct user *acl_begin_user(struct acl_reader *r, struct bytes name)
{
    const struct user *old = user_table_find(&r->users->of_files, name);
    if (name.size == 0 || !user_name_is_valid(name)) {
        acl_fail(r, "expected a user name without blanks after \"user\", and then the rules");
        return nullptr;
    }
    if (old != nullptr) {
        snprintf(r->error, sizeof r->error, "user '%.*s' %s",
                 (int)(name.size < 64 ? name.size : 64), (const char *)name.data,
                 old->source == USER_OF_USERS_FILE
                     ? "is in both --users-file and the ACL; remove one of them"
                     : "exists already; expected all its rules on one line");
        return nullptr;
    }
    struct user *u = user_new(r->allocator, name, USER_OF_ACL_FILE);
    if (u == nullptr || !user_table_add(&r->users->of_files, u)) {
        acl_fail(r, "out of memory");
        return nullptr;
    }
    if (r->all_channels)
        user_begin_with_all_channels(u);
    return u;
}

static bool acl_refuse_rule(struct acl_reader *r, const struct rule_error *error)
{
    if (error->is_out_of_memory)
        return acl_fail(r, "out of memory");
    if (error->may_be_password)
        snprintf(r->error, sizeof r->error,
                 "rule %zu after the name is unknown; a password needs > before it, and cannot "
                 "contain blanks in an ACL file",
                 error->index + 1);
    else
        snprintf(r->error, sizeof r->error, "rule '%s': %s", error->rule, error->reason);
    return false;
}

bool acl_read_user(struct acl_reader *r, struct bytes name, const struct bytes *rules, size_t count)
{
    struct rule_error error;
    struct user *u = acl_begin_user(r, name);
    return u != nullptr &&
           (user_apply(u, r->commands, rules, count, &error) || acl_refuse_rule(r, &error));
}

/* --- the file --------------------------------------------------------------------------------- */

/* Takes the next line, which ends with \n, \r\n or \r, from the front of `text`. */
static struct bytes acl_take_line(struct bytes *text)
{
    size_t size = 0;
    while (size < text->size && text->data[size] != '\n' && text->data[size] != '\r')
        size++;
    struct bytes line = bytes_of(text->data, size);
    *text = bytes_after(*text, size);
    *text = bytes_after(*text, text_file_begins_with(*text, "\r\n") ? 2 : text->size > 0);
    return text_file_without_bom(line);
}

/* Within a line, only a # that stands alone begins a comment: any other begins the hash of a password. */
static struct bytes acl_without_comment(struct bytes line)
{
    struct bytes rest = line;
    if (text_file_begins_with(line_first_word(line), "#"))
        return bytes_of(line.data, 0);
    for (struct bytes word; (word = text_file_take_word(&rest)).size > 0;) {
        if (bytes_equal(word, bytes_text("#")))
            return bytes_of(line.data, (size_t)(word.data - line.data));
    }
    return line;
}

/* Such a byte would silently become a part of a password or a pattern. */
static bool acl_has_invisible_bytes(struct bytes line)
{
    for (size_t i = 0; i < line.size; i++) {
        if ((line.data[i] < ' ' && line.data[i] != '\t') ||
            text_file_begins_with(bytes_after(line, i), ACL_NO_BREAK_SPACE))
            return true;
    }
    return false;
}

static bool acl_read_line(struct acl_reader *r, struct bytes line)
{
    struct rule_error error;
    if (line_first_word(line).size == 0)
        return true;
    if (acl_has_invisible_bytes(line))
        return acl_fail(r, "it has a no-break space or a control character; expected ordinary "
                           "blanks between the rules");
    if (!bytes_equal_ignoring_case(text_file_take_word(&line), bytes_text("user")))
        return acl_fail(r, "expected \"user NAME\" and all its rules on one line, or # before a "
                           "comment; lines with a class, such as read, belong into --users-file");
    struct user *u = acl_begin_user(r, text_file_take_word(&line));
    return u != nullptr &&
           (user_apply_line(u, r->commands, line, &error) || acl_refuse_rule(r, &error));
}

bool acl_read_file(struct acl_reader *r, struct bytes text)
{
    char reason[ACCESS_ERROR_BYTES];
    if (!text_file_check(text, r->error))
        return false;
    for (size_t line = 1; text.size > 0; line++) {
        if (acl_read_line(r, acl_without_comment(acl_take_line(&text))))
            continue;
        memcpy(reason, r->error, sizeof reason);
        snprintf(r->error, sizeof r->error, "line %zu: %.170s", line, reason);
        return false;
    }
    return true;
}

/* --- the user "default" ----------------------------------------------------------------------- */

enum acl_protection acl_protection_of(const struct user *standard,
                                      const struct command_index *commands)
{
    if (standard == nullptr)
        return ACL_OPEN;
    if (!standard->is_on || !standard->nopass)
        return ACL_PROTECTED;
    if (standard->unlimited)
        return ACL_OPEN;
    for (size_t i = 0; i < commands->row_count; i++) {
        const struct command *row = &commands->rows[i];
        if (row->name != nullptr && row->access != ACCESS_ANYBODY &&
            user_has_command(standard, row))
            return ACL_LIMITED;
    }
    return ACL_PROTECTED;
}
