/* This file defines the entry point of command_lua.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops lua_commands;

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES(LOOM_KIND_COMMAND, "lua", "The Lua language for EVAL and FUNCTION.",
                          &lua_commands))
