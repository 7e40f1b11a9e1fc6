/* Reads the password file and the client password file. */
#include "text_file.h"

static bool read_password(struct passwords *p, struct bytes line, unsigned bytes_min,
                          char error[ACCESS_ERROR_BYTES])
{
    if (p->count + p->none == ACCESS_PASSWORDS_MAX)
        return text_file_fail(error,
                              "more than %u lines; expected one password, or two to replace one",
                              ACCESS_PASSWORDS_MAX);
    if (bytes_equal(line, bytes_text("none"))) {
        p->none_first = p->count == 0;
        p->none = true;
        return true;
    }
    if (line.size < bytes_min || line.size > ACCESS_PASSWORD_BYTES_MAX)
        return text_file_fail(
            error, "a password of %zu bytes; expected %u to %u (kv-cli secret FILE)%s", line.size,
            bytes_min, ACCESS_PASSWORD_BYTES_MAX,
            line.size < bytes_min ? "; applications can keep a short one in --client-password-file"
                                  : "");
    if (line_has_control_bytes(line))
        return text_file_fail(error,
                              "a password with control characters; expected one line of text");
    /* Shells and scripts remove blanks at the ends, so some clients could log in and others not. */
    if (line.data[0] == ' ' || line.data[line.size - 1] == ' ' ||
        text_file_begins_with(line, TEXT_FILE_BOM))
        return text_file_fail(error,
                              "a password that begins or ends with a blank or a byte order mark; "
                              "expected only the password");
    p->list[p->count++] = line;
    return true;
}

static bool read_passwords(struct passwords *p, struct bytes text, unsigned bytes_min,
                           char error[ACCESS_ERROR_BYTES])
{
    *p = (struct passwords){};
    while (text.size > 0) {
        struct bytes line = text_file_take_line(&text);
        if (line_first_word(line).size > 0 && !read_password(p, line, bytes_min, error))
            return false;
    }
    return true;
}

bool passwords_read(struct passwords *p, struct bytes text, char error[ACCESS_ERROR_BYTES])
{
    return read_passwords(p, text, ACCESS_PASSWORD_BYTES_MIN, error);
}

bool passwords_read_clients(struct passwords *p, struct bytes text, char error[ACCESS_ERROR_BYTES])
{
    if (!read_passwords(p, text, 1, error))
        return false;
    return !p->none ||
           text_file_fail(error, "the line \"none\" works only in --password-file; expected the "
                                 "password of the applications");
}
