/* These functions convert RESP replies to Lua values and back, by Redis' rules. They must be called
 * while an engine runs a script (see engine.h). */
#ifndef PLUGINS_COMMAND_LUA_CONVERT_H
#define PLUGINS_COMMAND_LUA_CONVERT_H

#include "plugins/command/lua/engine.h"

/* convert_from_reply() pushes the value at the start of *reply onto the Lua stack, and advances
 * *reply past it. The input must be a complete reply from one of the server's own commands. */
void convert_from_reply(lua_State *lua, struct loom_slice *reply);
/* convert_wrap() replaces the value on top of the stack with the table {name = value}. */
void convert_wrap(lua_State *lua, enum engine_name name);

/* convert_to_reply() pops a value and sends it as one reply. It calls no metamethods. */
void convert_to_reply(lua_State *lua);
/* convert_line() pops a string and sends it as a single-line reply of the given kind. CR and LF are
 * replaced with spaces. */
void convert_line(lua_State *lua, enum loom_reply kind);
/* convert_field() checks whether the value on top of the stack is a table with a field of this name
 * and Lua type. If so, it pushes the field's value and returns true. */
bool convert_field(lua_State *lua, enum engine_name name, int type);

#endif
