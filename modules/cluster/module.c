/* module.c - what the module "cluster" hands to the server. */
#include "core/server/module.h"

#include "core/server/server.h"
#include "modules/cluster/options.h"

const struct module cluster_module = {
    .name = "cluster",
    .options = &cluster_options,
    .commands = (const struct command *const[]){command_rows_cluster, NULL},
};
