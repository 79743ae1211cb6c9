/* This header is shared by the cjson encoder and decoder. Changes to the cjson settings last for
 * one script run. */
#ifndef PLUGINS_COMMAND_LUA_JSON_H
#define PLUGINS_COMMAND_LUA_JSON_H

#include "plugins/command/lua/library.h"

struct json_settings *json_settings_of(lua_State *lua);
int json_decode(lua_State *lua);

#endif
