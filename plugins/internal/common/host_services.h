/* A struct host_services holds a node-wide plugin instance (an exporter or the discovery plugin)
 * and the services that the host provides to it. The services are "loom.loop/1" (ext_loop.h) and
 * the extensions of the modules. An extension's functions get the struct from plugin_host_arg().
 *
 * Thread: [control], except for the post() function of "loom.loop/1". */
#ifndef PLUGINS_INTERNAL_COMMON_HOST_SERVICES_H
#define PLUGINS_INTERNAL_COMMON_HOST_SERVICES_H

#include "core/plugin/host.h"
#include "core/server/server.h"
#include "plugins/internal/common/ext_loop.h"

struct host_services {
    struct plugin_instance *instance; /* The plugin instance, or NULL if the struct is empty. */
    struct server *server;
    struct ext_loop *loop;
    uint32_t digest; /* The result of host_services_digest() when the instance was opened. */
};

/* host_services_digest() returns a checksum of the plugin's configured options, except for those
 * with LOOM_OPTION_LIVE. */
uint32_t host_services_digest(struct config *config, const struct plugin *plugin);

/* host_services_open() creates an instance of the plugin with its configured options. The caller
 * then calls init(), because its signature depends on the kind of plugin. *services must stay at
 * the same address until it is closed. */
int host_services_open(struct host_services *services, struct server *server,
                       const struct plugin *plugin, struct error *error);
/* host_services_open_with() does the same with other values of the options, which it copies. */
int host_services_open_with(struct host_services *services, struct server *server,
                            const struct plugin *plugin, const struct option_setting *settings,
                            size_t n_settings, struct error *error);
/* host_services_failed() cleans up after init() has failed with code. It copies the plugin's
 * message to error, destroys the instance and its services, and returns a negative code. */
int host_services_failed(struct host_services *services, int code, struct error *error);
/* host_services_is_stale() returns true if an option has changed that only a new instance can
 * apply. */
bool host_services_is_stale(const struct host_services *services);
/* host_services_update() applies the configured values of the options that can change at run
 * time. */
void host_services_update(struct host_services *services);
/* host_services_close() calls fini() of a started instance, and then destroys the instance and its
 * services. It does nothing if the struct is empty. */
void host_services_close(struct host_services *services);

#endif
