/* convert.c - see convert.h. */
#include "modules/scripting/convert.h"

#include <stdlib.h>

#include "modules/scripting/library.h"

#define VALUE_STEPS 10
#define KIND_BYTES 4u /* "txt:" */

/* ---- from a reply ---------------------------------------------------------------------------- */

void convert_wrap(lua_State *lua, const char *name)
{
    lua_createtable(lua, 0, 1);
    lua_insert(lua, -2);
    lua_setfield(lua, -2, name);
}

static struct slice convert_take(struct slice *said, size_t bytes)
{
    struct slice taken = slice_of(said->at, bytes);

    LOOM_ASSERT(bytes + 2 <= said->bytes);
    *said = slice_of(said->at + bytes + 2, said->bytes - bytes - 2);
    return taken;
}

/* convert_head - the next line without its mark; *ret_n: the number that it is, or 0. */
static struct slice convert_head(struct slice *said, int64_t *ret_n)
{
    const char *end = memchr(said->at, '\r', said->bytes);

    LOOM_ASSERT(end != NULL);
    struct slice line = convert_take(said, (size_t)(end - said->at));

    line = slice_of(line.at + 1, line.bytes - 1);
    if (!bytes_to_i64(line, ret_n)) *ret_n = 0;
    return line;
}

static void convert_push(lua_State *lua, struct slice text, const char *wrapper)
{
    lua_pushlstring(lua, text.at, text.bytes);
    if (wrapper != NULL) convert_wrap(lua, wrapper);
}

static void convert_from_many(lua_State *lua, struct slice *said, char mark, int n)
{
    luaL_checkstack(lua, 8, "a reply is nested too deeply");
    lua_createtable(lua, mark == '*' ? n : 0, 0);
    for (int i = 1; i <= n; i++) {
        convert_from_reply(lua, said);
        if (mark == '%') convert_from_reply(lua, said);
        if (mark == '~') lua_pushboolean(lua, true);
        if (mark == '*') lua_rawseti(lua, -2, i);
        else lua_rawset(lua, -3);
    }
    if (mark != '*') convert_wrap(lua, mark == '%' ? "map" : "set");
}

static void convert_from_verbatim(lua_State *lua, struct slice text)
{
    convert_push(lua, slice_of(text.at + KIND_BYTES, text.bytes - KIND_BYTES), "string");
    convert_push(lua, slice_of(text.at, KIND_BYTES - 1), NULL);
    lua_setfield(lua, -2, "format");
    convert_wrap(lua, "verbatim_string");
}

void convert_from_reply(lua_State *lua, struct slice *said)
{
    char mark = *said->at;
    int64_t n;
    struct slice line = convert_head(said, &n);

    if (n < 0 && (mark == '$' || mark == '*')) {
        lua_pushboolean(lua, false);
        return;
    }
    switch (mark) {
    case ':': lua_pushnumber(lua, (double)n); break;
    case '$': convert_push(lua, convert_take(said, (size_t)n), NULL); break;
    case '=': convert_from_verbatim(lua, convert_take(said, (size_t)n)); break;
    case '+': convert_push(lua, line, "ok"); break;
    case '-': convert_push(lua, line, "err"); break;
    case '(': convert_push(lua, line, "big_number"); break;
    case '#': lua_pushboolean(lua, *line.at == 't'); break;
    case '_': lua_pushnil(lua); break;
    case ',':
        lua_pushnumber(lua, strtod(line.at, NULL)); /* a CR follows */
        convert_wrap(lua, "double");
        break;
    default: convert_from_many(lua, said, mark, (int)n);
    }
}

static int convert_compare(const void *left, const void *right)
{
    const struct slice *a = left, *b = right;
    int order = memcmp(a->at, b->at, a->bytes < b->bytes ? a->bytes : b->bytes);

    return order != 0 ? order : (a->bytes > b->bytes) - (a->bytes < b->bytes);
}

void convert_from_sorted(lua_State *lua, struct slice said)
{
    int64_t n, bytes;

    convert_head(&said, &n);
    struct slice *all = lua_newuserdata(lua, (size_t)n * sizeof *all);

    for (int64_t i = 0; i < n; i++) {
        convert_head(&said, &bytes);
        all[i] = convert_take(&said, (size_t)bytes);
    }
    qsort(all, (size_t)n, sizeof *all, convert_compare);
    lua_createtable(lua, (int)n, 0);
    for (int i = 0; i < n; i++) {
        convert_push(lua, all[i], NULL);
        lua_rawseti(lua, -2, i + 1);
    }
    lua_replace(lua, -2);
}

/* ---- to a reply ------------------------------------------------------------------------------ */

bool convert_field(lua_State *lua, const char *name, int type)
{
    if (!lua_istable(lua, -1)) return false;
    lua_pushstring(lua, name);
    lua_rawget(lua, -2);
    if (lua_type(lua, -1) == type) return true;
    lua_pop(lua, 1);
    return false;
}

