/* This file sets up Lua's standard libraries for scripts, and isolates the scripts that share a
 * state from each other.
 *
 * A script can reach the globals and the libraries only through views: empty tables that forward
 * reads to the real tables, refuse writes and hide their metatables. No function may return a real
 * table or write to a view. The functions that could do so are replaced here, as are those that
 * could run for long or overflow the C stack. Only listed functions of LuaJIT are exposed, so a new
 * version of it adds none. */
#include <lualib.h>
#include <math.h>
#include <time.h>

#include "plugins/command/lua/convert.h"
#include "plugins/command/lua/library.h"

/* ---- read-only tables ------------------------------------------------------------------------ */

static int sandbox_refuse(lua_State *lua)
{
    return luaL_error(lua, "Attempt to modify a readonly table");
}

static int sandbox_unknown_global(lua_State *lua)
{
    return luaL_error(lua, "Script attempted to access nonexistent global variable '%s'",
                      luaL_checkstring(lua, 2));
}

void sandbox_forbid_unknown(lua_State *lua, int table)
{
    lua_createtable(lua, 0, 1);
    lua_pushcfunction(lua, sandbox_unknown_global);
    lua_setfield(lua, -2, "__index");
    lua_setmetatable(lua, table);
}

/* sandbox_make_view() turns the empty table on top of the stack into a view of the table below it,
 * which it removes from the stack. getmetatable() of the view returns the view itself. */
static void sandbox_make_view(lua_State *lua)
{
    lua_createtable(lua, 0, 3);
    lua_pushvalue(lua, -3);
    lua_setfield(lua, -2, "__index");
    lua_pushcfunction(lua, sandbox_refuse);
    lua_setfield(lua, -2, "__newindex");
    lua_pushvalue(lua, -2);
    lua_setfield(lua, -2, "__metatable");
    lua_setmetatable(lua, -2);
    lua_replace(lua, -2);
}

void sandbox_protect(lua_State *lua)
{
    lua_newtable(lua);
    sandbox_make_view(lua);
}

static bool sandbox_is_view(lua_State *lua, int at)
{
    if (!luaL_getmetafield(lua, at, "__newindex")) return false;
    bool is = lua_tocfunction(lua, -1) == sandbox_refuse;

    lua_pop(lua, 1);
    return is;
}

/* sandbox_check_writable() raises an error unless the first argument is a table and not a view. */
static void sandbox_check_writable(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    if (sandbox_is_view(lua, 1)) sandbox_refuse(lua);
}

/* ---- wrappers around LuaJIT's functions ------------------------------------------------------ */

/* Every wrapper has the original function as its upvalue. sandbox_original() runs it in the
 * wrapper's own frame, which works only for a function that LuaJIT implements in C. */
static int sandbox_original(lua_State *lua)
{
    engine_check_stack(lua);
    return lua_tocfunction(lua, lua_upvalueindex(1))(lua);
}

/* sandbox_nested() calls any kind of original function, in a frame of its own. */
static int sandbox_nested(lua_State *lua)
{
    engine_check_stack(lua);
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_insert(lua, 1);
    lua_call(lua, lua_gettop(lua) - 1, LUA_MULTRET);
    return lua_gettop(lua);
}

static int sandbox_wrap(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TFUNCTION);
    sandbox_nested(lua);
    lua_pushcclosure(lua, sandbox_nested, 1);
    return 1;
}

/* sandbox_setfenv() may change a function that later scripts would use, so it spoils the state. */
static int sandbox_setfenv(lua_State *lua)
{
    engine_of(lua)->run.is_spoiled = true;
    return sandbox_original(lua);
}

static int sandbox_less(lua_State *lua)
{
    lua_pushboolean(lua, lua_lessthan(lua, 1, 2));
    return 1;
}

/* sandbox_sort() always supplies a comparison function, whose calls the hook can interrupt. */
static int sandbox_sort(lua_State *lua)
{
    sandbox_check_writable(lua);
    if (lua_isnoneornil(lua, 2)) {
        lua_settop(lua, 1);
        lua_pushcfunction(lua, sandbox_less);
    }
    return sandbox_original(lua);
}

