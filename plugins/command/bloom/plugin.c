/* This file defines the entry point of command_bloom.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops bloom_commands;

#ifndef LOOM_VERSION /* This plugin also builds outside the source tree. */
#define LOOM_VERSION "unknown"
#endif

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_COMMANDS("bloom", "Scalable Bloom filters: BF.ADD, BF.EXISTS and others.",
                                   &bloom_commands))
