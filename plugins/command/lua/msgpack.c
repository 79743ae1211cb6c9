/* This file implements the Lua library cmsgpack (pack, unpack, unpack_one and unpack_limit), with
 * the same output as lua-cmsgpack. */
#include <float.h>
#include <math.h>

#include "plugins/command/lua/library.h"

#define NESTING_MAX 16 /* Deeper tables are packed as nil, which also ends reference cycles. */

enum {
    FIX_MAP = 0x80,
    FIX_ARRAY = 0x90,
    FIX_STRING = 0xa0,
    NIL = 0xc0,
    NO = 0xc2,
    YES,
    BINARY_8,
    FLOAT_32 = 0xca,
    FLOAT_64,
    UNSIGNED_8,
    SIGNED_8 = 0xd0,
    STRING_8 = 0xd9,
    ARRAY_16 = 0xdc,
    MAP_16 = 0xde,
    FIX_NEGATIVE = 0xe0
};

/* ---- packing --------------------------------------------------------------------------------- */

/* msgpack_add() appends a type byte, followed by the low `bytes` bytes of value in big-endian
 * order. */
static void msgpack_add(lua_State *lua, unsigned type_byte, uint64_t value, unsigned bytes)
{
    uint8_t at[9] = {(uint8_t)type_byte};

    for (unsigned i = bytes; i > 0; i--, value >>= 8) at[i] = (uint8_t)value;
    engine_text_add(engine_of(lua), at, 1 + bytes);
}

static void msgpack_add_integer(lua_State *lua, int64_t n)
{
    uint64_t needed = n < 0 ? ~(uint64_t)n << 1 : (uint64_t)n;
    unsigned width = needed >> 32 ? 3 : needed >> 16 ? 2 : needed >> 8 ? 1 : 0;

    if (n >= -32 && n < 128) msgpack_add(lua, (uint8_t)n, 0, 0);
    else msgpack_add(lua, (n < 0 ? SIGNED_8 : UNSIGNED_8) + width, (uint64_t)n, 1u << width);
}

static void msgpack_add_number(lua_State *lua, double x)
{
    uint64_t wide;
    uint32_t narrow;

    if (x == (double)library_integer(x)) {
        msgpack_add_integer(lua, library_integer(x));
    } else if (isinf(x) || (fabs(x) <= (double)FLT_MAX && x == (double)(float)x)) {
        memcpy(&narrow, &(float){(float)x}, sizeof narrow);
        msgpack_add(lua, FLOAT_32, narrow, sizeof narrow);
    } else {
        memcpy(&wide, &x, sizeof wide);
        msgpack_add(lua, FLOAT_64, wide, sizeof wide);
    }
}

static void msgpack_add_string(lua_State *lua, struct loom_slice text)
{
    unsigned width = text.len >> 16 ? 2 : text.len >> 8 ? 1 : 0;

    if (text.len < 32) msgpack_add(lua, FIX_STRING | (unsigned)text.len, 0, 0);
    else msgpack_add(lua, STRING_8 + width, text.len, 1u << width);
    engine_text_add(engine_of(lua), text.data, text.len);
}

static void msgpack_add_value(lua_State *lua, int depth);

/* msgpack_add_table() packs a table as an array if its keys are 1 to n, and otherwise as a map. */
static void msgpack_add_table(lua_State *lua, int depth)
{
    unsigned n = 0;
    double last = 0;

    luaL_checkstack(lua, 4, "in cmsgpack.pack");
    for (lua_pushnil(lua); lua_next(lua, -2); lua_pop(lua, 1), n++) {
        double key = lua_type(lua, -2) == LUA_TNUMBER ? lua_tonumber(lua, -2) : 0;

        last = key < 1 || key != floor(key) ? HUGE_VAL : fmax(last, key);
    }
    bool is_array = last == n;

    if (n < 16) msgpack_add(lua, (is_array ? FIX_ARRAY : FIX_MAP) | n, 0, 0);
    else msgpack_add(lua, (is_array ? ARRAY_16 : MAP_16) + (n > 0xffff), n, n > 0xffff ? 4 : 2);
    for (unsigned i = 1; is_array && i <= n; i++) {
        lua_rawgeti(lua, -1, (int)i);
        msgpack_add_value(lua, depth);
    }
    if (is_array) return;
    for (lua_pushnil(lua); lua_next(lua, -2);) {
        lua_pushvalue(lua, -2);
        msgpack_add_value(lua, depth);
        msgpack_add_value(lua, depth);
    }
}

