/* This file implements the Lua table that scripts access as `redis` or `server`. */
#include <openssl/sha.h>

#include "plugins/command/lua/convert.h"
#include "plugins/command/lua/library.h"

/* Scripts see this as the Redis version. */
#define VERSION_TEXT "7.2.4"
#define VERSION_NUMBER 0x070204

enum { LEVEL_DEBUG, LEVEL_VERBOSE, LEVEL_NOTICE, LEVEL_WARNING };
enum { REPL_NONE, REPL_AOF, REPL_REPLICA, REPL_ALL };

static int api_error_table(lua_State *lua, const char *text)
{
    lua_pushfstring(lua, "ERR %s", text);
    convert_wrap(lua, NAME_ERR);
    return 1;
}

int api_raise(lua_State *lua, const char *text)
{
    api_error_table(lua, text);
    return lua_error(lua);
}

static int api_call(lua_State *lua) { return dispatch_command(lua) ? 1 : lua_error(lua); }

static int api_pcall(lua_State *lua)
{
    dispatch_command(lua);
    return 1;
}

bool api_sha1(struct loom_slice text, char ret[API_SHA1_BYTES])
{
    unsigned char digest[SHA_DIGEST_LENGTH];

    if (SHA1((const unsigned char *)text.data, text.len, digest) == NULL) return false;
    for (size_t i = 0; i < sizeof digest; i++) snprintf(ret + 2 * i, 3, "%02x", digest[i]);
    return true;
}

static int api_sha1hex(lua_State *lua)
{
    struct engine *e = engine_of(lua);
    char sha[API_SHA1_BYTES];
    struct loom_slice text;

    if (lua_gettop(lua) != 1) return api_raise(lua, "wrong number of arguments");
    text.data = lua_tolstring(lua, 1, &text.len);
    engine_leave_lua(e);
    if (!api_sha1(text, sha)) engine_abort(e, ENGINE_NOMEM);
    engine_enter_lua(e);
    lua_pushstring(lua, sha);
    return 1;
}

static bool api_has_one_string(lua_State *lua)
{
    return lua_gettop(lua) == 1 && lua_type(lua, 1) == LUA_TSTRING;
}

static int api_status_reply(lua_State *lua)
{
    if (!api_has_one_string(lua)) return api_error_table(lua, "wrong number or type of arguments");
    convert_wrap(lua, NAME_OK);
    return 1;
}

/* api_error_reply() implements redis.error_reply(). If the text has several words, the first is the
 * error code. Otherwise ERR is prepended. */
static int api_error_reply(lua_State *lua)
{
    if (!api_has_one_string(lua)) return api_error_table(lua, "wrong number or type of arguments");
    const char *text = lua_tostring(lua, 1);

    if (*text == '-') text++;
    size_t bytes = strlen(text);

    while (bytes > 0 && (text[bytes - 1] == '\r' || text[bytes - 1] == '\n')) bytes--;
    lua_pushlstring(lua, text, bytes);
    if (strchr(text, ' ') == NULL) return api_error_table(lua, lua_tostring(lua, -1));
    convert_wrap(lua, NAME_ERR);
    return 1;
}

static int api_setresp(lua_State *lua)
{
    double proto = lua_tonumber(lua, 1);

    if (lua_gettop(lua) != 1) return api_raise(lua, "server.setresp() requires one argument.");
    if (proto != 2 && proto != 3) return api_raise(lua, "RESP version must be 2 or 3.");
    engine_of(lua)->run.resp3 = proto == 3;
    return 0;
}

/* api_log() implements redis.log(). It logs nothing while an engine loads a library in order to
 * run one of its functions. */
