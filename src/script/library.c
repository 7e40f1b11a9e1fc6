/* Runs the code of a library, which registers its functions. It cannot reach the data, the time or random numbers, so
 * all nodes get the same functions. */
#include "library.h"

const char *const FUNCTION_FLAGS[FUNCTION_FLAG_COUNT] = {"no-writes", "allow-oom", "allow-stale",
                                                         "no-cluster", "allow-cross-slot-keys"};

void library_push_lower(lua_State *lua, struct bytes name)
{
    char small[64];
    char *lower = name.size <= sizeof small ? small : lua_newuserdata(lua, name.size);
    bytes_lower(name, lower);
    lua_pushlstring(lua, lower, name.size);
    if (lower != small)
        lua_remove(lua, -2);
}

/* --- redis.register_function ----------------------------------------------------------------- */

static void library_expect(lua_State *lua, bool holds, const char *otherwise)
{
    if (!holds)
        errors_raise(lua, otherwise);
}

static bool library_word_is(lua_State *lua, int index, const char *word)
{
    return lua_type(lua, index) == LUA_TSTRING &&
           bytes_equal_ignoring_case(script_text_at(lua, index), bytes_text(word));
}

/* Replaces the list of flags on top of the stack by their bits. */
static void library_read_flags(lua_State *lua)
{
    unsigned flags = 0;
    library_expect(
        lua, lua_istable(lua, -1),
        "flags argument to redis.register_function must be a table representing function flags");
    for (int i = 1; lua_rawgeti(lua, -1, i), !lua_isnil(lua, -1); i++) {
        unsigned bit = 0;
        while (bit < FUNCTION_FLAG_COUNT && !library_word_is(lua, -1, FUNCTION_FLAGS[bit]))
            bit++;
        library_expect(lua, bit < FUNCTION_FLAG_COUNT, "unknown flag given");
        flags |= 1u << bit;
        lua_pop(lua, 1);
    }
    lua_pop(lua, 2);
    lua_pushinteger(lua, flags);
}

/* Checks the name and the value of an argument, which are on top of the stack. Returns its place in an entry. */
static int library_place_of_argument(lua_State *lua)
{
    if (library_word_is(lua, -2, "function_name")) {
        library_expect(lua, lua_isstring(lua, -1),
                       "function_name argument given to redis.register_function must be a string");
        return ENTRY_NAME;
    }
    if (library_word_is(lua, -2, "description")) {
        library_expect(lua, lua_isstring(lua, -1),
                       "description argument given to redis.register_function must be a string");
        return ENTRY_DESCRIPTION;
    }
    if (library_word_is(lua, -2, "callback")) {
        library_expect(lua, lua_isfunction(lua, -1),
                       "callback argument given to redis.register_function must be a function");
        return ENTRY_CALLBACK;
    }
    library_expect(lua, library_word_is(lua, -2, "flags"),
                   "unknown argument given to redis.register_function");
    library_read_flags(lua);
    return ENTRY_FLAGS;
}

/* Moves each named argument to the index of the stack that it has in an entry. */
static void library_spread_arguments(lua_State *lua)
{
    library_expect(lua, lua_istable(lua, 1),
                   "calling redis.register_function with a single argument is only applicable to "
                   "Lua table (representing named arguments).");
    for (int i = 0; i < ENTRY_DESCRIPTION; i++) {
        lua_pushnil(lua);
        lua_insert(lua, 1);
    }
    for (lua_pushnil(lua); lua_next(lua, -2) != 0;)
        lua_replace(lua, library_place_of_argument(lua));
    library_expect(lua, !lua_isnil(lua, ENTRY_NAME),
                   "redis.register_function must get a function name argument");
    library_expect(lua, !lua_isnil(lua, ENTRY_CALLBACK),
                   "redis.register_function must get a callback argument");
}

static int library_register_function(lua_State *lua)
{
    int count = lua_gettop(lua);
    library_expect(lua, scripts_of(lua)->load.is_running,
                   "redis.register_function can only be called on FUNCTION LOAD command");
    library_expect(lua, count == 1 || count == 2,
                   "wrong number of arguments to redis.register_function");
    if (count == 1)
        library_spread_arguments(lua);
    lua_settop(lua, ENTRY_DESCRIPTION);
    library_expect(lua, lua_isstring(lua, ENTRY_NAME),
                   "first argument to redis.register_function must be a string");
    library_expect(lua, lua_isfunction(lua, ENTRY_CALLBACK),
                   "second argument to redis.register_function must be a function");
    library_expect(lua, library_name_is_valid(script_text_at(lua, ENTRY_NAME)), LIBRARY_NAME_RULE);
    library_push_lower(lua, script_text_at(lua, ENTRY_NAME));
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SCRIPT_NEW_LIBRARY);
    int library = lua_gettop(lua);
    lua_getfield(lua, library, lua_tostring(lua, ENTRY_NAME));
    library_expect(lua, lua_isnil(lua, -1), "Function already exists in the library");
    lua_createtable(lua, ENTRY_LOWER_NAME, 0);
    for (int i = ENTRY_NAME; i <= ENTRY_LOWER_NAME; i++) {
        lua_pushvalue(lua, i);
        lua_rawseti(lua, -2, i);
    }
    lua_pushvalue(lua, -1);
    lua_setfield(lua, library, lua_tostring(lua, ENTRY_NAME));
    lua_rawseti(lua, library, (int)lua_objlen(lua, library) + 1);
    return 0;
}

