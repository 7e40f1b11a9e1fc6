/* Edits single settings of a configuration, and keeps the rest of its text. src/options/options_file.h has the format. */
#include "setup.h"

#include "kv/options/traits.h"
#include "kv/options/value.h"

#include <ctype.h>

#define CONFIG_MARK "# from the token:\n"

/* From the name to the end of the last line that continues the value. */
struct config_span {
    const char *start, *end; /* NULL = there is no such setting */
};

static const char *end_of_setting(const char *start)
{
    const char *end = start + strcspn(start, "\r\n");
    for (const char *at = end; *at != '\0'; at += strcspn(at, "\r\n")) {
        at += strspn(at, " \t\r\n");
        if (strchr("#;", *at) != nullptr)
            continue;
        if (strchr(" \t", at[-1]) == nullptr || at[strcspn(at, "=;\r\n")] == '=')
            break;
        end = at + strcspn(at, "\r\n");
    }
    return end;
}

/* If a setting is repeated, the last one counts. */
static struct config_span find_setting(const char *at, const char *name)
{
    struct config_span found = {};
    while (*(at += strspn(at, " \t\r\n\xef\xbb\xbf")) != '\0') { /* also a byte order mark */
        const char *end =
            strchr("#;[", *at) != nullptr ? at + strcspn(at, "\r\n") : end_of_setting(at);
        if (bytes_equal_ignoring_case(bytes_of(at, strcspn(at, " \t=:")), bytes_text(name)))
            found = (struct config_span){at, end};
        at = end;
    }
    return found;
}

/* Tokens carry the result to other files. So it keeps the quotes that it needs there. */
static const char *spell_plainly(struct setup *s, const char *name, struct bytes value)
{
    const char *text = setup_copy(s, value);
    char *lower = setup_allocate(s, value.size + 1);
    if (value.size >= 2 && strchr("\"'", text[0]) != nullptr && text[value.size - 1] == text[0] &&
        strcspn(text + 1, "\"'#; \t") == value.size - 2)
        value = bytes_of(value.data + 1, value.size - 2);
    text = setup_copy(s, value);
    if (!options_take_fixed_words(name) ||
        (!isalpha((unsigned char)text[0]) && value_parse_time(text, &(uint64_t){}) != 0))
        return text;
    bytes_lower(value, lower);
    return lower;
}

const char *config_value(struct setup *s, const char *name)
{
    const char *at = find_setting(s->text, name).start;
    size_t size = 0;
    if (at == nullptr)
        return nullptr;
    at += strcspn(at, "=:") + 1;
    at += strspn(at, " \t");
    for (size_t i = 0; strchr("\r\n", at[i]) == nullptr; i++) {
        if ((i > size || i == 0) && strchr("#;", at[i]) != nullptr)
            break;
        size = strchr(" \t", at[i]) == nullptr ? i + 1 : size;
    }
    return spell_plainly(s, name, bytes_of(at, size));
}

static void replace_span(struct setup *s, struct config_span old, const char *lines)
{
    if (bytes_equal(bytes_of(old.start, (size_t)(old.end - old.start)), bytes_text(lines)))
        return;
    s->text = setup_text(s, "%.*s%s%s", (int)(old.start - s->text), s->text, lines, old.end);
    s->changes = setup_text(s, "%s%s\n", s->changes, lines);
}

static void append_setting(struct setup *s, const char *mark, const char *name, const char *value)
{
    const bool needs_gap = s->changes[0] == '\0' || s->text[strlen(s->text) - 1] != '\n';
    s->text = setup_text(s, "%s%s%s%s = %s\n", s->text, needs_gap ? "\n" : "", mark, name, value);
    s->changes = setup_text(s, "%s%s = %s\n", s->changes, name, value);
}

void config_set(struct setup *s, const char *name, const char *value)
{
    struct config_span old = find_setting(s->text, name);
    if (value == nullptr) {
        for (; old.start != nullptr; old = find_setting(s->text, name))
            replace_span(s, old, setup_text(s, "# %s = %s", name, config_value(s, name)));
    } else if (old.start == nullptr) {
        append_setting(s, "", name, value);
    } else if (strcmp(config_value(s, name), value) != 0) {
        replace_span(s, old, setup_text(s, "%s = %s", name, value));
    }
}

void config_add(struct setup *s, const char *name, const char *value)
{
    if (config_value(s, name) == nullptr)
        append_setting(s, "", name, value);
}

bool config_inherit(struct setup *s, const char *name, const char *value)
{
    const char *old = find_setting(s->text, name).start;
    const size_t mark_bytes = strlen(CONFIG_MARK);
    if (old == nullptr && value != nullptr)
        append_setting(s, CONFIG_MARK, name, value);
    if (old == nullptr)
        return true;
    const bool is_replaced = s->role == SETUP_DRAFT && (size_t)(old - s->text) >= mark_bytes &&
                             memcmp(old - mark_bytes, CONFIG_MARK, mark_bytes) == 0;
    if (is_replaced)
        config_set(s, name, value);
    return is_replaced;
}
