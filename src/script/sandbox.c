/* Creates the interpreter, with what scripts may use: the libraries that Redis has, read-only. */
#include "script_internal.h"

#include "kv/base/check.h"
#include "kv/data/replica.h"

#include <lua-bitop.h>
#include <lualib.h>

/* --- tables ---------------------------------------------------------------------------------- */

/* Makes the table in this field of the globals, which are on top of the stack, read-only. */
static void sandbox_protect(lua_State *lua, const char *name)
{
    lua_getfield(lua, -1, name);
    readonly_wrap(lua);
    lua_setfield(lua, -2, name);
}

void sandbox_load_json(lua_State *lua)
{
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SCRIPT_GLOBALS);
    json_open(lua);
    lua_setfield(lua, -2, "cjson");
    sandbox_protect(lua, "cjson");
    lua_pop(lua, 1);
}

/* Adds functions to the table in this field of the globals, which are on top of the stack. */
static void sandbox_extend(lua_State *lua, const char *name, void (*add)(lua_State *lua))
{
    lua_getfield(lua, -1, name);
    if (lua_isnil(lua, -1)) {
        lua_pop(lua, 1);
        lua_newtable(lua);
        lua_pushvalue(lua, -1);
        lua_setfield(lua, -3, name);
    }
    add(lua);
    lua_pop(lua, 1);
}

static int sandbox_missing(lua_State *lua)
{
    return luaL_error(lua, "Script attempted to access nonexistent global variable '%s'",
                      lua_isstring(lua, 2) ? lua_tostring(lua, 2) : luaL_typename(lua, 2));
}

/* getmetatable("") gives a table like the real one, which has the real `string`. */
static void sandbox_hide_string_meta(lua_State *lua)
{
    lua_newtable(lua);
    lua_getfield(lua, -2, "string");
    lua_setfield(lua, -2, "__index");
    readonly_wrap(lua);
    lua_rawseti(lua, LUA_REGISTRYINDEX, SCRIPT_STRING_META);
}

/* Replaces the globals, which are on top of the stack, by a read-only table. */
static void sandbox_seal(lua_State *lua)
{
    lua_createtable(lua, 0, 1);
    lua_pushcfunction(lua, sandbox_missing);
    lua_setfield(lua, -2, "__index");
    lua_pushvalue(lua, -1);
    lua_setmetatable(lua, -3);
    readonly_wrap(lua);
    lua_rawseti(lua, LUA_REGISTRYINDEX, SCRIPT_GLOBALS_META);
    lua_pushvalue(lua, -1);
    readonly_wrap(lua);
    lua_pushvalue(lua, -1);
    lua_setfield(lua, -3, "_G");
    lua_replace(lua, LUA_GLOBALSINDEX);
}

/* Lua calls this for an error that nothing catches. Without it, Lua would end the process in silence. */
static int sandbox_panic(lua_State *lua)
{
    bool protected_call = lua == nullptr;
    CHECK(protected_call);
    return 0;
}

/* --- all of it ------------------------------------------------------------------------------- */

static void sandbox_load(lua_State *lua, const char *name, lua_CFunction open)
{
    lua_pushcfunction(lua, open);
    lua_pushstring(lua, name);
    lua_call(lua, 1, 0);
}

static int sandbox_fill(lua_State *lua)
{
    /* newproxy could leave code behind that runs during a later script. */
    static const char *const unsafe[] = {"dofile",  "loadfile", "print",  "newproxy",
                                         "getfenv", "setfenv",  "module", "require"};
    static const char *const tables[] = {"string", "table",    "math",  "coroutine", "bit",
                                         "struct", "cmsgpack", "redis", "os"};
    lua_newtable(lua);
    lua_rawseti(lua, LUA_REGISTRYINDEX, SCRIPT_READONLY);
    sandbox_load(lua, "", luaopen_base);
    sandbox_load(lua, LUA_TABLIBNAME, luaopen_table);
    sandbox_load(lua, LUA_STRLIBNAME, luaopen_string);
    sandbox_load(lua, LUA_MATHLIBNAME, luaopen_math);
    sandbox_load(lua, "bit", luaopen_bit);
    lua_pushvalue(lua, LUA_GLOBALSINDEX);
    lua_pushvalue(lua, -1);
    lua_rawseti(lua, LUA_REGISTRYINDEX, SCRIPT_GLOBALS);
    for (size_t i = 0; i < sizeof unsafe / sizeof *unsafe; i++) {
        lua_pushnil(lua);
        lua_setfield(lua, -2, unsafe[i]);
    }
    builtins_register(lua);
    readonly_register(lua);
    stack_register(lua);
    lengths_register(lua);
    sandbox_extend(lua, "coroutine", coroutines_register);
    sandbox_extend(lua, "math", builtins_register_math);
    sandbox_extend(lua, "bit", builtins_register_bit);
    sandbox_extend(lua, "os", builtins_register_os);
    sandbox_extend(lua, "struct", struct_register);
    sandbox_extend(lua, "cmsgpack", msgpack_register);
    sandbox_extend(lua, "redis", redis_register);
    for (size_t i = 0; i < sizeof tables / sizeof *tables; i++)
        sandbox_protect(lua, tables[i]);
    lua_getfield(lua, -1, "redis");
    lua_setfield(lua, -2, "server"); /* its name in Valkey */
    sandbox_load_json(lua);
    sandbox_hide_string_meta(lua);
    sandbox_seal(lua);
    lua_pushcfunction(lua, errors_locate);
    lua_rawseti(lua, LUA_REGISTRYINDEX, SCRIPT_ERROR);
    cache_open(lua);
    return 0;
}

bool sandbox_open(struct scripts *s)
{
    memory_set_limit(s);
    s->catalog = (struct script_catalog){};
    s->lua = lua_newstate(memory_allocate, s);
    if (s->lua == nullptr)
        return false;
    lua_atpanic(s->lua, sandbox_panic);
    if (lua_cpcall(s->lua, sandbox_fill, nullptr) == 0) {
        lua_settop(s->lua, 0);
        return true;
    }
    lua_close(s->lua);
    s->lua = nullptr;
    return false;
}
