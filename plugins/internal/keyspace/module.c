/* This file registers the keyspace commands. It is the only file of the plugin that depends on
 * core/server. */
#include "core/server/module.h"

#include "core/server/server.h"
#include "plugins/internal/keyspace/keyspace.h"

extern const struct module keyspace_module;

static int keyspace_module_prepare(struct server *server, struct error *error)
{
    const struct config_key *key = config_find(server->config, "launcher.lacks_databases");

    (void)error;
    keyspace_lacks_databases = key != NULL && key->value.as.boolean;
    return 0;
}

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
    .start = {[MODULE_PREPARE] = keyspace_module_prepare},
    .tick = keyspace_module_tick,
};
