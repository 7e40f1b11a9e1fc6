/* Answers the questions of FUNCTION that need compiled libraries. */
#include "kv/script/functions.h"

#include "fiber.h"
#include "kv/base/check.h"
#include "kv/data/replica.h"
#include "library.h"

struct question {
    struct command_call *call;
    bool (*answer)(lua_State *lua, const struct question *q); /* gets an empty stack */
    struct bytes list;
    enum functions_policy policy;
    const struct glob *pattern;
    struct buffer *clashes;
    bool with_code;
    bool result;
};

static int functions_protected(lua_State *lua)
{
    struct question *q = lua_touserdata(lua, 1);
    lua_settop(lua, 0);
    catalog_refresh(lua);
    q->result = q->answer(lua, q);
    return 0;
}

static void functions_on_fiber(void *context)
{
    struct question *q = context;
    lua_State *lua = q->call->clients->scripts->lua;
    struct reply_mark before = reply_mark(q->call->reply);
    if (lua_cpcall(lua, functions_protected, q) != 0) {
        reply_take_back(q->call->reply, &before);
        reply_error(q->call->reply,
                    "out of memory; FUNCTION DELETE and then SCRIPT FLUSH make room");
    }
    lua_settop(lua, 0);
    memory_collect_in_steps(lua);
}

/* Returns the answer, or false after replying with an error. */
static bool functions_ask(struct question q)
{
    struct scripts *s = scripts_get(q.call);
    if (s == nullptr)
        return false;
    bool has_ended = fiber_run(s->fiber, functions_on_fiber, &q);
    CHECK(has_ended); /* a library never pauses while it loads */
    return q.result;
}

/* Like functions_ask(), but the client gets no error. */
static bool functions_ask_quietly(const struct command_call *call, struct question q)
{
    struct buffer error;
    struct reply unheard = {.out = &error, .form = REPLY_RESP2};
    struct command_call quiet = *call;
    quiet.reply = &unheard;
    buffer_init(&error, call->replica->allocator);
    q.call = &quiet;
    bool result = functions_ask(q);
    buffer_close(&error);
    return result;
}

/* --- new libraries --------------------------------------------------------------------------- */

/* Two tables on the stack, whose keys are names. */
enum { NEW_LIBRARIES = 1, NEW_FUNCTIONS };

static bool functions_is_new(lua_State *lua, const struct record *library)
{
    script_push(lua, library->part);
    lua_rawget(lua, NEW_LIBRARIES);
    bool found = !lua_isnil(lua, -1);
    lua_pop(lua, 1);
    return found;
}

/* Returns false after replying that the library on top of the stack has one of the new functions. */
static bool functions_are_distinct(lua_State *lua, struct reply *r)
{
    for (int i = (int)lua_objlen(lua, -1); i > 0; i--) {
        lua_rawgeti(lua, -1, i);
        lua_rawgeti(lua, -1, ENTRY_LOWER_NAME);
        lua_rawget(lua, NEW_FUNCTIONS);
        if (!lua_isnil(lua, -1)) {
            reply_error(r, "Function %s already exists", lua_tostring(lua, -1));
            return false;
        }
        lua_pop(lua, 2);
    }
    return true;
}

static bool functions_check_one(lua_State *lua, const struct question *q, struct bytes code)
{
    struct reply *r = q->call->reply;
    struct library l;
    struct record stored;
    if (!library_read(&l, code)) {
        reply_error(r, "%s", l.error);
        return false;
    }
    struct bytes name = library_name(&l.record);
    bool all_stay = q->policy == FUNCTIONS_ADD || q->policy == FUNCTIONS_APPEND;
    if (functions_is_new(lua, &l.record) ||
        (all_stay && libraries_find(q->call->replica->store, name, &stored))) {
        const char *quote = q->policy == FUNCTIONS_APPEND ? "" : "'";
        reply_error(r, "Library %s%s%s already exists", quote, (const char *)name.data, quote);
        return false;
    }
    if (!library_compile(lua, code, LIBRARY_LOAD_US)) {
        reply_error(r, "%s", lua_tostring(lua, -1));
        return false;
    }
    for (int i = (int)lua_objlen(lua, -1); i > 0; i--) {
        lua_rawgeti(lua, -1, i);
        lua_rawgeti(lua, -1, ENTRY_LOWER_NAME);
        lua_rawgeti(lua, -2, ENTRY_NAME);
        lua_rawset(lua, NEW_FUNCTIONS);
        lua_pop(lua, 1);
    }
    lua_setfield(lua, NEW_LIBRARIES, l.part);
    return true;
}

/* True if the catalog has one of the new functions from a library that stays. */
static bool functions_any_is_taken(lua_State *lua)
{
    bool taken = false;
    int top = lua_gettop(lua);
    for (lua_pushnil(lua); !taken && lua_next(lua, NEW_FUNCTIONS) != 0; lua_settop(lua, top + 1)) {
        if (!catalog_push_function(lua, script_text_at(lua, -1)))
            continue;
        lua_rawgeti(lua, -1, ENTRY_LIBRARY);
        lua_rawget(lua, NEW_LIBRARIES);
        taken = lua_isnil(lua, -1);
    }
    lua_settop(lua, top);
    return taken;
}