/* msgpack_add_value() pops the value on top of the stack and appends its encoding. */
static void msgpack_add_value(lua_State *lua, int depth)
{
    int type = lua_type(lua, -1);

    engine_check(engine_of(lua));
    if (type == LUA_TSTRING) msgpack_add_string(lua, library_string(lua, -1));
    else if (type == LUA_TNUMBER) msgpack_add_number(lua, lua_tonumber(lua, -1));
    else if (type == LUA_TBOOLEAN) msgpack_add(lua, lua_toboolean(lua, -1) ? YES : NO, 0, 0);
    else if (type == LUA_TTABLE && depth < NESTING_MAX) msgpack_add_table(lua, depth + 1);
    else msgpack_add(lua, NIL, 0, 0);
    lua_pop(lua, 1);
}

static int msgpack_pack(lua_State *lua)
{
    int n = lua_gettop(lua);

    luaL_argcheck(lua, n > 0, 0, "MessagePack pack needs input.");
    engine_text_begin(lua);
    for (int i = 1; i <= n; i++) {
        lua_pushvalue(lua, i);
        msgpack_add_value(lua, 0);
    }
    engine_text_push(lua);
    return 1;
}

/* ---- unpacking ------------------------------------------------------------------------------- */

static const char *msgpack_take(lua_State *lua, struct loom_slice *in, uint64_t bytes)
{
    const char *at = in->data;

    if (bytes > in->len) luaL_error(lua, "Missing bytes in input.");
    *in = loom_slice_of(at + bytes, in->len - bytes);
    return at;
}

static uint64_t msgpack_read_number(lua_State *lua, struct loom_slice *in, unsigned bytes)
{
    const char *at = msgpack_take(lua, in, bytes);
    uint64_t value = 0;

    for (unsigned i = 0; i < bytes; i++) value = value << 8 | (uint8_t)at[i];
    return value;
}

static void msgpack_read_string(lua_State *lua, struct loom_slice *in, uint64_t bytes)
{
    lua_pushlstring(lua, msgpack_take(lua, in, bytes), bytes);
}

static void msgpack_read_value(lua_State *lua, struct loom_slice *in, int depth);

static void msgpack_read_table(lua_State *lua, struct loom_slice *in, int depth, bool is_map,
                               uint64_t n)
{
    if (depth >= ENGINE_DEPTH_MAX) luaL_error(lua, "Input is nested too deeply.");
    lua_newtable(lua);
    for (uint64_t i = 1; i <= n; i++) {
        if (is_map) msgpack_read_value(lua, in, depth + 1);
        else lua_pushnumber(lua, (double)i);
        msgpack_read_value(lua, in, depth + 1);
        lua_rawset(lua, -3);
    }
}

/* msgpack_read_scalar() reads a number with a type byte from FLOAT_32 up to the 64-bit signed
 * integer. */
static double msgpack_read_scalar(lua_State *lua, struct loom_slice *in, unsigned type_byte)
{
    unsigned bytes = 1u << (type_byte & 3), unused = 64 - 8 * bytes;
    uint64_t bits = msgpack_read_number(lua, in, bytes);
    double wide;
    float narrow;

    if (type_byte >= SIGNED_8) return (double)((int64_t)(bits << unused) >> unused);
    if (type_byte >= UNSIGNED_8) return (double)bits;
    memcpy(&wide, &bits, sizeof wide);
    memcpy(&narrow, &(uint32_t){(uint32_t)bits}, sizeof narrow);
    return type_byte == FLOAT_64 ? wide : (double)narrow;
}

