/* This header handles the functions that a library registers during FUNCTION LOAD. Its functions
 * must be called while an engine runs a script (see engine.h).
 *
 * The registered functions are kept in one Lua table in the library's image. The table maps each
 * lower-case name to its callback. Its array part holds, for each function, the lower-case name
 * followed by a string with this layout:
 *
 *   1 byte of flags, including "has a description" | name as registered | description */
#ifndef PLUGINS_COMMAND_LUA_FUNCTIONS_H
#define PLUGINS_COMMAND_LUA_FUNCTIONS_H

#include "plugins/command_lua/engine.h"

/* functions_load() runs the compiled library on top of the stack, and replaces it with the table of
 * its functions. On failure it returns false and leaves the error on top of the stack. */
bool functions_load(lua_State *lua);
/* functions_list() reports each function in the table on top of the stack to the host. It returns
 * false after an error reply. */
bool functions_list(lua_State *lua);

#endif
