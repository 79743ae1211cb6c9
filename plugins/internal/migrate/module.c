/* This file registers the MIGRATE command with the server. */
#include "core/server/module.h"

#include "plugins/internal/migrate/migration.h"

const struct module migrate_module = {
    .name = "migrate",
    .commands = (const struct command *const[]){migrate_commands, NULL},
};