static void msgpack_read_value(lua_State *lua, struct loom_slice *in, int depth)
{
    unsigned type_byte = (unsigned)msgpack_read_number(lua, in, 1);

    engine_check(engine_of(lua));
    luaL_checkstack(lua, 4,
                    "too many return values at once; use unpack_one or unpack_limit instead.");
    if (type_byte < FIX_MAP || type_byte >= FIX_NEGATIVE) lua_pushinteger(lua, (int8_t)type_byte);
    else if (type_byte < FIX_STRING)
        msgpack_read_table(lua, in, depth, type_byte < FIX_ARRAY, type_byte & 15);
    else if (type_byte < NIL) msgpack_read_string(lua, in, type_byte & 31);
    else if (type_byte == NIL) lua_pushnil(lua);
    else if (type_byte == NO || type_byte == YES) lua_pushboolean(lua, type_byte == YES);
    else if (type_byte >= BINARY_8 && type_byte < BINARY_8 + 3)
        msgpack_read_string(lua, in, msgpack_read_number(lua, in, 1u << (type_byte - BINARY_8)));
    else if (type_byte >= FLOAT_32 && type_byte < SIGNED_8 + 4)
        lua_pushnumber(lua, msgpack_read_scalar(lua, in, type_byte));
    else if (type_byte >= ARRAY_16)
        msgpack_read_table(lua, in, depth, type_byte >= MAP_16,
                           msgpack_read_number(lua, in, type_byte & 1 ? 4 : 2));
    else if (type_byte >= STRING_8)
        msgpack_read_string(lua, in, msgpack_read_number(lua, in, 1u << (type_byte - STRING_8)));
    else luaL_error(lua, "Bad data format in input.");
}

/* msgpack_read_some() unpacks up to `limit` values, starting at `offset`. Its Lua results are the
 * offset of the next value (-1 at the end), followed by the values. If limit and offset are both 0,
 * the results are all values, without an offset. */
static int msgpack_read_some(lua_State *lua, double limit, double offset)
{
    struct loom_slice all = library_string(lua, 1), in = all;
    bool is_all = limit == 0 && offset == 0;

    if (!(offset >= 0 && limit >= 0))
        return luaL_error(lua, "Invalid request to unpack with offset of %f and limit of %f.",
                          offset, limit);
    if (offset > (double)all.len)
        return luaL_error(lua, "Start offset %f greater than input length %d.", offset,
                          (int)all.len);
    msgpack_take(lua, &in, (uint64_t)offset);
    lua_settop(lua, 1);
    while (in.len > 0 && (is_all || lua_gettop(lua) <= limit)) msgpack_read_value(lua, &in, 0);
    if (!is_all) {
        lua_pushinteger(lua, in.len > 0 ? in.data - all.data : -1);
        lua_insert(lua, 2);
    }
    return lua_gettop(lua) - 1;
}

static int msgpack_unpack(lua_State *lua) { return msgpack_read_some(lua, 0, 0); }

static int msgpack_unpack_one(lua_State *lua)
{
    return msgpack_read_some(lua, 1, luaL_optnumber(lua, 2, 0));
}

static int msgpack_unpack_limit(lua_State *lua)
{
    double limit = luaL_checknumber(lua, 2);

    return msgpack_read_some(lua, limit, luaL_optnumber(lua, 3, 0));
}

void msgpack_open(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"pack", msgpack_pack},
                                         {"unpack", msgpack_unpack},
                                         {"unpack_one", msgpack_unpack_one},
                                         {"unpack_limit", msgpack_unpack_limit},
                                         {0}};

    luaL_register(lua, NULL, functions);
    library_set_version(lua, "cmsgpack", "lua-cmsgpack 0.4.0");
}
