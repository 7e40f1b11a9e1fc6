/* Keeps the compiled libraries in step with the store, and finds functions by their names. */
#include "library.h"

#include "kv/data/replica.h"

/* A faster node may have accepted the library. */
#define STORED_LOAD_US (10 * LIBRARY_LOAD_US)

/* The place in a compiled library for the write that it comes from. */
#define VERSION_INDEX 0

static void catalog_push_version(lua_State *lua, const struct record *rec)
{
    const uint64_t write[] = {rec->stamp, rec->origin};
    script_push(lua, bytes_of(write, sizeof write));
}

void catalog_push_library(lua_State *lua, const struct record *rec)
{
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SCRIPT_LIBRARIES);
    if (lua_isnil(lua, -1))
        return;
    script_push(lua, rec->part);
    lua_rawget(lua, -2);
    lua_remove(lua, -2);
}

/* An import reads only the first line. A library that does not load must not stop the others. */
static void catalog_compile(lua_State *lua, const struct record *rec)
{
    struct bytes name = library_name(rec);
    if (library_compile(lua, rec->value, STORED_LOAD_US))
        return;
    notice_add(&scripts_of(lua)->clients->replica->notices, NOTICE_WARN,
               "the library %.*s has no functions until FUNCTION LOAD REPLACE mends it: %s",
               (int)name.size, (const char *)name.data, lua_tostring(lua, -1));
    lua_pop(lua, 1);
    lua_newtable(lua);
}

/* Pushes the library of a live record. It keeps its variables until it is written again. */
static void catalog_push_current(lua_State *lua, const struct record *rec)
{
    catalog_push_library(lua, rec);
    if (!lua_isnil(lua, -1)) {
        lua_rawgeti(lua, -1, VERSION_INDEX);
        catalog_push_version(lua, rec);
        bool is_current = lua_rawequal(lua, -1, -2) != 0;
        lua_pop(lua, 2);
        if (is_current)
            return;
    }
    lua_pop(lua, 1);
    catalog_compile(lua, rec);
    catalog_push_version(lua, rec);
    lua_rawseti(lua, -2, VERSION_INDEX);
}

/* A restore or a partition can bring two libraries together that FUNCTION LOAD would refuse. The newer one is on top of
 * the stack, and the table has the functions of the older ones. */
static void catalog_warn_of_clash(lua_State *lua, int table, struct bytes name)
{
    bool found = false;
    for (int i = (int)lua_objlen(lua, -1); i > 0 && !found; i--) {
        lua_rawgeti(lua, -1, i);
        lua_rawgeti(lua, -1, ENTRY_NAME);
        lua_rawgeti(lua, -2, ENTRY_LOWER_NAME);
        lua_rawget(lua, table);
        found = !lua_isnil(lua, -1);
        if (found)
            notice_add(&scripts_of(lua)->clients->replica->notices, NOTICE_WARN,
                       "two libraries have the function %s, and FCALL runs that of %.*s; remove "
                       "one with FUNCTION DELETE, or Redis refuses their dump",
                       lua_tostring(lua, -2), (int)name.size, (const char *)name.data);
        lua_pop(lua, 3);
    }
}

/* Two tables of the registry, or those that will replace them, by their indexes on the stack. */
struct catalog_tables {
    int libraries, functions;
};

/* Adds the library on top of the stack, and removes it from there. Its functions replace those with the same names. */
static void catalog_add(lua_State *lua, struct catalog_tables to, const struct record *rec,
                        struct script_catalog *catalog)
{
    for (int i = (int)lua_objlen(lua, -1); i > 0; i--, catalog->functions++) {
        lua_rawgeti(lua, -1, i);
        script_push(lua, rec->part);
        lua_rawseti(lua, -2, ENTRY_LIBRARY);
        lua_rawgeti(lua, -1, ENTRY_LOWER_NAME);
        lua_pushvalue(lua, -1);
        lua_rawget(lua, to.functions);
        catalog->has_clashes = catalog->has_clashes || !lua_isnil(lua, -1);
        lua_pop(lua, 1);
        lua_insert(lua, -2);
        lua_rawset(lua, to.functions);
    }
    script_push(lua, rec->part);
    lua_insert(lua, -2);
    lua_rawset(lua, to.libraries);
    catalog->libraries++;
}

