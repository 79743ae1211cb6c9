/* This file defines the entry point of command_sets.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops sets_commands;

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES(LOOM_KIND_COMMAND, "sets",
                          "Sets, with union, intersection and difference.", &sets_commands))
