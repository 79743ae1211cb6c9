/* This file sets up Lua's standard libraries for scripts. It removes the functions that access the
 * system, and charges steps for functions that can take a long time.
 *
 * As in Redis, globals and libraries are read-only: a script sees empty proxy tables that forward
 * reads to the real tables. Isolation does not depend on this, because every change that a run
 * makes to the Lua state is discarded afterwards. */
#include <lualib.h>
#include <math.h>

#include "plugins/command_lua/convert.h"
#include "plugins/command_lua/heap.h"
#include "plugins/command_lua/library.h"

#define STEP_SECONDS 2e-8 /* Duration of one step, as os.clock() reports it. */
#define SORT_STEPS 100    /* Steps charged per element that table.sort sorts. */
#define COMPILE_STEPS 8   /* Steps charged per byte of compiled source code. */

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

/* getmetatable() of the view returns the view itself, so a script cannot modify the real
 * metatable. */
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

/* ---- wrappers around Lua's functions --------------------------------------------------------- */

/* sandbox_original() charges n_steps and calls the original Lua function, which every wrapper has
 * as its upvalue. */
static int sandbox_original(lua_State *lua, int64_t n_steps)
{
    if (n_steps > 0) engine_charge(engine_of(lua), (uint64_t)n_steps);
    return lua_tocfunction(lua, lua_upvalueindex(1))(lua);
}

static int64_t sandbox_length(lua_State *lua)
{
    return lua_istable(lua, 1) ? (int64_t)lua_objlen(lua, 1) : 0;
}

static int sandbox_change(lua_State *lua)
{
    return sandbox_is_view(lua, 1) ? sandbox_refuse(lua) : sandbox_original(lua, 0);
}

static int sandbox_walk(lua_State *lua) { return sandbox_original(lua, 4 * sandbox_length(lua)); }
static int sandbox_rep(lua_State *lua) { return sandbox_original(lua, luaL_checkint(lua, 2)); }
static int sandbox_format(lua_State *lua) { return sandbox_original(lua, 40 * lua_gettop(lua)); }
/* sandbox_create() charges in advance, because a new coroutine starts its own instruction count for
 * the step hook. */
static int sandbox_create(lua_State *lua) { return sandbox_original(lua, 500); }

static int sandbox_sort(lua_State *lua)
{
    return sandbox_original(lua, SORT_STEPS * sandbox_length(lua));
}

static int sandbox_insert(lua_State *lua)
{
    int64_t n_moved = lua_gettop(lua) == 3 ? sandbox_length(lua) - luaL_checkint(lua, 2) : 0;

    return sandbox_original(lua, 2 * n_moved);
}

static int sandbox_remove(lua_State *lua)
{
    int first = luaL_optint(lua, 2, 0);

    return sandbox_original(lua, first > 0 ? 2 * (sandbox_length(lua) - first) : 0);
}

/* sandbox_unpack() checks the number of results first, because that calculation overflows in Lua's
 * own unpack(). */
static int sandbox_unpack(lua_State *lua)
{
    int64_t n = (int64_t)luaL_optint(lua, 3, (int)sandbox_length(lua)) - luaL_optint(lua, 2, 1);

    if (n >= LUAI_MAXCSTACK) return luaL_error(lua, "too many results to unpack");
    return sandbox_original(lua, n);
}

/* sandbox_collect() ignores attempts to tune the garbage collector, which would let a script cause
 * work that is not counted in steps. */
static int sandbox_collect(lua_State *lua)
{
    const char *option = luaL_optstring(lua, 1, "collect");
    size_t bytes = heap_contents(engine_of(lua)->heap).bytes;

    if (strncmp(option, "set", 3) != 0)
        return sandbox_original(lua, strcmp(option, "count") == 0 ? 0 : (int64_t)bytes / 8);
    lua_pushinteger(lua, 200);
    return 1;
}

/* ---- functions of our own -------------------------------------------------------------------- */

/* sandbox_pairs() implements pairs(), and iterates over the real table if it is given a read-only
 * view. Its upvalue is next(). */
static int sandbox_pairs(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    lua_pushvalue(lua, lua_upvalueindex(1));
    if (!sandbox_is_view(lua, 1) || !luaL_getmetafield(lua, 1, "__index")) lua_pushvalue(lua, 1);
    lua_pushnil(lua);
    return 3;
}

/* sandbox_pcall() implements pcall(). It returns a command's error as a string instead of as a
 * table. */
static int sandbox_pcall(lua_State *lua)
{
    luaL_checkany(lua, 1);
    bool good = lua_pcall(lua, lua_gettop(lua) - 1, LUA_MULTRET, 0) == 0;

    if (!good && convert_field(lua, "err", LUA_TSTRING)) lua_replace(lua, -2);
    if (!good) engine_charge(engine_of(lua), 50);
    lua_pushboolean(lua, good);
    lua_insert(lua, 1);
    return lua_gettop(lua);
}

int sandbox_load(lua_State *lua, struct loom_span code, const char *name)
{
    engine_charge(engine_of(lua), COMPILE_STEPS * code.bytes);
    if (code.bytes == 0 || code.at[0] != LUA_SIGNATURE[0])
        return luaL_loadbuffer(lua, code.at, code.bytes, name);
    lua_pushliteral(lua, "compiled code is not accepted");
    return LUA_ERRSYNTAX;
}

static int sandbox_loadstring(lua_State *lua)
{
    struct loom_span code = library_string(lua, 1);

    if (sandbox_load(lua, code, luaL_optstring(lua, 2, code.at)) == 0) return 1;
    lua_pushnil(lua);
    lua_insert(lua, -2);
    return 2;
}

/* sandbox_tostring() implements tostring(). It prints only the low 32 bits of an address, which are
 * the same on every node. */
