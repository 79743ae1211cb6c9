/* This file implements cjson.decode. Lua terminates every string with a NUL, and all scanning loops
 * here rely on it to stop. */
#include <ctype.h>
#include <stdlib.h>

#include "plugins/command/lua/json.h"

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

    if (end == r->at) json_unexpected(r, "value");
    if (!is_json && !json_settings_of(r->lua)->decode_invalid)
        json_fail(r, "value", "invalid number");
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

int json_decode(lua_State *lua)
{
    luaL_argcheck(lua, lua_gettop(lua) == 1, 1, "expected 1 argument");
    struct loom_slice text = library_string(lua, 1);
    struct json_reader r = {lua, text.data, text.data, 0};

    json_read_value(&r);
    if (json_peek(&r) != '\0') json_unexpected(&r, "the end");
    return 1;
}
