/* This file registers the keyspace commands. It is the only file of the plugin that depends on
 * core/server. */
#include "core/server/module.h"

#include "plugins/keyspace/keyspace.h"

const struct module keyspace_module = {
    .name = "keyspace",
    .commands =
        (const struct command *const[]){command_rows_keys, command_rows_expire, command_rows_scan,
                                        command_rows_dump, command_rows_object, NULL},
};
