/* modules_commands.c - the modules that stand on the public door, loomcache/command.h. */
#include "core/command/door.h"

const struct loom_command_ops *const modules_commands[] = {
    NULL,
};
