/* Recognizes a value that was written for Redis. In the line protocol, the whole rest of the line is the value. */
#include "session_internal.h"

void text_set_note_first_line(struct session *s, struct bytes line)
{
    const struct bytes wish = bytes_text(SESSION_ASKS_FOR_LINES);
    if (line.size >= wish.size && memcmp(line.data, wish.data, wish.size) == 0)
        s->asked_bytes = sizeof SESSION_ASKS_FOR_LINES - 1;
}

static struct bytes text_set_trim(struct bytes text)
{
    while (text.size > 0 && text.data[0] <= ' ')
        text = bytes_after(text, 1);
    while (text.size > 0 && text.data[text.size - 1] <= ' ')
        text.size--;
    return text;
}

static struct bytes text_set_take_last_word(struct bytes *text)
{
    *text = text_set_trim(*text);
    const struct bytes all = *text;
    while (text->size > 0 && text->data[text->size - 1] > ' ')
        text->size--;
    return bytes_after(all, text->size);
}

static bool text_set_is_among(struct bytes word, const char *names)
{
    for (struct bytes rest = bytes_text(names); rest.size > 0;) {
        if (bytes_equal_ignoring_case(word, bytes_take_word(&rest)))
            return true;
    }
    return false;
}

/* The first word is the value, even if it has the name of an option. */
static bool text_set_ends_with_option(struct bytes value)
{
    uint64_t number;
    const struct bytes last = text_set_take_last_word(&value);
    if (value.size > 0 && text_set_is_among(last, "NX XX GET KEEPTTL"))
        return true;
    const struct bytes name = text_set_take_last_word(&value);
    return value.size > 0 &&
           (text_set_is_among(name, "IFEQ IFNE") ||
            (text_set_is_among(name, "EX PX EXAT PXAT") && bytes_parse_u64(last, &number)));
}

static bool text_set_is_quoted(struct bytes value)
{
    return value.size > 1 && (value.data[0] == '"' || value.data[0] == '\'') &&
           value.data[value.size - 1] == value.data[0];
}

bool text_set_is_ambiguous(const struct session *s, const struct command *command,
                           struct bytes value)
{
    return s->asked_bytes != strlen(SESSION_ASKS_FOR_LINES) && s->user != nullptr &&
           (text_set_is_quoted(text_set_trim(value)) ||
            (strcmp(command->name, "SET") == 0 && text_set_ends_with_option(value)));
}
