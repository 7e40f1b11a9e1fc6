/* What the readers of the password files, the users file and the ACL file share. */
#ifndef KV_CLIENT_RIGHTS_TEXT_FILE_H
#define KV_CLIENT_RIGHTS_TEXT_FILE_H

#include "../protocol/line.h"
#include "kv/client/users.h"

#include <stdarg.h>
#include <stdio.h>

/* Some editors begin a file with it. */
#define TEXT_FILE_BOM "\xef\xbb\xbf"

[[gnu::format(printf, 2, 3)]] static inline bool text_file_fail(char error[ACCESS_ERROR_BYTES],
                                                                const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(error, ACCESS_ERROR_BYTES, format, arguments);
    va_end(arguments);
    return false;
}

/* Takes the next line, without its end, from the front of `text`. */
static inline struct bytes text_file_take_line(struct bytes *text)
{
    struct bytes line;
    size_t size = line_next(*text, 0, &line);
    if (size == 0) {
        line = line_last(*text);
        size = text->size;
    }
    *text = bytes_after(*text, size);
    return line;
}

/* Takes the next word from the front of `line`. Empty at its end. */
static inline struct bytes text_file_take_word(struct bytes *line)
{
    struct bytes word = line_first_word(*line);
    if (word.size > 0)
        *line = bytes_after(*line, (size_t)(word.data - line->data) + word.size);
    return word;
}

static inline bool text_file_begins_with(struct bytes text, const char *start)
{
    return text.size >= strlen(start) && memcmp(text.data, start, strlen(start)) == 0;
}

static inline struct bytes text_file_without_bom(struct bytes text)
{
    return text_file_begins_with(text, TEXT_FILE_BOM) ? bytes_after(text, strlen(TEXT_FILE_BOM))
                                                      : text;
}

/* Returns false and an error if the text has a NUL byte. */
static inline bool text_file_check(struct bytes text, char error[ACCESS_ERROR_BYTES])
{
    return text.size == 0 || memchr(text.data, 0, text.size) == nullptr ||
           text_file_fail(error, "it has NUL bytes, as UTF-16 does; expected a text file in UTF-8");
}

#endif
