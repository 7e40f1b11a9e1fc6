/* Applies rules to a user: those about flags and passwords, and selectors in parentheses. */
#include "user_internal.h"

#include <openssl/sha.h>
#include <stdio.h>

/* Removes the next word and the blanks before it, and returns the word; empty if there is none. */
static struct bytes take_rule(struct bytes *text)
{
    while (text->size > 0 && rule_is_blank(text->data[0]))
        *text = bytes_after(*text, 1);
    struct bytes word = bytes_of(text->data, 0);
    while (word.size < text->size && !rule_is_blank(text->data[word.size]))
        word.size++;
    *text = bytes_after(*text, word.size);
    return word;
}

static bool begins_with_one_of(struct bytes rule, const char *signs)
{
    return rule.size > 0 && rule.data[0] != 0 && strchr(signs, rule.data[0]) != nullptr;
}

static bool ends_selector(struct bytes rule)
{
    return rule.size > 0 && rule.data[rule.size - 1] == ')';
}

/* --- one rule --------------------------------------------------------------------------------- */

static bool has_capital_digit(struct bytes word)
{
    for (size_t i = 0; i < word.size; i++) {
        if (word.data[i] >= 'A' && word.data[i] <= 'F')
            return true;
    }
    return false;
}

/* >password, <password, #hash or !hash */
static const char *apply_password(struct user *u, struct bytes rule)
{
    uint8_t digest[USER_DIGEST_BYTES];
    struct bytes rest = bytes_after(rule, 1);
    if (begins_with_one_of(rule, "><"))
        SHA256(rest.data, rest.size, digest);
    else if (!user_read_digest(rest, digest) || has_capital_digit(rest))
        return "The password hash must be exactly 64 characters and contain only lowercase "
               "hexadecimal characters";
    if (begins_with_one_of(rule, ">#"))
        return user_add_digest(u, digest) ? nullptr : RULE_OUT_OF_MEMORY;
    uint32_t index = user_find_digest(u, digest);
    if (index == USER_NO_PASSWORD)
        return "The password you are trying to remove from the user does not exist";
    uint8_t *at = u->digests.data + (size_t)index * USER_DIGEST_BYTES;
    memmove(at, at + USER_DIGEST_BYTES, (user_password_count(u) - index - 1) * USER_DIGEST_BYTES);
    buffer_truncate(&u->digests, buffer_size(&u->digests) - USER_DIGEST_BYTES);
    return nullptr;
}

/* rule: with its parentheses */
static const char *apply_selector(struct user *u, const struct command_index *commands,
                                  struct bytes rule)
{
    struct selector *s = user_add_selector(u);
    struct bytes rest = bytes_of(rule.data + 1, rule.size - 2), word;
    const char *reason = s == nullptr ? RULE_OUT_OF_MEMORY : nullptr;
    /* A pattern that ends with a parenthesis would end the selector when its description is read. */
    while (reason == nullptr && (word = take_rule(&rest)).size > 0)
        reason = ends_selector(word) ? RULE_SYNTAX_ERROR : selector_apply(s, commands, word);
    if (reason == nullptr)
        command_set_finish(&s->commands, commands);
    return reason;
}

static void reset_user(struct user *u)
{
    u->is_on = u->nopass = u->skips_sanitizing = false;
    buffer_close(&u->digests);
    user_keep_selectors(u, 1);
    selector_close(user_selector(u, 0));
    command_set_reset(&user_selector(u, 0)->commands, false);
    user_selector(u, 0)->channels.all = u->begins_with_all_channels;
}

/* Returns NULL, or why the rule is refused. */
static const char *apply_rule(struct user *u, const struct command_index *commands,
                              struct bytes rule)
{
    if (rule_is(rule, "on") || rule_is(rule, "off")) {
        u->is_on = rule_is(rule, "on");
    } else if (rule_is(rule, "nopass") || rule_is(rule, "resetpass")) {
        u->nopass = rule_is(rule, "nopass");
        buffer_close(&u->digests);
    } else if (rule_is(rule, "sanitize-payload") || rule_is(rule, "skip-sanitize-payload")) {
        u->skips_sanitizing = !rule_is(rule, "sanitize-payload");
    } else if (rule_is(rule, "clearselectors")) {
        user_keep_selectors(u, 1);
    } else if (rule_is(rule, "reset")) {
        reset_user(u);
    } else if (begins_with_one_of(rule, "><#!")) {
        return apply_password(u, rule);
    } else if (begins_with_one_of(rule, "(")) {
        return apply_selector(u, commands, rule);
    } else if (rule.size > 0) {
        return selector_apply(user_selector(u, 0), commands, rule);
    }
    return nullptr;
}