/* sandbox_collect() ignores attempts to stop or tune the garbage collector, which would affect
 * later scripts. */
static int sandbox_collect(lua_State *lua)
{
    const char *option = luaL_optstring(lua, 1, "collect");
    const bool is_setting = strncmp(option, "set", 3) == 0;

    if (!is_setting && strcmp(option, "stop") != 0 && strcmp(option, "restart") != 0)
        return sandbox_original(lua);
    lua_pushinteger(lua, is_setting ? 200 : 0);
    return 1;
}

/* sandbox_tohex() limits bit.tohex() to eight digits, as Lua BitOp does. */
static int sandbox_tohex(lua_State *lua)
{
    const double n_digits = luaL_optnumber(lua, 2, 8);

    luaL_checknumber(lua, 1);
    lua_settop(lua, 1);
    lua_pushnumber(lua, fmax(-8, fmin(n_digits, 8)));
    return sandbox_original(lua);
}

/* ---- functions of our own -------------------------------------------------------------------- */

static int sandbox_rawset(lua_State *lua)
{
    sandbox_check_writable(lua);
    luaL_checkany(lua, 2);
    luaL_checkany(lua, 3);
    lua_settop(lua, 3);
    lua_rawset(lua, 1);
    return 1;
}

static int sandbox_setmetatable(lua_State *lua)
{
    sandbox_check_writable(lua);
    luaL_argcheck(lua, lua_isnil(lua, 2) || lua_istable(lua, 2), 2, "nil or table expected");
    if (luaL_getmetafield(lua, 1, "__metatable"))
        return luaL_error(lua, "cannot change a protected metatable");
    lua_settop(lua, 2);
    lua_setmetatable(lua, 1);
    return 1;
}

/* sandbox_insert() implements table.insert(). A position far below 1, or a sparse table, makes it
 * move billions of nils. */
static int sandbox_insert(lua_State *lua)
{
    const int n = lua_gettop(lua);

    sandbox_check_writable(lua);
    if (n != 2 && n != 3) return luaL_error(lua, "wrong number of arguments to 'insert'");
    const size_t length = lua_objlen(lua, 1);

    luaL_argcheck(lua, length < INT32_MAX, 1, "table is too long");
    const int end = (int)length + 1, at = n == 3 ? luaL_checkint(lua, 2) : end;

    for (int i = end; i > at; i--) {
        engine_check(engine_of(lua));
        lua_rawgeti(lua, 1, i - 1);
        lua_rawseti(lua, 1, i);
    }
    lua_rawseti(lua, 1, at);
    return 0;
}

/* sandbox_pairs() implements pairs(). For a view, it iterates over a copy of the real table. Its
 * upvalue is next(). */
static int sandbox_pairs(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    lua_settop(lua, 1);
    if (sandbox_is_view(lua, 1) && luaL_getmetafield(lua, 1, "__index")) {
        lua_newtable(lua);
        lua_replace(lua, 1);
        for (lua_pushnil(lua); lua_next(lua, 2); lua_rawset(lua, 1)) {
            lua_pushvalue(lua, -2);
            lua_insert(lua, -2);
        }
    }
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_pushvalue(lua, 1);
    lua_pushnil(lua);
    return 3;
}

/* sandbox_pcall() implements pcall(). It returns a command's error as a string instead of as a
 * table. */
static int sandbox_pcall(lua_State *lua)
{
    luaL_checkany(lua, 1);
    engine_check_stack(lua);
    bool good = lua_pcall(lua, lua_gettop(lua) - 1, LUA_MULTRET, 0) == 0;

    if (!good && convert_field(lua, "err", LUA_TSTRING)) lua_replace(lua, -2);
    lua_pushboolean(lua, good);
    lua_insert(lua, 1);
    return lua_gettop(lua);
}

/* sandbox_xpcall() implements xpcall(). LuaJIT calls an error handler from C, and lets a handler
 * that has caught an error be entered again. Every function that catches errors must therefore
 * check the C stack. */