/* convert_text - the string on top, paid for. */
static struct slice convert_text(lua_State *lua)
{
    struct slice text = library_string(lua, -1);

    engine_charge(engine_of(lua), text.bytes / ENGINE_STEP_BYTES);
    return text;
}

void convert_line(lua_State *lua, char mark, struct reply *reply)
{
    struct slice text = convert_text(lua);

    if (mark == '$') reply_head_only(reply, mark, text.bytes);
    else reply_raw(reply, &mark, 1);
    char *at = reply_reserve(reply, text.bytes);

    for (size_t i = 0; at != NULL && i < text.bytes; i++)
        *at++ = text.at[i] == '\r' || text.at[i] == '\n' ? ' ' : text.at[i];
    if (at != NULL) reply_commit(reply, at);
    reply_raw(reply, "\r\n", 2);
    lua_pop(lua, 1);
}

static void convert_value(lua_State *lua, struct reply *reply, int depth);

/* convert_members - of the table on top, which is popped: its keys, or keys and values. */
static void convert_members(lua_State *lua, struct reply *reply, int depth, bool is_map)
{
    uint64_t n = 0;

    for (lua_pushnil(lua); lua_next(lua, -2); lua_pop(lua, 1)) n++;
    if (is_map) reply_map(reply, n);
    else reply_set(reply, n);
    for (lua_pushnil(lua); lua_next(lua, -2);) {
        lua_pushvalue(lua, -2);
        convert_value(lua, reply, depth);
        if (is_map) convert_value(lua, reply, depth);
        else lua_pop(lua, 1);
    }
    lua_pop(lua, 1);
}

static bool convert_verbatim(lua_State *lua, struct reply *reply)
{
    int top = lua_gettop(lua);
    char kind[KIND_BYTES];
    bool is = convert_field(lua, "verbatim_string", LUA_TTABLE) &&
              convert_field(lua, "format", LUA_TSTRING);

    if (is) {
        snprintf(kind, sizeof kind, "%-3.3s", lua_tostring(lua, -1));
        lua_pop(lua, 1);
        is = convert_field(lua, "string", LUA_TSTRING);
    }
    if (is) reply_verbatim(reply, kind, convert_text(lua));
    lua_settop(lua, top);
    return is;
}

/* convert_array - up to its first nil. */
static void convert_array(lua_State *lua, struct reply *reply, int depth)
{
    int n = 0;

    for (; lua_rawgeti(lua, -1, n + 1), !lua_isnil(lua, -1); lua_pop(lua, 1)) n++;
    lua_pop(lua, 1);
    reply_array(reply, (uint64_t)n);
    for (int i = 1; i <= n; i++) {
        lua_rawgeti(lua, -1, i);
        convert_value(lua, reply, depth);
    }
}

static void convert_table(lua_State *lua, struct reply *reply, int depth)
{
    engine_charge(engine_of(lua), 5 * VALUE_STEPS);
    if (depth > ENGINE_DEPTH_MAX || !lua_checkstack(lua, 8)) {
        reply_error(reply, "ERR reached lua stack limit");
    } else if (convert_field(lua, "err", LUA_TSTRING)) {
        convert_line(lua, '-', reply);
    } else if (convert_field(lua, "ok", LUA_TSTRING)) {
        convert_line(lua, '+', reply);
    } else if (convert_field(lua, "double", LUA_TNUMBER)) {
        reply_double(reply, lua_tonumber(lua, -1));
        lua_pop(lua, 1);
    } else if (convert_field(lua, "big_number", LUA_TSTRING)) {
        convert_line(lua, reply->proto == 3 ? '(' : '$', reply);
    } else if (convert_field(lua, "map", LUA_TTABLE)) {
        convert_members(lua, reply, depth, true);
    } else if (convert_field(lua, "set", LUA_TTABLE)) {
        convert_members(lua, reply, depth, false);
    } else if (!convert_verbatim(lua, reply)) {
        convert_array(lua, reply, depth);
    }
}

static void convert_value(lua_State *lua, struct reply *reply, int depth)
{
    struct engine *e = engine_of(lua);
    struct slice text;

    engine_charge(e, VALUE_STEPS);
    switch (reply->failed == REPLY_WELL ? lua_type(lua, -1) : LUA_TNONE) {
    case LUA_TSTRING:
        text = convert_text(lua);
        reply_bulk(reply, text.at, text.bytes);
        break;
    case LUA_TNUMBER: reply_int(reply, library_integer(lua_tonumber(lua, -1))); break;
    case LUA_TBOOLEAN:
        if (e->run.session.proto == 3) reply_bool(reply, lua_toboolean(lua, -1));
        else if (lua_toboolean(lua, -1)) reply_int(reply, 1);
        else reply_null(reply);
        break;
    case LUA_TTABLE: convert_table(lua, reply, depth + 1); break;
    default: reply_null(reply);
    }
    lua_pop(lua, 1);
}

void convert_to_reply(lua_State *lua, struct reply *reply) { convert_value(lua, reply, 0); }