/* --- errors ----------------------------------------------------------------------------------- */

/* Copies the rule up to the sign of a password, which may also stand within a selector. */
static void quote_rule(struct rule_error *error, struct bytes rule)
{
    size_t size = 0;
    bool is_cut = false;
    for (bool begins = true; size < rule.size && !is_cut; size++) {
        uint8_t c = rule.data[size];
        error->rule[size] = (char)(c < ' ' || c == 0x7f ? ' ' : c);
        is_cut = (begins && begins_with_one_of(bytes_after(rule, size), "><#!")) ||
                 size + 1 + sizeof "..." == sizeof error->rule;
        begins = c == '(' || rule_is_blank(c);
    }
    snprintf(error->rule + size, sizeof error->rule - size, "%s", is_cut ? "..." : "");
}

static bool refuse_rule(struct rule_error *error, const char *reason, struct bytes rule)
{
    *error = (struct rule_error){.reason = reason,
                                 .may_be_password = !begins_with_one_of(rule, "+-~%&(><#!"),
                                 .is_out_of_memory = reason == RULE_OUT_OF_MEMORY};
    quote_rule(error, rule);
    return false;
}

const char *rule_error_text(const struct rule_error *error, char text[USER_ERROR_BYTES])
{
    if (error->is_unmatched)
        snprintf(text, USER_ERROR_BYTES, "%s starting at '%s'.", error->reason, error->rule);
    else
        snprintf(text, USER_ERROR_BYTES, "Error in ACL SETUSER modifier '%s': %s", error->rule,
                 error->reason);
    return text;
}

/* --- all rules -------------------------------------------------------------------------------- */

/* Returns the position of the last word of the rule that begins at `first`, or `count` if it has no end. */
static size_t last_word_of_rule(const struct bytes *rules, size_t count, size_t first)
{
    size_t last = first;
    while (begins_with_one_of(rules[first], "(") && last < count && !ends_selector(rules[last]))
        last++;
    return last;
}

/* Applies a rule of one or more words. */
static bool apply_words(struct user *u, const struct command_index *commands,
                        const struct bytes *words, size_t count, struct rule_error *error)
{
    struct buffer joined;
    buffer_init(&joined, u->selectors.allocator);
    for (size_t i = 0; count > 1 && i < count; i++) {
        buffer_append_text(&joined, i > 0 ? " " : "");
        buffer_append(&joined, words[i]);
    }
    struct bytes rule = count > 1 ? buffer_bytes(&joined) : words[0];
    const char *reason =
        buffer_failed(&joined) ? RULE_OUT_OF_MEMORY : apply_rule(u, commands, rule);
    if (reason != nullptr)
        refuse_rule(error, reason, rule);
    buffer_close(&joined);
    return reason == nullptr;
}

bool user_apply(struct user *u, const struct command_index *commands, const struct bytes *rules,
                size_t count, struct rule_error *error)
{
    /* As in Redis, this error comes before all others. */
    for (size_t i = 0, last; i < count; i = last + 1) {
        last = last_word_of_rule(rules, count, i);
        if (last == count) {
            refuse_rule(error, "Unmatched parenthesis in acl selector", rules[i]);
            error->is_unmatched = true;
            error->index = i;
            return false;
        }
    }
    for (size_t i = 0, last; i < count; i = last + 1) {
        last = last_word_of_rule(rules, count, i);
        if (!apply_words(u, commands, rules + i, last + 1 - i, error)) {
            error->index = i;
            return false;
        }
    }
    for (size_t i = 0; i < count; i++)
        user_note_word(u, rules[i]);
    for (size_t i = 0; i < user_selector_count(u); i++) {
        struct selector *s = user_selector(u, i);
        if (!patterns_merge_equal(&s->keys) || !patterns_merge_equal(&s->channels))
            return refuse_rule(error, RULE_OUT_OF_MEMORY, bytes_text(""));
    }
    command_set_finish(&user_selector(u, 0)->commands, commands);
    user_summarize(u);
    return true;
}

bool user_apply_line(struct user *u, const struct command_index *commands, struct bytes line,
                     struct rule_error *error)
{
    struct buffer words;
    buffer_init(&words, u->selectors.allocator);
    for (struct bytes word; (word = take_rule(&line)).size > 0;)
        buffer_append(&words, bytes_of(&word, sizeof word));
    bool applied = buffer_failed(&words)
                       ? refuse_rule(error, RULE_OUT_OF_MEMORY, bytes_text(""))
                       : user_apply(u, commands, (const struct bytes *)(const void *)words.data,
                                    buffer_size(&words) / sizeof(struct bytes), error);
    buffer_close(&words);
    return applied;
}
