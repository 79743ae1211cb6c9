/* This file converts between RESP replies and Lua values. See convert.h. */
#include "plugins/command/lua/convert.h"

#include <stdlib.h>

#include "plugins/command/common/score.h"
#include "plugins/command/lua/library.h"

#define KIND_BYTES 4u /* Length of the format prefix of a verbatim string, such as "txt:". */

/* ---- from a reply ---------------------------------------------------------------------------- */

void convert_wrap(lua_State *lua, enum engine_name name)
{
    lua_createtable(lua, 0, 1);
    engine_push_name(lua, name);
    lua_pushvalue(lua, -3);
    lua_rawset(lua, -3);
    lua_replace(lua, -2);
}

static void convert_push(lua_State *lua, struct loom_slice text, enum engine_name wrapper)
{
    lua_pushlstring(lua, text.data, text.len);
    if (wrapper != NAME_NONE) convert_wrap(lua, wrapper);
}

static void convert_from_many(lua_State *lua, struct loom_slice *reply, enum loom_reply kind, int n)
{
    luaL_checkstack(lua, 8, "a reply is nested too deeply");
    /* A map grows as in Redis, because the order of its keys depends on that. */
    lua_createtable(lua, kind == LOOM_REPLY_ARRAY ? n : 0, 0);
    for (int i = 1; i <= n; i++) {
        convert_from_reply(lua, reply);
        if (kind == LOOM_REPLY_MAP) convert_from_reply(lua, reply);
        if (kind == LOOM_REPLY_SET) lua_pushboolean(lua, true);
        if (kind == LOOM_REPLY_ARRAY) lua_rawseti(lua, -2, i);
        else lua_rawset(lua, -3);
    }
    if (kind != LOOM_REPLY_ARRAY) convert_wrap(lua, kind == LOOM_REPLY_MAP ? NAME_MAP : NAME_SET);
}

static void convert_from_verbatim(lua_State *lua, struct loom_slice text)
{
    convert_push(lua, loom_slice_of(text.data + KIND_BYTES, text.len - KIND_BYTES), NAME_STRING);
    convert_push(lua, loom_slice_of(text.data, KIND_BYTES - 1), NAME_NONE);
    lua_setfield(lua, -2, "format");
    convert_wrap(lua, NAME_VERBATIM_STRING);
}

void convert_from_reply(lua_State *lua, struct loom_slice *reply)
{
    struct engine *engine = engine_of(lua);
    struct loom_reply_item e;

    engine_check(engine);
    engine->run.script->next_item(reply, &e);
    switch (e.kind) {
    case LOOM_REPLY_INT: lua_pushnumber(lua, (double)e.n); break;
    case LOOM_REPLY_BULK: convert_push(lua, e.text, NAME_NONE); break;
    case LOOM_REPLY_VERBATIM: convert_from_verbatim(lua, e.text); break;
    case LOOM_REPLY_STATUS: convert_push(lua, e.text, NAME_OK); break;
    case LOOM_REPLY_SIMPLE_ERROR: convert_push(lua, e.text, NAME_ERR); break;
    case LOOM_REPLY_BIG_NUMBER: convert_push(lua, e.text, NAME_BIG_NUMBER); break;
    case LOOM_REPLY_BOOL: lua_pushboolean(lua, e.n != 0); break;
    case LOOM_REPLY_NULL:
        if (e.n < 0) lua_pushboolean(lua, false);
        else lua_pushnil(lua);
        break;
    case LOOM_REPLY_DOUBLE:
        lua_pushnumber(lua, strtod(e.text.data, NULL)); /* The CR after the text ends the number. */
        convert_wrap(lua, NAME_DOUBLE);
        break;
    default: convert_from_many(lua, reply, e.kind, (int)e.n);
    }
}

/* ---- to a reply ------------------------------------------------------------------------------ */

bool convert_field(lua_State *lua, enum engine_name name, int type)
{
    if (!lua_istable(lua, -1)) return false;
    engine_push_name(lua, name);
    lua_rawget(lua, -2);
    if (lua_type(lua, -1) == type) return true;
    lua_pop(lua, 1);
    return false;
}

void convert_line(lua_State *lua, enum loom_reply kind)
{
    const struct loom_slice text = library_string(lua, -1);
    struct engine *e = engine_text_begin(lua);
    char *line = engine_text_extend(e, text.len);

    for (size_t i = 0; i < text.len; i++)
        line[i] = text.data[i] == '\r' || text.data[i] == '\n' ? ' ' : text.data[i];
    e->run.call->host->reply_bytes(e->run.call, kind, line, text.len);
    lua_pop(lua, 1);
}

static void convert_value(lua_State *lua, struct loom_call *call, int depth);

/* convert_members() pops a table, and replies with its keys as a set or with its keys and values as
 * a map. */
