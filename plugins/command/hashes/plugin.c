/* This file defines the entry point of command_hashes.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops hashes_commands;

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES(LOOM_KIND_COMMAND, "hashes",
                          "Hashes, with an optional expiry for each field.", &hashes_commands))
