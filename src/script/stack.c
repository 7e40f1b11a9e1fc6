/* Keeps a script within its stack (FIBER_STACK_BYTES).
 *
 * Most recursions have limits of their own. Lua nests at most 225 calls of C functions or levels of
 * syntax, which take up to 3 MiB. cjson, cmsgpack and replies limit the depth of tables, and take
 * less than a pattern. This file adds the two limits that Lua 5.1 lacks. */
#include "script_internal.h"

#include "fiber.h"

/* Lua's matcher calls itself for each wildcard, with about 100 bytes: 5 MiB for so many. */
#define WILDCARDS_MAX 50000u

/* The deepest pattern within the deepest calls fits into this, with room to spare. */
#define HANDLER_BYTES (12u << 20)

static_assert(FIBER_STACK_BYTES - HANDLER_BYTES >= 4u << 20,
              "error handlers must run within the deepest calls");

/* Calls Lua's own function in this frame, so that its errors name the script's line. */
static int stack_pass_on(lua_State *lua)
{
    return lua_tocfunction(lua, lua_upvalueindex(1))(lua);
}

/* --- patterns -------------------------------------------------------------------------------- */

/* Also counts escaped characters: telling them apart would take a second parser of patterns. */
static size_t stack_count_wildcards(const char *pattern)
{
    size_t count = 0;
    for (const char *c = pattern; *c != 0; c++)
        count += *c == '*' || *c == '+' || *c == '-' || *c == '?';
    return count;
}

static int stack_match(lua_State *lua)
{
    if (lua_type(lua, 2) == LUA_TSTRING && lua_objlen(lua, 2) > WILDCARDS_MAX &&
        stack_count_wildcards(lua_tostring(lua, 2)) > WILDCARDS_MAX)
        return luaL_error(lua, "pattern too complex");
    return stack_pass_on(lua);
}

static int stack_find(lua_State *lua)
{
    bool plain = lua_toboolean(lua, 4) != 0;
    return plain ? stack_pass_on(lua) : stack_match(lua);
}

/* --- error handlers -------------------------------------------------------------------------- */

/* Lua calls the handler of xpcall before it unwinds the stack. So a handler can begin one deep
 * recursion on top of another. Without room for that, the error stays as it is. */
static int stack_handle(lua_State *lua)
{
    if (fiber_unused_bytes(scripts_of(lua)->fiber) < HANDLER_BYTES)
        return 1;
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_insert(lua, 1);
    lua_call(lua, 1, 1);
    return 1;
}

static int stack_xpcall(lua_State *lua)
{
    if (lua_isfunction(lua, 2)) {
        lua_settop(lua, 2);
        lua_pushcclosure(lua, stack_handle, 1);
    }
    return stack_pass_on(lua);
}

void stack_register(lua_State *lua)
{
    script_guard(lua, "xpcall", stack_xpcall);
    lua_getfield(lua, -1, "string");
    script_guard(lua, "find", stack_find);
    script_guard(lua, "match", stack_match);
    script_guard(lua, "gsub", stack_match);
    script_guard(lua, "gmatch", stack_match);
    lua_getfield(lua, -1, "gmatch");
    lua_setfield(lua, -2, "gfind"); /* its old name */
    lua_pop(lua, 1);
}
