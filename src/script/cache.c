/* Compiles scripts, and keeps their functions by the SHA-1 of the text.
 *
 * Scripts of SCRIPT LOAD stay until SCRIPT FLUSH. Clients may also generate a new text for each
 * EVAL, so of those scripts only the ones used recently stay. The leader port also has the scripts of kv/peer/script_copies.h. */
#include "script_internal.h"

#include "kv/client/resp.h"
#include "kv/data/replica.h"
#include "kv/peer/mesh.h"

#include <errno.h>
#include <openssl/sha.h>

/* When SCRIPT_YOUNG has this many scripts, it replaces SCRIPT_OLD. */
#define YOUNG_MAX 500u

/* Since OpenSSL 3, SHA1() looks for a provider, takes locks and allocates. That costs half as much as a short script. */
static void cache_sha1(struct bytes text, uint8_t digest[SHA_DIGEST_LENGTH])
{
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"
    SHA_CTX context;
    SHA1_Init(&context);
    SHA1_Update(&context, text.data, text.size);
    SHA1_Final(digest, &context);
#pragma GCC diagnostic pop
}

void cache_digest(struct bytes text, char digits[SCRIPT_SHA_BYTES + 1])
{
    uint8_t digest[SHA_DIGEST_LENGTH];
    cache_sha1(text, digest);
    for (size_t i = 0; i < sizeof digest; i++) {
        digits[2 * i] = "0123456789abcdef"[digest[i] >> 4];
        digits[2 * i + 1] = "0123456789abcdef"[digest[i] & 15];
    }
    digits[SCRIPT_SHA_BYTES] = 0;
}

/* --- compiling ------------------------------------------------------------------------------- */

struct source {
    struct bytes pieces[2];
    size_t next;
};

static const char *cache_read(lua_State *, void *context, size_t *size)
{
    struct source *source = context;
    while (source->next < 2 && source->pieces[source->next].size == 0)
        source->next++;
    if (source->next == 2)
        return nullptr;
    *size = source->pieces[source->next].size;
    return (const char *)source->pieces[source->next++].data;
}

int cache_compile(lua_State *lua, struct bytes text, const char *name)
{
    /* Lua's lexer counts in an int. A client cannot send a longer script, but a script can build one. */
    if (text.size > RECORD_VALUE_BYTES_MAX) {
        lua_pushliteral(lua, "chunk is longer than 512 MiB");
        return LUA_ERRSYNTAX;
    }
    /* After a space, Lua takes bytecode for text, and refuses it. */
    bool bytecode = text.size > 0 && text.data[0] == (uint8_t)LUA_SIGNATURE[0];
    struct source source = {.pieces = {bytes_of(" ", bytecode), text}};
    /* While Lua compiles, nothing else protects its copy of the name from the garbage collector. */
    lua_pushstring(lua, name);
    int error = lua_load(lua, cache_read, &source, name);
    lua_remove(lua, -2);
    return error;
}

/* --- the line "#!lua flags=…" ---------------------------------------------------------------- */

enum shebang {
    SHEBANG = 1,
    SHEBANG_NO_WRITES = 2,
    SHEBANG_ALLOW_OOM = 4,
    SHEBANG_NO_CLUSTER = 8,
    SHEBANG_CROSSES_SLOTS = 16
};

/* Takes the text up to the next separator from *rest. */
static struct bytes cache_take(struct bytes *rest, char separator)
{
    size_t size = 0;
    while (size < rest->size && rest->data[size] != (uint8_t)separator)
        size++;
    struct bytes taken = bytes_of(rest->data, size);
    *rest = bytes_after(*rest, size < rest->size ? size + 1 : size);
    return taken;
}

static bool cache_refuse(struct reply *r, const char *reason, struct bytes word)
{
    reply_error(r, "%s: %.*s", reason, (int)(word.size < 100 ? word.size : 100),
                (const char *)word.data);
    return false;
}

static bool cache_read_flags(struct bytes list, int *flags, struct reply *r)
{
    while (list.size > 0) {
        struct bytes flag = cache_take(&list, ',');
        if (bytes_equal(flag, bytes_text("no-writes")))
            *flags |= SHEBANG_NO_WRITES;
        else if (bytes_equal(flag, bytes_text("allow-oom")))
            *flags |= SHEBANG_ALLOW_OOM;
        else if (bytes_equal(flag, bytes_text("no-cluster")))
            *flags |= SHEBANG_NO_CLUSTER;
        else if (bytes_equal(flag, bytes_text("allow-cross-slot-keys")))
            *flags |= SHEBANG_CROSSES_SLOTS;
        else if (!bytes_equal(flag, bytes_text("allow-stale")))
            return cache_refuse(r, "Unexpected flag in script shebang", flag);
    }
    return true;
}

