/* This header declares the libraries that are available to scripts. All of this code runs under an
 * engine (see engine.h), so it must own no memory, and must call engine_check() in every loop that
 * may take long. */
#ifndef PLUGINS_COMMAND_LUA_LIBRARY_H
#define PLUGINS_COMMAND_LUA_LIBRARY_H

#include <math.h>

#include "plugins/command/lua/engine.h"

/* sandbox_open() loads all libraries into a new Lua state. It pushes the real table of globals,
 * which backs the read-only _G. */
void sandbox_open(lua_State *lua);
/* sandbox_protect() replaces the table on top of the stack with a read-only view of it. */
void sandbox_protect(lua_State *lua);
/* sandbox_forbid_unknown() makes it an error to read a missing field of the table at this stack
 * index. */
void sandbox_forbid_unknown(lua_State *lua, int table);
/* compile_text() works like luaL_loadbuffer(), but rejects bytecode and huge texts, and can be
 * interrupted. */
int compile_text(lua_State *lua, struct loom_slice code, const char *name);

/* Each of these functions adds a library's functions to the table on top of the stack. */
void api_open(lua_State *lua); /* Adds the `redis` (or `server`) API. */
/* Adds the subset of that API that is available while a function library is loaded. */
void api_open_loading(lua_State *lua);
void pattern_open(lua_State *lua); /* Adds string.find, match, gmatch and gsub. */
void bitwise_open(lua_State *lua); /* Adds `bit`. */
void json_open(lua_State *lua);    /* Adds `cjson`. */
void msgpack_open(lua_State *lua); /* Adds `cmsgpack`. */
void packing_open(lua_State *lua); /* Adds `struct`. */

/* json_push_settings() pushes a userdata that holds the default struct json_settings. */
void json_push_settings(lua_State *lua);

#define API_SHA1_BYTES 41u
/* api_sha1() writes the SHA-1 of text as a NUL-terminated hex string. It returns false if OpenSSL
 * fails. */
bool api_sha1(struct loom_slice text, char ret[API_SHA1_BYTES]);
/* api_raise() raises a Lua error in the same form as an error from redis.call(). It does not
 * return. */
int api_raise(lua_State *lua, const char *text);

/* dispatch_command() runs the command that the values on the stack form, and pushes its reply. It
 * returns false if the pushed value is an error table. */
bool dispatch_command(lua_State *lua);
/* dispatch_would_allow() returns true if the script's user has the ACL permissions for the command
 * that the values on the stack form. */
bool dispatch_would_allow(lua_State *lua);

static inline struct loom_slice library_string(lua_State *lua, int arg)
{
    struct loom_slice text;

    text.data = luaL_checklstring(lua, arg, &text.len);
    return text;
}

/* library_set_version() sets _NAME and _VERSION in the table on top of the stack. */
static inline void library_set_version(lua_State *lua, const char *name, const char *version)
{
    lua_pushstring(lua, name);
    lua_setfield(lua, -2, "_NAME");
    lua_pushstring(lua, version);
    lua_setfield(lua, -2, "_VERSION");
}

/* library_integer() truncates x to an integer. For NaN and out-of-range values, where C leaves the
 * result undefined, it returns INT64_MIN on every processor. */
static inline int64_t library_integer(double x)
{
    return fabs(x) < 0x1p63 ? (int64_t)x : INT64_MIN;
}

#endif
