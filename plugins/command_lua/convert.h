/* convert.h - replies as Lua's values and back, by Redis' rules.  Under an engine (engine.h). */
#ifndef PLUGINS_COMMAND_LUA_CONVERT_H
#define PLUGINS_COMMAND_LUA_CONVERT_H

#include "plugins/command_lua/engine.h"

/* convert_from_reply - push the value that *said begins with, and step over it.  It is a whole
 * reply of one of our commands. */
void convert_from_reply(lua_State *lua, struct loom_span *said);
/* convert_wrap - the value on top becomes {name = value}. */
void convert_wrap(lua_State *lua, const char *name);

/* convert_to_reply - pop a value, and write one reply.  No metamethod is called. */
void convert_to_reply(lua_State *lua);
/* convert_line - pop a string, and write it as a line of this kind. */
void convert_line(lua_State *lua, enum loom_reply kind);
/* convert_field - if the value on top is a table with such a field, push that. */
bool convert_field(lua_State *lua, const char *name, int type);

#endif
