/* This file registers the keyspace commands. It is the only file of the plugin that depends on
 * core/server. */
#include "core/server/module.h"

#include "plugins/internal/keyspace/keyspace.h"

const struct module keyspace_module = {
    .name = "keyspace",
    .commands = (const struct command *const[]){keyspace_key_commands, keyspace_expire_commands,
                                                keyspace_scan_commands, keyspace_dump_commands,
                                                keyspace_object_commands, NULL},
};
