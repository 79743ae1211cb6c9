/* This file implements the Lua library `bit`, with the same results as Lua BitOp. It computes with
 * 32 bits, and returns signed numbers. */
#include "plugins/command/lua/library.h"

/* bitwise_argument() rounds a number to an integer, modulo 2^32. The addition moves the integer
 * part into the lowest bits of the double. */
static uint32_t bitwise_argument(lua_State *lua, int arg)
{
    const double shifted = luaL_checknumber(lua, arg) + 0x1.8p52;
    uint64_t bits;

    memcpy(&bits, &shifted, sizeof bits);
    return (uint32_t)bits;
}

static int bitwise_result(lua_State *lua, uint32_t x)
{
    lua_pushnumber(lua, (int32_t)x);
    return 1;
}

static int bitwise_combine(lua_State *lua, char operation)
{
    uint32_t x = bitwise_argument(lua, 1);

    for (int i = lua_gettop(lua); i > 1; i--) {
        const uint32_t y = bitwise_argument(lua, i);

        x = operation == '&' ? x & y : operation == '|' ? x | y : x ^ y;
    }
    return bitwise_result(lua, x);
}

enum bitwise_move { MOVE_LEFT, MOVE_RIGHT, MOVE_SIGNED, MOVE_ROTATE_LEFT, MOVE_ROTATE_RIGHT };

static int bitwise_shift(lua_State *lua, enum bitwise_move move)
{
    const uint32_t x = bitwise_argument(lua, 1), n = bitwise_argument(lua, 2) % 32;
    const uint32_t results[] = {[MOVE_LEFT] = x << n,
                                [MOVE_RIGHT] = x >> n,
                                [MOVE_SIGNED] = (uint32_t)((int32_t)x >> n),
                                [MOVE_ROTATE_LEFT] = x << n | x >> (-n % 32),
                                [MOVE_ROTATE_RIGHT] = x >> n | x << (-n % 32)};

    return bitwise_result(lua, results[move]);
}

static int bitwise_tobit(lua_State *lua) { return bitwise_result(lua, bitwise_argument(lua, 1)); }
static int bitwise_bnot(lua_State *lua) { return bitwise_result(lua, ~bitwise_argument(lua, 1)); }
static int bitwise_band(lua_State *lua) { return bitwise_combine(lua, '&'); }
static int bitwise_bor(lua_State *lua) { return bitwise_combine(lua, '|'); }
static int bitwise_bxor(lua_State *lua) { return bitwise_combine(lua, '^'); }
static int bitwise_lshift(lua_State *lua) { return bitwise_shift(lua, MOVE_LEFT); }
static int bitwise_rshift(lua_State *lua) { return bitwise_shift(lua, MOVE_RIGHT); }
static int bitwise_arshift(lua_State *lua) { return bitwise_shift(lua, MOVE_SIGNED); }
static int bitwise_rol(lua_State *lua) { return bitwise_shift(lua, MOVE_ROTATE_LEFT); }
static int bitwise_ror(lua_State *lua) { return bitwise_shift(lua, MOVE_ROTATE_RIGHT); }

static int bitwise_bswap(lua_State *lua)
{
    return bitwise_result(lua, __builtin_bswap32(bitwise_argument(lua, 1)));
}

/* bitwise_tohex() returns up to eight digits. A negative count selects upper case. */
static int bitwise_tohex(lua_State *lua)
{
    const uint32_t x = bitwise_argument(lua, 1);
    const int32_t count = lua_isnone(lua, 2) ? 8 : (int32_t)bitwise_argument(lua, 2);
    const int n_digits = count < -8 || count > 8 ? 8 : count < 0 ? -count : count;
    char text[9];

    snprintf(text, sizeof text, count < 0 ? "%08X" : "%08x", x);
    lua_pushstring(lua, text + 8 - n_digits);
    return 1;
}

void bitwise_open(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"tobit", bitwise_tobit},
                                         {"bnot", bitwise_bnot},
                                         {"band", bitwise_band},
                                         {"bor", bitwise_bor},
                                         {"bxor", bitwise_bxor},
                                         {"lshift", bitwise_lshift},
                                         {"rshift", bitwise_rshift},
                                         {"arshift", bitwise_arshift},
                                         {"rol", bitwise_rol},
                                         {"ror", bitwise_ror},
                                         {"bswap", bitwise_bswap},
                                         {"tohex", bitwise_tohex},
                                         {0}};

    luaL_register(lua, NULL, functions);
}
