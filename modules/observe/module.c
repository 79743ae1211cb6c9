/* module.c - what the module "observe" hands to the server. */
#include "core/server/module.h"

#include "core/server/server.h"

const struct module observe_module = {
    .name = "observe",
    .commands = (const struct command *const[]){NULL},
};
