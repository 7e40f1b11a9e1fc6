/* cmsgpack: MessagePack as in Redis, byte for byte.
 *
 * The usual C library would decode into a tree of its own, which no limit of the script's memory
 * covers. This reads and writes values of Lua directly. */
#include "script_internal.h"

/* A table nested deeper is packed as nil. */
#define PACK_DEPTH_MAX 16

#define UNPACK_DEPTH_MAX 1000

/* --- packing --------------------------------------------------------------------------------- */

static void msgpack_append(lua_State *lua, const void *data, size_t size)
{
    struct scripts *s = scripts_of(lua);
    if (size > s->bytes_max - buffer_size(&s->packed))
        luaL_error(lua, "not enough memory");
    buffer_append(&s->packed, bytes_of(data, size));
    if (!buffer_failed(&s->packed))
        return;
    buffer_close(&s->packed);
    luaL_error(lua, "not enough memory");
}

/* Appends a type and a number of `size` bytes, the highest first. */
static void msgpack_put(lua_State *lua, unsigned type, uint64_t number, size_t size)
{
    uint8_t bytes[9] = {(uint8_t)type};
    for (size_t i = 0; i < size; i++)
        bytes[size - i] = (uint8_t)(number >> 8 * i);
    msgpack_append(lua, bytes, size + 1);
}

/* Appends a length: within the type byte, or after it. wide: the type with 2 bytes; the one with 4
 * follows it. */
static void msgpack_put_length(lua_State *lua, uint64_t length, unsigned small, unsigned limit,
                               unsigned wide)
{
    if (length < limit)
        msgpack_put(lua, small | (unsigned)length, 0, 0);
    else if (length <= UINT16_MAX)
        msgpack_put(lua, wide, length, 2);
    else
        msgpack_put(lua, wide + 1, length, 4);
}

/* Takes the fewest of 1, 2, 4 and 8 bytes that have room for the number. */
static void msgpack_put_integer(lua_State *lua, int64_t number)
{
    unsigned order = 0;
    while (order < 3 && (number >= 0 ? number >> (8u << order) != 0
                                     : number < -(INT64_C(1) << ((8u << order) - 1))))
        order++;
    if (number >= -32 && number < 128)
        msgpack_put(lua, (uint8_t)number, 0, 0);
    else
        msgpack_put(lua, (number >= 0 ? 0xcc : 0xd0) + order, (uint64_t)number, (size_t)1 << order);
}

static void msgpack_put_number(lua_State *lua, double number)
{
    float narrow = (float)number;
    uint32_t bits;
    uint64_t long_bits;
    if (number >= -0x1p63 && number < 0x1p63 && (double)(int64_t)number == number) {
        msgpack_put_integer(lua, (int64_t)number);
    } else if ((double)narrow == number) {
        memcpy(&bits, &narrow, sizeof bits);
        msgpack_put(lua, 0xca, bits, 4);
    } else {
        memcpy(&long_bits, &number, sizeof long_bits);
        msgpack_put(lua, 0xcb, long_bits, 8);
    }
}

static void msgpack_put_string(lua_State *lua)
{
    size_t size;
    const char *text = lua_tolstring(lua, -1, &size);
    if (size >= 32 && size <= UINT8_MAX)
        msgpack_put(lua, 0xd9, size, 1);
    else
        msgpack_put_length(lua, size, 0xa0, 32, 0xda);
    msgpack_append(lua, text, size);
}

/* True if the keys of the table on top of the stack are 1 to n. *count: their number. */
static bool msgpack_is_array(lua_State *lua, uint64_t *count)
{
    double most = 0;
    bool array = true;
    *count = 0;
    for (lua_pushnil(lua); lua_next(lua, -2) != 0; lua_pop(lua, 1)) {
        double key = lua_type(lua, -2) == LUA_TNUMBER ? lua_tonumber(lua, -2) : 0;
        array = array && key > 0 && key <= INT32_MAX && (double)(int)key == key;
        most = key > most ? key : most;
        ++*count;
    }
    return array && most == (double)*count;
}