static bool functions_check_all(lua_State *lua, const struct question *q)
{
    lua_newtable(lua);
    lua_newtable(lua);
    for (struct bytes list = q->list; list.size > 0;) {
        if (!functions_check_one(lua, q, library_list_take(&list)))
            return false;
    }
    /* After a clash, the catalog does not show the function of the older library. */
    if (!scripts_of(lua)->catalog.has_clashes && !functions_any_is_taken(lua))
        return true;
    struct record rec = {};
    while (q->policy != FUNCTIONS_FLUSH && libraries_next(q->call->replica->store, &rec)) {
        catalog_push_library(lua, &rec);
        if (!functions_is_new(lua, &rec) && !functions_are_distinct(lua, q->call->reply))
            return false;
        lua_pop(lua, 1);
    }
    return true;
}

bool functions_check(struct command_call *call, struct bytes list, enum functions_policy policy)
{
    return functions_ask(
        (struct question){call, functions_check_all, .list = list, .policy = policy});
}

/* --- the libraries of a backup --------------------------------------------------------------- */

/* Notes the library, and its name for each of its functions. */
static void functions_note_new(lua_State *lua, struct bytes name, struct bytes code)
{
    if (!library_compile(lua, code, LIBRARY_LOAD_US)) {
        lua_pop(lua, 1);
        lua_newtable(lua);
    }
    for (int i = (int)lua_objlen(lua, -1); i > 0; i--) {
        lua_rawgeti(lua, -1, i);
        lua_rawgeti(lua, -1, ENTRY_LOWER_NAME);
        script_push(lua, name);
        lua_rawset(lua, NEW_FUNCTIONS);
        lua_pop(lua, 1);
    }
    lua_pushliteral(lua, LIBRARY_PREFIX);
    script_push(lua, name);
    lua_concat(lua, 2);
    lua_insert(lua, -2);
    lua_rawset(lua, NEW_LIBRARIES);
}

/* The stored library is on top of the stack. */
static void functions_name_clash(lua_State *lua, struct bytes name, struct buffer *clashes)
{
    bool found = false;
    for (int i = (int)lua_objlen(lua, -1); i > 0 && !found; i--) {
        lua_rawgeti(lua, -1, i);
        lua_rawgeti(lua, -1, ENTRY_NAME);
        lua_rawgeti(lua, -2, ENTRY_LOWER_NAME);
        lua_rawget(lua, NEW_FUNCTIONS);
        found = !lua_isnil(lua, -1);
        if (found)
            buffer_printf(clashes,
                          "the function %s is in the library %s of the backup, and in %.*s of the "
                          "cluster; delete that with FUNCTION DELETE, or import only the keys\n",
                          lua_tostring(lua, -2), lua_tostring(lua, -1), (int)name.size,
                          (const char *)name.data);
        lua_pop(lua, 3);
    }
}

static bool functions_name_clashes(lua_State *lua, const struct question *q)
{
    lua_newtable(lua);
    lua_newtable(lua);
    for (struct bytes list = q->list; list.size > 0;) {
        struct bytes name = library_list_take(&list);
        functions_note_new(lua, name, library_list_take(&list));
    }
    for (struct record rec = {}; libraries_next(q->call->replica->store, &rec); lua_pop(lua, 1)) {
        catalog_push_library(lua, &rec);
        if (!functions_is_new(lua, &rec))
            functions_name_clash(lua, library_name(&rec), q->clashes);
    }
    return !buffer_failed(q->clashes);
}

bool functions_find_clashes(const struct command_call *call, struct bytes list,
                            struct buffer *clashes)
{
    struct question q = {.answer = functions_name_clashes, .list = list, .clashes = clashes};
    return list.size == 0 || libraries_count(call->replica->store) == 0 ||
           functions_ask_quietly(call, q);
}

/* --- FUNCTION DUMP --------------------------------------------------------------------------- */

static bool functions_log_clashes(lua_State *lua, const struct question *)
{
    scripts_of(lua)->catalog.is_made = false;
    catalog_refresh(lua);
    return true;
}

void functions_warn_of_clashes(const struct command_call *call)
{
    if (libraries_count(call->replica->store) > 1)
        functions_ask_quietly(call, (struct question){.answer = functions_log_clashes});
}

/* --- FUNCTION LIST --------------------------------------------------------------------------- */

