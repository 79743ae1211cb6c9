/* This program tests that plugins/command/lua/string_hash.c agrees with the private structures of
 * the system's Lua. Both hash a short string alike, so each must find the strings of the other, in
 * every phase of the garbage collector. LoomLua.cmake runs the program. */
#include <lauxlib.h>
#include <string.h>

#define KEPT 100
#define HEADER_BYTES 24 /* A string's text follows a header of this size. */

const char *__real_luaS_newlstr(lua_State *lua, const char *text, size_t bytes);

static const char *original_find(lua_State *lua, const char *text)
{
    return __real_luaS_newlstr(lua, text, strlen(text)) + HEADER_BYTES;
}

int main(void)
{
    static char texts[KEPT][32];
    lua_State *lua = luaL_newstate();

    lua_newtable(lua);
    for (int i = 0; i < 30000; i++) {
        char *text = texts[i % KEPT];
        const int n = i % 2 ? i % 3000 : i % 130; /* Some strings return as unswept garbage. */

        lua_rawgeti(lua, 1, i % KEPT);
        if (i >= KEPT && lua_tostring(lua, -1) != original_find(lua, text)) return 1;
        snprintf(text, sizeof *texts, "%0*d", n % 30, n);
        lua_gc(lua, LUA_GCSTOP, 0);
        const char *original = i % 3 == 0 ? original_find(lua, text) : NULL;

        lua_pushstring(lua, text);
        if (original != NULL && lua_tostring(lua, -1) != original) return 2;
        if (lua_objlen(lua, -1) != strlen(text)) return 3;
        lua_rawseti(lua, 1, i % KEPT);
        lua_pop(lua, 1);
        if (i % 7 == 0) lua_gc(lua, LUA_GCSTEP, 0);
    }
    lua_settop(lua, 0);
    for (int i = 0; i < 2; i++) lua_gc(lua, LUA_GCCOLLECT, 0);
    const int left_kib = lua_gc(lua, LUA_GCCOUNT, 0);

    lua_close(lua);
    return left_kib < 32 ? 0 : 4;
}