static void convert_members(lua_State *lua, struct loom_call *call, int depth, bool is_map)
{
    uint64_t n = 0;

    for (lua_pushnil(lua); lua_next(lua, -2); lua_pop(lua, 1)) n++;
    if (is_map) loom_reply_map(call, n);
    else loom_reply_set(call, n);
    for (lua_pushnil(lua); lua_next(lua, -2);) {
        lua_pushvalue(lua, -2);
        convert_value(lua, call, depth);
        if (is_map) convert_value(lua, call, depth);
        else lua_pop(lua, 1);
    }
    lua_pop(lua, 1);
}

static bool convert_verbatim(lua_State *lua, struct loom_call *call)
{
    int top = lua_gettop(lua);
    char kind[KIND_BYTES];
    bool is = convert_field(lua, NAME_VERBATIM_STRING, LUA_TTABLE) &&
              convert_field(lua, NAME_FORMAT, LUA_TSTRING);

    if (is) {
        snprintf(kind, sizeof kind, "%-3.3s", lua_tostring(lua, -1));
        lua_pop(lua, 1);
        is = convert_field(lua, NAME_STRING, LUA_TSTRING);
    }
    if (is) {
        const struct loom_slice text = library_string(lua, -1);
        char *all = engine_text_extend(engine_text_begin(lua), KIND_BYTES + text.len);

        memcpy(all, kind, KIND_BYTES - 1);
        all[KIND_BYTES - 1] = ':';
        memcpy(all + KIND_BYTES, text.data, text.len);
        call->host->reply_bytes(call, LOOM_REPLY_VERBATIM, all, KIND_BYTES + text.len);
    }
    lua_settop(lua, top);
    return is;
}

/* convert_array() replies with the elements of the table on top of the stack, up to the first
 * nil. */
static void convert_array(lua_State *lua, struct loom_call *call, int depth)
{
    int n = 0;

    for (; lua_rawgeti(lua, -1, n + 1), !lua_isnil(lua, -1); lua_pop(lua, 1)) n++;
    lua_pop(lua, 1);
    loom_reply_array(call, (uint64_t)n);
    for (int i = 1; i <= n; i++) {
        lua_rawgeti(lua, -1, i);
        convert_value(lua, call, depth);
    }
}

static void convert_table(lua_State *lua, struct loom_call *call, int depth)
{
    if (depth > ENGINE_DEPTH_MAX || !lua_checkstack(lua, 8)) {
        static const char error[] = "ERR reached lua stack limit";

        call->host->reply_bytes(call, LOOM_REPLY_SIMPLE_ERROR, error, sizeof error - 1);
    } else if (convert_field(lua, NAME_ERR, LUA_TSTRING)) {
        convert_line(lua, LOOM_REPLY_SIMPLE_ERROR);
    } else if (convert_field(lua, NAME_OK, LUA_TSTRING)) {
        convert_line(lua, LOOM_REPLY_STATUS);
    } else if (convert_field(lua, NAME_DOUBLE, LUA_TNUMBER)) {
        const double x = lua_tonumber(lua, -1);

        if (isnan(x)) loom_reply_double(call, x);
        else score_reply(call, x);
        lua_pop(lua, 1);
    } else if (convert_field(lua, NAME_BIG_NUMBER, LUA_TSTRING)) {
        convert_line(lua, LOOM_REPLY_BIG_NUMBER);
    } else if (convert_field(lua, NAME_MAP, LUA_TTABLE)) {
        convert_members(lua, call, depth, true);
    } else if (convert_field(lua, NAME_SET, LUA_TTABLE)) {
        convert_members(lua, call, depth, false);
    } else if (!convert_verbatim(lua, call)) {
        convert_array(lua, call, depth);
    }
}

static void convert_value(lua_State *lua, struct loom_call *call, int depth)
{
    struct engine *e = engine_of(lua);
    struct loom_slice text;

    engine_check(e);
    switch (loom_reply_is_full(call) ? LUA_TNONE : lua_type(lua, -1)) {
    case LUA_TSTRING:
        text = library_string(lua, -1);
        loom_reply_bulk(call, text.data, text.len);
        break;
    case LUA_TNUMBER: loom_reply_int(call, library_integer(lua_tonumber(lua, -1))); break;
    case LUA_TBOOLEAN:
        if (e->run.resp3) loom_reply_bool(call, lua_toboolean(lua, -1));
        else if (lua_toboolean(lua, -1)) loom_reply_int(call, 1);
        else loom_reply_null(call);
        break;
    case LUA_TTABLE: convert_table(lua, call, depth + 1); break;
    default: loom_reply_null(call);
    }
    lua_pop(lua, 1);
}

void convert_to_reply(lua_State *lua) { convert_value(lua, engine_of(lua)->run.call, 0); }
