/* This file defines the entry point of command_memcached.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops memcached_commands;

LOOM_PLUGIN("LoomCache", "1.0.0", "Apache-2.0",
            LOOM_PROVIDES_COMMANDS("memcached",
                                   "The items of memcached, with flags and CAS: MC.GET and others.",
                                   &memcached_commands))
