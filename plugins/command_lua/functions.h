/* functions.h - the functions that a library registers while it is loaded.  Under an engine.
 *
 * They are one table, which stays in the library's image: callbacks by their names in lower case,
 * and in its array part each such name and a string about it:
 *
 *   u8 flags, and whether it is described | name as it was given | description
 */
#ifndef PLUGINS_COMMAND_LUA_FUNCTIONS_H
#define PLUGINS_COMMAND_LUA_FUNCTIONS_H

#include "plugins/command_lua/engine.h"

/* functions_load - run the library on top of the stack, which gives way to the table; false: to its
 * error. */
bool functions_load(lua_State *lua);
/* functions_list - tell the host that table's functions.  false: the reply says why not. */
bool functions_list(lua_State *lua);

#endif