static bool cache_read_options(const struct bytes *words, size_t count, int *flags, struct reply *r)
{
    if (!bytes_equal(words[0], bytes_text("#!lua")))
        return cache_refuse(r, "Unexpected engine in script shebang", words[0]);
    for (size_t i = 1; i < count; i++) {
        if (words[i].size < 6 || memcmp(words[i].data, "flags=", 6) != 0)
            return cache_refuse(r, "Unknown lua shebang option", words[i]);
        if (!cache_read_flags(bytes_after(words[i], 6), flags, r))
            return false;
    }
    return true;
}

/* Removes the line from the text, but not its end: the numbers of the lines stay. */
static bool cache_read_shebang(struct bytes *text, int *flags, struct reply *r,
                               struct allocator *allocator)
{
    if (text->size < 2 || memcmp(text->data, "#!", 2) != 0)
        return true;
    const uint8_t *end = memchr(text->data, '\n', text->size);
    if (end == nullptr) {
        reply_error(r, "Invalid script shebang");
        return false;
    }
    struct bytes line = bytes_of(text->data, (size_t)(end - text->data));
    *text = bytes_after(*text, line.size);
    *flags = SHEBANG;
    struct resp_reader reader = {};
    struct buffer scratch;
    buffer_init(&reader.words, allocator);
    buffer_init(&scratch, allocator);
    int error = resp_split_inline(line, &scratch, &reader); /* as in Redis */
    if (error != 0)
        reply_error(r, error == -ENOMEM ? "out of memory" : "Invalid engine in script shebang");
    bool valid =
        error == 0 && cache_read_options(resp_words(&reader), resp_word_count(&reader), flags, r);
    buffer_close(&reader.words);
    buffer_close(&scratch);
    return valid;
}

/* --- keeping --------------------------------------------------------------------------------- */

static void cache_empty(lua_State *lua, enum script_registry table)
{
    lua_newtable(lua);
    lua_rawseti(lua, LUA_REGISTRYINDEX, (int)table);
}

void cache_open(lua_State *lua)
{
    cache_empty(lua, SCRIPT_LOADED);
    cache_empty(lua, SCRIPT_YOUNG);
    cache_empty(lua, SCRIPT_OLD);
    struct scripts *s = scripts_of(lua);
    s->young = s->old = s->loaded = 0;
}

/* Replaces the SHA-1 on top of the stack by what the table has for it. If this is nothing, the SHA-1
 * stays. */
static bool cache_get(lua_State *lua, enum script_registry table)
{
    lua_rawgeti(lua, LUA_REGISTRYINDEX, (int)table);
    lua_pushvalue(lua, -2);
    lua_rawget(lua, -2);
    bool found = !lua_isnil(lua, -1);
    if (found)
        lua_replace(lua, -3);
    lua_pop(lua, found ? 1 : 2);
    return found;
}

/* Keeps the value on top of the stack. */
static void cache_put(lua_State *lua, enum script_registry table, const char *sha)
{
    struct scripts *s = scripts_of(lua);
    if (table == SCRIPT_YOUNG && s->young++ == YOUNG_MAX) {
        lua_rawgeti(lua, LUA_REGISTRYINDEX, SCRIPT_YOUNG);
        lua_rawseti(lua, LUA_REGISTRYINDEX, SCRIPT_OLD);
        cache_empty(lua, SCRIPT_YOUNG);
        s->young = 1;
        s->old = YOUNG_MAX;
    }
    lua_rawgeti(lua, LUA_REGISTRYINDEX, (int)table);
    lua_pushlstring(lua, sha, SCRIPT_SHA_BYTES);
    lua_pushvalue(lua, -3);
    lua_rawset(lua, -3);
    lua_pop(lua, 1);
}

/* Pushes what is kept of the script, or else its SHA-1. */
static bool cache_push(lua_State *lua, const char *sha)
{
    lua_pushlstring(lua, sha, SCRIPT_SHA_BYTES);
    return cache_get(lua, SCRIPT_YOUNG) || cache_get(lua, SCRIPT_LOADED) ||
           cache_get(lua, SCRIPT_OLD);
}

bool cache_has(lua_State *lua, const char *sha)
{
    bool found = cache_push(lua, sha);
    lua_pop(lua, 1);
    return found;
}

/* Pushes the function, or a table with it and its flags. */
static bool cache_make(lua_State *lua, struct bytes text, struct reply *r)
{
    int flags = 0;
    if (!cache_read_shebang(&text, &flags, r, scripts_of(lua)->allocator))
        return false;
    if (cache_compile(lua, text, "@user_script") != 0) {
        lua_pushfstring(lua, "ERR Error compiling script (new function): %s",
                        lua_tostring(lua, -1));
        errors_reply_text(r, bytes_text(lua_tostring(lua, -1)), false);
        lua_pop(lua, 2);
        return false;
    }
    if (flags == 0)
        return true;
    lua_createtable(lua, 2, 0);
    lua_insert(lua, -2);
    lua_rawseti(lua, -2, 1);
    lua_pushinteger(lua, flags);
    lua_rawseti(lua, -2, 2);
    return true;
}

