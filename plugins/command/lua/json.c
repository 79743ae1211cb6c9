/* This file implements cjson.encode and the cjson settings, with the same output and error texts as
 * Lua CJSON 2.1. */
#include "plugins/command/lua/json.h"

#include <limits.h>
#include <math.h>

struct json_settings *json_settings_of(lua_State *lua)
{
    struct json_settings *settings = &engine_of(lua)->run.json;

    if (!settings->is_set)
        *settings = (struct json_settings){.encode_depth = ENGINE_DEPTH_MAX,
                                           .decode_depth = ENGINE_DEPTH_MAX,
                                           .precision = 14,
                                           .sparse_ratio = 2,
                                           .sparse_safe = 10,
                                           .decode_invalid = true,
                                           .keep_buffer = true,
                                           .is_set = true};
    return settings;
}

/* ---- encoding -------------------------------------------------------------------------------- */

static void json_add(lua_State *lua, const char *text)
{
    engine_text_add(engine_of(lua), text, strlen(text));
}

static void json_refuse(lua_State *lua, int at, const char *reason)
{
    luaL_error(lua, "Cannot serialise %s: %s", luaL_typename(lua, at), reason);
}

static void json_add_string(lua_State *lua, int at)
{
    static const char plain[] = "\"\\/\b\f\n\r\t", escaped[] = "\"\\/bfnrt";
    struct engine *e = engine_of(lua);
    struct loom_slice text = library_string(lua, at);
    size_t done = 0;

    json_add(lua, "\"");
    for (size_t i = 0; i < text.len; i++) {
        unsigned char c = (unsigned char)text.data[i];

        if (c >= ' ' && c != '"' && c != '\\' && c != '/' && c != 0x7f) continue;
        const char *known = memchr(plain, c, sizeof plain - 1), *hex = "0123456789abcdef";
        const char escape[] = {
            '\\', known != NULL ? escaped[known - plain] : 'u', '0', '0', hex[c >> 4], hex[c & 15]};

        engine_text_add(e, text.data + done, i - done);
        engine_text_add(e, escape, known != NULL ? 2 : sizeof escape);
        done = i + 1;
    }
    engine_text_add(e, text.data + done, text.len - done);
    json_add(lua, "\"");
}

static void json_add_number(lua_State *lua, int at)
{
    const struct json_settings *settings = json_settings_of(lua);
    double x = lua_tonumber(lua, at);
    char text[32];

    if (!isfinite(x) && !settings->encode_invalid) json_refuse(lua, at, "must not be NaN or Inf");
    /* Most numbers are small integers, which snprintf() formats slowly. */
    if (settings->precision == 14 && x != 0 && fabs(x) < 1e14 && x == (double)(int64_t)x) {
        const struct loom_slice digits = slice_from_int(text, (int64_t)x);

        engine_text_add(engine_of(lua), digits.data, digits.len);
        return;
    }
    snprintf(text, sizeof text, "%.*g", settings->precision, x);
    json_add(lua, !isfinite(x) && settings->encode_invalid == 2 ? "null" : isnan(x) ? "nan" : text);
}

/* json_array_length() returns the array length of the table on top of the stack, or 0 if the table
 * must be encoded as an object. */
static int json_array_length(lua_State *lua)
{
    const struct json_settings *settings = json_settings_of(lua);
    double last = 0, n = 0;

    for (lua_pushnil(lua); lua_next(lua, -2); lua_pop(lua, 1), n++) {
        double key = lua_type(lua, -2) == LUA_TNUMBER ? lua_tonumber(lua, -2) : 0;

        if (key < 1 || key != floor(key)) {
            lua_pop(lua, 2);
            return 0;
        }
        if (key > last) last = key;
    }
    bool is_sparse = settings->sparse_ratio > 0 && last > n * settings->sparse_ratio &&
                     last > settings->sparse_safe;

    if (!is_sparse && last < INT_MAX) return (int)last;
    if (!settings->sparse_convert) json_refuse(lua, -1, "excessively sparse array");
    return 0;
}

static void json_add_value(lua_State *lua, int depth);

static void json_add_table(lua_State *lua, int depth)
{
    if (depth > json_settings_of(lua)->encode_depth || depth > ENGINE_DEPTH_MAX ||
        !lua_checkstack(lua, 8))
        luaL_error(lua, "Cannot serialise, excessive nesting (%d)", depth);
    int n = json_array_length(lua);

    json_add(lua, n > 0 ? "[" : "{");
    for (int i = 1; i <= n; i++) {
        if (i > 1) json_add(lua, ",");
        lua_rawgeti(lua, -1, i);
        json_add_value(lua, depth);
    }
    if (n == 0) lua_pushnil(lua);
    for (int i = 0; n == 0 && lua_next(lua, -2); i++) {
        if (i > 0) json_add(lua, ",");
        if (lua_type(lua, -2) == LUA_TSTRING) {
            json_add_string(lua, -2);
        } else if (lua_type(lua, -2) == LUA_TNUMBER) {
            json_add(lua, "\"");
            json_add_number(lua, -2);
            json_add(lua, "\"");
        } else {
            json_refuse(lua, -2, "table key must be a number or string");
        }
        json_add(lua, ":");
        json_add_value(lua, depth);
    }
    json_add(lua, n > 0 ? "]" : "}");
}

