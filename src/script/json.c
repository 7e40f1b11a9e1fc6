/* cjson, with two guards: a script must not take all memory, or change the settings for the next
 * one. */
#include "script_internal.h"

#include <lua-cjson.h>

/* cjson refuses deeper tables, unless the script has changed its settings. */
#define DEPTH_DEFAULT 1000

/* After a text of this size, cjson would keep its buffer. */
#define KEPT_BYTES (1u << 20)

/* Subtracts the least size of the value's JSON from `left`. False if it is greater. The value is on
 * top of the stack, and stays there. */
static bool json_fits(lua_State *lua, size_t *left, int depth)
{
    size_t size = lua_type(lua, -1) == LUA_TSTRING ? lua_objlen(lua, -1) + 3 : 2;
    if (size > *left)
        return false;
    *left -= size;
    if (!lua_istable(lua, -1) || (depth == DEPTH_DEFAULT && !scripts_of(lua)->json_changed))
        return true;
    if (!lua_checkstack(lua, 3))
        luaL_error(lua, "Cannot serialise, excessive nesting (%d)", depth + 1);
    for (lua_pushnil(lua); lua_next(lua, -2) != 0; lua_pop(lua, 1)) {
        if (json_fits(lua, left, depth + 1))
            continue;
        lua_pop(lua, 2);
        return false;
    }
    return true;
}

/* Calls cjson's function in this frame, so that its errors name the script's line. The first
 * upvalue is cjson's own: its settings. */
static int json_pass_on(lua_State *lua)
{
    return lua_tocfunction(lua, lua_upvalueindex(2))(lua);
}

/* cjson allocates by itself, and ends the process when out of memory. A few tables that contain
 * each other many times are enough for that. */
static int json_encode(lua_State *lua)
{
    struct scripts *s = scripts_of(lua);
    size_t most = s->bytes < s->bytes_max ? s->bytes_max - s->bytes : 0, left = most;
    if (lua_gettop(lua) == 1 && !json_fits(lua, &left, 0))
        return luaL_error(lua, "not enough memory");
    s->json_is_large = s->json_is_large || most - left > KEPT_BYTES;
    return json_pass_on(lua);
}

/* Gets or sets a setting. */
static int json_set(lua_State *lua)
{
    scripts_of(lua)->json_changed = true;
    return json_pass_on(lua);
}

static int json_new(lua_State *lua)
{
    json_open(lua);
    return 1;
}

static void json_guard(lua_State *lua, const char *name, lua_CFunction function)
{
    lua_getfield(lua, -1, name);
    lua_getupvalue(lua, -1, 1);
    lua_insert(lua, -2);
    lua_pushcclosure(lua, function, 2);
    lua_setfield(lua, -2, name);
}

void json_open(lua_State *lua)
{
    static const char *const settings[] = {"decode_invalid_numbers",  "decode_max_depth",
                                           "encode_invalid_numbers",  "encode_keep_buffer",
                                           "encode_number_precision", "encode_max_depth",
                                           "encode_sparse_array"};
    lua_pushcfunction(lua, luaopen_cjson);
    lua_call(lua, 0, 1);
    json_guard(lua, "encode", json_encode);
    for (size_t i = 0; i < sizeof settings / sizeof *settings; i++)
        json_guard(lua, settings[i], json_set);
    lua_pushcfunction(lua, json_new);
    lua_setfield(lua, -2, "new");
}
