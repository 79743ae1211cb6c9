/* This file defines the entry point of command_hyperloglog.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops hyperloglog_commands;

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES(LOOM_KIND_COMMAND, "hyperloglog",
                          "HyperLogLog cardinality estimates: PFADD, PFCOUNT and PFMERGE.",
                          &hyperloglog_commands))