/* --- loading --------------------------------------------------------------------------------- */

/* Pushes an empty table in which, as in the globals, a missing name is an error. */
static void library_push_strict(lua_State *lua, int globals)
{
    lua_newtable(lua);
    lua_getmetatable(lua, globals);
    lua_setmetatable(lua, -2);
}

/* Pushes the variables that a library has while it loads. globals: the index of the usual ones. */
static void library_push_globals(lua_State *lua, int globals)
{
    static const char *const shared[] = {"log", "LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE",
                                         "LOG_WARNING"};
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SCRIPT_LIBRARY_GLOBALS);
    if (!lua_isnil(lua, -1))
        return;
    lua_pop(lua, 1);
    library_push_strict(lua, globals);
    library_push_strict(lua, globals);
    lua_getfield(lua, globals, "redis");
    for (size_t i = 0; i < sizeof shared / sizeof *shared; i++) {
        lua_getfield(lua, -1, shared[i]);
        lua_setfield(lua, -3, shared[i]);
    }
    lua_pop(lua, 1);
    lua_pushliteral(lua, REDIS_VERSION); /* the same on every port */
    lua_setfield(lua, -2, "REDIS_VERSION");
    lua_pushinteger(lua, VERSION_NUMBER);
    lua_setfield(lua, -2, "REDIS_VERSION_NUM");
    lua_pushcfunction(lua, library_register_function);
    lua_setfield(lua, -2, "register_function");
    readonly_wrap(lua);
    lua_pushvalue(lua, -1);
    lua_setfield(lua, -3, "server"); /* its name in Valkey */
    lua_setfield(lua, -2, "redis");
    lua_pushvalue(lua, -1);
    lua_rawseti(lua, LUA_REGISTRYINDEX, SCRIPT_LIBRARY_GLOBALS);
}

/* Calls the chunk on top of the stack. Returns 0, or an error of Lua with its value on top of the stack. */
static int library_run(lua_State *lua, uint64_t limit_us)
{
    struct scripts *s = scripts_of(lua);
    int chunk = lua_gettop(lua), globals = chunk + 1, meta = chunk + 2;
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SCRIPT_GLOBALS);
    lua_getmetatable(lua, LUA_GLOBALSINDEX);
    library_push_globals(lua, globals);
    lua_setfield(lua, meta, "__index");
    s->load = (struct script_load){.is_running = true, .left_us = limit_us};
    pause_check_regularly(lua);
    lua_pushvalue(lua, chunk);
    int error = lua_pcall(lua, 0, 0, 0);
    lua_sethook(lua, nullptr, 0, 0);
    s->load.is_running = false;
    lua_pushvalue(lua, globals);
    lua_setfield(lua, meta, "__index"); /* allocates nothing, so it cannot fail */
    return error;
}

bool library_compile(lua_State *lua, struct bytes code, uint64_t limit_us)
{
    struct bytes rest = code;
    const char *failure = "Error compiling function: %s";
    lua_newtable(lua);
    int library = lua_gettop(lua);
    lua_pushvalue(lua, library);
    lua_rawseti(lua, LUA_REGISTRYINDEX, SCRIPT_NEW_LIBRARY);
    /* The end of the first line stays, and so do the numbers of the lines. */
    int error =
        cache_compile(lua, bytes_after(code, bytes_take_until(&rest, '\n').size), "@user_function");
    if (error == 0) {
        error = library_run(lua, limit_us);
        failure = "Error registering functions: ERR %s";
    }
    lua_pushnil(lua);
    lua_rawseti(lua, LUA_REGISTRYINDEX, SCRIPT_NEW_LIBRARY);
    if (error == LUA_ERRMEM) /* says nothing about the code */
        lua_error(lua);
    if (error != 0 && lua_istable(lua, -1)) {
        lua_getfield(lua, -1, "err");
        failure = "Error registering functions: %s";
    }
    bool loaded = error == 0 && lua_objlen(lua, library) > 0;
    if (!loaded) {
        lua_pushfstring(lua, error == 0 ? "No functions registered" : failure,
                        lua_tostring(lua, -1));
        lua_replace(lua, library);
    }
    lua_settop(lua, library);
    return loaded;
}