static int sandbox_xpcall(lua_State *lua)
{
    luaL_checktype(lua, 2, LUA_TFUNCTION);
    engine_check_stack(lua);
    lua_pushvalue(lua, 2);
    lua_insert(lua, 1);
    lua_remove(lua, 3);
    lua_pushboolean(lua, lua_pcall(lua, lua_gettop(lua) - 2, LUA_MULTRET, 1) == 0);
    lua_replace(lua, 1);
    return lua_gettop(lua);
}

static int sandbox_loadstring(lua_State *lua)
{
    struct loom_slice code = library_string(lua, 1);

    engine_check_stack(lua); /* The parser catches errors. See sandbox_xpcall(). */
    if (compile_text(lua, code, luaL_optstring(lua, 2, code.data)) == 0) return 1;
    lua_pushnil(lua);
    lua_insert(lua, -2);
    return 2;
}

/* sandbox_clock() implements os.clock(), which returns the CPU time of the thread. */
static int sandbox_clock(lua_State *lua)
{
    struct timespec now;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    lua_pushnumber(lua, (double)now.tv_sec + (double)now.tv_nsec * 1e-9);
    return 1;
}

static int sandbox_randomseed(lua_State *lua)
{
    struct loom_script *script = engine_of(lua)->run.script;

    script->seed(script, (uint64_t)library_integer(luaL_checknumber(lua, 1)));
    return 0;
}

/* sandbox_random() uses the host's generator, which is seeded again for each run. */
static int sandbox_random(lua_State *lua)
{
    struct engine *e = engine_of(lua);
    int n = lua_gettop(lua);

    if (n > 2) return luaL_error(lua, "wrong number of arguments");
    double x = (double)(loom_random(e->run.call) >> 11) * 0x1p-53;

    if (n > 0) {
        double low = n == 2 ? trunc(luaL_checknumber(lua, 1)) : 1;
        double high = trunc(luaL_checknumber(lua, n));

        luaL_argcheck(lua, low <= high, n, "interval is empty");
        x = floor(x * (high - low + 1)) + low;
    }
    lua_pushnumber(lua, x);
    return 1;
}

/* ---- the globals ----------------------------------------------------------------------------- */

/* sandbox_open_math() adds math.mod, which Lua 5.1 has and LuaJIT lacks. */
static void sandbox_open_math(lua_State *lua)
{
    lua_getfield(lua, -1, "fmod");
    lua_setfield(lua, -2, "mod");
}

static const struct sandbox_library {
    const char *name; /* Name of the library's table. */
    const char *kept; /* The fields of LuaJIT's table that are exposed, each followed by a space. */
    void (*open)(lua_State *lua);
    const luaL_Reg *replaced;
} sandbox_libraries[] = {
    /* clang-format off */
    {"_G", "_VERSION assert error gcinfo getfenv getmetatable ipairs next rawequal rawget select "
           "tonumber tostring type unpack ", NULL, (const luaL_Reg[]){
        {"loadstring", sandbox_loadstring}, {"pairs", sandbox_pairs}, {"pcall", sandbox_pcall},
        {"rawset", sandbox_rawset}, {"setmetatable", sandbox_setmetatable},
        {"setfenv", sandbox_setfenv}, {"collectgarbage", sandbox_collect},
        {"xpcall", sandbox_xpcall}, {0}}},
    {"coroutine", "create running status yield ", NULL, (const luaL_Reg[]){
        {"resume", sandbox_nested}, {"wrap", sandbox_wrap}, {0}}},
    {"table", "concat foreach foreachi getn maxn remove ", NULL, (const luaL_Reg[]){
        {"insert", sandbox_insert}, {"sort", sandbox_sort}, {0}}},
    {"string", "byte char len lower rep reverse sub upper ", pattern_open, (const luaL_Reg[]){
        {"format", sandbox_original}, {0}}},
    {"math", "abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log log10 "
             "max min modf pi pow rad sin sinh sqrt tan tanh ", sandbox_open_math,
        (const luaL_Reg[]){{"random", sandbox_random}, {"randomseed", sandbox_randomseed}, {0}}},
    {"bit", "arshift band bnot bor bswap bxor lshift rol ror rshift tobit ", NULL,
        (const luaL_Reg[]){{"tohex", sandbox_tohex}, {0}}},
    {"os", "", NULL, (const luaL_Reg[]){{"clock", sandbox_clock}, {0}}},
    {"redis", "", api_open, NULL}, {"cjson", "", json_open, NULL},
    {"cmsgpack", "", msgpack_open, NULL}, {"struct", "", packing_open, NULL},
    /* clang-format on */
};

