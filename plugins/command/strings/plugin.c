/* This file defines the entry point of command_strings.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops strings_commands;

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES(LOOM_KIND_COMMAND, "strings",
                          "Strings and counters: GET, SET, INCR and related commands.",
                          &strings_commands))
