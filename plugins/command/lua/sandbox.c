/* This file sets up Lua's standard libraries for scripts, and isolates the scripts that share a
 * state from each other.
 *
 * A script can reach the globals and the libraries only through views: empty tables that forward
 * reads to the real tables, refuse writes and hide their metatables. No function may return a real
 * table or write to a view. The functions that could do so are replaced here, as are those that
 * could run for long or have a known fault. Only listed functions of Lua are exposed. The list
 * omits load() (CVE-2025-49844), newproxy() and with it all finalizers (CVE-2024-46981), and
 * getfenv() and setfenv(), which could change the code of other users (CVE-2025-46818). */
#include <lualib.h>
#include <math.h>
#include <time.h>

#include "plugins/command/lua/convert.h"
#include "plugins/command/lua/library.h"

/* ---- read-only tables ------------------------------------------------------------------------ */

#define READ_ONLY "Attempt to modify a readonly table"

static int sandbox_refuse(lua_State *lua) { return luaL_error(lua, READ_ONLY); }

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

/* getmetatable() of a view returns the view itself. */
void sandbox_protect(lua_State *lua)
{
    lua_newtable(lua);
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
    if (!sandbox_is_view(lua, 1)) return;
    lua_pushliteral(lua, READ_ONLY); /* As in Redis, this error has no position. */
    lua_error(lua);
}

/* sandbox_read_through() replaces the first argument with the real table if it is a view. The
 * caller must not return that table. */
static void sandbox_read_through(lua_State *lua)
{
    if (sandbox_is_view(lua, 1) && luaL_getmetafield(lua, 1, "__index")) lua_replace(lua, 1);
}

/* ---- wrappers around Lua's functions --------------------------------------------------------- */

/* Every wrapper has the original function as its upvalue. sandbox_original() runs it in the
 * wrapper's own frame, which works only for a function without upvalues. */
static int sandbox_original(lua_State *lua)
{
    return lua_tocfunction(lua, lua_upvalueindex(1))(lua);
}

/* sandbox_read() wraps next() and rawget(), and sandbox_write() wraps rawset() and
 * setmetatable(). */
static int sandbox_read(lua_State *lua)
{
    sandbox_read_through(lua);
    return sandbox_original(lua);
}

static int sandbox_write(lua_State *lua)
{
    sandbox_check_writable(lua);
    return sandbox_original(lua);
}

/* sandbox_pairs() implements pairs(). Its upvalue is the original next(). */
static int sandbox_pairs(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    lua_pushvalue(lua, lua_upvalueindex(1));
    if (sandbox_is_view(lua, 1)) lua_pushcclosure(lua, sandbox_read, 1);
    lua_pushvalue(lua, 1);
    lua_pushnil(lua);
    return 3;
}

/* sandbox_unpack() checks the range first, because Lua's own check overflows (CVE-2025-46817). */
static int sandbox_unpack(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    const int64_t first = luaL_optint(lua, 2, 1);
    const int64_t last = luaL_opt(lua, luaL_checkint, 3, (int)lua_objlen(lua, 1));

    if (last - first >= LUAI_MAXCSTACK) return luaL_error(lua, "too many results to unpack");
    return sandbox_original(lua);
}

static int sandbox_create(lua_State *lua)
{
    sandbox_original(lua);
    engine_watch_coroutine(lua_tothread(lua, -1));
    return 1;
}

/* sandbox_wrap() wraps coroutine.wrap(), whose result has the coroutine as its upvalue. */
static int sandbox_wrap(lua_State *lua)
{
    sandbox_original(lua);
    lua_getupvalue(lua, -1, 1);
    engine_watch_coroutine(lua_tothread(lua, -1));
    lua_pop(lua, 1);
    return 1;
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
    const bool is_setting = strcmp(option, "setpause") == 0 || strcmp(option, "setstepmul") == 0;

    if (!is_setting && strcmp(option, "stop") != 0 && strcmp(option, "restart") != 0)
        return sandbox_original(lua);
    lua_pushinteger(lua, is_setting ? 200 : 0);
    return 1;
}

/* sandbox_pass_on() raises the error of engine_unwind() again, so that the state is kept. */
static void sandbox_pass_on(lua_State *lua)
{
    if (engine_of(lua)->run.is_unwinding) lua_error(lua);
}

/* sandbox_handle() calls the error handler in its upvalue, except after engine_unwind(). A handler
 * runs on top of the C frames that raised the error, which may be a deep recursion of a library. */
static int sandbox_handle(lua_State *lua)
{
    if (engine_of(lua)->run.is_unwinding) return 1;
    engine_check_stack(lua);
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_insert(lua, 1);
    lua_call(lua, 1, 1);
    return 1;
}

static int sandbox_xpcall(lua_State *lua)
{
    if (lua_isfunction(lua, 2)) {
        lua_settop(lua, 2);
        lua_pushcclosure(lua, sandbox_handle, 1);
    }
    const int n = sandbox_original(lua);

    sandbox_pass_on(lua);
    return n;
}

/* ---- functions of our own -------------------------------------------------------------------- */

/* sandbox_rep() implements string.rep(). Lua's own would repeat an empty string billions of times
 * without a chance to interrupt it. */