/* Replies with the entry on top of the stack, and removes it. */
static void functions_reply_entry(lua_State *lua, struct reply *r)
{
    unsigned flags = library_flags(lua);
    lua_rawgeti(lua, -1, ENTRY_NAME);
    lua_rawgeti(lua, -2, ENTRY_DESCRIPTION);
    reply_map(r, 3);
    reply_value_text(r, "name");
    reply_value(r, script_text_at(lua, -2));
    reply_value_text(r, "description");
    if (lua_isnil(lua, -1))
        reply_missing(r);
    else
        reply_value(r, script_text_at(lua, -1));
    lua_pop(lua, 3);
    uint64_t count = 0;
    for (unsigned bit = 0; bit < FUNCTION_FLAG_COUNT; bit++)
        count += flags >> bit & 1;
    reply_value_text(r, "flags");
    reply_set(r, count);
    for (unsigned bit = 0; bit < FUNCTION_FLAG_COUNT; bit++) {
        if ((flags >> bit & 1) != 0)
            reply_status(r, FUNCTION_FLAGS[bit]);
    }
}

static void functions_reply_library(lua_State *lua, const struct question *q,
                                    const struct record *rec)
{
    struct reply *r = q->call->reply;
    catalog_push_library(lua, rec);
    size_t count = lua_objlen(lua, -1);
    reply_map(r, q->with_code ? 4 : 3);
    reply_value_text(r, "library_name");
    reply_value(r, library_name(rec));
    reply_value_text(r, "engine");
    reply_value_text(r, "LUA");
    reply_value_text(r, "functions");
    reply_list(r, count);
    for (size_t i = 1; i <= count; i++) {
        lua_rawgeti(lua, -1, (int)i);
        functions_reply_entry(lua, r);
    }
    lua_pop(lua, 1);
    if (q->with_code) {
        reply_value_text(r, "library_code");
        reply_value(r, rec->value);
    }
}

static bool functions_next_match(const struct question *q, struct record *rec)
{
    char lower[LIBRARY_NAME_BYTES_MAX];
    while (libraries_next(q->call->replica->store, rec)) {
        bytes_lower(library_name(rec), lower);
        if (glob_matches(q->pattern, bytes_of(lower, library_name(rec).size)))
            return true;
    }
    return false;
}

static bool functions_reply_list(lua_State *lua, const struct question *q)
{
    uint64_t count = 0;
    for (struct record rec = {}; functions_next_match(q, &rec);)
        count++;
    reply_list(q->call->reply, count);
    for (struct record rec = {}; functions_next_match(q, &rec);)
        functions_reply_library(lua, q, &rec);
    return true;
}

void functions_list(struct command_call *call, const struct glob *pattern, bool with_code)
{
    functions_ask(
        (struct question){call, functions_reply_list, .pattern = pattern, .with_code = with_code});
}

/* --- FUNCTION STATS -------------------------------------------------------------------------- */

static void functions_reply_running(const struct command_call *call, const struct script_run *run)
{
    struct reply *r = call->reply;
    struct bytes words = buffer_bytes(&run->job->words), rest = words;
    library_list_take(&rest);
    reply_map(r, 3);
    reply_value_text(r, "name");
    reply_value(r, library_list_take(&rest));
    uint64_t count = 2;
    /* The other words can be foreign keys, and their values. */
    for (; rest.size > 0 && user_has_all_keys(call->session->user, KEY_READ); count++)
        library_list_take(&rest);
    reply_value_text(r, "command");
    reply_list(r, count);
    while (count-- > 0)
        reply_value(r, library_list_take(&words));
    reply_value_text(r, "duration_ms");
    reply_number(r, (int64_t)((run->slice_us - run->begin_us) / 1000));
}

static bool functions_reply_stats(lua_State *lua, const struct question *q)
{
    const struct scripts *s = scripts_of(lua);
    struct reply *r = q->call->reply;
    reply_map(r, 2);
    reply_value_text(r, "running_script");
    if (s->clients->script_session == nullptr)
        reply_missing(r);
    else
        functions_reply_running(q->call, &s->run);
    reply_value_text(r, "engines");
    reply_map(r, 1);
    reply_value_text(r, "LUA");
    reply_map(r, 2);
    reply_value_text(r, "libraries_count");
    reply_number(r, s->catalog.libraries);
    reply_value_text(r, "functions_count");
    reply_number(r, s->catalog.functions);
    return true;
}

void cmd_function_stats(struct command_call *call)
{
    const struct scripts *s = call->clients->scripts;
    struct question q = {.call = call, .answer = functions_reply_stats};
    if (call->clients->script_session == nullptr || (s->run.how & SCRIPT_FUNCTION) == 0)
        functions_ask(q);
    else if (buffer_failed(&s->run.job->words))
        reply_error(call->reply, "out of memory");
    else
        functions_reply_stats(s->lua, &q);
}

/* --- whether a function may write ------------------------------------------------------------ */

static bool functions_only_reads(lua_State *lua, const struct question *q)
{
    return catalog_push_function(lua, q->call->words[1]) &&
           (library_flags(lua) & FUNCTION_NO_WRITES) != 0;
}

bool functions_may_write(const struct command_call *call)
{
    if (call->session->transaction != nullptr) /* the library can change before EXEC */
        return true;
    return !functions_ask_quietly(call, (struct question){.answer = functions_only_reads});
}
