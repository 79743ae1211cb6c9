/* This file defines the entry point of command_bloom.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops bloom_commands;

LOOM_PLUGIN("LoomCache", "1.0.0", "Apache-2.0",
            LOOM_PROVIDES_COMMANDS("bloom", "Scalable Bloom filters: BF.ADD, BF.EXISTS and others.",
                                   &bloom_commands))
