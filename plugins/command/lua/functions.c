/* This file implements redis.register_function() and the loading of function libraries. See
 * functions.h. */
#include "plugins/command/lua/functions.h"

#include <ctype.h>

#include "plugins/command/lua/library.h"

#define REGISTER_NAME "server.register_function"
/* The registry field in which the registrations collect the result of functions_load(). */
#define RESULT_FIELD "registered"
#define NAME_LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"
#define BAD_NAME                                                                                   \
    "Library names can only contain letters, numbers, or underscores(_) and must be at least one " \
    "character long"
#define DESCRIBED 128

/* The flag names, in the order of the bits of enum loom_function_flag. */
static const char *const flag_names[] = {"no-writes", "allow-oom", "allow-stale", "no-cluster",
                                         "allow-cross-slot-keys"};
#define FLAGS (sizeof flag_names / sizeof *flag_names)

/* ---- redis.register_function ----------------------------------------------------------------- */

enum { AT_NAME = 1, AT_CALLBACK, AT_DESCRIPTION, AT_FLAGS, AT_NAMED };

static unsigned functions_parse_flags(lua_State *lua)
{
    unsigned flags = 0;

    for (int i = 1; lua_rawgeti(lua, AT_FLAGS, i), !lua_isnil(lua, -1); lua_pop(lua, 1), i++) {
        struct loom_slice word =
            lua_isstring(lua, -1) ? library_string(lua, -1) : loom_slice_of("", 0);
        unsigned bit = 0;

        while (bit < FLAGS && !loom_slice_is(word, flag_names[bit])) bit++;
        if (bit == FLAGS) api_raise(lua, "unknown flag given");
        engine_check(engine_of(lua));
        flags |= 1u << bit;
    }
    return flags;
}

/* functions_spread() unpacks a table of named arguments into the stack slots AT_NAME to
 * AT_FLAGS. */
static void functions_spread(lua_State *lua)
{
    static const struct {
        const char *name, *complaint;
        int type;
    } slots[AT_NAMED] = {
        [AT_NAME] = {"function_name",
                     "function_name argument given to " REGISTER_NAME " must be a string",
                     LUA_TSTRING},
        [AT_CALLBACK] = {"callback",
                         "callback argument given to " REGISTER_NAME " must be a function",
                         LUA_TFUNCTION},
        [AT_DESCRIPTION] = {"description",
                            "description argument given to " REGISTER_NAME " must be a string",
                            LUA_TSTRING},
        [AT_FLAGS] = {"flags",
                      "flags argument to " REGISTER_NAME
                      " must be a table representing function flags",
                      LUA_TTABLE}};

    if (!lua_istable(lua, 1))
        api_raise(lua, "calling " REGISTER_NAME
                       " with a single argument is only applicable to Lua table "
                       "(representing named arguments).");
    lua_settop(lua, AT_NAMED);
    lua_pushvalue(lua, 1);
    lua_replace(lua, AT_NAMED);
    lua_pushnil(lua);
    lua_replace(lua, AT_NAME);
    for (lua_pushnil(lua); lua_next(lua, AT_NAMED);) {
        int at = AT_NAME;

        if (lua_type(lua, -2) != LUA_TSTRING)
            api_raise(lua, "unknown argument given to " REGISTER_NAME);
        while (at < AT_NAMED && !loom_slice_is(library_string(lua, -2), slots[at].name)) at++;
        if (at == AT_NAMED) api_raise(lua, "unknown argument given to " REGISTER_NAME);
        else if (slots[at].type == LUA_TSTRING ? !lua_isstring(lua, -1)
                                               : lua_type(lua, -1) != slots[at].type)
            api_raise(lua, slots[at].complaint);
        lua_replace(lua, at);
    }
    if (lua_isnil(lua, AT_NAME)) api_raise(lua, REGISTER_NAME " must get a function name argument");
    if (lua_isnil(lua, AT_CALLBACK)) api_raise(lua, REGISTER_NAME " must get a callback argument");
}

static void functions_append(lua_State *lua, int table)
{
    lua_rawseti(lua, table, (int)lua_objlen(lua, table) + 1);
}

