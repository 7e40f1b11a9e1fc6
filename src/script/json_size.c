/* Measures the text that cjson.encode would write, before it does.
 *
 * cjson allocates its buffer by itself, counts its size in an int, and exits the process when out of memory. Little input is enough
 * for that: a few tables that contain each other many times, or an array with one large index. */
#include "json_size.h"

#include <lauxlib.h>
#include <stdint.h>
#include <stdio.h>

/* cjson doubles its buffer of 1023 bytes. This is below the last size that fits into an int. */
#define JSON_BUFFER_BYTES_MAX (2040u << 20)

/* cjson reserves so much for each byte of a string. */
#define JSON_ESCAPE_BYTES 6u

#define JSON_NUMBER_BYTES_MAX 21u

/* Of "null," and "false". */
#define JSON_WORD_BYTES 5u

/* The keys of one table. */
struct json_keys {
    uint64_t count, bytes;
    double greatest;
    bool are_indexes;
};

static uint64_t json_escaped_bytes(const char *text, size_t size)
{
    uint64_t bytes = size;
    for (size_t i = 0; i < size; i++) {
        const uint8_t c = (uint8_t)text[i];
        if (c == '"' || c == '\\' || c == '/' || (c >= '\b' && c <= '\r' && c != '\v'))
            bytes++;
        else if (c < ' ' || c == 0x7f)
            bytes += JSON_ESCAPE_BYTES - 1;
    }
    return bytes;
}

static uint64_t json_string_bytes(struct json_size *j, int index)
{
    size_t size = 0;
    const char *text = lua_tolstring(j->lua, index, &size);
    const uint64_t reserved = (uint64_t)size * JSON_ESCAPE_BYTES;
    const uint64_t bytes = j->is_exact ? json_escaped_bytes(text, size) : reserved;
    j->spare_bytes = reserved - bytes > j->spare_bytes ? reserved - bytes : j->spare_bytes;
    return bytes + 2;
}

static bool json_is_index(double number)
{
    return number >= 0x1p53 || (number >= 1 && (double)(int64_t)number == number);
}

static uint64_t json_number_bytes(const struct json_size *j, double number)
{
    if (!j->is_exact ||
        !(number > -1e308 && number < 1e308)) /* cjson has its own words for infinity */
        return JSON_NUMBER_BYTES_MAX;
    if (!json_is_index(number) || number > INT32_MAX)
        return (uint64_t)snprintf(nullptr, 0, "%.14g", number);
    uint64_t digits = 0;
    for (uint32_t rest = (uint32_t)number; rest > 0; rest /= 10)
        digits++;
    return digits;
}

static bool json_add(struct json_size *j, uint64_t bytes)
{
    j->bytes += bytes;
    return j->bytes <= j->bytes_max && j->bytes + j->spare_bytes < JSON_BUFFER_BYTES_MAX;
}

/* Counts the key below the top of the stack, with its comma. A number is only written if the table becomes an object. */
static bool json_add_key(struct json_size *j, struct json_keys *keys)
{
    const int type = lua_type(j->lua, -2);
    const double number = type == LUA_TNUMBER ? lua_tonumber(j->lua, -2) : 0;
    keys->count++;
    keys->are_indexes = keys->are_indexes && json_is_index(number);
    if (type == LUA_TSTRING)
        return json_add(j, json_string_bytes(j, -2) + 2);
    keys->greatest = number > keys->greatest ? number : keys->greatest;
    keys->bytes += json_number_bytes(j, number) + 3;
    return json_add(j, 1);
}

/* Returns the bytes of the numeric keys if the table becomes an object, and those of its holes if it becomes an array. */
static uint64_t json_shape_bytes(const struct json_size *j, const struct json_keys *keys)
{
    if (!keys->are_indexes)
        return keys->bytes;
    uint64_t longest = j->sparse_ratio == 0 ? INT32_MAX : keys->count * j->sparse_ratio;
    longest = longest > j->sparse_safe ? longest : j->sparse_safe;
    const bool is_array = keys->greatest <= (double)longest;
    const uint64_t holes = (is_array ? (uint64_t)keys->greatest : longest) - keys->count;
    if (keys->greatest > INT32_MAX ||
        longest > INT32_MAX) /* cjson overflows, and can choose either */
        return keys->bytes + holes * JSON_WORD_BYTES;
    return is_array ? holes * JSON_WORD_BYTES : keys->bytes;
}

/* Counts the value on top of the stack. */
static bool json_add_value(struct json_size *j, int depth)
{
    lua_State *lua = j->lua;
    const int type = lua_type(lua, -1);
    if (type == LUA_TSTRING)
        return json_add(j, json_string_bytes(j, -1));
    if (type == LUA_TNUMBER)
        return json_add(j, json_number_bytes(j, lua_tonumber(lua, -1)));
    if (type != LUA_TTABLE)
        return json_add(j, JSON_WORD_BYTES);
    if (depth == j->depth_max || !lua_checkstack(lua, 3))
        luaL_error(lua, "Cannot serialise, excessive nesting (%d)", depth + 1);
    struct json_keys keys = {.are_indexes = true};
    for (lua_pushnil(lua); lua_next(lua, -2) != 0; lua_pop(lua, 1)) {
        if (!json_add_key(j, &keys) || !json_add_value(j, depth + 1)) {
            lua_pop(lua, 2);
            return false;
        }
    }
    return json_add(j, json_shape_bytes(j, &keys) + (keys.count == 0 ? 2 : 1));
}

bool json_size_fits(struct json_size *j)
{
    j->bytes = j->spare_bytes = 0;
    return json_add_value(j, 0);
}