static int api_log(lua_State *lua)
{
    struct engine *e = engine_of(lua);
    const struct run *run = &e->run;
    double level = lua_tonumber(lua, 1);
    char line[512] = "";
    size_t used = 0;

    if (lua_gettop(lua) < 2) return api_raise(lua, "server.log() requires two arguments or more.");
    if (!lua_isnumber(lua, 1))
        return api_raise(lua, "First argument must be a number (log level).");
    if (!(level >= LEVEL_DEBUG && level <= LEVEL_WARNING))
        return api_raise(lua, "Invalid log level.");
    for (int i = 2; i <= lua_gettop(lua) && used < sizeof line; i++)
        if (lua_isstring(lua, i))
            used += (size_t)snprintf(line + used, sizeof line - used, "%s%.500s", i > 2 ? " " : "",
                                     lua_tostring(lua, i));
    for (char *at = line; *at != '\0'; at++)
        if ((unsigned char)*at < ' ') *at = ' ';
    if (run->is_loading && !run->only_compiles) return 0;
    engine_leave_lua(e);
    run->script->log(run->script,
                     level >= LEVEL_WARNING  ? LOOM_LOG_WARN
                     : level >= LEVEL_NOTICE ? LOOM_LOG_INFO
                                             : LOOM_LOG_DEBUG,
                     line);
    engine_enter_lua(e);
    return 0;
}

static int api_replicate_commands(lua_State *lua)
{
    lua_pushboolean(lua, true);
    return 1;
}

/* redis.breakpoint() and redis.debug() do nothing, as in Redis without a debugger. */
static int api_breakpoint(lua_State *lua)
{
    lua_pushboolean(lua, false);
    return 1;
}

static int api_debug(lua_State *lua)
{
    (void)lua;
    return 0;
}

/* api_set_repl() validates its argument but has no effect, because all writes are
 * replicated. */
static int api_set_repl(lua_State *lua)
{
    double flags = lua_tonumber(lua, 1);

    if (lua_gettop(lua) != 1) return api_raise(lua, "server.set_repl() requires one argument.");
    if (flags >= REPL_NONE && flags <= REPL_ALL) return 0;
    return api_raise(lua, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or "
                          "REPL_NONE.");
}

static int api_acl_check_cmd(lua_State *lua)
{
    struct engine *e = engine_of(lua);

    if (lua_gettop(lua) == 0)
        return api_raise(lua, "Please specify at least one argument for this call");
    const struct loom_slice name = library_string(lua, 1);

    engine_leave_lua(e);
    const bool exists = e->run.script->command_exists(e->run.script, name);

    engine_enter_lua(e);
    if (!exists) return api_raise(lua, "Invalid command passed to server.acl_check_cmd()");
    lua_pushboolean(lua, dispatch_would_allow(lua));
    return 1;
}

static void api_add_constants(lua_State *lua)
{
    static const struct {
        const char *name;
        int value;
    } numbers[] = {{"LOG_DEBUG", LEVEL_DEBUG},   {"LOG_VERBOSE", LEVEL_VERBOSE},
                   {"LOG_NOTICE", LEVEL_NOTICE}, {"LOG_WARNING", LEVEL_WARNING},
                   {"REPL_NONE", REPL_NONE},     {"REPL_AOF", REPL_AOF},
                   {"REPL_SLAVE", REPL_REPLICA}, {"REPL_REPLICA", REPL_REPLICA},
                   {"REPL_ALL", REPL_ALL},       {"REDIS_VERSION_NUM", VERSION_NUMBER}};

    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        lua_pushinteger(lua, numbers[i].value);
        lua_setfield(lua, -2, numbers[i].name);
    }
    lua_pushliteral(lua, VERSION_TEXT);
    lua_setfield(lua, -2, "REDIS_VERSION");
}

void api_open(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"call", api_call},
                                         {"pcall", api_pcall},
                                         {"sha1hex", api_sha1hex},
                                         {"status_reply", api_status_reply},
                                         {"error_reply", api_error_reply},
                                         {"setresp", api_setresp},
                                         {"log", api_log},
                                         {"replicate_commands", api_replicate_commands},
                                         {"breakpoint", api_breakpoint},
                                         {"debug", api_debug},
                                         {"set_repl", api_set_repl},
                                         {"acl_check_cmd", api_acl_check_cmd},
                                         {0}};

    luaL_register(lua, NULL, functions);
    api_add_constants(lua);
}

void api_open_loading(lua_State *lua)
{
    lua_pushcfunction(lua, api_log);
    lua_setfield(lua, -2, "log");
    api_add_constants(lua);
}
