/* Converts replies to values of Lua, and back. */
#include "script_internal.h"

#include "kv/base/check.h"
#include "kv/base/decimal.h"
#include "kv/client/bulk.h"
#include "kv/data/replica.h"

#include <stdio.h>

/* --- to Lua ---------------------------------------------------------------------------------- */

/* Takes the line after the type from *at, and its end. */
static struct bytes convert_line(const uint8_t **at)
{
    const uint8_t *begin = *at + 1, *end = begin;
    while (*end != '\r')
        end++;
    *at = end + 2;
    return bytes_of(begin, (size_t)(end - begin));
}

static int64_t convert_count(const uint8_t **at)
{
    int64_t number = 0;
    CHECK(bytes_parse_i64(convert_line(at), &number));
    return number;
}

static struct bytes convert_bulk(const uint8_t **at, int64_t size)
{
    struct bytes text = bytes_of(*at, (size_t)size);
    *at += size + 2;
    return text;
}

static void convert_push(lua_State *lua, struct bytes text)
{
    lua_pushlstring(lua, (const char *)text.data, text.size);
}

static void convert_element(lua_State *lua, const uint8_t **at);

/* Pushes a table with one field, whose value is a table of elements. */
static void convert_named(lua_State *lua, const uint8_t **at, const char *name, bool pairs)
{
    int64_t count = convert_count(at);
    lua_createtable(lua, 0, 1);
    lua_newtable(lua);
    for (int64_t i = 0; i < count; i++) {
        convert_element(lua, at);
        if (pairs)
            convert_element(lua, at);
        else
            lua_pushboolean(lua, 1);
        lua_rawset(lua, -3);
    }
    lua_setfield(lua, -2, name);
}

static void convert_list(lua_State *lua, const uint8_t **at)
{
    int64_t count = convert_count(at);
    if (count < 0) {
        lua_pushboolean(lua, 0);
        return;
    }
    lua_createtable(lua, count < INT16_MAX ? (int)count : 0, 0);
    for (int i = 1; i <= count; i++) {
        convert_element(lua, at);
        lua_rawseti(lua, -2, i);
    }
}

static void convert_verbatim(lua_State *lua, const uint8_t **at)
{
    struct bytes text = convert_bulk(at, convert_count(at));
    lua_createtable(lua, 0, 1);
    lua_createtable(lua, 0, 2);
    convert_push(lua, bytes_after(text, strlen("txt:")));
    lua_setfield(lua, -2, "string");
    convert_push(lua, bytes_of(text.data, 3));
    lua_setfield(lua, -2, "format");
    lua_setfield(lua, -2, "verbatim_string");
}

static void convert_error(lua_State *lua, const uint8_t **at)
{
    const uint8_t *begin = *at;
    struct bytes text = convert_line(at);
    errors_push(lua, bytes_of(begin, text.size + 1));
    lua_pushboolean(lua, 1); /* the command has counted it */
    lua_setfield(lua, -2, "ignore_error_stats_update");
}

static void convert_status(lua_State *lua, const uint8_t **at)
{
    lua_createtable(lua, 0, 1);
    convert_push(lua, convert_line(at));
    lua_setfield(lua, -2, "ok");
}

/* Lua reads the digits, and "inf", too. */
static void convert_digits(lua_State *lua, const uint8_t **at)
{
    lua_createtable(lua, 0, 1);
    convert_push(lua, convert_line(at));
    lua_pushnumber(lua, lua_tonumber(lua, -1));
    lua_setfield(lua, -3, "double");
    lua_pop(lua, 1);
}

/* Pushes the element at *at, and moves behind it. Knows the types that reply.h writes. */
static void convert_element(lua_State *lua, const uint8_t **at)
{
    luaL_checkstack(lua, 6, "too many nested lists");
    char type = (char)**at;
    if (type == '$') {
        int64_t size = convert_count(at);
        if (size >= 0)
            convert_push(lua, convert_bulk(at, size));
        else
            lua_pushboolean(lua, 0);
    } else if (type == ':') {
        lua_pushnumber(lua, (double)convert_count(at));
    } else if (type == '+') {
        convert_status(lua, at);
    } else if (type == '-') {
        convert_error(lua, at);
    } else if (type == '*') {
        convert_list(lua, at);
    } else if (type == '=') {
        convert_verbatim(lua, at);
    } else if (type == ',') {
        convert_digits(lua, at);
    } else if (type == '_') {
        convert_line(at);
        lua_pushnil(lua);
    } else {
        CHECK(type == '%' || type == '~');
        convert_named(lua, at, type == '%' ? "map" : "set", type == '%');
    }
}