/* functions_register() implements redis.register_function(). */
static int functions_register(lua_State *lua)
{
    const struct run *run = &engine_of(lua)->run;
    const int table = AT_FLAGS + 1, n = lua_gettop(lua);
    char lower[LOOM_FUNCTION_NAME_BYTES];

    if (!run->is_loading)
        return api_raise(lua, REGISTER_NAME " can only be called on FUNCTION LOAD command");
    if (n < 1 || n > 2) return api_raise(lua, "wrong number of arguments to " REGISTER_NAME);
    if (n == 1) functions_spread(lua);
    if (!lua_isstring(lua, AT_NAME))
        return api_raise(lua, "first argument to " REGISTER_NAME " must be a string");
    if (!lua_isfunction(lua, AT_CALLBACK))
        return api_raise(lua, "second argument to " REGISTER_NAME " must be a function");
    lua_settop(lua, AT_FLAGS);
    lua_getfield(lua, LUA_REGISTRYINDEX, RESULT_FIELD);
    const struct loom_slice name = library_string(lua, AT_NAME);
    bool is_described = !lua_isnil(lua, AT_DESCRIPTION);
    char flags = (char)((lua_isnil(lua, AT_FLAGS) ? 0 : functions_parse_flags(lua)) |
                        (is_described ? DESCRIBED : 0));

    if (name.len == 0 || name.len > sizeof lower || strspn(name.data, NAME_LETTERS) != name.len)
        return api_raise(lua, BAD_NAME);
    for (size_t i = 0; i < name.len; i++) lower[i] = (char)tolower(name.data[i]);
    lua_pushlstring(lua, lower, name.len);
    lua_pushvalue(lua, -1);
    lua_rawget(lua, table);
    if (!lua_isnil(lua, -1)) return api_raise(lua, "Function already exists in the library");
    lua_pushlstring(lua, &flags, 1);
    lua_pushvalue(lua, AT_NAME);
    if (is_described) lua_pushvalue(lua, AT_DESCRIPTION);
    lua_concat(lua, 2 + is_described);
    /* The stack now ends with: lower-case name, nil, descriptor string, lower-case name. */
    lua_pushvalue(lua, -3);
    lua_pushvalue(lua, -1);
    functions_append(lua, table);
    lua_pushvalue(lua, AT_CALLBACK);
    lua_rawset(lua, table);
    functions_append(lua, table);
    return 0;
}

/* ---- loading --------------------------------------------------------------------------------- */

/* functions_show_globals() makes the read-only _G show the table at this stack index. */
static void functions_show_globals(lua_State *lua, int table)
{
    lua_getmetatable(lua, LUA_GLOBALSINDEX);
    lua_pushvalue(lua, table);
    lua_setfield(lua, -2, "__index");
    lua_pop(lua, 1);
}

void functions_push_globals(lua_State *lua)
{
    lua_newtable(lua);
    sandbox_forbid_unknown(lua, lua_gettop(lua));
    lua_newtable(lua);
    api_open_loading(lua);
    lua_pushcfunction(lua, functions_register);
    lua_setfield(lua, -2, "register_function");
    sandbox_forbid_unknown(lua, lua_gettop(lua));
    sandbox_protect(lua);
    lua_pushvalue(lua, -1);
    lua_setfield(lua, -3, "server");
    lua_setfield(lua, -2, "redis");
}

bool functions_load(lua_State *lua)
{
    lua_newtable(lua);
    json_push_settings(lua);
    lua_rawseti(lua, -2, 0);
    lua_setfield(lua, LUA_REGISTRYINDEX, RESULT_FIELD);
    functions_show_globals(lua, ENGINE_LOADING_GLOBALS);
    const bool good = lua_pcall(lua, 0, 0, 0) == 0;

    functions_show_globals(lua, ENGINE_GLOBALS);
    if (good) lua_getfield(lua, LUA_REGISTRYINDEX, RESULT_FIELD);
    lua_pushnil(lua);
    lua_setfield(lua, LUA_REGISTRYINDEX, RESULT_FIELD);
    return good;
}

void functions_select(lua_State *lua, struct loom_slice name)
{
    lua_rawgeti(lua, -1, 0);
    engine_of(lua)->run.json = lua_touserdata(lua, -1);
    lua_pushlstring(lua, name.data, name.len);
    lua_rawget(lua, -3);
}

bool functions_list(lua_State *lua)
{
    const struct run *run = &engine_of(lua)->run;
    const int table = lua_gettop(lua), n = (int)lua_objlen(lua, table);

    for (int i = 1; i < n; i += 2, lua_settop(lua, table)) {
        engine_check(engine_of(lua));
        lua_rawgeti(lua, table, i);
        lua_rawgeti(lua, table, i + 1);
        const struct loom_slice about = library_string(lua, -1);
        const struct loom_slice name = loom_slice_of(about.data + 1, lua_objlen(lua, -2));
        const unsigned flags = (unsigned char)*about.data;
        const struct loom_slice description = loom_slice_of(
            flags & DESCRIBED ? name.data + name.len : NULL, about.len - 1 - name.len);

        if (run->source->add_function(run->call, run->source, name, description, flags % DESCRIBED))
            return false;
    }
    return true;
}
