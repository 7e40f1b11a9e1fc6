/* What the readers of the password files and of the users file share. */
#ifndef KV_CLIENT_RIGHTS_TEXT_FILE_H
#define KV_CLIENT_RIGHTS_TEXT_FILE_H

#include "../protocol/line.h"
#include "kv/client/users.h"

#include <stdarg.h>
#include <stdio.h>

/* Some editors begin a file with it. */
#define TEXT_FILE_BOM "\xef\xbb\xbf"

__attribute__((format(printf, 2, 3))) static inline bool
text_file_fail(char error[ACCESS_ERROR_BYTES], const char *format, ...)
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

#endif
