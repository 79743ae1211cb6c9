/* This file defines the entry point of command_streams.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops streams_commands;

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES(LOOM_KIND_COMMAND, "streams", "Streams and consumer groups.",
                          &streams_commands))
