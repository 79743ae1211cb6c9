/* host_services.h - a node-wide plugin instance (an exporter, the discovery) and what the host
 * serves it: "loom.loop/1" (ext_loop.h), and the extensions of the modules.  A function of an
 * extension finds these services by plugin_host_arg().  Thread: [control], but for loop's post().
 */
#ifndef CORE_SERVER_HOST_SERVICES_H
#define CORE_SERVER_HOST_SERVICES_H

#include "core/plugin/host.h"
#include "core/server/ext_loop.h"
#include "core/server/server.h"

struct host_services {
    struct plugin_instance *instance; /* NULL: empty */
    struct server *server;
    struct ext_loop *loop;
    uint32_t digest; /* of the options that are not live, as configured when it was opened */
};

/* host_services_open - an instance with its configured options.  The caller knows its kind, and
 * calls its init().  services must not move until it is closed. */
int host_services_open(struct host_services *services, struct server *server,
                       const struct plugin *plugin, struct error *error);
/* host_services_failed - init() returned code: put the plugin's sentence into error, take
 * everything away, return a negative code. */
int host_services_failed(struct host_services *services, int code, struct error *error);
/* host_services_digest - the same now.  They can change while it is not chosen, and still runs. */
uint32_t host_services_digest(const struct host_services *services);
static inline bool host_services_is_stale(const struct host_services *services)
{
    return services->digest != host_services_digest(services);
}
/* host_services_update - its live options get the configuration's values. */
void host_services_update(struct host_services *services);
/* host_services_close - of one that has started: its fini(), then all of it.  Empty is fine. */
void host_services_close(struct host_services *services);

#endif