bool cache_load(lua_State *lua, const char *sha, struct bytes text, struct reply *r)
{
    lua_pushlstring(lua, sha, SCRIPT_SHA_BYTES);
    if (cache_get(lua, SCRIPT_LOADED))
        return true;
    lua_pop(lua, 1);
    if (!cache_make(lua, text, r))
        return false;
    cache_put(lua, SCRIPT_LOADED, sha);
    scripts_of(lua)->loaded++;
    return true;
}

/* --- copies ---------------------------------------------------------------------------------- */

const struct script_copy *cache_copy(const struct session *s, const char *sha)
{
    return s->route == nullptr ? nullptr : script_copies_find_sha(&s->clients->mesh->scripts, sha);
}

void cache_note_use(struct session *s, const char *sha, const struct bytes *text,
                    enum script_shelf shelf)
{
    if (s->route == nullptr)
        return;
    script_copies_use(s->clients->mesh, sha, text, shelf);
    state_news_of_script(s, script_copy_id(sha));
}

/* Pushes the script that another leader has compiled, or replies with an error. */
static bool cache_make_from_copy(lua_State *lua, const char *sha, struct reply *r)
{
    const struct script_copy *copy = cache_copy(scripts_of(lua)->run.call->session, sha);
    if (copy == nullptr) {
        errors_reply_unknown(r);
        return false;
    }
    struct bytes text = bytes_of(copy->text, copy->size);
    if (copy->shelf == SCRIPT_SHELF_LOAD)
        return cache_load(lua, sha, text, r);
    if (!cache_make(lua, text, r))
        return false;
    cache_put(lua, SCRIPT_YOUNG, sha);
    return true;
}

/* --- finding --------------------------------------------------------------------------------- */

static bool cache_get_any(lua_State *lua, const char *sha, const struct bytes *text)
{
    struct reply *r = scripts_of(lua)->run.reply;
    lua_pushlstring(lua, sha, SCRIPT_SHA_BYTES);
    if (cache_get(lua, SCRIPT_YOUNG) || cache_get(lua, SCRIPT_LOADED))
        return true;
    if (cache_get(lua, SCRIPT_OLD)) {
        scripts_of(lua)->old--;
    } else {
        lua_pop(lua, 1);
        if (text == nullptr)
            return cache_make_from_copy(lua, sha, r);
        if (!cache_make(lua, *text, r))
            return false;
    }
    cache_put(lua, SCRIPT_YOUNG, sha);
    return true;
}

bool cache_find(lua_State *lua, const char *sha, const struct bytes *text)
{
    struct script_run *run = &scripts_of(lua)->run;
    if (!cache_get_any(lua, sha, text))
        return false;
    cache_note_use(run->call->session, sha, text, SCRIPT_SHELF_EVAL);
    if (!lua_istable(lua, -1))
        return true;
    lua_rawgeti(lua, -1, 2);
    int flags = (int)lua_tointeger(lua, -1);
    lua_pop(lua, 1);
    lua_rawgeti(lua, -1, 1);
    lua_remove(lua, -2);
    if (run->session.is_sharded && (flags & SHEBANG_NO_CLUSTER) != 0) {
        reply_error(run->reply, "Can not run script on cluster, 'no-cluster' flag is set.");
        return false;
    }
    if (run->read_only && (flags & SHEBANG_NO_WRITES) == 0) {
        reply_error(run->reply, "Can not execute a script with write flag using *_ro command.");
        return false;
    }
    run->read_only = (flags & SHEBANG_NO_WRITES) != 0;
    run->grows_always = (flags & SHEBANG_ALLOW_OOM) != 0;
    run->keeps_to_slot = run->session.is_sharded && (flags & SHEBANG_CROSSES_SLOTS) == 0;
    return script_may_start(run);
}

/* --- whether a script may write -------------------------------------------------------------- */

bool scripts_text_may_write(const struct command_call *call)
{
    struct bytes text = call->words[1];
    struct buffer error;
    int flags = 0;
    buffer_init(&error, call->replica->allocator);
    (void)cache_read_shebang(&text, &flags, &(struct reply){.out = &error, .form = REPLY_RESP2},
                             error.allocator);
    buffer_close(&error);
    return (flags & SHEBANG_NO_WRITES) == 0;
}

struct cache_question {
    char sha[SCRIPT_SHA_BYTES + 1];
    int flags;
};

static int cache_flags_protected(lua_State *lua)
{
    struct cache_question *q = lua_touserdata(lua, 1);
    if (cache_push(lua, q->sha) && lua_istable(lua, -1)) {
        lua_rawgeti(lua, -1, 2);
        q->flags = (int)lua_tointeger(lua, -1);
    }
    return 0;
}

bool scripts_sha_may_write(const struct command_call *call)
{
    struct scripts *s = call->clients->scripts;
    struct cache_question q = {.flags = 0};
    if (s == nullptr || s->lua == nullptr || call->clients->script_session != nullptr ||
        call->words[1].size != SCRIPT_SHA_BYTES)
        return true;
    bytes_lower(call->words[1], q.sha);
    (void)lua_cpcall(s->lua, cache_flags_protected, &q);
    lua_settop(s->lua, 0);
    return (q.flags & SHEBANG_NO_WRITES) == 0;
}
