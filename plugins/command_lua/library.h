/* library.h - what a script finds in its globals.  All of it runs under an engine (engine.h): it is
 * deterministic, owns no memory, and charges steps for work that grows with its arguments. */
#ifndef PLUGINS_COMMAND_LUA_LIBRARY_H
#define PLUGINS_COMMAND_LUA_LIBRARY_H

#include <math.h>
#include <stdio.h>

#include "plugins/command_lua/engine.h"

/* sandbox_open - all libraries, into a new state.  Pushes the table behind the read-only _G. */
void sandbox_open(lua_State *lua);
/* sandbox_protect - the table on top gives way to its read-only view. */
void sandbox_protect(lua_State *lua);
/* sandbox_forbid_unknown - to read what this table lacks is an error. */
void sandbox_forbid_unknown(lua_State *lua, int table);
/* sandbox_load - as luaL_loadbuffer(), of source text alone. */
int sandbox_load(lua_State *lua, struct loom_span code, const char *name);

/* Each adds to the table on top of the stack. */
void api_open(lua_State *lua);         /* redis, server */
void api_open_loading(lua_State *lua); /* of that, what a library may use while it is loaded */
void pattern_open(lua_State *lua);     /* string.find, match, gmatch, gsub */
void json_open(lua_State *lua);        /* cjson */
void msgpack_open(lua_State *lua);     /* cmsgpack */
void packing_open(lua_State *lua);     /* struct */
void bitop_open(lua_State *lua);       /* bit */

#define API_SHA1_BYTES 41u
/* api_sha1 - in hex, and a zero.  false: the library has failed. */
bool api_sha1(struct loom_span text, char ret[API_SHA1_BYTES]);
/* api_raise - as an error of redis.call; it does not return. */
int api_raise(lua_State *lua, const char *text);

/* dispatch_command - run the command whose words are the stack, and push its reply.  false: that is
 * an error, as a table. */
bool dispatch_command(lua_State *lua);
/* dispatch_would_allow - are those words within the rights of the script's caller? */
bool dispatch_would_allow(lua_State *lua);

static inline struct loom_span library_string(lua_State *lua, int arg)
{
    struct loom_span text;

    text.at = luaL_checklstring(lua, arg, &text.bytes);
    return text;
}

/* library_integer - cut off, and alike on every processor where C leaves it open. */
static inline int64_t library_integer(double x)
{
    return fabs(x) < 0x1p63 ? (int64_t)x : INT64_MIN;
}

#endif
