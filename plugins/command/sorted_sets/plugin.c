/* This file defines the entry point of command_sorted_sets.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops sorted_sets_commands;

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES(LOOM_KIND_COMMAND, "sorted_sets", "Sorted sets and geospatial indexes.",
                          &sorted_sets_commands))
