/* The words of which rules consist. */
#ifndef KV_CLIENT_RIGHTS_RULE_WORDS_H
#define KV_CLIENT_RIGHTS_RULE_WORDS_H

#include "kv/base/bytes.h"

static inline bool rule_is(struct bytes rule, const char *name)
{
    return bytes_equal_ignoring_case(rule, bytes_text(name));
}

static inline bool rule_is_blank(uint8_t c)
{
    return c == ' ' || (c >= '\t' && c <= '\r');
}

/* True if the text stays one word in a description: it has no blanks or NUL bytes. */
static inline bool rule_is_one_word(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] == 0 || rule_is_blank(text.data[i]))
            return false;
    }
    return true;
}

#endif