void convert_reply(lua_State *lua, struct bytes reply)
{
    const uint8_t *at = reply.data;
    convert_element(lua, &at);
}

/* --- to a reply ------------------------------------------------------------------------------ */

/* Maximum depth of nested tables. */
#define DEPTH_MAX 500u

/* Maximum number of values in a reply besides those that the script has read: more would keep
 * other clients waiting for long. */
#define VALUES_MAX (1u << 20)

/* The size of the shortest value in RESP. */
#define VALUE_BYTES_MIN 3u

struct result {
    lua_State *lua;
    struct reply *reply;
    enum reply_form form; /* of the script: for RESP3, true stays true */
    size_t bytes_max, values, values_max;
    uint32_t depth;
    size_t memory_step; /* see convert_has_room() */
};

/* Pushes a field if it has this type. */
static bool convert_field(struct result *r, const char *name, int type)
{
    lua_pushstring(r->lua, name);
    lua_rawget(r->lua, -2);
    if (lua_type(r->lua, -1) == type)
        return true;
    lua_pop(r->lua, 1);
    return false;
}

static struct bytes convert_text(struct result *r, int index)
{
    size_t size;
    const char *text = lua_tolstring(r->lua, index, &size);
    return bytes_of(text, size);
}

/* Replies with a type that only RESP3 has; others get a string. */
static void convert_typed(struct result *r, const char *type, struct bytes text)
{
    if (r->reply->form != REPLY_RESP3) {
        reply_value(r->reply, text);
        return;
    }
    buffer_append_text(r->reply->out, type);
    buffer_append(r->reply->out, text);
    buffer_append_text(r->reply->out, "\r\n");
}

static void convert_double(struct result *r, double number)
{
    uint8_t text[DECIMAL_BYTES_MAX];
    convert_typed(r, ",", bytes_of(text, decimal_print(number, text)));
}

static void convert_boolean(struct result *r, bool value)
{
    if (r->form == REPLY_RESP2 && !value)
        reply_missing(r->reply);
    else if (r->form == REPLY_RESP3 && r->reply->form == REPLY_RESP3)
        buffer_append_text(r->reply->out, value ? "#t\r\n" : "#f\r\n");
    else
        reply_number(r->reply, value);
}

/* The fraction is lost, as in Redis. */
static void convert_number(struct result *r, double number)
{
    bool fits = number >= -0x1p63 && number < 0x1p63;
    reply_number(r->reply, fits ? (int64_t)number : INT64_MIN);
}

/* Replies with the text of a status or a big number, in one line. */
static void convert_status_text(struct result *r, const char *type)
{
    struct bytes text = bytes_text(lua_tostring(r->lua, -1));
    if (r->reply->form == REPLY_LINE || (*type == '(' && r->reply->form == REPLY_RESP2))
        reply_value(r->reply, text);
    else
        errors_append_line(r->reply->out, type, text);
}

static void convert_one(struct result *r);

/* Replies with the keys, or with the pairs, of the table on top of the stack. */
static void convert_members(struct result *r, bool pairs)
{
    uint64_t count = 0;
    for (lua_pushnil(r->lua); lua_next(r->lua, -2) != 0; lua_pop(r->lua, 1))
        count++;
    if (pairs)
        reply_map(r->reply, count);
    else
        reply_set(r->reply, count);
    for (lua_pushnil(r->lua); lua_next(r->lua, -2) != 0;) {
        lua_pushvalue(r->lua, -2);
        convert_one(r);
        if (pairs)
            convert_one(r);
        else
            lua_pop(r->lua, 1);
    }
}

/* Replies with the elements before the first nil. */
static void convert_elements(struct result *r)
{
    int count = 0;
    for (bool more = true; more; lua_pop(r->lua, 1)) {
        lua_rawgeti(r->lua, -1, count + 1);
        more = !lua_isnil(r->lua, -1);
        count += more;
    }
    reply_list(r->reply, (uint64_t)count);
    for (int i = 1; i <= count; i++) {
        lua_rawgeti(r->lua, -1, i);
        convert_one(r);
    }
}

