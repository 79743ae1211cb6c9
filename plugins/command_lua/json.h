/* json.h - what the two halves of cjson share.  Its settings last for one run. */
#ifndef PLUGINS_COMMAND_LUA_JSON_H
#define PLUGINS_COMMAND_LUA_JSON_H

#include "plugins/command_lua/library.h"

#define JSON_VALUE_STEPS 20

struct json_settings *json_settings_of(lua_State *lua);
int json_decode(lua_State *lua);

#endif
