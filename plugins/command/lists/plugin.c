/* This file defines the entry point of command_lists.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops lists_commands;

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES(LOOM_KIND_COMMAND, "lists", "Lists, with blocking pops.",
                          &lists_commands))
