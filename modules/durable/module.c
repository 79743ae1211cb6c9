/* module.c - what the module "durable" hands to the server. */
#include "core/server/module.h"

#include "core/replica/state/dedup.h"
#include "core/server/server.h"
#include "modules/durable/options.h"

const struct module durable_module = {
    .name = "durable",
    .options = &durable_options,
    .commands = (const struct command *const[]){command_rows_persistence, dedup_rows, NULL},
};
