/* modules.c - the modules of the program loomcache. */
#include "core/server/module.h"

extern const struct module admin_module, observe_module, durable_module, cluster_module;
extern const struct module pubsub_module, scripting_module, sort_module, migrate_module;
extern const struct module acl_module, admin_socket_module, audit_module, tracking_module;
extern const struct module tiering_module, tls_module, keyspace_module;

/* They start in this order and close in reverse: audit hears all others, cluster stands on
 * durable, and tiering holds a command back before pubsub and tracking have seen it.  tls is
 * first, so that its certificates outlive all their users. */
const struct module *const modules[] = {
    &tls_module,     &audit_module,    &keyspace_module,     &admin_module,
    &acl_module,     &durable_module,  &cluster_module,      &tiering_module,
    &pubsub_module,  &tracking_module, &scripting_module,    &sort_module,
    &migrate_module, &observe_module,  &admin_socket_module, NULL,
};
