/* module.c - what the module "durable" hands to the server. */
#include "core/server/module.h"

#include "core/replica/state/dedup.h"
#include "core/server/server.h"

const struct module durable_module = {
    .name = "durable",
    .commands = (const struct command *const[]){command_rows_persistence, dedup_rows, NULL},
};
