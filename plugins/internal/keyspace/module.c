/* This file registers the keyspace commands. It is the only file of the plugin that depends on
 * core/server. */
#include "core/server/module.h"

#include "core/server/server.h"
#include "plugins/internal/keyspace/keyspace.h"

extern const struct module keyspace_module;

static void keyspace_module_tick(struct server *server, uint64_t every_ms)
{
    restoring_tick(module_state(server, &keyspace_module), server->store, every_ms);
}

const struct module keyspace_module = {
    .name = "keyspace",
    .commands = (const struct command *const[]){keyspace_key_commands, keyspace_expire_commands,
                                                keyspace_scan_commands, keyspace_dump_commands,
                                                keyspace_object_commands,
                                                keyspace_restoring_commands, NULL},
    .state_bytes = sizeof(struct restoring),
    .tick = keyspace_module_tick,
};
