/* This file implements cjson.encode, cjson.decode and the cjson settings, with the same output and
 * error texts as Lua CJSON 2.1. The settings belong to a script's run, to a library, or to the
 * result of cjson.new(), whose functions have them as their upvalue. */
#include <ctype.h>
#include <limits.h>
#include <math.h>
#include <stdlib.h>

#include "plugins/command/lua/library.h"

/* A table whose metatable has this field is encoded as an array, even if it is empty. */
#define ARRAY_MARK "__is_cjson_array"

void json_push_settings(lua_State *lua)
{
    memset(lua_newuserdata(lua, sizeof(struct json_settings)), 0, sizeof(struct json_settings));
}

static struct json_settings *json_settings_of(lua_State *lua)
{
    struct json_settings *settings = lua_touserdata(lua, lua_upvalueindex(1));

    if (settings == NULL) settings = engine_of(lua)->run.json;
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

/* json_array_length() returns the array length of the table on top of the stack, or -1 if the table
 * must be encoded as an object. */
static int json_array_length(lua_State *lua)
{
    const struct json_settings *settings = json_settings_of(lua);
    double last = 0, n = 0;

    if (luaL_getmetafield(lua, -1, ARRAY_MARK)) {
        const bool is_marked = lua_toboolean(lua, -1);

        lua_pop(lua, 1);
        if (is_marked) return (int)lua_objlen(lua, -1);
    }
    for (lua_pushnil(lua); lua_next(lua, -2); lua_pop(lua, 1), n++) {
        double key = lua_type(lua, -2) == LUA_TNUMBER ? lua_tonumber(lua, -2) : 0;

        /* As in Redis on x86-64, a key such as a time in milliseconds is too large for an index. */
        if (key < 1 || key > INT_MAX || key != floor(key)) {
            lua_pop(lua, 2);
            return -1;
        }
        if (key > last) last = key;
    }
    bool is_sparse = settings->sparse_ratio > 0 && last > n * settings->sparse_ratio &&
                     last > settings->sparse_safe;

    if (!is_sparse && last < INT_MAX) return n > 0 ? (int)last : -1;
    if (!settings->sparse_convert) json_refuse(lua, -1, "excessively sparse array");
    return -1;
}

static void json_add_value(lua_State *lua, int depth);

static void json_add_table(lua_State *lua, int depth)
{
    if (depth > json_settings_of(lua)->encode_depth || depth > ENGINE_DEPTH_MAX ||
        !lua_checkstack(lua, 8))
        luaL_error(lua, "Cannot serialise, excessive nesting (%d)", depth);
    int n = json_array_length(lua);

    json_add(lua, n >= 0 ? "[" : "{");
    for (int i = 1; i <= n; i++) {
        if (i > 1) json_add(lua, ",");
        lua_rawgeti(lua, -1, i);
        json_add_value(lua, depth);
    }
    if (n < 0) lua_pushnil(lua);
    for (int i = 0; n < 0 && lua_next(lua, -2); i++) {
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
    json_add(lua, n >= 0 ? "]" : "}");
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

/* ---- decoding -------------------------------------------------------------------------------- */

/* This section implements cjson.decode. Lua terminates every string with a NUL, and all scanning
 * loops here rely on it to stop. */

struct json_reader {
    lua_State *lua;
    const char *begin, *at;
    int depth;
};

static void json_fail(const struct json_reader *r, const char *expected, const char *found)
{
    luaL_error(r->lua, "Expected %s but found %s at character %d", expected, found,
               (int)(r->at - r->begin) + 1);
}

/* json_unexpected() raises an error for the token at the current position, using the token names of
 * Lua CJSON. */
static void json_unexpected(const struct json_reader *r, const char *expected)
{
    static const char marks[] = "{}[]:,\"";
    static const char *const names[] = {"T_OBJ_BEGIN", "T_OBJ_END", "T_ARR_BEGIN", "T_ARR_END",
                                        "T_COLON",     "T_COMMA",   "T_STRING",    "T_END"};
    const char *mark = strchr(marks, *r->at), *found = "invalid token";

    if (mark != NULL) found = names[mark - marks];
    else if (isdigit((unsigned char)*r->at) || *r->at == '-') found = "T_NUMBER";
    else if (strncmp(r->at, "true", 4) == 0 || strncmp(r->at, "false", 5) == 0) found = "T_BOOLEAN";
    else if (strncmp(r->at, "null", 4) == 0) found = "T_NULL";
    json_fail(r, expected, found);
}

static char json_peek(struct json_reader *r)
{
    while (*r->at == ' ' || *r->at == '\n' || *r->at == '\r' || *r->at == '\t') r->at++;
    return *r->at;
}

static bool json_skip(struct json_reader *r, const char *word)
{
    if (json_peek(r) != *word || strncmp(r->at, word, strlen(word)) != 0) return false;
    r->at += strlen(word);
    return true;
}

/* json_code_unit() returns the value of an escape such as "\uABCD", or -1 if `at` does not start
 * with a valid escape. */
static int32_t json_code_unit(const char *at)
{
    int32_t unit = 0;

    if (at[0] != '\\' || at[1] != 'u') return -1;
    for (int i = 2; i < 6; i++) {
        if (!isxdigit((unsigned char)at[i])) return -1;
        unit = unit * 16 + (at[i] <= '9' ? at[i] - '0' : (at[i] | 32) - 'a' + 10);
    }
    return unit;
}

static void json_read_code_point(struct json_reader *r)
{
    int32_t point = json_code_unit(r->at), n_units = 1;
    uint8_t bytes[4];

    if (point >= 0xd800 && point < 0xe000) {
        int32_t low = json_code_unit(r->at + 6);
        bool is_pair = point < 0xdc00 && low >= 0xdc00 && low < 0xe000;

        point = is_pair ? 0x10000 + ((point & 0x3ff) << 10) + (low & 0x3ff) : -1;
        n_units = 2;
    }
    if (point < 0) json_fail(r, "value", "invalid unicode escape code");
    size_t n = point < 0x80 ? 1 : point < 0x800 ? 2 : point < 0x10000 ? 3 : 4;

    for (size_t i = n - 1; i > 0; i--, point >>= 6) bytes[i] = (uint8_t)(0x80 | (point & 0x3f));
    bytes[0] = (uint8_t)(n == 1 ? point : 0xf00 >> n | point);
    engine_text_add(engine_of(r->lua), bytes, n);
    r->at += 6 * n_units;
}

static void json_read_string(struct json_reader *r)
{
    static const char escaped[] = "\"\\/bfnrt", plain[] = "\"\\/\b\f\n\r\t";
    struct engine *e = engine_text_begin(r->lua);

    for (r->at++; *r->at != '"';) {
        size_t n = 0;

        while (r->at[n] != '"' && r->at[n] != '\\' && r->at[n] != '\0') n++;
        engine_text_add(e, r->at, n);
        r->at += n;
        if (*r->at == '\0') json_fail(r, "value", "unexpected end of string");
        if (*r->at == '"') break;
        const char *known = memchr(escaped, r->at[1], sizeof escaped - 1);

        if (known != NULL) engine_text_add(e, &plain[known - escaped], 1), r->at += 2;
        else if (r->at[1] == 'u') json_read_code_point(r);
        else json_fail(r, "value", "invalid escape code");
    }
    r->at++;
    engine_text_push(r->lua);
}

static void json_read_number(struct json_reader *r)
{
    const unsigned char *digits = (const unsigned char *)r->at + (*r->at == '-');
    bool is_json = isdigit(digits[0]) &&
                   (digits[0] != '0' || (!isdigit(digits[1]) && tolower(digits[1]) != 'x'));
    char *end;
    double x = strtod(r->at, &end);

    if (end == r->at && (*r->at == '-' || *r->at == '+')) json_fail(r, "value", "invalid number");
    if (end == r->at || *r->at == '.' || isspace((unsigned char)*r->at))
        json_unexpected(r, "value");
    if (!is_json && !json_settings_of(r->lua)->decode_invalid)
        json_fail(r, "value", *r->at == '-' || *r->at == '0' ? "invalid number" : "invalid token");
    lua_pushnumber(r->lua, x);
    r->at = end;
}

static void json_read_value(struct json_reader *r);

static void json_read_table(struct json_reader *r, bool is_object)
{
    lua_State *lua = r->lua;
    const char *end = is_object ? "}" : "]";
    int n = 0;

    r->at++;
    if (++r->depth > json_settings_of(lua)->decode_depth || r->depth > ENGINE_DEPTH_MAX ||
        !lua_checkstack(lua, 8))
        luaL_error(lua, "Found too many nested data structures (%d) at character %d", r->depth,
                   (int)(r->at - r->begin));
    lua_newtable(lua);
    if (!is_object && json_settings_of(lua)->marks_arrays) {
        lua_createtable(lua, 0, 1);
        lua_pushboolean(lua, true);
        lua_setfield(lua, -2, ARRAY_MARK);
        lua_setmetatable(lua, -2);
    }
    for (; !json_skip(r, end); n++) {
        if (n > 0 && !json_skip(r, ","))
            json_unexpected(r, is_object ? "comma or object end" : "comma or array end");
        if (is_object) {
            if (json_peek(r) != '"') json_unexpected(r, "object key string");
            json_read_string(r);
            if (!json_skip(r, ":")) json_unexpected(r, "colon");
        }
        json_read_value(r);
        if (is_object) lua_rawset(lua, -3);
        else lua_rawseti(lua, -2, n + 1);
    }
    r->depth--;
}

static void json_read_value(struct json_reader *r)
{
    char first = json_peek(r);

    engine_check(engine_of(r->lua));
    if (first == '"') json_read_string(r);
    else if (first == '{' || first == '[') json_read_table(r, first == '{');
    else if (json_skip(r, "true")) lua_pushboolean(r->lua, true);
    else if (json_skip(r, "false")) lua_pushboolean(r->lua, false);
    else if (json_skip(r, "null")) lua_pushlightuserdata(r->lua, NULL);
    else json_read_number(r);
}

static int json_decode(lua_State *lua)
{
    luaL_argcheck(lua, lua_gettop(lua) == 1, 1, "expected 1 argument");
    struct loom_slice text = library_string(lua, 1);
    struct json_reader r = {lua, text.data, text.data, 0};

    if (text.len >= 2 && (text.data[0] == '\0' || text.data[1] == '\0'))
        return luaL_error(lua, "JSON parser does not support UTF-16 or UTF-32");
    json_read_value(&r);
    if (json_peek(&r) != '\0') json_unexpected(&r, "the end");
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

static int json_decode_array_with_array_mt(lua_State *lua)
{
    return json_set_switch(lua, &json_settings_of(lua)->marks_arrays);
}

static int json_new(lua_State *lua);

/* json_fill() pops the settings, or nil for those of the run, and fills the table below them. */
static void json_fill(lua_State *lua)
{
    static const luaL_Reg functions[] = {
        {"encode", json_encode},
        {"decode", json_decode},
        {"new", json_new},
        {"encode_sparse_array", json_encode_sparse_array},
        {"encode_max_depth", json_encode_max_depth},
        {"decode_max_depth", json_decode_max_depth},
        {"encode_number_precision", json_encode_number_precision},
        {"encode_keep_buffer", json_encode_keep_buffer},
        {"encode_invalid_numbers", json_encode_invalid_numbers},
        {"decode_invalid_numbers", json_decode_invalid_numbers},
        {"decode_array_with_array_mt", json_decode_array_with_array_mt},
        {0}};

    luaL_openlib(lua, NULL, functions, 1);
    lua_pushlightuserdata(lua, NULL);
    lua_setfield(lua, -2, "null");
    library_set_version(lua, "cjson", "2.1.0");
}

static int json_new(lua_State *lua)
{
    lua_newtable(lua);
    json_push_settings(lua);
    json_fill(lua);
    return 1;
}

void json_open(lua_State *lua)
{
    lua_pushnil(lua);
    json_fill(lua);
}
