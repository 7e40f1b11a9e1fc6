/* struct: packs numbers and strings into bytes, and unpacks them.
 *
 *   > < !n        big endian, little endian, alignment to n bytes
 *   b h l i in    signed integer of 1, 2, 8, 4 or n bytes; in capitals: unsigned. T = L
 *   f d           float, double
 *   s cn x        string with a NUL at its end, string of n bytes, a zero byte; c0: see struct_pack
 *                 and struct_unpack
 */
#include "script_internal.h"

#define INTEGER_BYTES_MAX 32
#define ALIGN_DEFAULT     8

/* A position in the format. */
struct format {
    const char *next;
    char option; /* the one before `next` */
    size_t size; /* bytes of its value; 0 = see the value */
    bool big;
    size_t align;
};

static bool struct_is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static bool struct_is_letter(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

static int struct_number(lua_State *lua, struct format *f, int standard)
{
    int number = 0;
    if (!struct_is_digit(*f->next))
        return standard;
    for (; struct_is_digit(*f->next); f->next++) {
        int digit = *f->next - '0';
        if (number > (INT32_MAX - digit) / 10)
            luaL_error(lua, "integral size overflow");
        number = number * 10 + digit;
    }
    return number;
}

static size_t struct_size(lua_State *lua, struct format *f)
{
    int size;
    switch (f->option) {
    case 'b':
    case 'B':
    case 'x':
        return 1;
    case 'h':
    case 'H':
        return 2;
    case 'f':
        return 4;
    case 'l':
    case 'L':
    case 'T':
    case 'd':
        return 8;
    case 'c':
        return (size_t)struct_number(lua, f, 1);
    case 'i':
    case 'I':
        size = struct_number(lua, f, 4);
        if (size > INTEGER_BYTES_MAX)
            luaL_error(lua, "integral size %d is larger than limit of %d", size, INTEGER_BYTES_MAX);
        return (size_t)size;
    default:
        return 0;
    }
}

/* Moves to the next option. Returns the bytes to skip before its value, which is at `at`. */
static size_t struct_next(lua_State *lua, struct format *f, size_t at)
{
    f->option = *f->next++;
    f->size = struct_size(lua, f);
    size_t align = f->size < f->align ? f->size : f->align;
    return f->size == 0 || f->option == 'c' ? 0 : (align - (at & (align - 1))) & (align - 1);
}

/* Changes how the next values are packed. */
static void struct_control(lua_State *lua, struct format *f)
{
    if (f->option == '>' || f->option == '<') {
        f->big = f->option == '>';
    } else if (f->option == '!') {
        int align = struct_number(lua, f, ALIGN_DEFAULT);
        if (align <= 0 || (align & (align - 1)) != 0)
            luaL_error(lua, "alignment %d is not a power of 2", align);
        f->align = (size_t)align;
    } else if (f->option != ' ') {
        luaL_argerror(lua, 1, lua_pushfstring(lua, "invalid format option '%c'", f->option));
    }
}

static bool struct_is_integer(char option)
{
    return option != 0 && strchr("bBhHlLTiI", option) != nullptr;
}

/* Copies a number to or from the bytes of its value. */
static void struct_copy(uint8_t *to, const uint8_t *from, size_t size, bool big)
{
    for (size_t i = 0; i < size; i++)
        to[big ? size - 1 - i : i] = from[i];
}

/* --- packing --------------------------------------------------------------------------------- */

static uint64_t struct_bits(double number)
{
    if (number < 0)
        return number >= -0x1p63 ? (uint64_t)(int64_t)number : (uint64_t)INT64_MIN;
    return number < 0x1p64 ? (uint64_t)number : 0;
}

static void struct_put_number(lua_State *lua, luaL_Buffer *b, const struct format *f, int argument)
{
    uint8_t value[INTEGER_BYTES_MAX] = {}, bytes[INTEGER_BYTES_MAX];
    double number = luaL_checknumber(lua, argument);
    float narrow = (float)number;
    if (f->option == 'f')
        memcpy(value, &narrow, sizeof narrow);
    else if (f->option == 'd')
        memcpy(value, &number, sizeof number);
    else
        put_u64(value, struct_bits(number));
    struct_copy(bytes, value, f->size, f->big);
    luaL_addlstring(b, (const char *)bytes, f->size);
}

/* c0 takes the whole string. Returns the bytes added. */
static size_t struct_put_string(lua_State *lua, luaL_Buffer *b, const struct format *f,
                                int argument)
{
    size_t length;
    const char *text = luaL_checklstring(lua, argument, &length);
    size_t size = f->size == 0 ? length : f->size;
    luaL_argcheck(lua, length >= size, argument + 1, "string too short");
    luaL_addlstring(b, text, size);
    if (f->option == 's')
        luaL_addchar(b, '\0');
    return size + (f->option == 's');
}

static int struct_pack(lua_State *lua)
{
    struct format f = {.next = luaL_checkstring(lua, 1), .align = 1};
    luaL_Buffer b;
    size_t at = 0;
    int argument = 2;
    lua_pushnil(lua); /* so that a missing argument is not taken from the buffer */
    luaL_buffinit(lua, &b);
    while (*f.next != 0) {
        size_t skipped = struct_next(lua, &f, at);
        at += skipped + f.size;
        for (; skipped > 0; skipped--)
            luaL_addchar(&b, '\0');
        if (struct_is_integer(f.option) || f.option == 'f' || f.option == 'd')
            struct_put_number(lua, &b, &f, argument++);
        else if (f.option == 'c' || f.option == 's')
            at += struct_put_string(lua, &b, &f, argument++) - f.size;
        else if (f.option == 'x')
            luaL_addchar(&b, '\0');
        else
            struct_control(lua, &f);
    }
    luaL_pushresult(&b);
    return 1;
}

/* --- unpacking ------------------------------------------------------------------------------- */

static void struct_push_integer(lua_State *lua, const struct format *f, const uint8_t *from)
{
    uint8_t value[INTEGER_BYTES_MAX] = {};
    struct_copy(value, from, f->size, f->big);
    uint64_t number = get_u64(value);
    unsigned unused = f->size == 0 || f->size >= 8 ? 0 : 64 - 8 * (unsigned)f->size;
    if (f->option >= 'a')
        lua_pushnumber(lua, (double)((int64_t)(number << unused) >> unused));
    else
        lua_pushnumber(lua, (double)number);
}

static void struct_push_float(lua_State *lua, const struct format *f, const uint8_t *from)
{
    uint8_t value[8] = {};
    float narrow;
    double number;
    struct_copy(value, from, f->size, f->big);
    memcpy(&narrow, value, sizeof narrow);
    if (f->size == sizeof number)
        memcpy(&number, value, sizeof number);
    lua_pushnumber(lua, f->size == sizeof number ? number : (double)narrow);
}

static void struct_check_size(lua_State *lua, struct bytes data, size_t at, size_t size)
{
    luaL_argcheck(lua, size <= data.size && at <= data.size - size, 2, "data string too short");
}

/* Pushes a string, and returns its size. For c0, the number before it is the size. */
static size_t struct_push_string(lua_State *lua, const struct format *f, struct bytes data,
                                 size_t at, int *count)
{
    const char *begin = (const char *)data.data + at;
    size_t size = f->size;
    if (f->option == 's') {
        const char *end = memchr(begin, 0, data.size - at);
        if (end == nullptr)
            luaL_error(lua, "unfinished string in data");
        size = (size_t)(end - begin);
        lua_pushlstring(lua, begin, size);
        return size + 1;
    }
    if (size == 0) {
        if (*count == 0 || !lua_isnumber(lua, -1))
            luaL_error(lua, "format 'c0' needs a previous size");
        size = (size_t)struct_bits(lua_tonumber(lua, -1));
        lua_pop(lua, 1);
        --*count;
        struct_check_size(lua, data, at, size);
    }
    lua_pushlstring(lua, begin, size);
    return size;
}

static int struct_unpack(lua_State *lua)
{
    struct format f = {.next = luaL_checkstring(lua, 1), .align = 1};
    struct bytes data;
    data.data = (const uint8_t *)luaL_checklstring(lua, 2, &data.size);
    lua_Integer offset = luaL_optinteger(lua, 3, 1);
    luaL_argcheck(lua, offset != 0, 3, "offset must be 1 or greater");
    size_t at = (size_t)offset - 1;
    int count = 0;
    while (*f.next != 0) {
        at += struct_next(lua, &f, at);
        struct_check_size(lua, data, at, f.size);
        luaL_checkstack(lua, 2, "too many results");
        size_t size = f.size;
        bool value = true;
        if (struct_is_integer(f.option))
            struct_push_integer(lua, &f, data.data + at);
        else if (f.option == 'f' || f.option == 'd')
            struct_push_float(lua, &f, data.data + at);
        else if (f.option == 'c' || f.option == 's')
            size = struct_push_string(lua, &f, data, at, &count);
        else
            value = false;
        if (!value && f.option != 'x')
            struct_control(lua, &f);
        count += value;
        at += size;
    }
    lua_pushinteger(lua, (lua_Integer)(at + 1));
    return count + 1;
}

static int struct_measure(lua_State *lua)
{
    struct format f = {.next = luaL_checkstring(lua, 1), .align = 1};
    size_t at = 0;
    while (*f.next != 0) {
        at += struct_next(lua, &f, at);
        if (f.option == 's')
            luaL_argerror(lua, 1, "option 's' has no fixed size");
        if (f.option == 'c' && f.size == 0)
            luaL_argerror(lua, 1, "option 'c0' has no fixed size");
        if (!struct_is_letter(f.option) && !struct_is_digit(f.option))
            struct_control(lua, &f);
        at += f.size;
    }
    lua_pushinteger(lua, (lua_Integer)at);
    return 1;
}

void struct_register(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"pack", struct_pack},
                                         {"unpack", struct_unpack},
                                         {"size", struct_measure},
                                         {nullptr, nullptr}};
    luaL_register(lua, nullptr, functions);
}
