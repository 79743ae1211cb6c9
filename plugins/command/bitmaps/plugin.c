/* This file defines the entry point of command_bitmaps.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops bitmaps_commands;

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES(LOOM_KIND_COMMAND, "bitmaps",
                          "Bit operations on strings: SETBIT, BITCOUNT, BITOP and BITFIELD.",
                          &bitmaps_commands))
