/* module.c - what the module "observe" hands to the server. */
#include "core/server/module.h"

#include "core/server/server.h"
#include "modules/observe/options.h"

const struct module observe_module = {
    .name = "observe",
    .options = &observe_options,
    .commands = (const struct command *const[]){NULL},
};
