#include "info_text.h"

#include <stdio.h>

/* Replies take only a part of the server's free memory, within these limits. */
#define ROOM_BYTES_MIN (16u << 10)
#define ROOM_BYTES_MAX (1u << 20)
#define ROOM_PART      8u

/* Returns the whole text if it has no `end`. */
static struct bytes before(struct bytes text, char end)
{
    return text.size > 0 && memchr(text.data, end, text.size) != nullptr
               ? bytes_take_until(&text, end)
               : text;
}

static uint64_t first_number(struct bytes pairs)
{
    uint64_t number = 0;
    bytes_take_until(&pairs, '=');
    return bytes_parse_u64(before(pairs, ','), &number) ? number : 0;
}

uint64_t info_text_count(struct bytes info, const char *field)
{
    return first_number(fields_text(info, field));
}

uint64_t info_text_pair(struct bytes pairs, const char *name)
{
    while (pairs.size > 0 && !bytes_equal(before(pairs, '='), bytes_text(name)))
        bytes_take_until(&pairs, ',');
    return first_number(pairs);
}

struct bytes info_text_word(struct bytes line, const char *name)
{
    for (struct bytes word; (word = bytes_take_word(&line)).size > 0;) {
        if (bytes_equal(bytes_take_until(&word, '='), bytes_text(name)))
            return word;
    }
    return bytes_text("");
}

bool info_text_word_is(struct bytes line, const char *name, const char *value)
{
    return bytes_equal(info_text_word(line, name), bytes_text(value));
}

/* The name itself can have a comma. */
bool info_text_lists(struct bytes names, struct bytes name)
{
    while (names.size > 0) {
        if (bytes_equal(names, name) || bytes_equal(bytes_take_until(&names, ','), name))
            return true;
    }
    return false;
}

void info_text_copy(struct bytes value, char *out, size_t out_bytes)
{
    snprintf(out, out_bytes, "%.*s", (int)value.size,
             value.size > 0 ? (const char *)value.data : "");
}

bool info_text_has_mode(struct bytes info, const char *mode)
{
    return fields_is(info, "redis_mode", mode) || fields_is(info, "server_mode", mode) ||
           (strcmp(mode, "cluster") == 0 && fields_is(info, "cluster_enabled", "1"));
}

bool info_text_take_database(struct bytes *info, uint64_t *database, uint64_t *keys)
{
    while (info->size > 0) {
        struct bytes line = bytes_take_until(info, '\n'), name = bytes_take_until(&line, ':');
        if (name.size > 2 && memcmp(name.data, "db", 2) == 0 &&
            bytes_parse_u64(bytes_after(name, 2), database)) {
            *keys = first_number(line);
            return true;
        }
    }
    return false;
}

uint64_t info_text_reply_room(struct bytes info)
{
    uint64_t limit = fields_number(info, "maxmemory");
    uint64_t used = fields_number(info, "used_memory");
    uint64_t part = limit > used ? (limit - used) / ROOM_PART : 0;
    if (limit == 0 || part > ROOM_BYTES_MAX)
        return ROOM_BYTES_MAX;
    return part < ROOM_BYTES_MIN ? ROOM_BYTES_MIN : part;
}
