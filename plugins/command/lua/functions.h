/* This header handles the functions that a library registers. Its functions must be called while an
 * engine runs a script (see engine.h).
 *
 * Every FCALL runs the library's top-level code again, so that the library's local variables carry
 * nothing from one call to the next. It keeps only the function that was called.
 *
 * FUNCTION LOAD collects all functions in one Lua table. The table maps each lower-case name to its
 * callback. Its array part holds, for each function, the lower-case name followed by a string with
 * this layout:
 *
 *   1 byte of flags, including "has a description" | name as registered | description */
#ifndef PLUGINS_COMMAND_LUA_FUNCTIONS_H
#define PLUGINS_COMMAND_LUA_FUNCTIONS_H

#include "plugins/command/lua/engine.h"

/* functions_push_globals() pushes the globals that a library sees while it is loaded. They give no
 * access to data, time or random numbers. */
void functions_push_globals(lua_State *lua);
/* functions_load() runs the compiled library on top of the stack. It replaces the library with the
 * table of its functions if the run only compiles, and otherwise with the function to call. On
 * failure it returns false and leaves the error on top of the stack. */
bool functions_load(lua_State *lua);
/* functions_list() reports each function in the table on top of the stack to the host. It returns
 * false after an error reply. */
bool functions_list(lua_State *lua);

#endif