/* json_add_value() pops the value on top of the stack and appends its JSON encoding. */
static void json_add_value(lua_State *lua, int depth)
{
    switch (lua_type(lua, -1)) {
    case LUA_TSTRING: json_add_string(lua, -1); break;
    case LUA_TNUMBER: json_add_number(lua, -1); break;
    case LUA_TBOOLEAN: json_add(lua, lua_toboolean(lua, -1) ? "true" : "false"); break;
    case LUA_TTABLE: json_add_table(lua, depth + 1); break;
    case LUA_TNIL:
    case LUA_TLIGHTUSERDATA: json_add(lua, "null"); break;
    default: json_refuse(lua, -1, "type not supported");
    }
    lua_pop(lua, 1);
}

static int json_encode(lua_State *lua)
{
    luaL_argcheck(lua, lua_gettop(lua) == 1, 1, "expected 1 argument");
    engine_text_begin(lua);
    json_add_value(lua, 0);
    engine_text_push(lua);
    return 1;
}

/* ---- settings -------------------------------------------------------------------------------- */

/* json_set_number() and json_set_switch() change a setting if the script passed an argument, and
 * push the setting's current value. */
static int json_set_number(lua_State *lua, int arg, int *setting, int least, int most)
{
    if (!lua_isnoneornil(lua, arg)) {
        double x = luaL_checknumber(lua, arg);

        if (!(x >= least && x <= most))
            luaL_argerror(lua, arg,
                          lua_pushfstring(lua, "expected integer between %d and %d", least, most));
        *setting = (int)x;
    }
    lua_pushinteger(lua, *setting);
    return 1;
}

static int json_set_switch(lua_State *lua, int *setting)
{
    static const char *const words[] = {"off", "on", "null", NULL};

    if (lua_isboolean(lua, 1)) *setting = lua_toboolean(lua, 1);
    else if (!lua_isnoneornil(lua, 1)) *setting = luaL_checkoption(lua, 1, NULL, words);
    if (*setting < 2) lua_pushboolean(lua, *setting);
    else lua_pushstring(lua, words[2]);
    return 1;
}

static int json_encode_sparse_array(lua_State *lua)
{
    struct json_settings *settings = json_settings_of(lua);

    lua_settop(lua, 3);
    json_set_switch(lua, &settings->sparse_convert);
    json_set_number(lua, 2, &settings->sparse_ratio, 0, INT_MAX);
    json_set_number(lua, 3, &settings->sparse_safe, 0, INT_MAX);
    return 3;
}

static int json_encode_max_depth(lua_State *lua)
{
    return json_set_number(lua, 1, &json_settings_of(lua)->encode_depth, 1, INT_MAX);
}

static int json_decode_max_depth(lua_State *lua)
{
    return json_set_number(lua, 1, &json_settings_of(lua)->decode_depth, 1, INT_MAX);
}

static int json_encode_number_precision(lua_State *lua)
{
    return json_set_number(lua, 1, &json_settings_of(lua)->precision, 1, 14);
}

static int json_encode_keep_buffer(lua_State *lua)
{
    return json_set_switch(lua, &json_settings_of(lua)->keep_buffer);
}

static int json_encode_invalid_numbers(lua_State *lua)
{
    return json_set_switch(lua, &json_settings_of(lua)->encode_invalid);
}

static int json_decode_invalid_numbers(lua_State *lua)
{
    return json_set_switch(lua, &json_settings_of(lua)->decode_invalid);
}

void json_open(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"encode", json_encode},
                                         {"decode", json_decode},
                                         {"encode_sparse_array", json_encode_sparse_array},
                                         {"encode_max_depth", json_encode_max_depth},
                                         {"decode_max_depth", json_decode_max_depth},
                                         {"encode_number_precision", json_encode_number_precision},
                                         {"encode_keep_buffer", json_encode_keep_buffer},
                                         {"encode_invalid_numbers", json_encode_invalid_numbers},
                                         {"decode_invalid_numbers", json_decode_invalid_numbers},
                                         {0}};

    luaL_register(lua, NULL, functions);
    lua_pushlightuserdata(lua, NULL);
    lua_setfield(lua, -2, "null");
}
