/* This file registers the admin plugin's commands and hooks with the server. */
#include "plugins/admin/admin.h"
#include "plugins/admin/healthcheck.h"
#include "plugins/admin/introspect.h"

const struct module admin_module = {
    .name = "admin",
    .commands = (const struct command *const[]){command_rows_connection, command_rows_server,
                                                command_rows_introspect, NULL},
    .state_bytes = sizeof(struct pause),
    .tick = pause_tick,
    .command_arrived = pause_lets_through,
    .document_commands = command_document,
    .healthcheck = healthcheck_run,
};