static int sandbox_tostring(lua_State *lua)
{
    char text[32];

    luaL_checkany(lua, 1);
    if (luaL_callmeta(lua, 1, "__tostring")) return 1;
    if (lua_type(lua, 1) == LUA_TNUMBER) engine_charge(engine_of(lua), 50);
    if (lua_topointer(lua, 1) == NULL) return sandbox_original(lua, 0);
    snprintf(text, sizeof text, "%s: 0x%08x", luaL_typename(lua, 1),
             (unsigned)(uintptr_t)lua_topointer(lua, 1));
    lua_pushstring(lua, text);
    return 1;
}

static int sandbox_clock(lua_State *lua)
{
    int64_t n_steps = LOOM_SCRIPT_STEPS - engine_of(lua)->run.script->steps_left;

    lua_pushnumber(lua, (double)n_steps * STEP_SECONDS);
    return 1;
}

static int sandbox_randomseed(lua_State *lua)
{
    struct loom_script *script = engine_of(lua)->run.script;

    script->seed(script, (uint64_t)library_integer(luaL_checknumber(lua, 1)));
    return 0;
}

static int sandbox_random(lua_State *lua)
{
    struct engine *e = engine_of(lua);
    int n = lua_gettop(lua);

    if (n > 2) return luaL_error(lua, "wrong number of arguments");
    double x = (double)(loom_random(e->run.call) >> 11) * 0x1p-53;

    /* Abort if the host has cancelled the script because it had no memory for the seed. */
    engine_charge(e, 0);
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

/* sandbox_replace() replaces functions in the table on top of the stack. An entry with a NULL
 * function removes that function. */
static void sandbox_replace(lua_State *lua, const luaL_Reg *all)
{
    for (; all->name != NULL; all++) {
        if (all->func != NULL) {
            lua_getfield(lua, -1, all->func == sandbox_pairs ? "next" : all->name);
            lua_pushcclosure(lua, all->func, 1);
        } else {
            lua_pushnil(lua);
        }
        lua_setfield(lua, -2, all->name);
    }
}

static const struct sandbox_library {
    const char *name; /* Name of the library's table, or NULL for the global table. */
    void (*open)(lua_State *lua);
    const luaL_Reg *replaced;
} sandbox_libraries[] = {
    /* clang-format off */
    {NULL, NULL, (const luaL_Reg[]){
        {"dofile", NULL}, {"loadfile", NULL}, {"load", NULL}, {"print", NULL}, {"newproxy", NULL},
        {"loadstring", sandbox_loadstring}, {"pairs", sandbox_pairs}, {"pcall", sandbox_pcall},
        {"rawset", sandbox_change}, {"setmetatable", sandbox_change}, {"unpack", sandbox_unpack},
        {"tostring", sandbox_tostring}, {"collectgarbage", sandbox_collect}, {0}}},
    {"coroutine", NULL, (const luaL_Reg[]){
        {"create", sandbox_create}, {"wrap", sandbox_create}, {0}}},
    {"table", NULL, (const luaL_Reg[]){
        {"insert", sandbox_insert}, {"remove", sandbox_remove}, {"sort", sandbox_sort},
        {"concat", sandbox_walk}, {"maxn", sandbox_walk}, {"foreach", sandbox_walk},
        {"foreachi", sandbox_walk}, {0}}},
    {"string", pattern_open, (const luaL_Reg[]){
        {"rep", sandbox_rep}, {"format", sandbox_format}, {0}}},
    {"math", NULL, (const luaL_Reg[]){
        {"random", sandbox_random}, {"randomseed", sandbox_randomseed}, {0}}},
    {"os", NULL, (const luaL_Reg[]){{"clock", sandbox_clock}, {0}}},
    {"redis", api_open, NULL}, {"cjson", json_open, NULL}, {"cmsgpack", msgpack_open, NULL},
    {"struct", packing_open, NULL}, {"bit", bitop_open, NULL},
    /* clang-format on */
};

/* sandbox_fill() sets up one library. The table of globals must be the only value on the stack. */
static void sandbox_fill(lua_State *lua, const struct sandbox_library *library)
{
    if (library->name == NULL) {
        sandbox_replace(lua, library->replaced);
        return;
    }
    luaL_findtable(lua, 1, library->name, 0);
    if (library->open != NULL) library->open(lua);
    if (library->replaced != NULL) sandbox_replace(lua, library->replaced);
    sandbox_protect(lua);
    lua_setfield(lua, 1, library->name);
}

void sandbox_open(lua_State *lua)
{
    static const lua_CFunction own[] = {luaopen_base, luaopen_table, luaopen_string, luaopen_math};

    for (size_t i = 0; i < sizeof own / sizeof *own; i++) {
        lua_pushcfunction(lua, own[i]);
        lua_call(lua, 0, 0);
    }
    lua_pushvalue(lua, LUA_GLOBALSINDEX);
    for (size_t i = 0; i < sizeof sandbox_libraries / sizeof *sandbox_libraries; i++)
        sandbox_fill(lua, &sandbox_libraries[i]);
    lua_getfield(lua, 1, "redis");
    lua_setfield(lua, 1, "server");
    /* Create KEYS and ARGV now, so that a run need not add them to the table. */
    lua_pushboolean(lua, false);
    lua_setfield(lua, 1, "KEYS");
    lua_pushboolean(lua, false);
    lua_setfield(lua, 1, "ARGV");

    sandbox_forbid_unknown(lua, 1);
    lua_pushvalue(lua, 1);
    sandbox_protect(lua);
    lua_pushvalue(lua, -1);
    lua_setfield(lua, 1, "_G");
    lua_replace(lua, LUA_GLOBALSINDEX);
}
