/* Applies the rules about keys and channels, and describes selectors. */
#include "selector.h"

#define AFTER_STAR(flag, reset, things)                                                            \
    "Adding a pattern after the * pattern (or the '" flag "' flag) is not valid and does not "     \
    "have any effect. Try '" reset "' to start with an empty list of " things

void selector_init(struct selector *s, struct allocator *allocator)
{
    command_set_init(&s->commands, allocator);
    patterns_init(&s->keys, allocator);
    patterns_init(&s->channels, allocator);
}

void selector_close(struct selector *s)
{
    command_set_close(&s->commands);
    patterns_reset(&s->keys, false);
    patterns_reset(&s->channels, false);
}

bool selector_copy(struct selector *to, const struct selector *from)
{
    return command_set_copy(&to->commands, &from->commands) &&
           patterns_copy(&to->keys, &from->keys) && patterns_copy(&to->channels, &from->channels);
}

/* --- rules ------------------------------------------------------------------------------------ */

static const char *add_pattern(struct patterns *p, struct bytes text, unsigned rights)
{
    if (!rule_is_one_word(text))
        return RULE_SYNTAX_ERROR;
    return patterns_append(p, text, rights) ? nullptr : RULE_OUT_OF_MEMORY;
}

/* ~pattern, %R~pattern, %W~pattern or %RW~pattern */
static const char *add_key_pattern(struct selector *s, struct bytes rule)
{
    if (s->keys.all)
        return AFTER_STAR("allkeys", "resetkeys", "patterns");
    struct bytes letters = rule;
    if (memchr(rule.data, '~', rule.size) != nullptr)
        letters = bytes_take_until(&rule, '~');
    else /* Redis takes "%R" for "%R~" */
        rule = bytes_text("");
    unsigned rights = letters.size == 0 || rule_is(letters, "%RW") || rule_is(letters, "%WR")
                          ? KEY_READ_WRITE
                      : rule_is(letters, "%R") ? KEY_READ
                      : rule_is(letters, "%W") ? KEY_WRITE
                                               : 0u;
    return rights == 0 ? RULE_SYNTAX_ERROR : add_pattern(&s->keys, rule, rights);
}

static const char *add_channel_pattern(struct selector *s, struct bytes rule)
{
    if (s->channels.all)
        return AFTER_STAR("allchannels", "resetchannels", "channels");
    return add_pattern(&s->channels, bytes_after(rule, 1), KEY_READ_WRITE);
}

const char *selector_apply(struct selector *s, const struct command_index *commands,
                           struct bytes rule)
{
    if (rule_is(rule, "allkeys") || rule_is(rule, "~*") || rule_is(rule, "resetkeys"))
        patterns_reset(&s->keys, !rule_is(rule, "resetkeys"));
    else if (rule_is(rule, "allchannels") || rule_is(rule, "&*") || rule_is(rule, "resetchannels"))
        patterns_reset(&s->channels, !rule_is(rule, "resetchannels"));
    else if (rule_is(rule, "allcommands") || rule_is(rule, "nocommands"))
        command_set_reset(&s->commands, rule_is(rule, "allcommands"));
    else if (rule.data[0] == '~' || rule.data[0] == '%')
        return add_key_pattern(s, rule);
    else if (rule.data[0] == '&')
        return add_channel_pattern(s, rule);
    else if (rule.data[0] == '+' || rule.data[0] == '-')
        return command_set_apply(&s->commands, commands, rule);
    /* Valkey writes "alldbs" for every user. Its other rules about databases would not be enforced. */
    else if (!rule_is(rule, "alldbs"))
        return RULE_SYNTAX_ERROR;
    return nullptr;
}

/* --- descriptions ----------------------------------------------------------------------------- */

static const char *key_pattern_sign(const struct patterns *keys, const struct pattern *pattern)
{
    if (pattern->rights != KEY_READ_WRITE)
        return pattern->rights == KEY_READ ? "%R~" : "%W~";
    /* "~*" would remove the patterns before it, and forbid those after it. */
    return patterns_count(keys) > 1 && rule_is(pattern->text, "*") ? "%RW~" : "~";
}

void selector_describe_part(const struct selector *s, enum selector_part part, struct buffer *out)
{
    const struct patterns *p = part == SELECTOR_KEYS ? &s->keys : &s->channels;
    if (part == SELECTOR_COMMANDS) {
        command_set_describe(&s->commands, out);
        return;
    }
    if (p->all)
        buffer_append_text(out, part == SELECTOR_KEYS ? "~*" : "&*");
    for (size_t i = 0; i < patterns_count(p); i++) {
        const struct pattern *pattern = patterns_at(p, i);
        buffer_append_text(out, i > 0 ? " " : "");
        buffer_append_text(out, part == SELECTOR_KEYS ? key_pattern_sign(p, pattern) : "&");
        buffer_append(out, pattern->text);
    }
}

void selector_describe(const struct selector *s, struct buffer *out)
{
    selector_describe_part(s, SELECTOR_KEYS, out);
    buffer_append_text(out, s->keys.all || patterns_count(&s->keys) > 0 ? " " : "");
    buffer_append_text(out, s->channels.all ? "" : "resetchannels ");
    selector_describe_part(s, SELECTOR_CHANNELS, out);
    buffer_append_text(out, s->channels.all || patterns_count(&s->channels) > 0 ? " " : "");
    selector_describe_part(s, SELECTOR_COMMANDS, out);
}
