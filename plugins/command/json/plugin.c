/* This file defines the entry point of command_json.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops doc_commands;

#ifndef LOOM_VERSION /* This plugin also builds outside the source tree. */
#define LOOM_VERSION "unknown"
#endif

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_COMMANDS("json", "JSON documents: JSON.SET, JSON.GET and others.",
                                   &doc_commands))