/* Packs the value on top of the stack, and removes it. */
static void msgpack_put_value(lua_State *lua, int depth)
{
    int type = lua_type(lua, -1);
    uint64_t count;
    luaL_checkstack(lua, 4, "too many nested tables");
    if (type == LUA_TSTRING) {
        msgpack_put_string(lua);
    } else if (type == LUA_TBOOLEAN) {
        msgpack_put(lua, lua_toboolean(lua, -1) ? 0xc3 : 0xc2, 0, 0);
    } else if (type == LUA_TNUMBER) {
        msgpack_put_number(lua, lua_tonumber(lua, -1));
    } else if (type != LUA_TTABLE || depth == PACK_DEPTH_MAX) {
        msgpack_put(lua, 0xc0, 0, 0);
    } else if (msgpack_is_array(lua, &count)) {
        msgpack_put_length(lua, count, 0x90, 16, 0xdc);
        for (int i = 1; (uint64_t)i <= count; i++) {
            lua_rawgeti(lua, -1, i);
            msgpack_put_value(lua, depth + 1);
        }
    } else {
        msgpack_put_length(lua, count, 0x80, 16, 0xde);
        for (lua_pushnil(lua); lua_next(lua, -2) != 0;) {
            lua_pushvalue(lua, -2);
            msgpack_put_value(lua, depth + 1);
            msgpack_put_value(lua, depth + 1);
        }
    }
    lua_pop(lua, 1);
}

static int msgpack_pack(lua_State *lua)
{
    struct buffer *packed = &scripts_of(lua)->packed;
    int count = lua_gettop(lua);
    if (count == 0)
        return luaL_argerror(lua, 0, "MessagePack pack needs input.");
    buffer_truncate(packed, 0);
    for (int i = 1; i <= count; i++) {
        luaL_checkstack(lua, 1, "in function mp_check");
        lua_pushvalue(lua, i);
        msgpack_put_value(lua, 0);
    }
    lua_pushlstring(lua, (const char *)buffer_bytes(packed).data, buffer_size(packed));
    if (packed->capacity > SCRIPT_BUFFER_KEPT_BYTES)
        buffer_close(packed);
    return 1;
}

/* --- unpacking ------------------------------------------------------------------------------- */

/* Takes the next bytes, or raises an error. */
static const uint8_t *msgpack_take(lua_State *lua, struct bytes *from, uint64_t size)
{
    const uint8_t *taken = from->data;
    if (size > from->size)
        luaL_error(lua, "Missing bytes in input.");
    *from = bytes_after(*from, (size_t)size);
    return taken;
}

static uint64_t msgpack_take_number(lua_State *lua, struct bytes *from, size_t size)
{
    const uint8_t *bytes = msgpack_take(lua, from, size);
    uint64_t number = 0;
    for (size_t i = 0; i < size; i++)
        number = number << 8 | bytes[i];
    return number;
}

static void msgpack_take_value(lua_State *lua, struct bytes *from, int depth);

static void msgpack_take_string(lua_State *lua, struct bytes *from, uint64_t size)
{
    const char *text = (const char *)msgpack_take(lua, from, size);
    lua_pushlstring(lua, text, (size_t)size);
}

static void msgpack_take_list(lua_State *lua, struct bytes *from, uint64_t count, int depth)
{
    lua_newtable(lua);
    for (uint64_t i = 1; i <= count; i++) {
        msgpack_take_value(lua, from, depth + 1);
        lua_rawseti(lua, -2, (int)i);
    }
}

static void msgpack_take_map(lua_State *lua, struct bytes *from, uint64_t count, int depth)
{
    lua_newtable(lua);
    for (uint64_t i = 0; i < count; i++) {
        msgpack_take_value(lua, from, depth + 1);
        msgpack_take_value(lua, from, depth + 1);
        lua_rawset(lua, -3);
    }
}

static void msgpack_take_float(lua_State *lua, struct bytes *from, size_t size)
{
    uint64_t bits = msgpack_take_number(lua, from, size);
    uint32_t short_bits = (uint32_t)bits;
    double number;
    float narrow;
    memcpy(&number, &bits, sizeof number);
    memcpy(&narrow, &short_bits, sizeof narrow);
    lua_pushnumber(lua, size == 4 ? (double)narrow : number);
}