/* True if the table is a text with a format. */
static bool convert_formatted(struct result *r)
{
    int top = lua_gettop(r->lua);
    bool found =
        convert_field(r, "verbatim_string", LUA_TTABLE) && convert_field(r, "format", LUA_TSTRING);
    if (found) {
        char type[32];
        lua_pushvalue(r->lua, -2);
        found = convert_field(r, "string", LUA_TSTRING);
        if (found) {
            struct bytes text = convert_text(r, -1);
            snprintf(type, sizeof type, "=%zu\r\n%-3.3s:", text.size + 4,
                     lua_tostring(r->lua, top + 2));
            convert_typed(r, type, text);
        }
    }
    lua_settop(r->lua, top);
    return found;
}

static void convert_table(struct result *r)
{
    int top = lua_gettop(r->lua);
    if (convert_field(r, "err", LUA_TSTRING)) {
        lua_pop(r->lua, 1);
        errors_reply(r->lua, r->reply, nullptr);
    } else if (convert_field(r, "ok", LUA_TSTRING)) {
        convert_status_text(r, "+");
    } else if (convert_field(r, "double", LUA_TNUMBER)) {
        convert_double(r, lua_tonumber(r->lua, -1));
    } else if (convert_field(r, "big_number", LUA_TSTRING)) {
        convert_status_text(r, "(");
    } else if (!convert_formatted(r)) {
        if (convert_field(r, "map", LUA_TTABLE))
            convert_members(r, true);
        else if (convert_field(r, "set", LUA_TTABLE))
            convert_members(r, false);
        else
            convert_elements(r);
    }
    lua_settop(r->lua, top);
}

/* Asks the kernel once for each BULK_SMALL_BYTES of a reply that grows by so many bytes. */
static bool convert_has_room(struct result *r, size_t bytes)
{
    size_t step = (buffer_size(r->reply->out) + bytes) / BULK_SMALL_BYTES;
    if (step < 2 || step == r->memory_step)
        return true;
    r->memory_step = step;
    return memory_may_hold_taken(scripts_of(r->lua), step * BULK_SMALL_BYTES) ||
           bulk_fits_scratch(scripts_of(r->lua)->clients, bytes + BULK_SMALL_BYTES);
}

/* Replies with the value on top of the stack, and removes it. Few tables can make a long reply, if
 * one is in another one several times. So there is a limit. */
static void convert_one(struct result *r)
{
    int type = lua_type(r->lua, -1);
    bool deep = r->depth == DEPTH_MAX ||
                (r->reply->form == REPLY_LINE && r->reply->depth == REPLY_DEPTH_MAX);
    if (buffer_size(r->reply->out) > r->bytes_max)
        luaL_error(r->lua, "the reply is too long (--max-reply)");
    if (++r->values > r->values_max)
        luaL_error(r->lua, "the reply has too many values");
    if (!convert_has_room(r, type == LUA_TSTRING ? lua_objlen(r->lua, -1) : 0))
        luaL_error(r->lua, "not enough memory for the reply; return less at a time");
    r->depth++;
    if (type == LUA_TSTRING)
        reply_value(r->reply, convert_text(r, -1));
    else if (type == LUA_TBOOLEAN)
        convert_boolean(r, lua_toboolean(r->lua, -1) != 0);
    else if (type == LUA_TNUMBER)
        convert_number(r, lua_tonumber(r->lua, -1));
    else if (type != LUA_TTABLE)
        reply_missing(r->reply);
    else if (deep || !lua_checkstack(r->lua, 8))
        reply_error(r->reply, "reached lua stack limit");
    else
        convert_table(r);
    r->depth--;
    lua_pop(r->lua, 1);
}

void convert_value(lua_State *lua, struct reply *r)
{
    const struct scripts *s = scripts_of(lua);
    const struct node_config *config = &s->clients->replica->config;
    /* The script may have deleted what it has read. Twice as much leaves room for another form. */
    size_t read =
        s->run.read_bytes < 2 * s->run.data_bytes ? s->run.read_bytes : 2 * s->run.data_bytes;
    size_t more = s->run.whole_reply || config->max_reply_grows ? 2 * read : 0;
    struct result result = {.lua = lua,
                            .reply = r,
                            .form = s->run.form,
                            .bytes_max = buffer_size(r->out) + config->max_reply_bytes + more,
                            .values_max = VALUES_MAX + read / VALUE_BYTES_MIN};
    convert_one(&result);
}