/* Removes the functions of the record's library, if it has one. The library stays for catalog_push_current(). */
static void catalog_remove_functions(lua_State *lua, int functions, const struct record *rec,
                                     struct script_catalog *catalog)
{
    catalog_push_library(lua, rec);
    catalog->libraries -= !lua_isnil(lua, -1);
    for (int i = (int)lua_objlen(lua, -1); i > 0; i--, catalog->functions--) {
        lua_rawgeti(lua, -1, i);
        lua_rawgeti(lua, -1, ENTRY_LOWER_NAME);
        lua_pushnil(lua);
        lua_rawset(lua, functions);
        lua_pop(lua, 1);
    }
    lua_pop(lua, 1);
}

/* Looks only at the libraries that have changed. If it finds a clash, the wrong function may have won. */
static void catalog_update(lua_State *lua, const struct store *store, uint64_t changes,
                           struct script_catalog *catalog)
{
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SCRIPT_LIBRARIES);
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SCRIPT_FUNCTIONS);
    struct catalog_tables tables = {lua_gettop(lua) - 1, lua_gettop(lua)};
    for (struct record rec = {}; cluster_records_next_changed(store, changes, &rec);) {
        if (record_is_library(&rec))
            catalog_remove_functions(lua, tables.functions, &rec, catalog);
    }
    for (struct record rec = {}; cluster_records_next_changed(store, changes, &rec);) {
        if (library_is_live(&rec)) {
            catalog_push_current(lua, &rec);
            catalog_add(lua, tables, &rec, catalog);
        } else if (record_is_library(&rec)) {
            script_push(lua, rec.part);
            lua_pushnil(lua);
            lua_rawset(lua, tables.libraries);
        }
    }
    lua_pop(lua, 2);
}

static void catalog_make(lua_State *lua, const struct store *store, struct script_catalog *catalog)
{
    lua_newtable(lua);
    lua_newtable(lua);
    struct catalog_tables tables = {lua_gettop(lua) - 1, lua_gettop(lua)};
    *catalog = (struct script_catalog){.is_made = true, .changes = catalog->changes};
    /* If two libraries have a function of the same name, the newer one comes later, and wins. */
    for (struct record rec = {}; libraries_next(store, &rec);) {
        catalog_push_current(lua, &rec);
        catalog_warn_of_clash(lua, tables.functions, library_name(&rec));
        catalog_add(lua, tables, &rec, catalog);
    }
    lua_rawseti(lua, LUA_REGISTRYINDEX, SCRIPT_FUNCTIONS);
    lua_rawseti(lua, LUA_REGISTRYINDEX, SCRIPT_LIBRARIES);
}

void catalog_refresh(lua_State *lua)
{
    struct scripts *s = scripts_of(lua);
    const struct store *store = s->clients->replica->store;
    struct script_catalog fresh = s->catalog;
    fresh.changes = *cluster_records_changes(store);
    if (s->catalog.is_made && s->catalog.changes == fresh.changes)
        return;
    s->catalog.is_made = false; /* if memory runs out halfway, the next call begins anew */
    if (fresh.is_made && !fresh.has_clashes)
        catalog_update(lua, store, s->catalog.changes, &fresh);
    if (!fresh.is_made || fresh.has_clashes)
        catalog_make(lua, store, &fresh);
    s->catalog = fresh;
}

bool catalog_push_function(lua_State *lua, struct bytes name)
{
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SCRIPT_FUNCTIONS);
    library_push_lower(lua, name);
    lua_rawget(lua, -2);
    lua_remove(lua, -2);
    return !lua_isnil(lua, -1);
}
