/* modules_commands.c - the modules that stand on the public door, loomcache/command.h. */
#include "core/command/door.h"

extern const struct loom_command_ops bitmaps_commands;
extern const struct loom_command_ops hashes_commands;
extern const struct loom_command_ops hyperloglog_commands;
extern const struct loom_command_ops lists_commands;
extern const struct loom_command_ops lua_commands;
extern const struct loom_command_ops sets_commands;
extern const struct loom_command_ops sorted_sets_commands;
extern const struct loom_command_ops streams_commands;
extern const struct loom_command_ops strings_commands;

const struct loom_command_ops *const modules_commands[] = {
    &strings_commands,     &bitmaps_commands,
    &hashes_commands,      &hyperloglog_commands,
    &lists_commands,       &sets_commands,
    &sorted_sets_commands, &streams_commands,
    &lua_commands,         NULL,
};
