/* This header handles the functions that a library registers. Its functions must be called while an
 * engine runs a script (see engine.h).
 *
 * An engine runs a library's top-level code at the first FCALL, and keeps the result. The library's
 * local variables and its cjson settings then last until any library is replaced or deleted, or
 * the engine's state is discarded.
 *
 * A loaded library is one Lua table, which maps each lower-case name to its callback, and 0 to the
 * cjson settings. Its array part holds, for each function, the lower-case name followed by a string
 * with this layout:
 *
 *   1 byte of flags, including "has a description" | name as registered | description */
#ifndef PLUGINS_COMMAND_LUA_FUNCTIONS_H
#define PLUGINS_COMMAND_LUA_FUNCTIONS_H

#include "plugins/command/lua/engine.h"

/* functions_push_globals() pushes the globals that a library sees while it is loaded. They give no
 * access to data, time or random numbers. */
void functions_push_globals(lua_State *lua);
/* functions_load() replaces the compiled library on top of the stack with the loaded library. On
 * failure it returns false and leaves the error on top of the stack. */
bool functions_load(lua_State *lua);
/* functions_select() pushes the function with this lower-case name from the loaded library on top
 * of the stack, and gives the run the library's cjson settings. */
void functions_select(lua_State *lua, struct loom_slice name);
/* functions_list() reports each function in the table on top of the stack to the host. It returns
 * false after an error reply. */
bool functions_list(lua_State *lua);

#endif
