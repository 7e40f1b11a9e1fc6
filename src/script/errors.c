/* Errors of scripts, as Redis passes them: tables with the fields err, source and line. */
#include "script_internal.h"

#include <stdio.h>

static bool is_line_end(char c)
{
    return c == '\r' || c == '\n';
}

/* "-CODE text" keeps its code; any other text gets ERR. */
void errors_push(lua_State *lua, struct bytes text)
{
    const char *begin = (const char *)text.data, *end = begin + text.size;
    bool dashed = text.size > 0 && *begin == '-';
    begin += dashed;
    const char *space = dashed ? memchr(begin, ' ', (size_t)(end - begin)) : nullptr;
    const char *reason = space != nullptr ? space + 1 : begin;
    while (reason < end && is_line_end(*reason))
        reason++;
    while (reason < end && is_line_end(end[-1]))
        end--;
    lua_createtable(lua, 0, 2);
    if (space != nullptr)
        lua_pushlstring(lua, begin, (size_t)(space - begin));
    else
        lua_pushliteral(lua, "ERR");
    lua_pushliteral(lua, " ");
    lua_pushlstring(lua, reason, (size_t)(end - reason));
    lua_concat(lua, 3);
    lua_setfield(lua, -2, "err");
}

int errors_raise(lua_State *lua, const char *text)
{
    errors_push(lua, bytes_text(text));
    return lua_error(lua);
}

/* Makes a table of an error that is none. */
static void errors_wrap(lua_State *lua)
{
    lua_createtable(lua, 0, 3);
    lua_pushliteral(lua, "ERR ");
    if (lua_isstring(lua, 1))
        lua_pushvalue(lua, 1);
    else if (lua_isboolean(lua, 1))
        lua_pushstring(lua, lua_toboolean(lua, 1) ? "true" : "false");
    else
        lua_pushstring(lua, luaL_typename(lua, 1));
    lua_concat(lua, 2);
    lua_setfield(lua, -2, "err");
    lua_replace(lua, 1);
}

int errors_locate(lua_State *lua)
{
    lua_Debug where;
    bool found = lua_getstack(lua, 1, &where) != 0 && lua_getinfo(lua, "Sl", &where) != 0;
    /* For an error in a C function, the script's line that called it says more. */
    if (found && strcmp(where.what, "C") == 0)
        found = lua_getstack(lua, 2, &where) != 0 && lua_getinfo(lua, "Sl", &where) != 0;
    lua_settop(lua, 1);
    if (!lua_istable(lua, 1))
        errors_wrap(lua);
    if (!found)
        return 1;
    lua_pushstring(lua, where.source);
    lua_setfield(lua, 1, "source");
    lua_pushinteger(lua, where.currentline);
    lua_setfield(lua, 1, "line");
    return 1;
}

void errors_append_line(struct buffer *out, const char *type, struct bytes text)
{
    buffer_append_text(out, type);
    size_t begin = buffer_size(out);
    buffer_append(out, text);
    if (buffer_failed(out))
        return;
    for (uint8_t *c = out->data + out->start + begin; c < out->data + out->end; c++)
        *c = is_line_end((char)*c) ? ' ' : *c;
    buffer_append_text(out, "\r\n");
}

/* As in Redis, the code is the first word, if a space follows within so many bytes. */
#define CODE_SPACE_BYTES 31u

static bool errors_has_room(const struct error_counts *counts, const char *code)
{
    for (size_t i = 0; i < counts->used; i++) {
        if (strcmp(counts->list[i].code, code) == 0)
            return true;
    }
    return counts->used < ERROR_CODES_MAX / 2; /* the rest is for the node's own codes */
}

/* A script can choose any code, and INFO prints it in the name of a field. */
static void errors_count(struct error_counts *counts, struct bytes text)
{
    char code[ERROR_CODE_BYTES] = "";
    const uint8_t *space =
        memchr(text.data, ' ', text.size < CODE_SPACE_BYTES ? text.size : CODE_SPACE_BYTES);
    for (size_t i = 0; space != nullptr && text.data + i < space && i + 1 < sizeof code; i++) {
        char c = (char)text.data[i];
        code[i] = c > ' ' && c <= '~' && c != ':' && c != '#' ? c : '_';
    }
    error_counts_add(counts, code[0] != 0 && errors_has_room(counts, code) ? code : "ERR");
}

void errors_reply_text(struct reply *r, struct bytes text, bool counted)
{
    while (text.size > 0 && is_line_end((char)text.data[text.size - 1]))
        text.size--;
    if (r->form == REPLY_LINE) {
        reply_error(r, "%.*s", (int)(text.size < INT16_MAX ? text.size : INT16_MAX),
                    (const char *)text.data);
        return;
    }
    r->errors++;
    if (r->counts != nullptr && !counted)
        errors_count(r->counts, text);
    errors_append_line(r->out, "-", text);
}

void errors_reply_unknown(struct reply *r)
{
    reply_known_error(r, "NOSCRIPT No matching script. Please use EVAL.",
                      "no such script; send its text with EVAL");
}

/* Pushes a field of the table on top of the stack if it is text or a number, or nil. */
static bool errors_field(lua_State *lua, int table, const char *name)
{
    lua_pushstring(lua, name);
    lua_rawget(lua, table);
    return lua_isstring(lua, -1) != 0;
}

void errors_reply(lua_State *lua, struct reply *r, const char *sha)
{
    int error = lua_gettop(lua);
    if (!lua_istable(lua, error)) { /* out of memory, or an error while handling an error */
        lua_pushfstring(lua, "ERR Error running script %s, %s", sha,
                        lua_isstring(lua, error) ? lua_tostring(lua, error) : "execution failure");
    } else if (!errors_field(lua, error, "err")) {
        lua_pushliteral(lua, "ERR the script raised an error without a text");
    } else if (sha != nullptr && errors_field(lua, error, "source") &&
               errors_field(lua, error, "line")) {
        lua_pushfstring(lua, "%s script: %s, on %s:%s.", lua_tostring(lua, error + 1), sha,
                        lua_tostring(lua, -2), lua_tostring(lua, -1));
    } else {
        lua_settop(lua, error + 1);
    }
    const char *text = lua_tostring(lua, -1);
    bool counted = false;
    if (lua_istable(lua, error)) {
        errors_field(lua, error, "ignore_error_stats_update");
        counted = lua_toboolean(lua, -1) != 0;
    }
    errors_reply_text(r, bytes_text(text), counted);
    lua_settop(lua, error);
}
