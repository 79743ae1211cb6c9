/* modules.c - the modules of the program loomcache. */
#include "core/server/module.h"

extern const struct module admin_module, observe_module, durable_module, cluster_module;
extern const struct module pubsub_module, scripting_module, sort_module, migrate_module;
extern const struct module tracking_module;

/* They start in this order and close in reverse: cluster stands on durable. */
const struct module *const modules[] = {
    &admin_module,     &durable_module, &cluster_module, &pubsub_module,  &tracking_module,
    &scripting_module, &sort_module,    &migrate_module, &observe_module, NULL,
};
