/* This file implements redis.call(). It converts the Lua stack to a command's arguments, runs the
 * command, and converts the reply to a Lua value. */
#include "plugins/command/common/score.h"
#include "plugins/command/lua/convert.h"
#include "plugins/command/lua/library.h"

/* The host is also polled after this many commands. The ticker misses the time in which commands
 * wait for a disk, and a simulation needs polls that do not depend on a real clock. */
#define POLL_COMMANDS 64u

static void dispatch_push_digits(lua_State *lua, double x)
{
    char text[SCORE_TEXT_BYTES];

    if (isnan(x)) {
        lua_pushstring(lua, signbit(x) ? "-nan" : "nan");
    } else {
        const struct loom_slice digits = score_to_text(text, x == 0 ? 0 : x);

        lua_pushlstring(lua, digits.data, digits.len);
    }
}

/* dispatch_parse() fills e->argv with pointers to the values on the stack, which must stay there.
 * It returns NULL on success. Otherwise it returns an error message and sets *ret_argc to 0. */
static const char *dispatch_parse(lua_State *lua, struct engine *e, uint32_t *ret_argc)
{
    const int n = lua_gettop(lua);

    *ret_argc = 0;
    if (n > LOOM_SCRIPT_ARGS) return "Too many arguments for a command from script";
    for (int i = 1; i <= n; i++) {
        if (lua_type(lua, i) == LUA_TNUMBER) {
            dispatch_push_digits(lua, lua_tonumber(lua, i));
            lua_replace(lua, i);
        }
        e->argv[i - 1].data = lua_tolstring(lua, i, &e->argv[i - 1].len);
        if (e->argv[i - 1].data == NULL) return "Command arguments must be strings or integers";
    }
    *ret_argc = (uint32_t)n;
    return NULL;
}

bool dispatch_would_allow(lua_State *lua)
{
    struct engine *e = engine_of(lua);
    uint32_t argc;

    if (!e->run.script->is_restricted) return true;
    dispatch_parse(lua, e, &argc);
    engine_leave_lua(e);
    int rc = e->run.script->acl_check(e->run.script, argc, e->argv);

    engine_enter_lua(e);
    if (rc < 0) engine_abort(e, ENGINE_CANCELLED);
    return rc;
}

/* dispatch_push_refusal() pushes the error for a refused command, with Redis' text. An ACL denial
 * of a SORT pattern gets no "ACL failure" prefix, because in Redis SORT itself reports it. */
static void dispatch_push_refusal(lua_State *lua, const char *reason, bool is_denied)
{
    if (is_denied)
        reason = lua_pushfstring(
            lua, "%s%s", strstr(reason, " of SORT ") ? "" : "ACL failure in script: ", reason);
    lua_pushfstring(lua, "ERR %s", reason);
    convert_wrap(lua, NAME_ERR);
}

bool dispatch_command(lua_State *lua)
{
    struct engine *e = engine_of(lua);
    struct loom_slice reply;
    uint32_t argc;

    if (++e->run.n_commands % POLL_COMMANDS == 0) engine_poll(e);
    const char *error = dispatch_parse(lua, e, &argc);

    engine_leave_lua(e);
    /* Call run() even if parsing failed, so that the host counts the failed call. */
    int rc = e->run.script->call(e->run.script, argc, e->argv, e->run.resp3, &reply);

    engine_enter_lua(e);
    if (rc == LOOM_E_CANCELLED) engine_unwind(lua);
    if (rc != 0) {
        dispatch_push_refusal(lua, error != NULL ? error : reply.data, rc == LOOM_E_DENIED);
        return false;
    }
    const bool good = *reply.data != LOOM_REPLY_SIMPLE_ERROR;

    lua_settop(lua, 0);
    convert_from_reply(lua, &reply);
    return good;
}