/* sandbox_push_library() pushes the real table of a library. */
static void sandbox_push_library(lua_State *lua, const struct sandbox_library *library)
{
    luaL_findtable(lua, LUA_GLOBALSINDEX, library->name, 0);
    const int original = lua_gettop(lua);

    lua_newtable(lua);
    for (const char *at = library->kept, *end; (end = strchr(at, ' ')) != NULL; at = end + 1) {
        lua_pushlstring(lua, at, (size_t)(end - at));
        lua_pushvalue(lua, -1);
        lua_rawget(lua, original);
        lua_rawset(lua, -3);
    }
    if (library->open != NULL) library->open(lua);
    for (const luaL_Reg *at = library->replaced; at != NULL && at->name != NULL; at++) {
        lua_getfield(lua, original, at->func == sandbox_pairs ? "next" : at->name);
        lua_pushcclosure(lua, at->func, 1);
        lua_setfield(lua, -2, at->name);
    }
    lua_remove(lua, original);
}

/* sandbox_protect_strings() makes the view on top of the stack provide the methods of strings, and
 * hides their metatable behind another view. */
static void sandbox_protect_strings(lua_State *lua)
{
    lua_pushliteral(lua, "");
    lua_createtable(lua, 0, 2);
    luaL_getmetafield(lua, -3, "__index");
    lua_setfield(lua, -2, "__index");
    lua_createtable(lua, 0, 1);
    lua_pushvalue(lua, -4);
    lua_setfield(lua, -2, "__index");
    sandbox_protect(lua);
    lua_setfield(lua, -2, "__metatable");
    lua_setmetatable(lua, -2);
    lua_pop(lua, 1);
}

/* sandbox_protect_globals() turns LuaJIT's own table of globals into the view. A new table would
 * not do, because getfenv() returns the old one for some built-in functions. */
static void sandbox_protect_globals(lua_State *lua)
{
    for (lua_pushnil(lua); lua_next(lua, LUA_GLOBALSINDEX);) {
        lua_pop(lua, 1);
        lua_pushvalue(lua, -1);
        lua_pushnil(lua);
        lua_rawset(lua, LUA_GLOBALSINDEX);
    }
    lua_pushvalue(lua, ENGINE_GLOBALS);
    lua_pushvalue(lua, LUA_GLOBALSINDEX);
    sandbox_make_view(lua);
    lua_setfield(lua, ENGINE_GLOBALS, "_G");
    sandbox_forbid_unknown(lua, ENGINE_GLOBALS);
}

void sandbox_open(lua_State *lua)
{
    static const lua_CFunction own[] = {luaopen_base, luaopen_table, luaopen_string, luaopen_math,
                                        luaopen_bit};

    for (size_t i = 0; i < sizeof own / sizeof *own; i++) {
        lua_pushcfunction(lua, own[i]);
        lua_call(lua, 0, 0);
    }
    sandbox_push_library(lua, &sandbox_libraries[0]);
    for (size_t i = 1; i < sizeof sandbox_libraries / sizeof *sandbox_libraries; i++) {
        sandbox_push_library(lua, &sandbox_libraries[i]);
        sandbox_protect(lua);
        if (sandbox_libraries[i].open == pattern_open) sandbox_protect_strings(lua);
        lua_setfield(lua, ENGINE_GLOBALS, sandbox_libraries[i].name);
    }
    lua_getfield(lua, ENGINE_GLOBALS, "redis");
    lua_setfield(lua, ENGINE_GLOBALS, "server");
    sandbox_protect_globals(lua);
}
