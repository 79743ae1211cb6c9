/* This file defines the entry point of command_memcached.so. */
#include <loomcache/command.h>

extern const struct loom_command_ops memcached_commands;

#ifndef LOOM_VERSION /* This plugin also builds outside the source tree. */
#define LOOM_VERSION "unknown"
#endif

LOOM_PLUGIN("LoomCache", LOOM_VERSION, "Apache-2.0",
            LOOM_PROVIDES_COMMANDS("memcached",
                                   "The items of memcached, with flags and CAS: MC.GET and others.",
                                   &memcached_commands))