/* Values whose type byte has neither a number nor a length in it. */
static void msgpack_take_typed(lua_State *lua, struct bytes *from, unsigned type, int depth)
{
    if (type == 0xc0) {
        lua_pushnil(lua);
    } else if (type == 0xc2 || type == 0xc3) {
        lua_pushboolean(lua, type == 0xc3);
    } else if (type == 0xca || type == 0xcb) {
        msgpack_take_float(lua, from, type == 0xca ? 4 : 8);
    } else if (type >= 0xcc && type <= 0xcf) {
        uint64_t number = msgpack_take_number(lua, from, (size_t)1 << (type - 0xcc));
        lua_pushnumber(lua, (double)(int64_t)number);
    } else if (type >= 0xd0 && type <= 0xd3) {
        unsigned unused = 64 - (8u << (type - 0xd0));
        uint64_t number = msgpack_take_number(lua, from, (size_t)1 << (type - 0xd0));
        lua_pushnumber(lua, (double)((int64_t)(number << unused) >> unused));
    } else if (type >= 0xd9 && type <= 0xdb) {
        msgpack_take_string(lua, from, msgpack_take_number(lua, from, (size_t)1 << (type - 0xd9)));
    } else if (type == 0xdc || type == 0xdd) {
        msgpack_take_list(lua, from, msgpack_take_number(lua, from, type == 0xdc ? 2 : 4), depth);
    } else if (type == 0xde || type == 0xdf) {
        msgpack_take_map(lua, from, msgpack_take_number(lua, from, type == 0xde ? 2 : 4), depth);
    } else {
        luaL_error(lua, "Bad data format in input.");
    }
}

/* Pushes the next value. */
static void msgpack_take_value(lua_State *lua, struct bytes *from, int depth)
{
    luaL_checkstack(lua, 4,
                    "too many return values at once; "
                    "use unpack_one or unpack_limit instead.");
    if (depth == UNPACK_DEPTH_MAX)
        luaL_error(lua, "Bad data format in input.");
    unsigned type = *msgpack_take(lua, from, 1);
    if (type < 0x80)
        lua_pushnumber(lua, type);
    else if (type < 0x90)
        msgpack_take_map(lua, from, type & 15, depth);
    else if (type < 0xa0)
        msgpack_take_list(lua, from, type & 15, depth);
    else if (type < 0xc0)
        msgpack_take_string(lua, from, type & 31);
    else if (type >= 0xe0)
        lua_pushnumber(lua, (int8_t)type);
    else
        msgpack_take_typed(lua, from, type, depth);
}

/* Pushes up to `limit` values. Without a limit and an offset, it pushes all of them; otherwise, the
 * offset of the next value comes first, or -1 at the end. */
static int msgpack_take_all(lua_State *lua, lua_Integer limit, lua_Integer offset)
{
    struct bytes all;
    lua_Integer count = 0;
    bool everything = limit == 0 && offset == 0;
    all.data = (const uint8_t *)luaL_checklstring(lua, 1, &all.size);
    lua_settop(lua, 1);
    if (offset < 0 || limit < 0)
        return luaL_error(lua, "Invalid request to unpack with offset of %d and limit of %d.",
                          (int)offset, (int)all.size);
    if ((size_t)offset > all.size)
        return luaL_error(lua, "Start offset %d greater than input length %d.", (int)offset,
                          (int)all.size);
    struct bytes rest = bytes_after(all, (size_t)offset);
    for (; rest.size > 0 && (everything || count < limit); count++)
        msgpack_take_value(lua, &rest, 0);
    if (everything)
        return (int)count;
    luaL_checkstack(lua, 1, "in function mp_unpack_full");
    lua_pushinteger(lua, rest.size == 0 ? -1 : (lua_Integer)(all.size - rest.size));
    lua_insert(lua, 2);
    return (int)count + 1;
}

static int msgpack_unpack(lua_State *lua)
{
    return msgpack_take_all(lua, 0, 0);
}

static int msgpack_unpack_one(lua_State *lua)
{
    return msgpack_take_all(lua, 1, luaL_optinteger(lua, 2, 0));
}

static int msgpack_unpack_limit(lua_State *lua)
{
    lua_Integer limit = luaL_checkinteger(lua, 2);
    return msgpack_take_all(lua, limit, luaL_optinteger(lua, 3, 0));
}

void msgpack_register(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"pack", msgpack_pack},
                                         {"unpack", msgpack_unpack},
                                         {"unpack_one", msgpack_unpack_one},
                                         {"unpack_limit", msgpack_unpack_limit},
                                         {nullptr, nullptr}};
    static const char *const texts[][2] = {
        {"_NAME", "cmsgpack"},
        {"_VERSION", "lua-cmsgpack 0.4.0"},
        {"_COPYRIGHT", "Copyright (C) 2012, Salvatore Sanfilippo"},
        {"_DESCRIPTION", "MessagePack C implementation for Lua"}};
    luaL_register(lua, nullptr, functions);
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        lua_pushstring(lua, texts[i][1]);
        lua_setfield(lua, -2, texts[i][0]);
    }
}
