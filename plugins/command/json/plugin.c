/* This file defines the entry point of command_json.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops doc_commands;

LOOM_PLUGIN("LoomCache", "1.0.0", "Apache-2.0",
            LOOM_PROVIDES_COMMANDS("json", "JSON documents: JSON.SET, JSON.GET and others.",
                                   &doc_commands))