static int sandbox_rep(lua_State *lua)
{
    const struct loom_slice text = library_string(lua, 1);
    const int n = luaL_checkint(lua, 2);
    const size_t bytes = n > 0 ? text.len * (size_t)n : 0;
    char *all = engine_text_extend(engine_text_begin(lua), bytes);

    if (bytes > 0) memcpy(all, text.data, text.len);
    for (size_t done = text.len; done < bytes; done *= 2)
        memcpy(all + done, all, done < bytes - done ? done : bytes - done);
    engine_text_push(lua);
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

/* sandbox_pcall() implements pcall(). It returns a command's error as a string instead of as a
 * table. */
static int sandbox_pcall(lua_State *lua)
{
    luaL_checkany(lua, 1);
    bool good = lua_pcall(lua, lua_gettop(lua) - 1, LUA_MULTRET, 0) == 0;

    sandbox_pass_on(lua);
    if (!good && convert_field(lua, NAME_ERR, LUA_TSTRING)) lua_replace(lua, -2);
    lua_pushboolean(lua, good);
    lua_insert(lua, 1);
    return lua_gettop(lua);
}

static int sandbox_loadstring(lua_State *lua)
{
    struct loom_slice code = library_string(lua, 1);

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

/* math.random() is the generator of lrand48(), as in Redis, so a seed gives the same numbers. Only
 * the low 48 bits of the state count, and RANDOM_IS_SEEDED keeps it from being 0. */
#define RANDOM_IS_SEEDED (UINT64_C(1) << 63)

static int sandbox_randomseed(lua_State *lua)
{
    const uint64_t seed = (uint32_t)luaL_checkint(lua, 1);

    engine_of(lua)->run.random = RANDOM_IS_SEEDED | seed << 16 | 0x330e;
    return 0;
}

static int sandbox_random(lua_State *lua)
{
    struct engine *e = engine_of(lua);
    struct run *run = &e->run;
    const int n = lua_gettop(lua);

    if (run->random == 0) {
        engine_leave_lua(e);
        run->random = loom_random(run->call);
        engine_enter_lua(e);
    }
    run->random = RANDOM_IS_SEEDED | (run->random * UINT64_C(0x5deece66d) + 11);
    double x = (double)((run->random >> 17 & INT32_MAX) % INT32_MAX) / INT32_MAX;

    if (n > 2) return luaL_error(lua, "wrong number of arguments");
    if (n > 0) {
        const double low = n == 2 ? luaL_checkint(lua, 1) : 1, high = luaL_checkint(lua, n);

        luaL_argcheck(lua, low <= high, n, "interval is empty");
        x = floor(x * (high - low + 1)) + low;
    }
    lua_pushnumber(lua, x);
    return 1;
}

/* ---- the globals ----------------------------------------------------------------------------- */

static const struct sandbox_library {
    const char *name; /* Name of the library's table. */
    const char *kept; /* The fields of Lua's table that are exposed, each followed by a space. */
    void (*open)(lua_State *lua);
    const luaL_Reg *replaced;
} sandbox_libraries[] = {
    /* clang-format off */
    {"_G", "_VERSION assert error gcinfo getmetatable ipairs rawequal select tonumber tostring "
           "type ", NULL, (const luaL_Reg[]){
        {"loadstring", sandbox_loadstring}, {"pairs", sandbox_pairs}, {"pcall", sandbox_pcall},
        {"next", sandbox_read}, {"rawget", sandbox_read}, {"rawset", sandbox_write},
        {"setmetatable", sandbox_write}, {"collectgarbage", sandbox_collect},
        {"unpack", sandbox_unpack}, {"xpcall", sandbox_xpcall}, {0}}},
    {"coroutine", "resume running status yield ", NULL, (const luaL_Reg[]){
        {"create", sandbox_create}, {"wrap", sandbox_wrap}, {0}}},
    {"table", "concat foreach foreachi getn maxn remove setn ", NULL, (const luaL_Reg[]){
        {"insert", sandbox_insert}, {"sort", sandbox_sort}, {0}}},
    {"string", "byte char dump format len lower reverse sub upper ", pattern_open,
        (const luaL_Reg[]){{"rep", sandbox_rep}, {0}}},
    {"math", "abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log log10 "
             "max min mod modf pi pow rad sin sinh sqrt tan tanh ", NULL,
        (const luaL_Reg[]){{"random", sandbox_random}, {"randomseed", sandbox_randomseed}, {0}}},
    {"os", "", NULL, (const luaL_Reg[]){{"clock", sandbox_clock}, {0}}},
    {"redis", "", api_open, NULL}, {"cjson", "", json_open, NULL},
    {"cmsgpack", "", msgpack_open, NULL}, {"struct", "", packing_open, NULL},
    {"bit", "", bitwise_open, NULL},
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

/* sandbox_protect_globals() replaces Lua's own table of globals with the view. */
static void sandbox_protect_globals(lua_State *lua)
{
    lua_pushvalue(lua, ENGINE_GLOBALS);
    sandbox_protect(lua);
    lua_pushvalue(lua, -1);
    lua_replace(lua, LUA_GLOBALSINDEX);
    lua_setfield(lua, ENGINE_GLOBALS, "_G");
    sandbox_forbid_unknown(lua, ENGINE_GLOBALS);
}

void sandbox_open(lua_State *lua)
{
    static const lua_CFunction own[] = {luaopen_base, luaopen_table, luaopen_string, luaopen_math};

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
