/* This file implements the Lua library `bit`, compatible with Lua BitOp. Arguments are reduced to
 * 32 bits, and results are signed 32-bit numbers. */
#include "plugins/command_lua/library.h"

enum bitop {
    BITOP_TOBIT,
    BITOP_NOT,
    BITOP_SWAP,
    BITOP_AND, /* AND, OR and XOR take any number of arguments. */
    BITOP_OR,
    BITOP_XOR,
    BITOP_LEFT, /* The shifts and rotations take two arguments. */
    BITOP_RIGHT,
    BITOP_RIGHT_SIGNED,
    BITOP_ROTATE_LEFT,
    BITOP_ROTATE_RIGHT
};

/* bitop_argument() converts an argument to 32 bits. Adding 1.5 * 2^52 moves the rounded integer
 * value into the low bits of the double. */
static uint32_t bitop_argument(lua_State *lua, int arg)
{
    double x = luaL_checknumber(lua, arg) + 0x1.8p52;
    uint64_t bits;

    memcpy(&bits, &x, sizeof bits);
    return (uint32_t)bits;
}

static uint32_t bitop_apply(enum bitop op, uint32_t a, uint32_t b)
{
    switch (op) {
    case BITOP_TOBIT: return a;
    case BITOP_NOT: return ~a;
    case BITOP_SWAP: return __builtin_bswap32(a);
    case BITOP_AND: return a & b;
    case BITOP_OR: return a | b;
    case BITOP_XOR: return a ^ b;
    case BITOP_LEFT: return a << (b & 31);
    case BITOP_RIGHT: return a >> (b & 31);
    case BITOP_RIGHT_SIGNED: return (uint32_t)((int32_t)a >> (b & 31));
    case BITOP_ROTATE_LEFT: return a << (b & 31) | a >> (-b & 31);
    default: return a >> (b & 31) | a << (-b & 31);
    }
}

/* bitop_run() implements all operations of enum bitop. Its upvalue selects the operation. */
static int bitop_run(lua_State *lua)
{
    enum bitop op = (enum bitop)lua_tointeger(lua, lua_upvalueindex(1));
    uint32_t value = bitop_argument(lua, 1);

    if (op < BITOP_AND) value = bitop_apply(op, value, 0);
    for (int i = op < BITOP_AND ? 1 : op < BITOP_LEFT ? lua_gettop(lua) : 2; i > 1; i--)
        value = bitop_apply(op, value, bitop_argument(lua, i));
    lua_pushinteger(lua, (int32_t)value);
    return 1;
}

static int bitop_tohex(lua_State *lua)
{
    uint32_t value = bitop_argument(lua, 1);
    int64_t n = lua_isnone(lua, 2) ? 8 : (int32_t)bitop_argument(lua, 2);
    char text[9];

    snprintf(text, sizeof text, n < 0 ? "%08X" : "%08x", value);
    if (n < 0) n = -n;
    lua_pushstring(lua, text + (n < 8 ? 8 - n : 0));
    return 1;
}

void bitop_open(lua_State *lua)
{
    static const char *const names[] = {"tobit",  "bnot",   "bswap",   "band", "bor", "bxor",
                                        "lshift", "rshift", "arshift", "rol",  "ror"};

    for (int op = 0; op <= BITOP_ROTATE_RIGHT; op++) {
        lua_pushinteger(lua, op);
        lua_pushcclosure(lua, bitop_run, 1);
        lua_setfield(lua, -2, names[op]);
    }
    lua_pushcfunction(lua, bitop_tohex);
    lua_setfield(lua, -2, "tohex");
}
