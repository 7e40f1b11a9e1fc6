#include "kv/base/fields.h"

struct bytes fields_text(struct bytes text, const char *field)
{
    while (text.size > 0) {
        struct bytes line = bytes_take_until(&text, '\n');
        if (!bytes_equal(bytes_take_until(&line, ':'), bytes_text(field)))
            continue;
        line.size -= line.size > 0 && line.data[line.size - 1] == '\r';
        return line;
    }
    return bytes_text("");
}

uint64_t fields_number(struct bytes text, const char *field)
{
    uint64_t number = 0;
    return bytes_parse_u64(fields_text(text, field), &number) ? number : 0;
}

bool fields_is(struct bytes text, const char *field, const char *value)
{
    return bytes_equal(fields_text(text, field), bytes_text(value));
}
