/* functions.c - see functions.h. */
#include "modules/scripting/functions.h"

#include "core/server/cmd_rows.h"
#include "modules/scripting/convert.h"
#include "modules/scripting/library.h"

#define WHO "server.register_function"
#define REGISTER_STEPS 200

const char *const functions_flags[FUNCTIONS_FLAGS] = {"no-writes", "allow-oom", "allow-stale",
                                                      "no-cluster", "allow-cross-slot-keys"};

/* ---- names and items ------------------------------------------------------------------------- */

bool functions_is_name(struct slice name)
{
    for (size_t i = 0; i < name.bytes; i++) {
        char c = name.at[i];

        if (!((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
              c == '_'))
            return false;
    }
    return name.bytes > 0 && name.bytes <= FUNCTIONS_NAME_MAX;
}

static struct slice functions_lower(struct slice name, char to[FUNCTIONS_NAME_MAX])
{
    for (size_t i = 0; i < name.bytes; i++)
        to[i] = (char)(name.at[i] >= 'A' && name.at[i] <= 'Z' ? name.at[i] + 32 : name.at[i]);
    return slice_of(to, name.bytes);
}

const struct catalog_item *functions_find(const struct catalog *c, struct slice name)
{
    char lower[FUNCTIONS_NAME_MAX];

    if (name.bytes == 0 || name.bytes > sizeof lower) return NULL;
    return catalog_find(c, CATALOG_FUNCTION, functions_lower(name, lower));
}

struct registered functions_read(const struct catalog_item *function)
{
    const struct slice body = function->body;
    const size_t n = 1 + function->name.bytes;

    if (body.bytes < n) return (struct registered){.name = function->name}; /* a damaged snapshot */
    return (struct registered){
        .flags = (unsigned char)*body.at & ((1u << FUNCTIONS_FLAGS) - 1),
        .name = slice_of(body.at + 1, n - 1),
        .description = slice_of((unsigned char)*body.at & FUNCTIONS_DESCRIBED ? body.at + n : NULL,
                                body.bytes - n)};
}

/* ---- redis.register_function: its upvalue is the table --------------------------------------- */

enum { AT_NAME = 1, AT_CALLBACK, AT_DESCRIPTION, AT_FLAGS, AT_NAMED };

static unsigned functions_parse_flags(lua_State *lua)
{
    unsigned flags = 0;

    for (int i = 1; lua_rawgeti(lua, AT_FLAGS, i), !lua_isnil(lua, -1); lua_pop(lua, 1), i++) {
        struct slice word = lua_isstring(lua, -1) ? library_string(lua, -1) : slice_of("", 0);
        unsigned bit = 0;

        while (bit < FUNCTIONS_FLAGS && !slice_is(word, functions_flags[bit])) bit++;
        if (bit == FUNCTIONS_FLAGS) api_raise(lua, "unknown flag given");
        engine_charge(engine_of(lua), 10);
        flags |= 1u << bit;
    }
    return flags;
}

/* functions_spread - the one table of named arguments becomes the places of the enum. */
static void functions_spread(lua_State *lua)
{
    static const struct {
        const char *name, *complaint;
        int type;
    } places[AT_NAMED] = {
        [AT_NAME] = {"function_name", "function_name argument given to " WHO " must be a string",
                     LUA_TSTRING},
        [AT_CALLBACK] = {"callback", "callback argument given to " WHO " must be a function",
                         LUA_TFUNCTION},
        [AT_DESCRIPTION] = {"description", "description argument given to " WHO " must be a string",
                            LUA_TSTRING},
        [AT_FLAGS] = {"flags",
                      "flags argument to " WHO " must be a table representing function flags",
                      LUA_TTABLE}};

    if (!lua_istable(lua, 1))
        api_raise(lua, "calling " WHO " with a single argument is only applicable to Lua table "
                       "(representing named arguments).");
    lua_settop(lua, AT_NAMED);
    lua_pushvalue(lua, 1);
    lua_replace(lua, AT_NAMED);
    lua_pushnil(lua);
    lua_replace(lua, AT_NAME);
    for (lua_pushnil(lua); lua_next(lua, AT_NAMED);) {
        int at = AT_NAME;

        if (lua_type(lua, -2) != LUA_TSTRING) api_raise(lua, "unknown argument given to " WHO);
        while (at < AT_NAMED && !slice_is(library_string(lua, -2), places[at].name)) at++;
        if (at == AT_NAMED) api_raise(lua, "unknown argument given to " WHO);
        else if (places[at].type == LUA_TSTRING ? !lua_isstring(lua, -1)
                                                : lua_type(lua, -1) != places[at].type)
            api_raise(lua, places[at].complaint);
        lua_replace(lua, at);
    }
    if (lua_isnil(lua, AT_NAME)) api_raise(lua, WHO " must get a function name argument");
    if (lua_isnil(lua, AT_CALLBACK)) api_raise(lua, WHO " must get a callback argument");
}

static void functions_append(lua_State *lua, int table)
{
    lua_rawseti(lua, table, (int)lua_objlen(lua, table) + 1);
}

static int functions_register(lua_State *lua)
{
    const int table = lua_upvalueindex(1), n = lua_gettop(lua);
    char lower[FUNCTIONS_NAME_MAX];

    if (!engine_of(lua)->run.is_loading)
        return api_raise(lua, WHO " can only be called on FUNCTION LOAD command");
    if (n < 1 || n > 2) return api_raise(lua, "wrong number of arguments to " WHO);
    if (n == 1) functions_spread(lua);
    if (!lua_isstring(lua, AT_NAME))
        return api_raise(lua, "first argument to " WHO " must be a string");
    if (!lua_isfunction(lua, AT_CALLBACK))
        return api_raise(lua, "second argument to " WHO " must be a function");
    lua_settop(lua, AT_FLAGS);
    const struct slice name = library_string(lua, AT_NAME);
    bool is_described = !lua_isnil(lua, AT_DESCRIPTION);
    char flags = (char)((lua_isnil(lua, AT_FLAGS) ? 0 : functions_parse_flags(lua)) |
                        (is_described ? FUNCTIONS_DESCRIBED : 0));

    engine_charge(engine_of(lua), REGISTER_STEPS + name.bytes);
    if (!functions_is_name(name)) return api_raise(lua, FUNCTIONS_BAD_NAME);
    lua_pushlstring(lua, functions_lower(name, lower).at, name.bytes);
    lua_pushvalue(lua, -1);
    lua_rawget(lua, table);
    if (!lua_isnil(lua, -1)) return api_raise(lua, "Function already exists in the library");
    lua_pushlstring(lua, &flags, 1);
    lua_pushvalue(lua, AT_NAME);
    if (is_described) lua_pushvalue(lua, AT_DESCRIPTION);
    lua_concat(lua, 2 + is_described);
    lua_pushvalue(lua, -3); /* the name in lower case, nil, the body, that name */
    lua_pushvalue(lua, -1);
    functions_append(lua, table);
    lua_pushvalue(lua, AT_CALLBACK);
    lua_rawset(lua, table);
    functions_append(lua, table);
    return 0;
}

/* ---- loading --------------------------------------------------------------------------------- */

/* functions_swap_globals - the table on top and the one behind _G change places. */
static void functions_swap_globals(lua_State *lua)
{
    lua_getmetatable(lua, LUA_GLOBALSINDEX);
    lua_getfield(lua, -1, "__index");
    lua_insert(lua, -3);
    lua_insert(lua, -2);
    lua_setfield(lua, -2, "__index");
    lua_pop(lua, 1);
}

/* functions_push_globals - all that a library sees while it is loaded: no data, time or chance. */
static void functions_push_globals(lua_State *lua, int table)
{
    lua_newtable(lua);
    sandbox_forbid_unknown(lua, lua_gettop(lua));
    lua_newtable(lua);
    api_open_loading(lua);
    lua_pushvalue(lua, table);
    lua_pushcclosure(lua, functions_register, 1);
    lua_setfield(lua, -2, "register_function");
    sandbox_forbid_unknown(lua, lua_gettop(lua));
    sandbox_protect(lua);
    lua_pushvalue(lua, -1);
    lua_setfield(lua, -3, "server");
    lua_setfield(lua, -2, "redis");
}

bool functions_load(lua_State *lua)
{
    const int table = lua_gettop(lua);

    lua_newtable(lua);
    lua_insert(lua, table);
    functions_push_globals(lua, table);
    functions_swap_globals(lua);
    lua_insert(lua, -2);
    if (lua_pcall(lua, 0, 0, 0) != 0) return false;
    lua_pushnil(lua); /* a function has them as its arguments */
    lua_setfield(lua, -2, "KEYS");
    lua_pushnil(lua);
    lua_setfield(lua, -2, "ARGV");
    functions_swap_globals(lua);
    lua_settop(lua, table);
    return true;
}

bool functions_list(lua_State *lua, struct call *call, struct catalog *to)
{
    const int table = lua_gettop(lua), n = (int)lua_objlen(lua, table);

    if (n == 0) call_error(call, "No functions registered");
    for (int i = 1; i < n; i += 2, lua_settop(lua, table)) {
        lua_rawgeti(lua, table, i);
        lua_rawgeti(lua, table, i + 1);
        const struct slice name = library_string(lua, -2), body = library_string(lua, -1);

        if (catalog_find(to, CATALOG_FUNCTION, name) != NULL) {
            call_error(call, "Function %.*s already exists", (int)name.bytes, body.at + 1);
            return false;
        }
        int rc = catalog_add(to, CATALOG_FUNCTION, name, body);

        if (rc == 0) continue;
        functions_failed(call, rc);
        return false;
    }
    return n > 0;
}

void functions_failed(struct call *call, int rc)
{
    if (rc != LOOM_E_LIMIT) call_failed(call, rc);
    else
        call_error(call, "libraries may have %u MiB together: delete some",
                   CATALOG_BYTES_MAX >> 20);
}
